/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes the log's configurations to the consensus state machine (MEM-6), and drives
 * reconfiguration on the leader.
 *
 * All progress of a change is in the log. Each call advances it by one step, so a new leader can
 * continue it. Only learner catch-up is tracked in memory, in rounds: a learner must reach the log
 * end as of the start of the round, and is caught up once a round takes at most an election
 * timeout. Promoting it earlier could stall commits until it had copied the whole log.
 *
 * Memory for a configuration is allocated before its batch is appended, so that adopting it cannot
 * fail.
 *
 * See D. Ongaro, "Consensus: bridging theory and practice", 2014, section 4.2.1.
 */
#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "quorum/sizes.h"

/* -- Allocation -- */

/* Return the number of voters and learners in @row. */
static int32_t peers_of(const struct membership_row *row)
{
    struct quorum_set set;
    const struct quorum_config *newest = row->is_joint ? &row->next : &row->config;
    ASSERT(newest->learner_count <= QUORUM_LEARNERS_MAX);

    quorum_set_init(&set, &row->config, row->is_joint ? &row->next : NULL);
    ASSERT(set.member_count + newest->learner_count <= REPLICA_PEERS_MAX);
    return set.member_count + newest->learner_count;
}

static enum pyr_err peers_reserve(struct member *member, int32_t count)
{
    struct io *io = member->partition->shard->io;
    ASSERT(count <= REPLICA_PEERS_MAX);

    if (count <= member->peers_max) {
        return PYR_OK;
    }
    struct replica_progress *progress =
        io_alloc(io, (size_t)count * sizeof *progress, _Alignof(struct replica_progress));
    struct member_feed *feeds =
        io_alloc(io, (size_t)count * sizeof *feeds, _Alignof(struct member_feed));
    if (!progress || !feeds) {
        io_free(io, progress);
        io_free(io, feeds);
        return PYR_ERR_NO_MEMORY;
    }
    memcpy(feeds, member->feeds, (size_t)member->peers_max * sizeof *feeds);
    replica_move_progress(&member->replica, progress, count);
    io_free(io, member->progress);
    io_free(io, member->feeds);
    member->progress = progress;
    member->feeds = feeds;
    member->peers_max = count;
    return PYR_OK;
}

/* Allocate space for @row in the configuration history and in the core. */
static enum pyr_err row_reserve(struct member *member, const struct membership_row *row)
{
    ASSERT(member->replica.role == REPLICA_LEADER);
    ASSERT(member->membership.is_known);

    enum pyr_err err = peers_reserve(member, peers_of(row));
    return err != PYR_OK ? err : membership_reserve(&member->membership, 1);
}

