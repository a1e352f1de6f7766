/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds what holds consumers back: open transactions, a record on which a group is stuck, offsets
 * past the end of a partition, and retention that deletes records before a group has read them.
 * Also finds forwarders, which copy records to another cluster, that are failing to do so.
 *
 * A partition's leader knows only the producer id of its oldest open transaction, so the
 * coordinators supply the transactional id and the client.
 */
#include <inttypes.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "admin/transactions.h"
#include "client/api.h"
#include "client/consumer/group_member.h"
#include "wire/txn.h"

enum {
    REPORTED_MAX = 3,
    /* The age at which an open transaction gets a warning. It is no problem yet, because some
     * stream processors commit only every few minutes. */
    LONG_MS = 5000,
    /* A transaction that is still open this long after its timeout is reported as stuck. */
    OVERDUE_MS = 30000,
    /* A group gets a warning once an unread record has used up this much of its retention. */
    RETENTION_WARNING_PERCENT = 75,
    FORWARDER_BEHIND_MS = 300000,
    /* How long a forwarder's loss of records is reported. */
    FORWARDER_LOSS_MS = 7 * 24 * 3600 * 1000,
};

/* Return whether a transaction in @partition can hold back @group. */
static bool group_depends_on(const struct pyr_group *group,
                             const struct snapshot_partition *partition)
{
    for (size_t index = 0; index < group->partition_count; index++) {
        if (bytes_equal(partition->topic->name, bytes_of_text(group->partitions[index].topic))) {
            return true;
        }
    }
    return own_topic_by_log_name(partition->name) == OWN_TOPIC_OFFSETS;
}

/* Return the leader of the selected partition @index if its oldest open transaction is at least
 * LONG_MS old and concerns the diagnosis, or else NULL. */
static const struct view_replica *held_leader(const struct diagnosis *diagnosis, uint32_t index)
{
    const struct snapshot_partition *partition =
        &diagnosis->now->partitions[diagnosis->first + index];
    const struct view_replica *leader = view_find_leader(partition);

    if (!leader || leader->status.txn_age_ms < LONG_MS) {
        return nullptr;
    }
    if (diagnosis->is_for_group && !group_depends_on(diagnosis->group, partition)) {
        return nullptr;
    }
    return leader;
}

static bool contains_producer(const int64_t *producers, uint32_t count, int64_t producer)
{
    for (uint32_t index = 0; index < count; index++) {
        if (producers[index] == producer) {
            return true;
        }
    }
    return false;
}

/* Return the partition leader with the oldest long-running transaction, or NULL. Ignore the
 * transactions of the @count @producers, which have been reported already. */
static const struct view_replica *find_oldest(const struct diagnosis *diagnosis,
                                              const int64_t *producers,
                                              uint32_t count)
{
    const struct view_replica *oldest = nullptr;
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct view_replica *leader = held_leader(diagnosis, index);
        if (!leader || contains_producer(producers, count, leader->status.txn_producer)) {
            continue;
        }
        if (!oldest || leader->status.txn_age_ms > oldest->status.txn_age_ms) {
            oldest = leader;
        }
    }
    return oldest;
}

static void put_effect(const struct diagnosis *diagnosis,
                       const struct view_replica *leader,
                       struct phrase *phrase)
{
    const struct reported_replica *status = &leader->status;
    uint32_t count = 0;

    if (own_topic_by_log_name(leader->partition->name) == OWN_TOPIC_OFFSETS) {
        phrase_add(phrase,
                   "It includes a group's offsets, so consumers that need them cannot start.");
    } else {
        phrase_add(phrase,
                   "Consumers that read committed data from %s stop at offset %" PRId64
                   "; the high watermark is %" PRId64 ".",
                   leader->partition->name, MAX(status->txn_offset, status->start),
                   status->committed);
    }
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct view_replica *other = held_leader(diagnosis, index);
        if (other && other != leader && other->status.txn_producer == status->txn_producer) {
            count++;
        }
    }
    if (count > 0) {
        phrase_add(phrase, " It also holds back %s.", plural(count, "other partition").text);
    }
}

static enum rule_id rule_of_transaction(const struct wire_txn_row *row)
{
    bool is_overdue = row->age_ms > (int64_t)row->timeout_ms + OVERDUE_MS;

