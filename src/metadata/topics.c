/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/topics.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "metadata/decommission.h"
#include "metadata/partitions.h"
#include "record/compress.h"

/* The default replication factor. */
#define REPLICAS_DEFAULT 3

static void init_result(const struct controller_ctx *ctx, struct controller_result *ret_result)
{
    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
}

static bool is_set(const struct request_id *id)
{
    static const struct request_id none = {{0}};
    return memcmp(id, &none, sizeof none) != 0;
}

static bool matches_selector(const struct cluster_topic_selector *selector,
                             const struct cluster_topic *topic)
{
    static const struct topic_id none = {{0}};
    if (!topic_id_equal(&selector->topic, &none)) {
        return topic_id_equal(&selector->topic, &topic->id);
    }
    ASSERT(selector->name);
    return strcmp(selector->name, topic->name) == 0;
}

/* Start @ret_result and, if the request in @selector has already succeeded, fill in its original
 * result. Reusing a request id for another action or topic is a client error. */
static enum pyr_err check_retry(const struct controller_ctx *ctx,
                                const struct cluster_topic_selector *selector,
                                enum cluster_action action,
                                struct controller_result *ret_result,
                                struct pyr_error *reterr)
{
    init_result(ctx, ret_result);
    struct cluster_request request = {0};
    struct cluster_topic topic = {0};
    if (!is_set(&selector->request) ||
        !metadata_image_request(ctx->meta, &selector->request, &request)) {
        return PYR_OK;
    }
    bool is_known = metadata_image_topic(ctx->meta, &request.topic, &topic);
    topic.id = request.topic; /* Set the id even if the topic is no longer in the metadata. */
    if (request.action != action || (is_known && !matches_selector(selector, &topic))) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the request id was already used for a different request on topic '%s'",
                       topic.name);
    }
    ret_result->topic = topic; /* TOP-2 */
    ret_result->is_retry = true;
    return PYR_OK;
}

/* Add the new record of @topic, and a record of the completed request @id. */
static enum pyr_err add_topic(const struct controller_ctx *ctx,
                              struct controller_result *result,
                              const struct cluster_topic *topic,
                              const struct request_id *id,
                              enum cluster_action action,
                              struct pyr_error *reterr)
{
    struct metadata_record record = {.kind = METADATA_RECORD_TOPIC, .as.topic = *topic};
    enum pyr_err err = controller_result_add(result, &record, reterr);
    if (err == PYR_OK && is_set(id)) {
        record = (struct metadata_record){.kind = METADATA_RECORD_REQUEST,
                                          .as.request = {.id = *id,
                                                         .action = action,
                                                         .topic = topic->id,
                                                         .time_ms = result->time_ms}};
        err = controller_result_add(result, &record, reterr);
    }
    if (err == PYR_OK) {
        err = cluster_expire_requests(ctx, result, reterr);
    }
    result->topic = *topic;
    return err;
}

static bool is_internal_name(const char *name)
{
    return strncmp(name, "__", 2) == 0;
}

enum pyr_err cluster_topic_name_check(const char *name, struct pyr_error *reterr)
{
    size_t count = strnlen(name, TOPIC_NAME_BYTES_MAX + 1);
    if (count == 0 || count > TOPIC_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "a topic name must be 1 to %d characters long",
                       TOPIC_NAME_BYTES_MAX);
    }
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    if (strspn(name, allowed) != count) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "invalid topic name '%s': only letters, digits, '.', '_' and '-' are allowed", name);
    }
    if (strspn(name, ".") == count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid topic name '%s': it must not consist only of dots", name);
    }
    if (is_internal_name(name)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid topic name '%s': the prefix '__' is reserved for internal topics",
                       name);
    }
    return PYR_OK;
}