enum pyr_err config_admit(struct member *member, struct bytes batches, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    uint32_t rows = 0;
    ASSERT(member->membership.is_known);

    while (batches.count > 0 && err == PYR_OK) {
        struct batch_header header;
        struct membership_row row;
        err = batch_header_read(batches, &header, reterr);
        bool is_checked = !MUTANT(batches_unchecked);
        ASSERT(err == PYR_OK || !is_checked); /* MEM-3 */
        if (err == PYR_OK && batch_is_control(&header) &&
            membership_read_batch(batches, &header, &row)) {
            rows++;
            err = peers_reserve(member, peers_of(&row));
        }
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    if (err == PYR_OK && rows > 0) {
        err = membership_reserve(&member->membership, rows);
    }
    return err == PYR_OK ? PYR_OK
                         : err_set(reterr, PYR_ERR_BUSY,
                                   "log '%s': out of memory for its replica configuration",
                                   member->partition->name);
}

/* -- Reporting to the core -- */

/* If @row completes a change whose departing voters may still have led, return that change's joint
 * configuration; otherwise NULL. A departing leader stays until shortly after @row commits, so they
 * are ruled out only once @row is committed under a remaining voter. */
static const struct membership_row *change_left(const struct member *member,
                                                const struct membership_row *row)
{
    const struct replica *replica = &member->replica;
    ASSERT(row == membership_newest(&member->membership));
    ASSERT(replica->is_asking);

    const struct membership_row *joint = row - 1;
    if (row == member->membership.rows || row->is_joint || !joint->is_joint) {
        return NULL;
    }
    bool stays = false;
    for (int32_t voter = 0; voter < row->config.rules.voter_count; voter++) {
        stays |= node_id_equal(row->config.voters[voter].node, epoch_node(replica->promise));
    }
    bool is_over = stays && replica->committed >= row->offset_end;
    return is_over || MUTANT(recall_without_leavers) ? NULL : joint;
}

/* Return whether @config assigns the storage id of @self to another node. */
static bool names_other(const struct quorum_config *config, const struct quorum_member *self)
{
    bool names = false;
    ASSERT(config->rules.voter_count <= QUORUM_VOTERS_MAX);
    ASSERT(config->learner_count <= QUORUM_LEARNERS_MAX);

    for (int32_t index = 0; index < config->rules.voter_count + config->learner_count; index++) {
        int32_t learner = index - config->rules.voter_count;
        const struct quorum_member *one =
            learner < 0 ? &config->voters[index] : &config->learners[learner];
        names |= storage_id_equal(&one->storage, &self->storage) &&
                 !node_id_equal(one->node, self->node);
    }
    return names;
}

/* Return whether any known configuration assigns this disk to another node. */
static bool is_misplaced(const struct member *member)
{
    const struct quorum_member *self = &member->replica.self.from;
    ASSERT(member->membership.count <= member->membership.count_max);

    bool is_misplaced = names_other(&member->config, self);
    for (uint32_t index = 0; index < member->membership.count; index++) {
        const struct membership_row *row = &member->membership.rows[index];
        is_misplaced |=
            names_other(&row->config, self) || (row->is_joint && names_other(&row->next, self));
    }
    return is_misplaced;
}

bool config_is_news(const struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->configured <= member->membership.changes);
    ASSERT(member->partition);

    bool is_news = member->configured != member->membership.changes ||
                   (replica->asks_leavers && !replica->is_asking);
    return is_news && !member_waits(member) && replica->role != REPLICA_STOPPED;
}

struct replica_event config_event(struct member *member)
{
    const struct membership_row *row = membership_newest(&member->membership);
    ASSERT(config_is_news(member));
    ASSERT(!row || peers_of(row) <= member->peers_max);

    member->configured = member->membership.changes;
    member->level_ns = 0;
    struct replica_event event = {.kind = REPLICA_EVENT_CONFIG,
                                  .config = &member->config,
                                  .is_misplaced = is_misplaced(member)};
    if (row) {
        event.config = &row->config;
        event.config_next = row->is_joint ? &row->next : NULL;
        event.offset_end = row->offset_end;
    }
    const struct membership_row *left =
        row && member->replica.is_asking ? change_left(member, row) : NULL;
    if (left) {
        event.config = &left->config;
        event.config_next = &row->config;
        event.is_ending = true;
    }
    ASSERT(!left || peers_of(left) <= member->peers_max);
    return event;
}

enum pyr_err config_restart_check(struct member *member,
                                  const struct fold_place *place,
                                  struct pyr_error *reterr)
{
    ASSERT(member->membership.is_known);
    ASSERT(place->position.end > 0);

    enum pyr_err err = PYR_OK;
    if (place->has_members) {
        err = peers_reserve(member, peers_of(&place->members));
    }
    if (err == PYR_OK && place->has_members) {
        err = membership_reserve(&member->membership, 1);
    }
    return err == PYR_OK ? PYR_OK
                         : err_set(reterr, PYR_ERR_BUSY,
                                   "log '%s': out of memory for its replica configuration",
                                   member->partition->name);
}

void config_restart(struct member *member, const struct fold_place *place)
{
    ASSERT(member->membership.is_known);
    ASSERT(place->position.end >= member->partition->offset_end);

    membership_restart(&member->membership, place->has_members ? &place->members : NULL,
                       place->position.end);
}

/* Polls per election timeout while waiting for the lost tail to be checkpointed. */
enum { LOOK_TIMES = 8 };

enum pyr_err config_open(struct member *member, struct pyr_error *reterr)
{
    struct membership *membership = &member->membership;
    ASSERT(!membership->is_known);

