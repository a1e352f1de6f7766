/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/topics.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "config/config_limits.h"
#include "io/budget.h"
#include "metadata/cluster_config.h"
#include "metadata/decommission.h"
#include "metadata/partitions.h"
#include "quorum/epoch.h"
#include "wire/txn.h"

static void init_result(const struct controller_ctx *ctx, struct controller_result *ret_result)
{
    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
}

enum pyr_err cluster_write_record(const struct controller_ctx *ctx,
                                  const struct metadata_record *record,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr)
{
    init_result(ctx, ret_result);
    if (record) {
        TRY(controller_result_add(ret_result, record, reterr));
    }
    controller_result_finish(ret_result);
    return PYR_OK;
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

/* Initialize @ret_result. If the request id in @selector belongs to a request that has already
 * succeeded, this is a retry: fill in the original result. Reusing a request id for another action
 * or topic is a client error. */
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

/* Add two metadata records to @result: the new state of @topic and, if @id is set, a record that
 * request @id has completed, so that a retry is recognized. */
static enum pyr_err add_topic(const struct controller_ctx *ctx,
                              struct controller_result *result,
                              const struct cluster_topic *topic,
                              const struct request_id *id,
                              enum cluster_action action,
                              struct pyr_error *reterr)
{
    struct metadata_record record = {.kind = METADATA_RECORD_TOPIC, .as.topic = *topic};
    result->topic = *topic;
    TRY(controller_result_add(result, &record, reterr));
    if (is_set(id)) {
        record = (struct metadata_record){.kind = METADATA_RECORD_REQUEST,
                                          .as.request = {.id = *id,
                                                         .action = action,
                                                         .topic = topic->id,
                                                         .time_ms = result->time_ms}};
        TRY(controller_result_add(result, &record, reterr));
    }
    return cluster_expire_requests(ctx, result, reterr);
}

/* Return @err. If it is an error, note that it is due to @part of the request. */
static enum pyr_err blame(const struct controller_ctx *ctx,
                          enum request_part part,
                          enum pyr_err err)
{
    if (err != PYR_OK && err != PYR_ERR_NO_MEMORY && ctx->ret_rejected) {
        *ctx->ret_rejected = part;
    }
    return err;
}

bool cluster_topic_has_coordinators(struct bytes name)
{
    return bytes_equal(name, bytes_of_text(OFFSETS_TOPIC)) ||
           bytes_equal(name, bytes_of_text(TXN_TOPIC));
}

bool cluster_topic_is_internal(struct bytes name)
{
    /* Kafka's tools would mistake a user's topic with such a name for the internal one. */
    static const char *const kafka_names[] = {OFFSETS_KAFKA_TOPIC, "__share_group_state",
                                              "__cluster_metadata"};

    for (size_t index = 0; index < COUNT_OF(kafka_names); index++) {
        if (bytes_equal(name, bytes_of_text(kafka_names[index]))) {
            return true;
        }
    }
    enum own_topic topic = own_topic_by_name(name);
    return topic != OWN_TOPIC_NONE && topic != OWN_TOPIC_REGISTRY;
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
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "a topic name must not be '.' or '..'");
    }
    if (cluster_topic_is_internal(bytes_of_text(name))) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid topic name '%s': it is reserved for an internal topic", name);
    }
    return PYR_OK;
}

struct quorum_rules cluster_default_rules(const struct controller_ctx *ctx)
{
    return topic_default_rules(&ctx->defaults, cluster_active_node_count(ctx->meta));
}

/* Return the rules of the cluster's own topics. They are at least as safe as the configured ones,
 * and never have fewer replicas or smaller quorums than the built-in ones. */
static struct quorum_rules own_topic_rules(const struct controller_ctx *ctx)
{
    const struct quorum_rules configured = cluster_default_rules(ctx);
    int32_t wanted = MAX(configured.voter_count, REPLICATION_FACTOR_DEFAULT);
    int32_t count = MIN(wanted, (int32_t)cluster_active_node_count(ctx->meta));
    int32_t majority = count / 2 + 1;
    int32_t write_quorum = quorum_rules_inherit(configured, count).write_quorum;

    return (struct quorum_rules){.voter_count = count,
                                 .write_quorum = MAX(write_quorum, majority),
                                 .read_quorum = majority};
}