static enum pyr_err check_settings(const struct cluster_settings *settings,
                                   struct pyr_error *reterr)
{
    if (settings->segment_bytes != 0 &&
        (settings->segment_bytes < SEGMENT_BYTES_MIN ||
         settings->segment_bytes > (uint64_t)SEGMENT_BYTES_SETTING_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "segment_bytes %" PRIu64 " must be between %" PRIu64 " and %" PRId64,
                       settings->segment_bytes, SEGMENT_BYTES_MIN, SEGMENT_BYTES_SETTING_MAX);
    }
    if (settings->policy > PARTITION_POLICY_OS) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown sync policy %d", (int)settings->policy);
    }
    if (!compress_is_built_in(settings->compression)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "compression codec %d (%s) is not built into this node; use lz4 or gzip",
                       (int)settings->compression, batch_codec_name(settings->compression));
    }
    if (settings->cleanup > PYR_CLEANUP_COMPACT_DELETE) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown cleanup policy %d",
                       (int)settings->cleanup);
    }
    if (settings->cleanup == PYR_CLEANUP_COMPACT &&
        (settings->retention_ms > 0 || settings->retention_bytes > 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cleanup policy 'compact' allows no retention limit; remove the limit or "
                       "use 'compact,delete'");
    }
    return compaction_settings_check(&settings->compaction, reterr);
}

/* Replace zeros in the cleanup and compaction fields of @settings with the defaults. @cleanup is
 * the default cleanup policy. */
static void cleanup_defaults(struct cluster_settings *settings, enum pyr_cleanup cleanup)
{
    if (settings->cleanup == PYR_CLEANUP_DEFAULT) {
        settings->cleanup = cleanup;
    }
    if (settings->compaction.tombstone_retention_ms == 0) {
        settings->compaction.tombstone_retention_ms = TOMBSTONE_RETENTION_MS_DEFAULT;
    }
    if (settings->compaction.dirty_percent == 0) {
        settings->compaction.dirty_percent = DIRTY_PERCENT_DEFAULT;
    }
}

/* Return the topic described by @creation, with the defaults for a cluster of @node_count nodes
 * filled in. */
static struct cluster_topic topic_with_defaults(const struct cluster_create_request *creation,
                                                uint32_t node_count)
{
    struct cluster_topic topic = {.partition_count = creation->partition_count,
                                  .rules = creation->rules,
                                  .settings = creation->settings,
                                  .state = CLUSTER_TOPIC_ACTIVE};
    struct quorum_rules *rules = &topic.rules;
    cleanup_defaults(&topic.settings, PYR_CLEANUP_DELETE);
    if (topic.partition_count == 0) {
        topic.partition_count = 1;
    }
    if (topic.settings.policy != PARTITION_POLICY_ALWAYS && topic.settings.interval_ms == 0) {
        topic.settings.interval_ms = SYNC_INTERVAL_MS_DEFAULT;
    }
    if (rules->voter_count == 0) {
        rules->voter_count = node_count < REPLICAS_DEFAULT ? (int32_t)node_count : REPLICAS_DEFAULT;
    }
    if (rules->write_quorum == 0) {
        rules->write_quorum = rules->voter_count / 2 + 1;
    }
    if (rules->read_quorum == 0) {
        rules->read_quorum = rules->voter_count / 2 + 1;
    }
    return topic;
}

/* Check the partition limits for @topic. @new_count is the number of partitions being added. */
static enum pyr_err check_partitions(const struct controller_ctx *ctx,
                                     const struct cluster_topic *topic,
                                     int32_t new_count,
                                     struct pyr_error *reterr)
{
    uint32_t count = metadata_image_counts(ctx->meta).partitions;
    ASSERT(new_count <= topic->partition_count);
    if (topic->partition_count < 1 || topic->partition_count > TOPIC_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%" PRId32 " partitions: the count must be between 1 and %d",
                       topic->partition_count, TOPIC_PARTITIONS_MAX);
    }
    if (count + (uint32_t)new_count > CLUSTER_PARTITIONS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "%" PRId32 " more partitions on top of the existing %" PRIu32
                       " would exceed the cluster limit of %d",
                       new_count, count, CLUSTER_PARTITIONS_MAX);
    }
    return PYR_OK;
}