    bool is_awaited = member->fold_awaits.end > 0; /* The snapshot provides the configuration. */
    member->is_blind = member->fold_failure == PYR_ERR_CORRUPT && !is_awaited &&
                       member->config.rules.voter_count > 1;
    member->lacks_snapshot = member->is_blind && member->damage < 0;
    if (member->lacks_snapshot) { /* Any snapshot past the log start will do (BLD-1). */
        member->damage = member->partition->offset_start;
    }
    if (member->partition->is_had_unsaved) { /* See partition/log/lost_tail.c. */
        member->is_blind = true;
        member->fold_retry_ns =
            io_now_mono_ns(member->partition->shard->io) + member->replica.timeout_ns / LOOK_TIMES;
    }
    if (member->is_blind) {
        return PYR_OK;
    }
    if (member->fold_failure != PYR_OK && !is_awaited) {
        return err_set(reterr, member->fold_failure,
                       "log '%s': cannot read its replica configuration: %s",
                       member->partition->name, err_text(member->fold_failure));
    }
    ASSERT(is_awaited || membership->offset_end == member->partition->offset_end); /* MBS-1 */
    membership->is_known = true;
    member->configured = membership->changes;
    /* A truncation may make any of them current again. */
    for (uint32_t index = 0; index < membership->count; index++) {
        if (peers_reserve(member, peers_of(&membership->rows[index])) != PYR_OK) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "log '%s': open its replica",
                           member->partition->name);
        }
    }
    membership->changes += membership->count > 0;
    member_level(member);
    heard_tell(member);
    return PYR_OK;
}

enum pyr_err member_bury(struct member *member,
                         const struct replica_order *order,
                         int64_t *ret_missing,
                         struct pyr_error *reterr)
{
    struct partition *partition = member->partition;

    enum pyr_err err = member_health(member, reterr);
    if (err == PYR_OK && !member_listens(member)) {
        err = err_set(reterr, PYR_ERR_BUSY, "the replica is still loading; retry");
    }
    if (err == PYR_OK) {
        err = replica_bury(&member->replica, order, io_now_mono_ns(partition->shard->io),
                           ret_missing, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "log '%s'", partition->name);
        return err;
    }
    /* An order that only ends a wait keeps the previous log end. */
    if (member->replica.had.end == 0) {
        partition->had = (struct quorum_position){0};
    }
    member->counts.burials++;
    member->counts.missing += (uint64_t)*ret_missing;
    member_heed(member);
    return PYR_OK;
}

/* -- Reconfiguration on the leader -- */

/* Append the configuration @row. Returns PYR_ERR_BUSY if it must be retried. */
static enum pyr_err row_append(struct member *member,
                               const struct membership_row *row,
                               struct pyr_error *reterr)
{
    struct partition *partition = member->partition;
    ASSERT(member->replica.role == REPLICA_LEADER);

    if (member->has_reserved) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': a batch is being built", partition->name);
    }
    if (row_reserve(member, row) != PYR_OK) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': out of memory for its replica configuration", partition->name);
    }
    uint8_t text[CONTROL_CONFIG_BYTES_MAX];
    const struct control control = {
        .type = CONTROL_CONFIG,
        .as.config = {text, membership_write(row, (struct bytes_mut){text, sizeof text})}};
    struct bytes_mut room;
    enum pyr_err err = partition_reserve(partition, CONTROL_CONFIG_BATCH_BYTES_MAX, &room, reterr);
    if (err != PYR_OK) {
        return err;
    }
    int64_t offset = 0;
    size_t bytes = control_build(room, &control, clock_now_ms(partition)).count;
    err = partition_append(partition, bytes, 0, &offset, reterr);
    if (err != PYR_OK) {
        partition_unreserve(partition);
        return err;
    }
    ASSERT(config_is_news(member)); /* MEM-6 */
    member_note(member);
    return PYR_OK;
}

void config_end(struct member *member)
{
    const struct membership_row *joint = membership_newest(&member->membership);
    ASSERT(joint && joint->is_joint);
    ASSERT(member->configured == member->membership.changes);

    const struct membership_row row = {.config = joint->next};
    enum pyr_err err = row_append(member, &row, NULL);
    ASSERT(err == PYR_OK || joint == membership_newest(&member->membership));
}