/* Give @topic the replication factor @count, which a request has chosen. */
static enum pyr_err choose_factor(const struct controller_ctx *ctx,
                                  struct cluster_topic *topic,
                                  int32_t count,
                                  struct pyr_error *reterr)
{
    const struct quorum_rules configured = cluster_default_rules(ctx);

    if (count != topic->rules.voter_count) {
        topic_set_replication_factor(topic, configured, count);
    }
    return topic_note_chosen_factor(topic, configured, reterr);
}

/* Apply @edit, whose `defaults` and `has_store` this function supplies, to @topic. */
static enum pyr_err configure(const struct controller_ctx *ctx,
                              struct cluster_topic *topic,
                              struct topic_edit edit,
                              struct pyr_error *reterr)
{
    struct cluster_topic defaults = cluster_default_topic(ctx);

    defaults.rules = quorum_rules_inherit(defaults.rules, topic->rules.voter_count);
    edit.defaults = &defaults;
    edit.has_store = ctx->has_store;
    return blame(ctx, REQUEST_PART_CONFIG, topic_settings_change(topic, &edit, reterr));
}

static enum pyr_err check_replication_factor(const struct controller_ctx *ctx,
                                             int32_t voter_count,
                                             struct pyr_error *reterr)
{
    if (voter_count > REPLICATION_FACTOR_MAX) {
        return blame(ctx, REQUEST_PART_REPLICATION_FACTOR,
                     err_set(reterr, PYR_ERR_INVALID,
                             "%" PRId32 " replicas: at most %d are supported", voter_count,
                             REPLICATION_FACTOR_MAX));
    }
    return PYR_OK;
}

static struct account_label describe_owner(const struct controller_ctx *ctx,
                                           const struct cluster_topic *topic)
{
    const struct cluster_owner *owner = &topic->owner;

    if (owner->account == ACCOUNT_NODE) {
        return (struct account_label){"the shared account '(topics)'"};
    }
    if (!account_is_visible(owner->account, ctx->requester)) {
        return (struct account_label){"another user"};
    }
    return account_describe(owner->account, owner->name.text);
}

/* Return the memory for the coordinators' topics that do not exist yet. The first group and the
 * first transaction create them. */
static uint64_t missing_coordinator_bytes(const struct metadata_image *meta)
{
    struct cluster_topic topic;
    uint64_t count = 0;

    if (!metadata_image_topic_by_name(meta, OFFSETS_TOPIC, &topic)) {
        count += OFFSETS_PARTITIONS;
    }
    if (!metadata_image_topic_by_name(meta, TXN_TOPIC, &topic)) {
        count += TXN_PARTITIONS;
    }
    return count * (PARTITION_MEMORY_BYTES + REPLICA_MEMORY_BYTES);
}

/* Return how many more partitions @account may have, such that it can still use all of them. A
 * negative number says how many it has too many. */
static int64_t count_fitting_partitions(const struct metadata_image *meta, uint64_t account)
{
    const uint64_t partition_bytes = PARTITION_MEMORY_BYTES + REPLICA_MEMORY_BYTES;
    struct io *io = metadata_image_io(meta);
    uint64_t replica_count = budget_held(io, account, MEMORY_PARTITIONS) / partition_bytes;
    uint64_t reserved = (replica_count * REPLICA_CLIENTS_BYTES) + missing_coordinator_bytes(meta);
    uint64_t available = budget_available(io, account, MEMORY_PARTITIONS);
    uint64_t bytes = partition_bytes + REPLICA_CLIENTS_BYTES;

    if (available >= reserved) {
        return (int64_t)((available - reserved) / bytes);
    }
    uint64_t missing = reserved - available + budget_excess(io, account, MEMORY_PARTITIONS);
    return -(int64_t)((missing + bytes - 1) / bytes);
}

/* Check that the owner of @topic may have @count more partitions on every node, whichever user asks
 * for them. Internal topics are exempt, so that a node that is full still has its coordinators. */
static enum pyr_err check_topic_memory(const struct controller_ctx *ctx,
                                       const struct cluster_topic *topic,
                                       int32_t count,
                                       struct pyr_error *reterr)
{
    uint64_t account = topic_account(topic);
    int64_t fitting = count_fitting_partitions(ctx->meta, account);

