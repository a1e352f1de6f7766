/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the offsets of consumer groups, with their metadata. The leader epochs in the source's
 * offsets are not copied. This cluster has different epochs, so consumers would wrongly conclude
 * that the log was truncated.
 */
#include "admin/format.h"
#include "admin/migrate/migration.h"
#include "base/own_topics.h"

/* Maximum number of offsets in one commit request. With the longest metadata, they take 256 KiB. */
enum { COMMIT_ROWS_MAX = 64 };

/* Some of the offsets of one group in the source cluster, to be committed in this cluster with one
 * request. */
struct commit {
    const char *group;
    /* The group's consumers commit offsets without joining it. So there is no way to tell whether
     * they have already switched to this cluster. */
    bool is_simple;
    rd_kafka_consumer_group_state_t state;
    struct wire_group_offset rows[COMMIT_ROWS_MAX];
    uint32_t count;
};

/* Identifies one committed offset of a group. It is the key type of migration->source_offsets. */
struct offset_key {
    char text[TOPIC_NAME_BYTES_MAX + WIRE_NAME_BYTES_MAX + 16];
};

static struct bytes format_key(struct offset_key *key,
                               const char *group,
                               const char *topic,
                               uint32_t partition)
{
    (void)snprintf(key->text, sizeof key->text, "%s %" PRIu32 " %s", topic, partition,
                   group[0] ? group : KAFKA_EMPTY_GROUP);
    return bytes_of_text(key->text);
}

/* Remove the offsets from @commit that need no update or must not be applied. @stored has the
 * group's offsets in this cluster. An offset may move backward only in the migration's final step
 * (the cutover), and only if @may_rewind. */
static void drop_rows(struct migration *migration,
                      struct commit *commit,
                      const struct wire_offsets_response *stored,
                      bool may_rewind)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < commit->count; index++) {
        const struct wire_group_offset *row = &commit->rows[index];
        const struct wire_group_offset *old =
            index < stored->offset_count ? &stored->offsets[index] : nullptr;
        bool is_behind = old && old->offset > row->offset;
        if (is_behind && !migration->is_stopped) {
            /* Do not move the offset back. Another process may have completed the migration, and
             * stored a newer offset. */
            continue;
        }
        if (is_behind && !may_rewind) {
            migrate_warn(
                migration,
                "group '%s' is further ahead here than in the source, and is not moved back",
                commit->group);
        } else if (!old || old->offset != row->offset ||
                   !bytes_equal(old->metadata, row->metadata)) {
            commit->rows[count++] = *row;
        }
    }
    commit->count = count;
}

/* Check that the group has no members in the source cluster. ListGroups reports no state if the
 * source is older than Kafka 2.6, or for a KIP-848 group that is rebalancing. In that case,
 * DescribeGroups must report the state Empty. Dead is not enough, because Kafka reports that for
 * every KIP-848 group. */
static enum pyr_err check_stopped(struct source *source,
                                  struct commit *commit,
                                  struct pyr_error *reterr)
{
    const struct librdkafka *rd = &source->rd;
    bool is_stopped = commit->state == RD_KAFKA_CONSUMER_GROUP_STATE_EMPTY ||
                      commit->state == RD_KAFKA_CONSUMER_GROUP_STATE_DEAD;
    if (commit->state == RD_KAFKA_CONSUMER_GROUP_STATE_UNKNOWN) {
        rd_kafka_event_t *event = nullptr;
        rd_kafka_resp_err_t code = RD_KAFKA_RESP_ERR__BAD_MSG;
        size_t count = 0;
        rd->DescribeConsumerGroups(source->offsets, &commit->group, 1, nullptr,
                                   source->offset_responses);
        TRY(source_await(source, source->offset_responses, "its state", &event, reterr));
        const rd_kafka_ConsumerGroupDescription_t **groups =
            rd->DescribeConsumerGroups_result_groups(event, &count);
        if (count > 0) {
            code = rd->error_code(rd->ConsumerGroupDescription_error(groups[0]));
            is_stopped = rd->ConsumerGroupDescription_state(groups[0]) ==
                         RD_KAFKA_CONSUMER_GROUP_STATE_EMPTY;
        }
        rd->event_destroy(event);
        TRY(source_check(source, code, "its state", reterr));
    }
    if (!is_stopped) {
        return err_set(reterr, PYR_ERR_LOCKED,
                       "it still has members in the source; stop them, and repeat the cutover");
    }
    return PYR_OK;
}