static bool is_among(const struct quorum_member *member,
                     const struct quorum_member *members,
                     int32_t count)
{
    ASSERT(count <= QUORUM_VOTERS_MAX);

    bool is_there = false;
    for (int32_t index = 0; index < count; index++) {
        is_there = is_there || quorum_member_equal(&members[index], member);
    }
    return is_there;
}

static bool are_alike(const struct quorum_member *left,
                      const struct quorum_member *right,
                      int32_t count)
{
    bool is_alike = true;
    ASSERT(count <= QUORUM_VOTERS_MAX);

    for (int32_t index = 0; index < count; index++) {
        is_alike = is_alike && is_among(&left[index], right, count);
    }
    return is_alike;
}

/* Return whether both configurations have the same voters and quorum rules. */
static bool vote_alike(const struct quorum_config *left, const struct quorum_config *right)
{
    const struct quorum_rules *a = &left->rules;
    const struct quorum_rules *b = &right->rules;

    return a->voter_count == b->voter_count && a->write_quorum == b->write_quorum &&
           a->read_quorum == b->read_quorum && a->unclean_election == b->unclean_election &&
           are_alike(left->voters, right->voters, a->voter_count);
}

static bool learn_alike(const struct quorum_config *left, const struct quorum_config *right)
{
    return left->learner_count == right->learner_count &&
           are_alike(left->learners, right->learners, left->learner_count);
}

/* Set @ret_row to @now with the new voters of @wanted added as learners. Return whether it differs
 * from @now. */
static bool learners_admit(const struct quorum_config *now,
                           const struct quorum_config *wanted,
                           struct membership_row *ret_row)
{
    bool is_other = false;
    ASSERT(now->learner_count <= QUORUM_LEARNERS_MAX);

    *ret_row = (struct membership_row){.config = *now};
    struct quorum_config *config = &ret_row->config;
    config->learner_count = 0;
    /* Drop learners that are no longer wanted. */
    for (int32_t index = 0; index < now->learner_count; index++) {
        const struct quorum_member *learner = &now->learners[index];
        bool stays = is_among(learner, wanted->voters, wanted->rules.voter_count) ||
                     is_among(learner, wanted->learners, wanted->learner_count);
        config->learners[config->learner_count] = *learner;
        config->learner_count += stays;
        is_other |= !stays;
    }
    for (int32_t index = 0; index < wanted->rules.voter_count; index++) {
        const struct quorum_member *voter = &wanted->voters[index];
        bool is_there = is_among(voter, now->voters, now->rules.voter_count) ||
                        is_among(voter, config->learners, config->learner_count);
        if (!is_there && config->learner_count < QUORUM_LEARNERS_MAX) {
            config->learners[config->learner_count++] = *voter;
            is_other = true;
        }
    }
    for (int32_t index = config->learner_count; index < QUORUM_LEARNERS_MAX; index++) {
        config->learners[index] = (struct quorum_member){0};
    }
    return is_other;
}

/* Return PYR_OK if all new voters of @wanted have caught up, and enough voters overall to commit
 * and elect (MEM-7). */
static enum pyr_err level_check(struct member *member,
                                const struct quorum_config *wanted,
                                struct pyr_error *reterr)
{
    const struct replica *replica = &member->replica;
    uint64_t now_ns = io_now_mono_ns(member->partition->shard->io);
    ASSERT(replica->role == REPLICA_LEADER);