    if (count <= MAX(fitting, 0) || cluster_topic_is_internal(bytes_of_text(topic->name))) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_TOO_LARGE,
                   "its owner (%s) has memory for %" PRId64 " more partitions, not for %" PRId32
                   "; delete %" PRId64 " of its partitions or as much other state (see 'pyralog "
                   "user state') and retry, or raise limits.memory, which is %" PRIu64
                   " MiB on the smallest node",
                   describe_owner(ctx, topic).text, MAX(fitting, 0), count, count - fitting,
                   ctx->budget_bytes / MIB);
}

/* Return how many more topics or partitions the owner of @topic may have. It has @owned, and the
 * cluster's limit leaves @remaining. */
static uint32_t owner_allowance(const struct cluster_topic *topic,
                                uint32_t owned,
                                uint32_t remaining)
{
    if (topic_account(topic) == ACCOUNT_TOPICS) {
        return remaining;
    }
    return (uint32_t)budget_allowance(owned, remaining);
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
    uint32_t owned = metadata_image_owner_counts(ctx->meta, topic_account(topic)).partitions;
    uint32_t remaining = CLUSTER_PARTITIONS_MAX - MIN(count, (uint32_t)CLUSTER_PARTITIONS_MAX);
    if ((uint32_t)new_count > owner_allowance(topic, owned, remaining)) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "%" PRId32 " more partitions would exceed the owner's share of the cluster "
                       "limit of %d; it has %" PRIu32 " of the existing %" PRIu32
                       ", including those of deleted topics that can still be restored",
                       new_count, CLUSTER_PARTITIONS_MAX, owned, count);
    }
    return check_topic_memory(ctx, topic, new_count, reterr);
}

static enum pyr_err check_new_topic(const struct controller_ctx *ctx,
                                    const struct cluster_topic *topic,
                                    struct pyr_error *reterr)
{
    struct cluster_counts counts = metadata_image_counts(ctx->meta);
    uint32_t count = counts.topics - counts.topics_purged;
    uint32_t owned = metadata_image_owner_counts(ctx->meta, topic_account(topic)).topics;
    uint32_t remaining = CLUSTER_TOPICS_MAX - MIN(count, (uint32_t)CLUSTER_TOPICS_MAX);

    if (owner_allowance(topic, owned, remaining) == 0) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "another topic would exceed the owner's share of the cluster limit of %d; "
                       "it has %" PRIu32 " of the existing %" PRIu32
                       ", including deleted topics that can still be restored",
                       CLUSTER_TOPICS_MAX, owned, count);
    }
    TRY(check_replication_factor(ctx, topic->rules.voter_count, reterr));
    return blame(ctx, REQUEST_PART_PARTITIONS,
                 check_partitions(ctx, topic, topic->partition_count, reterr));
}

/* Add the records of the partitions of @topic numbered @first and up (TOP-3). */
static enum pyr_err add_partitions(const struct controller_ctx *ctx,
                                   const struct cluster_topic *topic,
                                   int32_t first,
                                   const struct cluster_assignment *assignment,
                                   struct controller_result *result,
                                   struct pyr_error *reterr)
{
    return blame(ctx,
                 assignment->partition_count > 0 ? REQUEST_PART_ASSIGNMENT
                                                 : REQUEST_PART_REPLICATION_FACTOR,
                 cluster_partitions_add(ctx, topic, first, assignment, result, reterr));
}

static struct topic_id generate_topic_id(const struct controller_ctx *ctx)
{
    struct log_id log = {{0}};
    prng_fill(ctx->prng, (struct bytes_mut){log.value, LOG_ID_BYTES});
    int32_t number = 0;
    struct topic_id id = cluster_log_topic(&log, &number);
    struct cluster_topic topic = {0};
    /* Topic ids have 96 random bits, so they do not collide in practice. */
    ASSERT(!metadata_image_topic(ctx->meta, &id, &topic));
    return id;
}

/* Return whether the topic that @creation describes may have unclean elections. The default holds
 * only together with the configured quorums. */