static enum pyr_err store_rows(struct migration *migration,
                               struct commit *commit,
                               struct pyr_error *reterr)
{
    struct client *client = migration->client;
    const struct bytes group = bytes_of_text(commit->group[0] ? commit->group : KAFKA_EMPTY_GROUP);
    struct wire_message message = {.kind = WIRE_GROUP_DESCRIBE, .as.group_request.group = group};
    struct client_call call;

    if (migration->is_stopped) {
        TRY(check_stopped(&migration->source, commit, reterr));
    }
    enum pyr_err err = client_run(client, nullptr, &message, &call, reterr);
    bool has_members = err == PYR_OK && call.response.as.group_describe_response.member_count > 0;
    bool had_members = err == PYR_OK && call.response.as.group_describe_response.generation > 0;
    client_call_release(client, &call);
    if (has_members) {
        migrate_warn(migration, "group '%s' has members here, so its offsets are not copied",
                     commit->group);
        return PYR_OK;
    }
    message = (struct wire_message){
        .kind = WIRE_OFFSETS_FETCH,
        .as.offsets = {.group = group, .offsets = commit->rows, .offset_count = commit->count}};
    if (err == PYR_OK) {
        err = client_run(client, nullptr, &message, &call, reterr);
        if (err == PYR_OK) {
            drop_rows(migration, commit, &call.response.as.offsets_response,
                      !had_members && !commit->is_simple);
        }
        client_call_release(client, &call);
    }
    if (err != PYR_OK && err != PYR_ERR_NOT_FOUND) {
        return err;
    }
    message = (struct wire_message){
        .kind = WIRE_OFFSETS_COMMIT,
        .as.offsets = {.group = group, .offsets = commit->rows, .offset_count = commit->count}};
    return commit->count > 0 ? client_run(client, nullptr, &message, nullptr, reterr) : PYR_OK;
}

static enum pyr_err store_offsets(struct migration *migration,
                                  struct commit *commit,
                                  const rd_kafka_group_result_t *result,
                                  struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    const rd_kafka_topic_partition_list_t *list = source->rd.group_result_partitions(result);
    TRY(source_check(source, source->rd.error_code(source->rd.group_result_error(result)),
                     "its offsets", reterr));
    for (int index = 0; list && index < list->cnt; index++) {
        const rd_kafka_topic_partition_t *row = &list->elems[index];
        const struct copy_topic *topic = migrate_topic(migration, row->topic);
        if (topic && row->err) {
            return source_check(source, row->err, "its offsets", reterr);
        }
        bool is_copied = topic && (uint32_t)row->partition < topic->partition_count &&
                         topic->partitions[row->partition].copy.end >= 0;
        if (is_copied && row->offset >= 0) {
            struct offset_key key = {0};
            TRY(kv_map_put(&migration->source_offsets,
                           format_key(&key, commit->group, row->topic, (uint32_t)row->partition),
                           bytes_of_text(""), 0, reterr));
            commit->rows[commit->count++] = (struct wire_group_offset){
                .topic = topic->id,
                .partition = row->partition,
                .offset = MIN(row->offset, topic->partitions[row->partition].copy.end),
                .metadata = {row->metadata, row->metadata_size}};
        }
        if (commit->count == COMMIT_ROWS_MAX) {
            TRY(store_rows(migration, commit, reterr));
            commit->count = 0;
        }
    }
    return commit->count > 0 ? store_rows(migration, commit, reterr) : PYR_OK;
}