static enum pyr_err check_new_topic(const struct controller_ctx *ctx,
                                    const struct cluster_topic *topic,
                                    struct pyr_error *reterr)
{
    struct cluster_counts counts = metadata_image_counts(ctx->meta);
    if (topic->rules.voter_count > REPLICATION_FACTOR_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "%" PRId32 " replicas: at most %d are supported",
                       topic->rules.voter_count, REPLICATION_FACTOR_MAX);
    }
    if (counts.topics - counts.topics_purged >= CLUSTER_TOPICS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the cluster has reached its limit of %d topics, including deleted topics "
                       "that can still be restored",
                       CLUSTER_TOPICS_MAX);
    }
    enum pyr_err err = check_partitions(ctx, topic, topic->partition_count, reterr);
    if (err == PYR_OK) {
        err = quorum_rules_check(&topic->rules, reterr);
    }
    return err == PYR_OK ? check_settings(&topic->settings, reterr) : err;
}

static struct topic_id generate_topic_id(const struct controller_ctx *ctx)
{
    struct topic_id id = {{0}};
    struct log_id log = {{0}};
    prng_fill(ctx->prng, (struct bytes_mut){log.value, LOG_ID_BYTES});
    int32_t number = 0;
    id = cluster_log_topic(&log, &number);
    struct cluster_topic topic = {0};
    /* Topic ids have 96 random bits, so they do not collide in practice. */
    ASSERT(!metadata_image_topic(ctx->meta, &id, &topic));
    return id;
}

enum pyr_err cluster_topic_create(const struct controller_ctx *ctx,
                                  const struct cluster_create_request *creation,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr)
{
    ASSERT(!creation->is_internal || is_internal_name(creation->name));
    enum pyr_err err = PYR_OK;
    if (!creation->is_internal) {
        err = cluster_topic_name_check(creation->name, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    struct controller_result result;
    struct cluster_topic_selector selector = {.request = creation->request, .name = creation->name};
    err = check_retry(ctx, &selector, CLUSTER_ACTION_CREATE, &result, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (result.is_retry && !MUTANT(create_twice)) {
        *ret_result = result;
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    if (metadata_image_topic_by_name(ctx->meta, creation->name, &topic) &&
        !result.is_retry) { /* TOP-1 */
        return err_set(reterr, PYR_ERR_EXISTS, "topic '%s' already exists", creation->name);
    }
    topic = topic_with_defaults(creation, cluster_active_node_count(ctx->meta));
    err = check_new_topic(ctx, &topic, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "topic '%s'", creation->name);
        return err;
    }
    init_result(ctx, &result);
    topic.id = generate_topic_id(ctx);
    topic.since_ms = result.time_ms;
    memcpy(topic.name, creation->name, strlen(creation->name) + 1);
    err = add_topic(ctx, &result, &topic, &creation->request, CLUSTER_ACTION_CREATE, reterr);
    if (err == PYR_OK) {
        err = cluster_partitions_add(ctx, &topic, 0, &result, reterr); /* TOP-3 */
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "topic '%s'", creation->name);
        return err;
    }
    controller_result_finish(&result);
    *ret_result = result;
    return PYR_OK;
}

/* Find the topic selected by @selector. It must be in @state and must not be internal. */
static enum pyr_err find_topic(const struct controller_ctx *ctx,
                               const struct cluster_topic_selector *selector,
                               enum cluster_topic_state state,
                               struct cluster_topic *ret_topic,
                               struct pyr_error *reterr)
{
    ASSERT(state != CLUSTER_TOPIC_PURGED);
    struct cluster_topic topic = {0};
    bool is_found = metadata_image_topic(ctx->meta, &selector->topic, &topic);
    const char *name = is_found ? topic.name : selector->name ? selector->name : "";
    if (!is_found && state == CLUSTER_TOPIC_ACTIVE) {
        is_found = metadata_image_topic_by_name(ctx->meta, name, &topic);
    } else if (!is_found) {
        is_found = metadata_image_deleted_topic(ctx->meta, name, &topic);
    }
    if (!is_found || !matches_selector(selector, &topic) || topic.state != state) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       state == CLUSTER_TOPIC_ACTIVE
                           ? "topic '%s' does not exist"
                           : "there is no deleted topic '%s' that can be restored",
                       name);
    }
    if (is_internal_name(topic.name)) {
        return err_set(reterr, PYR_ERR_INVALID, "topic '%s' is internal and cannot be changed",
                       topic.name);
    }
    *ret_topic = topic;
    return PYR_OK;
}