static bool allows_unclean_elections(const struct cluster_create_request *creation,
                                     struct quorum_rules configured)
{
    bool has_other_factor =
        creation->replication_factor != 0 && creation->replication_factor != configured.voter_count;
    bool names_quorum = topic_config_is_named(&creation->configs, TOPIC_CONFIG_WRITE_QUORUM) ||
                        topic_config_is_named(&creation->configs, TOPIC_CONFIG_READ_QUORUM);

    return creation->unclean_election ||
           (configured.unclean_election && !has_other_factor && !names_quorum);
}

/* Kafka's clients remember leader epochs by topic name, and hang or skip records if they fall. */
__attribute__((noinline)) static int32_t inherited_floor(const struct metadata_image *meta,
                                                         const char *name)
{
    struct cluster_topic deleted;
    return metadata_image_deleted_topic(meta, name, &deleted) ? deleted.round_floor : 0;
}

/* Add the records of the topic that @creation describes to @result. */
static enum pyr_err add_new_topic(const struct controller_ctx *ctx,
                                  const struct cluster_create_request *creation,
                                  struct controller_result *result,
                                  struct pyr_error *reterr)
{
    static const struct topic_defaults built_in;
    const struct topic_edit edit = {.is_native = creation->is_native,
                                    .configs = creation->configs,
                                    .is_creation = true};
    uint32_t node_count = cluster_active_node_count(ctx->meta);
    struct cluster_topic topic = creation->is_internal ? topic_from_defaults(&built_in, node_count)
                                                       : cluster_default_topic(ctx);

    topic.rules.unclean_election = allows_unclean_elections(creation, topic.rules);
    if (creation->replication_factor != 0) {
        TRY(choose_factor(ctx, &topic, creation->replication_factor, reterr));
    } else if (topic_is_own(bytes_of_text(creation->name))) {
        topic.rules = own_topic_rules(ctx);
    }
    if (creation->partition_count != 0) {
        topic.partition_count = creation->partition_count;
    }
    memcpy(topic.name, creation->name, strlen(creation->name) + 1);
    if (strcmp(topic.name, REGISTRY_TOPIC) != 0) { /* Each of its schemas has its own owner. */
        topic.owner = creation->owner;             /* TOP-4 */
    }
    TRY(check_new_topic(ctx, &topic, reterr));
    TRY(configure(ctx, &topic, edit, reterr));
    /* An attached topic keeps its id, which is part of its keys in the object store. */
    const struct topic_source source = topic_source(&topic);
    topic.id = source.generation > 0 ? source.id : generate_topic_id(ctx);
    if (metadata_image_topic(ctx->meta, &topic.id, &result->topic)) {
        return err_set(reterr, PYR_ERR_EXISTS,
                       "this cluster has already attached the topic; if it has since been deleted, "
                       "use 'pyralog topic restore'");
    }
    topic.round_floor = MIN(epoch_round(source.epoch), TOPIC_ROUND_FLOOR_MAX);
    topic.round_floor = MAX(inherited_floor(ctx->meta, creation->name), topic.round_floor);
    topic.since_ms = result->time_ms;
    TRY(add_topic(ctx, result, &topic, &creation->request, CLUSTER_ACTION_CREATE, reterr));
    return add_partitions(ctx, &topic, 0, &creation->assignment, result, reterr);
}