    if (row->state == TXN_ONGOING) {
        return is_overdue ? RULE_TXN_OPEN_OVERDUE : RULE_TXN_OPEN;
    }
    return is_overdue ? RULE_TXN_ENDING_OVERDUE : RULE_TXN_ENDING;
}

static void report_transaction(struct client *client,
                               const struct diagnosis *diagnosis,
                               const struct view_replica *leader)
{
    const struct transaction_query query = {
        .filter = {.has_producer = true, .producer = leader->status.txn_producer},
        .count_max = 1,
        .timeout_ms = VIEW_NODE_MS};
    struct transaction_list list = {0};
    enum pyr_err err = transactions_read(client, &query, &list, nullptr);
    const struct wire_txn_row *row =
        list.count > 0 && txn_state_is_open(list.rows[0]->state) ? list.rows[0] : nullptr;
    const struct formatted age = format_span(leader->status.txn_age_ms);
    struct phrase effect = {""};

    put_effect(diagnosis, leader, &effect);
    if (row) {
        /* Long names must leave space for the rest of the sentence. */
        struct printable id = format_printable(row->id);
        struct printable name = format_printable(row->client);
        id.text[300] = '\0';
        name.text[250] = '\0';
        REPORT(diagnosis, rule_of_transaction(row), leader->node, age.text, effect.text, id.text,
               name.text, format_span((uint64_t)row->timeout_ms).text,
               row->state == TXN_PREPARE_COMMIT ? "committing" : "aborting");
    } else {
        REPORT(diagnosis, err != PYR_OK ? RULE_TXN_COORDINATOR_SILENT : RULE_TXN_UNKNOWN,
               leader->node, age.text, effect.text, format_number(query.filter.producer).text,
               TXN_TOPIC);
    }
    transactions_release(&list);
}

void diagnose_transactions(struct client *client, const struct diagnosis *diagnosis)
{
    int64_t producers[REPORTED_MAX] = {0};

    for (uint32_t count = 0; count < REPORTED_MAX; count++) {
        const struct view_replica *leader = find_oldest(diagnosis, producers, count);
        if (!leader) {
            return;
        }
        producers[count] = leader->status.txn_producer;
        report_transaction(client, diagnosis, leader);
    }
}

/* Return whether @row is one of the partitions that @diagnosis examines. */
static bool is_examined(const struct diagnosis *diagnosis, const struct pyr_group_partition *row)
{
    char name[LOG_NAME_BYTES_MAX];

    (void)snprintf(name, sizeof name, "%s-%" PRIu32, row->topic, row->partition);
    const struct snapshot_partition *first = &diagnosis->now->partitions[diagnosis->first];
    const struct snapshot_partition *partition = view_find_partition(diagnosis->now, name);
    return partition && partition >= first && partition < first + diagnosis->count;
}

/* Report the partition that most likely holds up the group @name, if the group is stuck. */
static void check_stuck(const struct diagnosis *diagnosis,
                        const char *name,
                        const struct pyr_group *group)
{
    uint64_t stuck_count = 0;
    bool is_named = group == diagnosis->group; /* Then the command shows its record. */
    bool is_affected = false;

    for (size_t index = 0; index < group->partition_count; index++) {
        if (group->partitions[index].stuck_ms > 0) {
            stuck_count++;
            is_affected |= is_named || is_examined(diagnosis, &group->partitions[index]);
        }
    }
    if (!is_affected) {
        return;
    }
    const struct pyr_group_partition *row = group_next_waiting(group, nullptr);
    struct phrase others = {""};
    struct phrase command = {""};
    if (!is_named) {
        phrase_add(&command, " To see the record, run pyralog why %s.", format_operand(name).text);
    }
    if (stuck_count > 1) {
        phrase_add(&others, " It is also stuck in %s with newer records.",
                   plural(stuck_count - 1, "other partition").text);
    }
    REPORT(diagnosis, RULE_GROUP_STUCK, (struct node_id){0}, PRINTABLE(name),
           format_number(row->offset).text, row->topic, format_number(row->partition).text,
           format_span((uint64_t)row->stuck_ms).text,
           plural((uint64_t)MAX(row->lag, 1), "record").text, others.text,
           format_operand(name).text, command.text);
}