static enum pyr_err copy_group(struct migration *migration,
                               const rd_kafka_ConsumerGroupListing_t *listing,
                               struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    const struct librdkafka *rd = &source->rd;

    struct commit commit = {.group = rd->ConsumerGroupListing_group_id(listing),
                            .is_simple = rd->ConsumerGroupListing_is_simple_consumer_group(listing),
                            .state = rd->ConsumerGroupListing_state(listing)};
    rd_kafka_event_t *event = nullptr;
    size_t count = 0;

    if (strlen(commit.group) > WIRE_NAME_BYTES_MAX) {
        migrate_warn(migration, "group '%.80s' is not copied, because its name is too long",
                     commit.group);
        return PYR_OK;
    }
    TRY(source_open_offsets(source, commit.group[0] ? commit.group : KAFKA_EMPTY_GROUP, reterr));
    rd_kafka_AdminOptions_t *options =
        rd->AdminOptions_new(source->offsets, RD_KAFKA_ADMIN_OP_LISTCONSUMERGROUPOFFSETS);
    (void)rd->AdminOptions_set_require_stable_offsets(options, migration->is_stopped);
    rd_kafka_ListConsumerGroupOffsets_t *request =
        rd->ListConsumerGroupOffsets_new(commit.group, nullptr);
    rd->ListConsumerGroupOffsets(source->offsets, &request, 1, options, source->offset_responses);
    rd->ListConsumerGroupOffsets_destroy(request);
    rd->AdminOptions_destroy(options);
    enum pyr_err err =
        source_await(source, source->offset_responses, "its offsets", &event, reterr);
    if (err == PYR_OK) {
        const rd_kafka_group_result_t **results =
            rd->ListConsumerGroupOffsets_result_groups(event, &count);
        err = count > 0 ? store_offsets(migration, &commit, results[0], reterr) : PYR_OK;
        rd->event_destroy(event);
    }
    if (err == PYR_ERR_IO) {
        source_close_offsets(source);
    }
    TRY_WRAP(err, reterr, "group '%s'", PRINTABLE(commit.group));
    return PYR_OK;
}

enum pyr_err migrate_groups(struct migration *migration, struct pyr_error *reterr)
{
    struct source *source = &migration->source;
    rd_kafka_event_t *event = nullptr;
    enum pyr_err err = PYR_OK;
    size_t count = 0;

    kv_map_clear(&migration->source_offsets);
    source->rd.ListConsumerGroups(source->admin, nullptr, source->responses);
    TRY(source_await(source, source->responses, "the groups", &event, reterr));
    const rd_kafka_ConsumerGroupListing_t **groups =
        source->rd.ListConsumerGroups_result_valid(event, &count);
    migration->group_count = count;
    for (size_t index = 0; index < count && err == PYR_OK; index++) {
        migration->copied_group_count = index;
        migrate_progress(migration);
        err = copy_group(migration, groups[index], reterr);
        /* Stop after a timeout, because each further group would probably take as long. */
        if (err != PYR_ERR_IO && err != PYR_ERR_UNREACHABLE && err != PYR_ERR_TIMEOUT &&
            err != PYR_ERR_OUTCOME_UNKNOWN) {
            err = migrate_tolerate(migration, err, reterr);
        }
    }
    migration->group_count = 0;
    const rd_kafka_error_t **errors = source->rd.ListConsumerGroups_result_errors(event, &count);
    if (err == PYR_OK && count > 0) {
        err = source_check(source, source->rd.error_code(errors[0]), "all groups", reterr);
    }
    source->rd.event_destroy(event);
    return err;
}

static enum pyr_err warn_group(struct migration *migration,
                               const char *name,
                               struct pyr_error *reterr)
{
    struct pyr_group *group = nullptr;
    struct offset_key key = {0};
    struct kv_view view;
    TRY(pyr_group_read(migration->api, name, &group, reterr));
    for (size_t index = 0; index < group->partition_count && group->type != PYR_GROUP_SHARE;
         index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        const struct copy_topic *topic = migrate_topic(migration, row->topic);
        bool has_offset_in_copy = topic && topic->open && row->offset >= 0;
        if (has_offset_in_copy &&
            !kv_map_get(&migration->source_offsets,
                        format_key(&key, name, row->topic, row->partition), &view)) {
            migrate_warn(migration,
                         "group '%s' has offsets in %s that the source lacks; if it should start "
                         "over, use pyralog group reset",
                         name, row->topic);
        }
    }
    pyr_group_free(group);
    return PYR_OK;
}

void migrate_warn_extra_offsets(struct migration *migration)
{
    struct pyr_groups *groups = nullptr;
    struct pyr_error error;
    enum pyr_err err = pyr_groups_read(migration->api, &groups, &error);
    for (size_t index = 0; err == PYR_OK && index < groups->group_count; index++) {
        err = warn_group(migration, groups->groups[index].name, &error);
    }
    if (err != PYR_OK) {
        migrate_warn(migration,
                     "cannot check whether any copied group offsets were deleted in the source: %s",
                     error.message);
    }
    pyr_groups_free(groups);
}