enum pyr_err cluster_topic_create(const struct controller_ctx *ctx,
                                  const struct cluster_create_request *creation,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr)
{
    ASSERT(!creation->is_internal || cluster_topic_is_internal(bytes_of_text(creation->name)));
    if (!creation->is_internal) {
        TRY(blame(ctx, REQUEST_PART_NAME, cluster_topic_name_check(creation->name, reterr)));
    }
    struct cluster_topic_selector selector = {.request = creation->request, .name = creation->name};
    TRY(check_retry(ctx, &selector, CLUSTER_ACTION_CREATE, ret_result, reterr));
    if (ret_result->is_retry && !MUTANT(create_twice)) {
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    if (metadata_image_topic_by_name(ctx->meta, creation->name, &topic) &&
        !ret_result->is_retry) { /* TOP-1 */
        return err_set(reterr, PYR_ERR_EXISTS, "topic '%s' already exists", creation->name);
    }
    init_result(ctx, ret_result);
    TRY_WRAP(add_new_topic(ctx, creation, ret_result, reterr), reterr, "topic '%s'",
             creation->name);
    controller_result_finish(ret_result);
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
    /* A new registry would give out the same ids again (REG-1). A plain topic that a client has
     * created under that name is no registry, and must be deleted to make way for one. */
    bool is_registry = strcmp(topic.name, REGISTRY_TOPIC) == 0 &&
                       topic_config_number(&topic, TOPIC_CONFIG_TABLE) != 0;
    if (is_registry || cluster_topic_is_internal(bytes_of_text(topic.name))) {
        return err_set(reterr, PYR_ERR_INVALID, "topic '%s' is internal and cannot be changed",
                       topic.name);
    }
    *ret_topic = topic;
    return PYR_OK;
}

/* Apply the partition count of @alteration to @topic, unless it is 0. */
static enum pyr_err alter_partitions(const struct controller_ctx *ctx,
                                     struct cluster_topic *topic,
                                     const struct cluster_alter_request *alteration,
                                     struct pyr_error *reterr)
{
    int32_t wanted = alteration->partition_count;
    int32_t before = topic->partition_count;
    if (wanted == before && !alteration->is_native) {
        return err_set(reterr, PYR_ERR_INVALID, "it already has %s; the new count must be higher",
                       plural((uint64_t)before, "partition").text);
    }
    if (wanted == 0 || wanted == before) {
        return PYR_OK;
    }
    if (wanted < before) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "it has %" PRId32 " partitions, and the partition count cannot be reduced",
                       before);
    }
    if (topic_config_number(topic, TOPIC_CONFIG_TABLE) != 0) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "the partition count of a table cannot change, because its keys would no "
                       "longer be found; export it and import it into a new table");
    }
    if (topic_is_migrating(topic) &&
        !topic_config_is_named(&alteration->configs, TOPIC_CONFIG_MIGRATION_SOURCE)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "it is a copy that `pyralog migrate` is writing; add the partitions to the "
                       "source instead");
    }
    topic->partition_count = wanted;
    return check_partitions(ctx, topic, wanted - before, reterr);
}

/* Check that each partition has a replica count that suits the new settings of @topic. */
__attribute__((noinline)) static enum pyr_err check_replica_counts(
    const struct metadata_image *meta,
    const struct cluster_topic *topic,
    struct pyr_error *reterr)
{
    struct cluster_partition partition = {.topic = topic->id, .number = -1};

    while (metadata_image_next_partition(meta, &partition)) {
        TRY_WRAP(cluster_topic_check_replica_count(topic, partition.replica_count, reterr), reterr,
                 "partition %" PRId32, partition.number);
    }
    return PYR_OK;
}

bool cluster_topic_try_reset(const struct controller_ctx *ctx,
                             struct cluster_topic *topic,
                             struct topic_config_changes resets)
{
    struct cluster_topic changed = *topic;

    if (configure(ctx, &changed, (struct topic_edit){.configs = resets}, nullptr) != PYR_OK) {
        return false;
    }
    bool keeps_quorum = changed.rules.write_quorum == topic->rules.write_quorum;
    if (!keeps_quorum || check_replica_counts(ctx->meta, &changed, nullptr) != PYR_OK) {
        return false;
    }
    *topic = changed;
    return true;
}

/* A topic's settings are changing from @before to result->topic. Add to @result the metadata
 * records for the partitions that this creates or whose replicas it changes. */
static enum pyr_err alter_replicas(const struct controller_ctx *ctx,
                                   const struct cluster_alter_request *alteration,
                                   const struct cluster_topic *before,
                                   struct controller_result *result,
                                   struct pyr_error *reterr)
{
    const struct cluster_topic *topic = &result->topic;
    bool grows = topic->partition_count > before->partition_count;
    const struct cluster_assignment *assignment = &alteration->assignment;

    if (assignment->partition_count > 0 && !grows) {
        TRY(blame(ctx, REQUEST_PART_ASSIGNMENT,
                  cluster_topic_check_replica_count(before, topic->rules.voter_count, reterr)));
        return blame(ctx, REQUEST_PART_ASSIGNMENT,
                     cluster_partitions_reassign(ctx, topic, assignment, result, reterr));
    }
    if (alteration->replication_factor != 0) {
        TRY(cluster_topic_apply_replication_factor(ctx, topic, result, reterr));
    } else {
        TRY(blame(ctx, REQUEST_PART_CONFIG, check_replica_counts(ctx->meta, topic, reterr)));
    }
    if (grows) {
        TRY(add_partitions(ctx, topic, before->partition_count, assignment, result, reterr));
    }
    return PYR_OK;
}