    if (member->level_ns == 0) {
        member->level_ns = now_ns;
        member->level_end = member->partition->offset_end;
    }
    int32_t level = 0;
    const struct quorum_member *behind = NULL;
    for (int32_t index = 0; index < wanted->rules.voter_count; index++) {
        const struct quorum_member *voter = &wanted->voters[index];
        int32_t peer = replica_find(replica, voter);
        bool is_known = peer != QUORUM_NO_MEMBER && peer < replica->peer_count;
        bool is_level =
            is_known && (peer == replica->peer || replica->matches[peer] >= member->level_end);
        level += is_level;
        behind = is_level || (is_known && peer < replica->set.member_count) ? behind : voter;
    }
    int32_t election = quorum_election(&wanted->rules);
    int32_t write = wanted->rules.write_quorum;
    int32_t least = election > write ? election : write;
    if (MUTANT(voter_before_level)) {
        return PYR_OK;
    }
    if (behind) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': node %" PRId32 " is still catching up",
                       member->partition->name, behind->node.value);
    }
    if (level < least) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': only %" PRId32 " of its future voters have caught up; %" PRId32
                       " are required",
                       member->partition->name, level, least);
    }
    bool is_soon = now_ns - member->level_ns <= replica->timeout_ns;
    member->level_ns = is_soon ? member->level_ns : 0; /* The round was too slow; start another. */
    return is_soon
               ? PYR_OK
               : err_set(reterr, PYR_ERR_BUSY, "log '%s': its future voters have nearly caught up",
                         member->partition->name);
}

/* Append the next configuration on the way from the committed @now to @wanted. */
static enum pyr_err change_step(struct member *member,
                                const struct quorum_config *now,
                                const struct quorum_config *wanted,
                                struct pyr_error *reterr)
{
    struct membership_row row = {.config = *wanted};
    enum pyr_err err = PYR_OK;
    ASSERT(member->partition);
    ASSERT(replica_may_change(&member->replica)); /* RPL-9 */

    if (!vote_alike(now, wanted) && !learners_admit(now, wanted, &row)) {
        row = (struct membership_row){.is_joint = true, .config = *now, .next = *wanted};
        row.config.learner_count = 0;
        err = level_check(member, wanted, reterr);
    }
    if (err == PYR_OK) {
        err = row_append(member, &row, reterr);
        member_level(member);
    }
    return err == PYR_OK
               ? err_set(reterr, PYR_ERR_BUSY, "log '%s': a reconfiguration is in progress",
                         member->partition->name)
               : err;
}

void member_config(const struct member *member, struct member_config *ret_config)
{
    const struct membership_row *row = membership_newest(&member->membership);
    ASSERT(member->membership.is_known);

    *ret_config = (struct member_config){.config = row ? row->config : member->config,
                                         .is_changing = row && row->is_joint,
                                         .offset_end = row ? row->offset_end : 0};
    ret_config->is_committed = ret_config->offset_end <= member->partition->offset_committed;
}

static bool is_wanted(const struct member_config *now, const struct quorum_config *wanted)
{
    return !now->is_changing && vote_alike(&now->config, wanted) &&
           learn_alike(&now->config, wanted);
}

bool member_has_config(const struct member *member, const struct quorum_config *wanted)
{
    struct member_config now;
    ASSERT(member->partition);

    if (!member->membership.is_known) {
        return false;
    }
    member_config(member, &now);
    return now.is_committed && is_wanted(&now, wanted);
}

bool member_teaches(const struct member *member)
{
    const struct replica *replica = &member->replica;
    bool teaches = false;
    ASSERT(replica->peer_count <= member->peers_max);
    ASSERT(replica->set.member_count <= replica->peer_count);

    for (int32_t peer = replica->set.member_count; peer < replica->peer_count; peer++) {
        teaches |= replica->role == REPLICA_LEADER && !replica->progress[peer].is_probing &&
                   replica->matches[peer] < replica->epochs.offset_end;
    }
    return teaches;
}

enum pyr_err member_change(struct member *member,
                           const struct quorum_config *wanted,
                           int64_t expected_end,
                           struct pyr_error *reterr)
{
    ASSERT(member->partition);
    ASSERT(expected_end >= -1);

    enum pyr_err err = quorum_config_check(wanted, reterr);
    if (err == PYR_OK) {
        err = propose_check(member, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    member_level(member);
    struct member_config now;
    member_config(member, &now);
    bool is_there = is_wanted(&now, wanted);
    if (is_there && now.is_committed) {
        return PYR_OK;
    }
    if (expected_end >= 0 && expected_end != now.offset_end) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "log '%s': its configuration ends at offset %" PRId64 ", not at %" PRId64,
                       member->partition->name, now.offset_end, expected_end);
    }
    if (is_there || !replica_may_change(&member->replica)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': a reconfiguration is in progress",
                       member->partition->name);
    }
    return change_step(member, &now.config, wanted, reterr);
}
