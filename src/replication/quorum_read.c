/* SPDX-License-Identifier: Apache-2.0 */
#include "replication/quorum_read.h"

#include "replication/internal.h"

void quorum_read_start(struct quorum_read *read, const struct consensus *consensus, uint64_t number)
{
    ASSERT(quorum_set_reads_allowed(&consensus->set)); /* QUO-4 */

    *read = (struct quorum_read){.number = number,
                                 .config_version = consensus->config_version,
                                 .config_end = consensus->config_end};
    for (int32_t member = 0; member < QUORUM_MEMBERS_MAX; member++) {
        read->responses[member] = (struct quorum_position){EPOCH_NONE, QUORUM_END_UNKNOWN};
    }
    bool counts = consensus->number != QUORUM_NO_MEMBER && consensus->role != CONSENSUS_STOPPED &&
                  !consensus->rollback.is_checking && !consensus_is_recovering(consensus);
    if (counts) {
        read->responses[consensus->number] = rollback_check_read_position(consensus);
    }
}

bool quorum_read_needs_response(const struct quorum_read *read,
                                const struct consensus *consensus,
                                int32_t member)
{
    ASSERT(member >= 0);
    ASSERT(member < consensus->set.member_count);

    return member != consensus->number && read->config_version == consensus->config_version &&
           read->responses[member].end == QUORUM_END_UNKNOWN;
}

struct consensus_message quorum_read_request(const struct quorum_read *read,
                                             const struct consensus *consensus)
{
    return (struct consensus_message){
        .kind = CONSENSUS_GET_LOG_END,
        .epoch = consensus->promised_epoch,
        .promised_epoch = consensus->promised_epoch_durable,
        .config_end = consensus->config_end,
        .as.log_end = {.boot_id = consensus->request_nonce, .number = read->number}};
}

bool quorum_read_is_own_response(const struct consensus *consensus,
                                 const struct consensus_log_end *response)
{
    return response->boot_id == consensus->request_nonce || MUTANT(response_to_closed_replica);
}

void quorum_read_on_response(struct quorum_read *read,
                             const struct consensus *consensus,
                             const struct replica_id *from,
                             const struct consensus_message *message)
{
    ASSERT(read->config_version <= consensus->config_version);

    const struct consensus_log_end *log_end = &message->as.log_end;
    int32_t member = quorum_set_find(&consensus->set, from);
    bool is_this_request = log_end->number == read->number || MUTANT(read_takes_stale_response);
    bool is_ours = quorum_read_is_own_response(consensus, log_end) && is_this_request; /* QRD-1 */
    bool counts = is_ours && member != QUORUM_NO_MEMBER &&
                  quorum_read_needs_response(read, consensus, member);
    if (counts && log_end->log.end >= 0 && log_end->log.epoch >= EPOCH_NONE) {
        read->responses[member] = log_end->log;
    }
    if (is_ours && message->config_end > read->config_end) {
        read->config_end = message->config_end;
    }
}

/* Find the highest log position that the voters reported. Returns false if too few have
 * responded. */
static bool find_target(const struct quorum_read *read,
                        const struct consensus *consensus,
                        struct quorum_position *ret_target)
{
    ASSERT(consensus->set.member_count > 0);

    if (!MUTANT(read_takes_first_response)) {
        return quorum_read_target(&consensus->set, read->responses, ret_target);
    }
    int32_t member = 0;
    while (member < consensus->set.member_count && read->responses[member].end < 0) {
        member++;
    }
    *ret_target = read->responses[member % consensus->set.member_count];
    return member < consensus->set.member_count;
}

enum quorum_read_state quorum_read_state(const struct quorum_read *read,
                                         const struct consensus *consensus)
{
    ASSERT(consensus->committed <= consensus->epochs.offset_end);

    if (read->config_version != consensus->config_version) {
        return QUORUM_READ_AGAIN;
    }
    struct quorum_position target;
    bool is_newest = read->config_end <= consensus->config_end || MUTANT(read_by_old_config);
    if (!is_newest || !find_target(read, consensus, &target)) {
        return QUORUM_READ_ASKING;
    }
    struct quorum_position local = {epochs_before(&consensus->epochs, consensus->committed),
                                    consensus->committed};
    bool is_done = quorum_position_compare(local, target) >= 0; /* QRD-2 */
    return is_done ? QUORUM_READ_DONE : QUORUM_READ_WAITING;
}

void quorum_read_on_get_log_end(struct consensus *consensus,
                                const struct consensus_event *event,
                                int32_t member)
{
    ASSERT(consensus->role != CONSENSUS_STOPPED);

    struct quorum_position log = rollback_check_read_position(consensus);
    /* If the peer has restarted and is checking whether it lost data, it will for a while vote only
     * for candidates whose log reaches our response. So report a position that a candidate can
     * have. */
    if (event->message->as.log_end.number == ROLLBACK_CHECK_REQUEST) {
        log = rollback_check_advertised_position(consensus);
        rollback_check_record_peer_log(consensus, member, event->message->as.log_end.log);
    } else if (consensus_is_recovering(consensus) && !MUTANT(recovering_serves_reads)) {
        log = (struct quorum_position){EPOCH_NONE, QUORUM_END_UNKNOWN};
    }
    struct quorum_position reported = consensus_peer_reported(consensus, member);
    bool has_lost = event->message->as.log_end.number == ROLLBACK_CHECK_REQUEST &&
                    consensus->role == CONSENSUS_LEADER && member < consensus->peer_count &&
                    event->message->as.log_end.log.end < consensus->matches[member];
    if (has_lost) {
        progress_reset_peer(consensus, member, event->now_ns);
    }
    struct consensus_message *response =
        effect_send(consensus, member, CONSENSUS_GET_LOG_END_RESPONSE, event->message->epoch);
    response->as.log_end = (struct consensus_log_end){
        .boot_id = event->message->as.log_end.boot_id,
        .number = event->message->as.log_end.number,
        .log = log,
        .reported = reported,
        .reported_batch_epoch = rollback_check_last_batch_epoch(consensus, reported),
        .upper_bound = recovering_upper_bound(consensus),
        .lost_end = quorum_loss_reported_end(consensus)};
}