static bool have_same_sizes(const struct quorum_rules *left, const struct quorum_rules *right)
{
    return left->voter_count == right->voter_count && left->write_quorum == right->write_quorum &&
           left->read_quorum == right->read_quorum;
}

/* Add the records that apply @alteration to the topic @before to @result. If the quorums change,
 * each partition's leader then changes its log's configuration (partition/replica/replica.h). */
static enum pyr_err alter_topic(const struct controller_ctx *ctx,
                                const struct cluster_alter_request *alteration,
                                const struct cluster_topic *before,
                                struct controller_result *result,
                                struct pyr_error *reterr)
{
    const struct topic_edit edit = {.is_native = alteration->is_native,
                                    .configs = alteration->configs};
    struct cluster_topic topic = *before;

    if (alteration->replication_factor != 0) {
        TRY(check_replication_factor(ctx, alteration->replication_factor, reterr));
        TRY(choose_factor(ctx, &topic, alteration->replication_factor, reterr));
    }
    TRY(configure(ctx, &topic, edit, reterr));
    if (topic_config_override(before, TOPIC_CONFIG_MIN_IN_SYNC) &&
        !topic_config_is_named(&alteration->configs, TOPIC_CONFIG_MIN_IN_SYNC)) {
        TRY(blame(ctx, REQUEST_PART_REPLICATION_FACTOR,
                  cluster_topic_check_in_sync_min(before, topic.rules.voter_count, reterr)));
    }
    if (!have_same_sizes(&topic.rules, &before->rules) && topic.initial_rules.voter_count == 0) {
        topic.initial_rules = before->rules;
    }
    TRY(blame(ctx, REQUEST_PART_PARTITIONS, alter_partitions(ctx, &topic, alteration, reterr)));
    TRY(add_topic(ctx, result, &topic, &alteration->selector.request, CLUSTER_ACTION_ALTER,
                  reterr));
    return alter_replicas(ctx, alteration, before, result, reterr);
}

enum pyr_err cluster_topic_alter(const struct controller_ctx *ctx,
                                 const struct cluster_alter_request *alteration,
                                 struct controller_result *ret_result,
                                 struct pyr_error *reterr)
{
    const struct cluster_topic_selector *selector = &alteration->selector;
    TRY(check_retry(ctx, selector, CLUSTER_ACTION_ALTER, ret_result, reterr));
    if (ret_result->is_retry) {
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    TRY(find_topic(ctx, selector, CLUSTER_TOPIC_ACTIVE, &topic, reterr));
    if (alteration->version != 0 && alteration->version != topic.version) {
        return err_set(reterr, PYR_ERR_CONDITION, "topic '%s' was modified concurrently",
                       topic.name);
    }
    TRY_WRAP(alter_topic(ctx, alteration, &topic, ret_result, reterr), reterr, "topic '%s'",
             topic.name);
    controller_result_finish(ret_result);
    return PYR_OK;
}

void cluster_replicate_internal_topic(const struct controller_ctx *ctx,
                                      const char *name,
                                      struct controller_result *ret_result)
{
    struct quorum_rules rules = own_topic_rules(ctx);
    struct cluster_topic topic;