/* Build the batch that stores the updated @topic for request @id, with any partition changes that
 * follow from it. */
static enum pyr_err update_topic(const struct controller_ctx *ctx,
                                 struct cluster_topic *topic,
                                 const struct request_id *id,
                                 enum cluster_action action,
                                 struct controller_result *ret_result,
                                 struct pyr_error *reterr)
{
    struct controller_result result;
    struct cluster_topic before;
    bool is_found = metadata_image_topic(ctx->meta, &topic->id, &before);
    ASSERT(is_found);
    init_result(ctx, &result);
    if (action != CLUSTER_ACTION_ALTER) {
        topic->since_ms = result.time_ms;
    }
    enum pyr_err err = add_topic(ctx, &result, topic, id, action, reterr);
    if (err == PYR_OK && action == CLUSTER_ACTION_ALTER) {
        err = cluster_topic_apply_replication_factor(ctx, topic, &result, reterr);
    }
    if (err == PYR_OK && topic->partition_count > before.partition_count) {
        err =
            cluster_partitions_add(ctx, topic, before.partition_count, &result, reterr); /* TOP-3 */
    }
    if (err == PYR_OK) {
        controller_result_finish(&result);
        *ret_result = result;
    }
    return err;
}

/* Return whether the requested value @wanted differs from @before. 0 means unchanged. */
static bool is_changed(int32_t wanted, int32_t before)
{
    return wanted != 0 && wanted != before;
}

/* Apply the settings in @wanted to @topic. segment_age_ms is kept, because a request cannot specify
 * it. */
static enum pyr_err alter_settings(struct cluster_topic *topic,
                                   const struct cluster_alter_request *wanted,
                                   struct pyr_error *reterr)
{
    const struct cluster_settings before = topic->settings;
    struct cluster_settings *settings = &topic->settings;

    *settings = wanted->settings;
    settings->compression = wanted->keeps_compression ? before.compression : settings->compression;
    settings->segment_age_ms = before.segment_age_ms;
    cleanup_defaults(settings, before.cleanup);
    if (settings->interval_ms == 0) {
        settings->interval_ms = before.interval_ms;
    }
    if (settings->policy != PARTITION_POLICY_ALWAYS && settings->interval_ms == 0) {
        settings->interval_ms = SYNC_INTERVAL_MS_DEFAULT;
    }
    return check_settings(settings, reterr);
}

/* Set the partition count of @topic to @wanted, unless that is 0. */
static enum pyr_err alter_partitions(const struct controller_ctx *ctx,
                                     struct cluster_topic *topic,
                                     int32_t wanted,
                                     struct pyr_error *reterr)
{
    int32_t before = topic->partition_count;
    if (!is_changed(wanted, before)) {
        return PYR_OK;
    }
    if (wanted < before) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "it has %" PRId32 " partitions, and the partition count cannot be reduced",
                       before);
    }
    topic->partition_count = wanted;
    return check_partitions(ctx, topic, wanted - before, reterr);
}

/* Apply the nonzero quorum sizes of @wanted to @topic. Each partition's leader then changes its
 * log's configuration (partition/replica/replica.h). */