/* Report the first partition in which the group @name has an offset past the end. */
static void check_past_end(const struct diagnosis *diagnosis,
                           const char *name,
                           const struct pyr_group *group)
{
    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        if (row->offset_end >= 0 && row->offset > row->offset_end && is_examined(diagnosis, row)) {
            REPORT(diagnosis, RULE_GROUP_PAST_END, (struct node_id){0}, PRINTABLE(name),
                   format_number(row->offset).text, row->topic, format_number(row->partition).text,
                   format_number(row->offset_end).text);
            return;
        }
    }
}

/* Report the partition in which retention has deleted the most records that the group @name had not
 * read. Also report the partition in which retention will soonest delete unread records. */
static void check_retention(const struct diagnosis *diagnosis,
                            const char *name,
                            const struct pyr_group *group)
{
    static const struct pyr_group_partition none;
    const struct pyr_group_partition *lost = &none;
    const struct pyr_group_partition *nearest = &none;

    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        if (!is_examined(diagnosis, row)) {
            continue;
        }
        if (row->deleted > lost->deleted) {
            lost = row;
        }
        if (row->retention_percent > nearest->retention_percent) {
            nearest = row;
        }
    }
    /* Do not report the loss of a single offset. It may be only a transaction marker, because a
     * group that has read every record can still be positioned before one. */
    if (lost->deleted > 1) {
        REPORT(diagnosis, RULE_GROUP_OVERTAKEN, (struct node_id){0}, PRINTABLE(name), lost->topic,
               format_number(lost->partition).text, plural((uint64_t)lost->deleted, "record").text);
    }
    if (nearest->retention_percent >= RETENTION_WARNING_PERCENT) {
        REPORT(diagnosis, RULE_GROUP_NEAR_RETENTION, (struct node_id){0}, PRINTABLE(name),
               nearest->topic, format_number(nearest->partition).text,
               plural((uint64_t)nearest->lag, "record").text,
               format_number(nearest->retention_percent).text);
    }
}

static void check_group(const struct diagnosis *diagnosis,
                        const char *name,
                        const struct pyr_group *group)
{
    check_stuck(diagnosis, name, group);
    check_past_end(diagnosis, name, group);
    check_retention(diagnosis, name, group);
}

/* Check all groups, and keep the one that is called @kept_name, unless that is NULL. This runs in
 * the client, because the group coordinators do not know the current end offsets. */
static void diagnose_groups(struct pyr_client *client,
                            struct diagnosis *diagnosis,
                            const char *kept_name)
{
    uint64_t deadline_ns = io_now_mono_ns(client->io) + (3 * NS_PER_S);
    struct pyr_groups *groups = nullptr;
    struct pyr_error error;

    if (diagnosis->findings->problem_count > 0) {
        return; /* In an unhealthy cluster, the requests might hang. */
    }
    if (pyr_groups_read(client, &groups, &error) != PYR_OK) {
        return;
    }
    for (size_t index = 0; index < groups->group_count && io_now_mono_ns(client->io) < deadline_ns;
         index++) {
        const char *name = groups->groups[index].name;
        struct pyr_group *group = nullptr;
        /* Skip the group in which a forwarder from another cluster records its transactions. That
         * group consumes nothing. */
        bool is_consumer =
            strncmp(name, FORWARDER_RECEIPTS_PREFIX, strlen(FORWARDER_RECEIPTS_PREFIX)) != 0;
        if (!is_consumer || pyr_group_read(client, name, &group, &error) != PYR_OK) {
            continue;
        }
        if (kept_name && strcmp(name, kept_name) == 0) {
            diagnosis->group = group;
        }
        check_group(diagnosis, name, group);
        if (group != diagnosis->group) {
            pyr_group_free(group);
        }
    }
    pyr_groups_free(groups);
}

/* -- Forwarders -- */