    if (rules.voter_count == 0 || !metadata_image_topic_by_name(ctx->meta, name, &topic) ||
        have_same_sizes(&topic.rules, &rules)) {
        return;
    }
    /* A second replica would tolerate no failure either, unless the operator has asked for it. */
    if (topic.rules.voter_count == 1 && rules.voter_count == 2 &&
        ctx->defaults.rules.voter_count < 2) {
        return;
    }
    if (topic.initial_rules.voter_count == 0) {
        topic.initial_rules = topic.rules;
    }
    rules.unclean_election = topic.rules.unclean_election; /* It cannot change. */
    topic.rules = rules;
    init_result(ctx, ret_result);
    const struct metadata_record record = {.kind = METADATA_RECORD_TOPIC, .as.topic = topic};
    if (controller_result_add(ret_result, &record, nullptr) == PYR_OK &&
        cluster_topic_apply_replication_factor(ctx, &topic, ret_result, nullptr) == PYR_OK) {
        controller_result_finish(ret_result);
    }
}

/* Return an election round above the leader epochs of @topic and above the floors of the deleted
 * topics of its name, or 0 if none can be stored. */
static int32_t floor_after(const struct controller_ctx *ctx, const struct cluster_topic *topic)
{
    int32_t round = MAX(topic->round_floor, inherited_floor(ctx->meta, topic->name)) + 1;

    for (int32_t number = 0; ctx->leader_epoch && number < topic->partition_count; number++) {
        const struct log_id log = cluster_log_id(&topic->id, number);
        int32_t known = epoch_round(ctx->leader_epoch(ctx->leaders, &log));
        round = MAX(known, round);
    }
    /* Add a round, because the controller may not have heard of the last election. */
    return round < TOPIC_ROUND_FLOOR_MAX ? round + 1 : 0;
}

enum pyr_err cluster_topic_delete(const struct controller_ctx *ctx,
                                  const struct cluster_topic_selector *selector,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr)
{
    TRY(check_retry(ctx, selector, CLUSTER_ACTION_DELETE, ret_result, reterr));
    ret_result->is_retry &= !MUTANT(delete_twice);
    if (ret_result->is_retry) {
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    TRY(find_topic(ctx, selector, CLUSTER_TOPIC_ACTIVE, &topic, reterr));
    topic.state = CLUSTER_TOPIC_DELETED;
    topic.round_floor = floor_after(ctx, &topic);
    topic.since_ms = ret_result->time_ms;
    TRY(add_topic(ctx, ret_result, &topic, &selector->request, CLUSTER_ACTION_DELETE, reterr));
    controller_result_finish(ret_result);
    return PYR_OK;
}

enum pyr_err cluster_topic_restore(const struct controller_ctx *ctx,
                                   const struct cluster_topic_selector *selector,
                                   struct controller_result *ret_result,
                                   struct pyr_error *reterr)
{
    TRY(check_retry(ctx, selector, CLUSTER_ACTION_RESTORE, ret_result, reterr));
    if (ret_result->is_retry) {
        return PYR_OK;
    }
    struct cluster_topic topic = {0};
    TRY(find_topic(ctx, selector, CLUSTER_TOPIC_DELETED, &topic, reterr));
    struct cluster_topic existing = {0};
    if (metadata_image_topic_by_name(ctx->meta, topic.name, &existing)) { /* TOP-1 */
        /* Once that topic is deleted too, the name alone would select it. */
        const uint8_t *id = topic.id.value;
        return err_set(
            reterr, PYR_ERR_EXISTS,
            "a newer topic has the name '%s'; delete it, and then restore the earlier one "
            "with pyralog topic restore --id=%016" PRIx64 "%016" PRIx64,
            topic.name, get_be64(id), get_be64(id + sizeof(uint64_t)));
    }
    TRY(check_topic_memory(ctx, &topic, topic.partition_count, reterr));
    topic.state = CLUSTER_TOPIC_ACTIVE;
    topic.since_ms = ret_result->time_ms;
    TRY(add_topic(ctx, ret_result, &topic, &selector->request, CLUSTER_ACTION_RESTORE, reterr));
    TRY(cluster_topic_replace_lost_replicas(ctx, &topic, ret_result, reterr));
    controller_result_finish(ret_result);
    return PYR_OK;
}

enum pyr_err cluster_begin_alteration(const struct controller_ctx *ctx,
                                      const struct request_id *id,
                                      struct controller_result *ret_result,
                                      struct pyr_error *reterr)
{
    struct metadata_record record = {.kind = METADATA_RECORD_REQUEST};
    init_result(ctx, ret_result);
    ret_result->is_retry = is_set(id) && metadata_image_request(ctx->meta, id, &record.as.request);
    if (!is_set(id) || ret_result->is_retry) {
        return PYR_OK;
    }
    record.as.request = (struct cluster_request){.id = *id,
                                                 .action = CLUSTER_ACTION_ALTER,
                                                 .time_ms = ret_result->time_ms};
    return controller_result_add(ret_result, &record, reterr);
}