static enum pyr_err alter_quorums(struct cluster_topic *topic,
                                  const struct quorum_rules *wanted,
                                  struct pyr_error *reterr)
{
    struct quorum_rules rules = topic->rules;
    /* The write and read quorums default to a majority of the new replication factor. */
    if (is_changed(wanted->voter_count, rules.voter_count)) {
        rules.voter_count = wanted->voter_count;
        rules.write_quorum = rules.read_quorum = wanted->voter_count / 2 + 1;
    }
    rules.write_quorum = wanted->write_quorum != 0 ? wanted->write_quorum : rules.write_quorum;
    rules.read_quorum = wanted->read_quorum != 0 ? wanted->read_quorum : rules.read_quorum;
    bool is_same = rules.voter_count == topic->rules.voter_count &&
                   rules.write_quorum == topic->rules.write_quorum &&
                   rules.read_quorum == topic->rules.read_quorum;
    enum pyr_err err =
        rules.voter_count > REPLICATION_FACTOR_MAX
            ? err_set(reterr, PYR_ERR_INVALID, "%" PRId32 " replicas: at most %d are supported",
                      rules.voter_count, REPLICATION_FACTOR_MAX)
            : quorum_rules_check(&rules, reterr);
    if (err == PYR_OK && !is_same) {
        bool is_first = topic->initial_rules.voter_count == 0;
        topic->initial_rules = is_first ? topic->rules : topic->initial_rules;
        topic->rules = rules;
    }
    return err;
}

enum pyr_err cluster_topic_alter(const struct controller_ctx *ctx,
                                 const struct cluster_alter_request *alteration,
                                 struct controller_result *ret_result,
                                 struct pyr_error *reterr)
{
    const struct cluster_topic_selector *selector = &alteration->selector;
    struct controller_result result;
    enum pyr_err err = check_retry(ctx, selector, CLUSTER_ACTION_ALTER, &result, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (result.is_retry) {
        *ret_result = result;
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    err = find_topic(ctx, selector, CLUSTER_TOPIC_ACTIVE, &topic, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (alteration->version != 0 && alteration->version != topic.version) {
        return err_set(reterr, PYR_ERR_CONDITION, "topic '%s' was modified concurrently",
                       topic.name);
    }
    if (alteration->rules.unclean_election != topic.rules.unclean_election) {
        return err_set(
            reterr, PYR_ERR_UNSUPPORTED,
            "topic '%s': changing unclean_election is not supported; create a new topic instead",
            topic.name);
    }
    err = alter_settings(&topic, alteration, reterr);
    if (err == PYR_OK) {
        err = alter_quorums(&topic, &alteration->rules, reterr);
    }
    if (err == PYR_OK) {
        err = alter_partitions(ctx, &topic, alteration->partition_count, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "topic '%s'", topic.name);
        return err;
    }
    return update_topic(ctx, &topic, &selector->request, CLUSTER_ACTION_ALTER, ret_result, reterr);
}

enum pyr_err cluster_topic_delete(const struct controller_ctx *ctx,
                                  const struct cluster_topic_selector *selector,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr)
{
    struct controller_result result;
    enum pyr_err err = check_retry(ctx, selector, CLUSTER_ACTION_DELETE, &result, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (result.is_retry && !MUTANT(delete_twice)) {
        *ret_result = result;
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    err = find_topic(ctx, selector, CLUSTER_TOPIC_ACTIVE, &topic, reterr);
    if (err != PYR_OK) {
        return err;
    }
    topic.state = CLUSTER_TOPIC_DELETED;
    return update_topic(ctx, &topic, &selector->request, CLUSTER_ACTION_DELETE, ret_result, reterr);
}

enum pyr_err cluster_topic_restore(const struct controller_ctx *ctx,
                                   const struct cluster_topic_selector *selector,
                                   struct controller_result *ret_result,
                                   struct pyr_error *reterr)
{
    struct controller_result result;
    enum pyr_err err = check_retry(ctx, selector, CLUSTER_ACTION_RESTORE, &result, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (result.is_retry) {
        *ret_result = result;
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    err = find_topic(ctx, selector, CLUSTER_TOPIC_DELETED, &topic, reterr);
    if (err != PYR_OK) {
        return err;
    }
    struct cluster_topic existing = {0};
    if (metadata_image_topic_by_name(ctx->meta, topic.name, &existing)) { /* TOP-1 */
        return err_set(
            reterr, PYR_ERR_EXISTS,
            "topic '%s' already exists; delete it before restoring the earlier topic of that name",
            topic.name);
    }
    topic.state = CLUSTER_TOPIC_ACTIVE;
    return update_topic(ctx, &topic, &selector->request, CLUSTER_ACTION_RESTORE, ret_result,
                        reterr);
}