static void check_forwarder(const struct diagnosis *diagnosis,
                            const struct forwarder_status *status,
                            int64_t now_ms)
{
    const struct node_id no_node = {0};
    const struct forward_note *notes = &status->notes;
    const struct printable name = format_printable(bytes_of_text(status->name));
    struct phrase backlog = {""};

    phrase_add(&backlog, "%s", plural((uint64_t)status->lag, "record").text);
    if (status->lag_ms > 0) {
        phrase_add(&backlog, ", of which the oldest is %s old",
                   format_span((uint64_t)status->lag_ms).text);
    }
    if (!status->is_running) {
        REPORT(diagnosis, RULE_FORWARDER_DOWN, no_node, name.text, backlog.text);
    } else if (notes->outage[0]) {
        REPORT(diagnosis, RULE_FORWARDER_WAITING, no_node, name.text, backlog.text,
               PRINTABLE(notes->outage));
    } else if (status->stopped_count > 0) {
        REPORT(diagnosis, RULE_FORWARDER_STOPPED, no_node, name.text,
               plural(status->stopped_count, "partition").text, PRINTABLE(notes->problem));
    } else if (status->lag_ms >= FORWARDER_BEHIND_MS) {
        REPORT(diagnosis, RULE_FORWARDER_BEHIND, no_node, name.text, backlog.text);
    }
    if (notes->loss[0] && now_ms < notes->loss_ms + FORWARDER_LOSS_MS) {
        REPORT(diagnosis, RULE_FORWARDER_LOSS, no_node, name.text, format_time(notes->loss_ms).text,
               PRINTABLE(notes->loss));
    }
}

/* Return whether the cluster has groups, and each of their coordinators has a leader. */
static bool can_read_groups(const struct view *view)
{
    bool has_groups = false;

    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        if (!bytes_equal(partition->topic->name, bytes_of_text(OFFSETS_TOPIC))) {
            continue;
        }
        if (!view_find_leader(partition) || partition_lacks_quorum(view, partition)) {
            return false;
        }
        has_groups = true;
    }
    return has_groups;
}

void diagnose_forwarders(struct pyr_client *client, struct diagnosis *diagnosis)
{
    struct pyr_error error;

    if (!can_read_groups(diagnosis->now)) {
        return; /* Without their coordinators, requests for groups might hang. */
    }
    IGNORE_ERROR(forwarders_read(client, &diagnosis->forwarders, &error),
                 "the list has the forwarders that could be read");
    for (size_t index = 0; index < diagnosis->forwarders.count; index++) {
        check_forwarder(diagnosis, &diagnosis->forwarders.rows[index], io_now_wall_ms(client->io));
    }
}

/* -- Choosing the checks -- */

static enum pyr_err diagnose_one_group(struct pyr_client *client,
                                       struct diagnosis *diagnosis,
                                       const char *name,
                                       struct pyr_error *reterr)
{
    enum pyr_err err = PYR_ERR_NOT_FOUND;

    if (can_read_groups(diagnosis->now)) {
        err = pyr_group_read(client, name, &diagnosis->group, reterr);
    } else if (view_find_partition(diagnosis->now, OFFSETS_TOPIC "-0")) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "there is no topic or partition '%s', and groups cannot be examined while a "
                       "coordinator is unavailable; run pyralog why without a name",
                       name);
    }
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err,
                       "topic, partition or group '%s' not found; see pyralog topic list and "
                       "pyralog group list",
                       name);
    }
    TRY(err);
    diagnosis->is_for_group = true;
    TRY(diagnose(client->client, diagnosis, nullptr, reterr));
    check_group(diagnosis, name, diagnosis->group);
    return PYR_OK;
}

enum pyr_err diagnose_with_consumers(struct pyr_client *client,
                                     struct diagnosis *diagnosis,
                                     const char *name,
                                     struct pyr_error *reterr)
{
    uint32_t first = 0;
    uint32_t count = 0;

    if (name && view_scope(diagnosis->now, name, &first, &count, reterr) != PYR_OK) {
        return diagnose_one_group(client, diagnosis, name, reterr);
    }
    TRY(diagnose(client->client, diagnosis, name, reterr));
    /* A topic may be healthy while the coordinators are down. Requests for groups would then
     * hang. */
    if (!name || can_read_groups(diagnosis->now)) {
        diagnose_groups(client, diagnosis, name);
    }
    if (!name) {
        diagnose_forwarders(client, diagnosis);
    }
    return PYR_OK;
}
