/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster attach`: recreates a lost cluster's tiered topics from the object store.
 *
 * The command claims the store, and only then chooses each partition's newest manifest (TIR-5,
 * TIR-6). It copies that manifest to the first stamp of the new generation, and creates the topic.
 * The leaders continue from that copy (node/tier/attach.h). Every step can be repeated.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "cli/cluster/view.h"
#include "cli/commands.h"
#include "client/admin/topics.h"
#include "io/grow.h"
#include "node/tier/collect.h"
#include "node/tier/owner.h"
#include "store/store.h"
#include "tier/index.h"

enum { ID_BYTES = 2 * CLUSTER_ID_BYTES, TAIL_BYTES_MAX = 2048, SCAN_ATTEMPTS = 3 };

struct attach_options {
    struct object_store_options store;
    struct args_list topics;
    bool is_confirmed;
};

struct saved_topic {
    struct saved_topic *next;
    struct topic_id id;
    struct tier_stamp *manifests; /* The newest one of each partition, or zeros. */
    int32_t manifest_count;
    uint32_t generation; /* The highest in `manifests`. */
    uint32_t phase;      /* The highest in the manifests of that generation. */
    bool is_deleted;
    char tail[TAIL_BYTES_MAX]; /* The newest name=value lines, each ended by a NUL. */
};

struct attach {
    struct cli_session *session;
    const struct attach_options *options;
    struct object_store *store;
    uint32_t generation; /* Of this cluster's claim, which may not exist yet. */
    bool is_owner;
    struct saved_topic *topics;
    char id[ID_BYTES + 1];
    char keys[OBJECT_LIST_MAX][OBJECT_KEY_BYTES];
    uint8_t data[TIER_MANIFEST_BYTES_MAX];
    uint8_t copy[TIER_MANIFEST_BYTES_MAX];
};

/* -- Reading the store -- */

static enum pyr_err read_owners(struct attach *attach, struct pyr_error *reterr)
{
    struct object_request list = {.verb = OBJECT_LIST,
                                  .key = "owner/",
                                  .data = {(uint8_t *)attach->keys, sizeof attach->keys}};
    struct object_request get = {.verb = OBJECT_GET, .data = {attach->data, ID_BYTES}};

    TRY(object_store_call(attach->store, &list, reterr));
    attach->is_owner = false;
    attach->generation = 1;
    for (size_t index = 0; index < list.count; index++) {
        uint32_t generation = tier_owner_generation(attach->keys[index]);
        if (generation == 0) {
            continue;
        }
        /* A former owner would resume its own topics, and delete what its successor has written. */
        if (attach->is_owner) {
            return err_set(reterr, PYR_ERR_FOREIGN,
                           "another cluster has taken over %s from this one; only a new cluster "
                           "can attach it now",
                           attach->store->url);
        }
        memcpy(get.key, attach->keys[index], OBJECT_KEY_BYTES);
        TRY(object_store_call(attach->store, &get, reterr));
        attach->is_owner = get.count == ID_BYTES && memcmp(attach->data, attach->id, ID_BYTES) == 0;
        attach->generation = generation + !attach->is_owner;
    }
    return PYR_OK;
}

static const char *tail_text(const char *tail, const char *name)
{
    for (size_t count = strlen(name); *tail; tail += strlen(tail) + 1) {
        if (strncmp(tail, name, count) == 0 && tail[count] == '=') {
            return tail + count + 1;
        }
    }
    return "";
}

static int64_t tail_number(const char *tail, const char *name)
{
    return strtoll(tail_text(tail, name), NULL, 10);
}

static bool is_newer(const char *tail, const char *other)
{
    bool is_same_topic = tail_number(tail, "created") == tail_number(other, "created");
    const char *name = is_same_topic ? "version" : "created";
    return tail_number(tail, name) > tail_number(other, name);
}

/* Read the newest manifest of partition @number, or make up an empty one. */
static enum pyr_err read_manifest(struct attach *attach,
                                  const struct saved_topic *topic,
                                  int32_t number,
                                  struct tier_index *ret_index,
                                  struct pyr_error *reterr)
{
    const struct log_id log = cluster_log_id(&topic->id, number);
    struct object_request get = {.verb = OBJECT_GET, .data = {attach->data, sizeof attach->data}};

    if (number >= topic->manifest_count || topic->manifests[number].generation == 0) {
        *ret_index = (struct tier_index){.log = log, .tail = bytes_of_text("")};
        return PYR_OK;
    }
    tier_key_manifest(get.key, &log, topic->manifests[number]);
    TRY(object_store_call(attach->store, &get, reterr));
    enum pyr_err err = tier_index_decode((struct bytes){attach->data, get.count}, &log, ret_index);
    if (err != PYR_OK || ret_index->tail.count > TAIL_BYTES_MAX - 2) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the manifest %s is damaged, or is from a newer version of pyralog",
                       get.key);
    }
    return PYR_OK;
}

/* Note the next @key of the sorted listing, and advance @after past it. */
static void add_key(struct attach *attach, const char *key, char *after)
{
    struct saved_topic *topic = attach->topics;
    struct tier_stamp stamp;
    struct log_id log;
    int64_t end = 0;
    int32_t number = -1;

    if (!tier_key_parse(key, &log, &end, &stamp)) {
        if (topic) { /* A former owner cannot delete a topic that has since been attached. */
            log = cluster_log_id(&topic->id, 0);
            tier_deleted_key(after, &log, topic->generation);
            topic->is_deleted |=
                strcmp(key, after) >= 0 && strncmp(key, after, strcspn(after, "-") + 1) == 0;
        }
        memcpy(after, key, OBJECT_KEY_BYTES);
        return;
    }
    const struct topic_id id = cluster_log_topic(&log, &number);
    memcpy(after, key, OBJECT_KEY_BYTES);
    if (end >= 0) {
        tier_key_prefix(after, &log, 'm'); /* Skip the partition's other objects. */
    }
    if (end >= 0 || number < 0 || number >= TOPIC_PARTITIONS_MAX) {
        return;
    }
    if (!topic || !topic_id_equal(&topic->id, &id)) {
        topic = calloc(1, sizeof *topic);
        ASSERT(topic);
        topic->id = id;
        topic->next = attach->topics;
        attach->topics = topic;
    }
    bool has_space = number < topic->manifest_count ||
                     IO_RESIZE(attach->session->io, &topic->manifests,
                               (size_t)topic->manifest_count, (size_t)number + 1);
    ASSERT(has_space);
    topic->manifest_count = MAX(number + 1, topic->manifest_count);
    topic->manifests[number] = stamp;
    topic->generation = MAX(stamp.generation, topic->generation);
}

static void free_topics(struct attach *attach)
{
    while (attach->topics) {
        struct saved_topic *topic = attach->topics;
        attach->topics = topic->next;
        io_free(attach->session->io, topic->manifests);
        free(topic);
    }
}

/* With --topic, a damaged manifest of another topic is no obstacle. */
static enum pyr_err read_tail(struct attach *attach,
                              struct saved_topic *topic,
                              struct pyr_error *reterr)
{
    for (int32_t number = 0; number < topic->manifest_count && !topic->is_deleted; number++) {
        char tail[TAIL_BYTES_MAX] = "";
        struct tier_index index = {0};
        enum pyr_err err = read_manifest(attach, topic, number, &index, reterr);
        TRY(err == PYR_ERR_CORRUPT && attach->options->topics.count > 0 ? PYR_OK : err);
        for (size_t at = 0; err == PYR_OK && at < index.tail.count; at++) {
            tail[at] = (char)(index.tail.data[at] == '\n' ? 0 : index.tail.data[at]);
        }
        if (index.stamp.generation == topic->generation) {
            topic->phase = MAX(index.phase, topic->phase);
        }
        if (is_newer(tail, topic->tail)) {
            memcpy(topic->tail, tail, sizeof tail);
        }
    }
    return PYR_OK;
}

static enum pyr_err read_topics(struct attach *attach, struct pyr_error *reterr)
{
    struct object_request list = {.verb = OBJECT_LIST,
                                  .key = "topics/",
                                  .data = {(uint8_t *)attach->keys, sizeof attach->keys}};
    free_topics(attach);
    do {
        TRY(object_store_call(attach->store, &list, reterr));
        for (size_t index = 0; index < list.count; index++) {
            add_key(attach, attach->keys[index], list.after);
        }
    } while (list.count == OBJECT_LIST_MAX);
    for (struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        TRY(read_tail(attach, topic, reterr));
    }
    return PYR_OK;
}

/* -- Choosing topics -- */

static const struct wire_topic *find_in_cluster(const struct attach *attach, const char *name)
{
    const struct wire_metadata_response *cluster = attach->session->view->response;

    for (uint32_t index = 0; index < cluster->topic_count; index++) {
        if (bytes_equal(cluster->topics[index].name, bytes_of_text(name))) {
            return &cluster->topics[index];
        }
    }
    return NULL;
}

/* Return the newest topic called @name. An older one was deleted, but not purged yet. */
static const struct saved_topic *find_in_store(const struct attach *attach, const char *name)
{
    const struct saved_topic *found = NULL;

    for (const struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        if (strcmp(tail_text(topic->tail, "topic"), name) == 0 &&
            (!found || is_newer(topic->tail, found->tail))) {
            found = topic;
        }
    }
    return found && tier_phase_is_on(found->phase) &&
                   strcmp(tail_text(found->tail, "remote.storage.enable"), "true") == 0
               ? found
               : NULL;
}

static bool is_wanted(const struct attach *attach, const struct saved_topic *topic)
{
    const struct args_list *names = &attach->options->topics;
    const char *name = tail_text(topic->tail, "topic");
    bool is_named = names->count == 0;

    for (size_t index = 0; index < names->count; index++) {
        is_named |= strcmp(names->texts[index], name) == 0;
    }
    return is_named && find_in_store(attach, name) == topic;
}

/* Read the store's topics, and check that the wanted ones can be attached. */
static enum pyr_err plan(struct attach *attach, struct pyr_error *reterr)
{
    const struct args_list *names = &attach->options->topics;
    enum pyr_err err = PYR_ERR_NOT_FOUND;
    bool has_any = false;

    /* A running cluster deletes the manifests that it has replaced. */
    for (int attempt = 0; attempt < SCAN_ATTEMPTS && err == PYR_ERR_NOT_FOUND; attempt++) {
        err = read_topics(attach, reterr);
    }
    TRY(err);
    for (size_t index = 0; index < names->count; index++) {
        if (!find_in_store(attach, names->texts[index])) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "%s has no intact manifest of a topic '%s'",
                           attach->store->url, names->texts[index]);
        }
    }
    for (const struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        const char *name = tail_text(topic->tail, "topic");
        const struct wire_topic *row = find_in_cluster(attach, name);
        if (!is_wanted(attach, topic)) {
            continue;
        }
        has_any = true;
        TRY(cluster_topic_name_check(name, reterr));
        if (row && memcmp(row->topic.value, topic->id.value, TOPIC_ID_BYTES) != 0) {
            return err_set(reterr, PYR_ERR_EXISTS,
                           "the cluster has another topic called '%s'; delete it, or attach only "
                           "the others with --topic",
                           name);
        }
    }
    return has_any ? PYR_OK
                   : err_set(reterr, PYR_ERR_NOT_FOUND, "%s has no tiered topics; check the URL",
                             attach->store->url);
}

/* -- Attaching -- */

static enum pyr_err put_once(struct attach *attach,
                             struct object_request *request,
                             struct pyr_error *reterr)
{
    request->verb = OBJECT_PUT;
    request->is_exclusive = true;
    enum pyr_err err = object_store_call(attach->store, request, reterr);
    return err == PYR_ERR_EXISTS ? PYR_OK : err;
}

static enum pyr_err copy_manifest(struct attach *attach,
                                  struct tier_index index,
                                  struct pyr_error *reterr)
{
    struct object_request put = {
        .data = {attach->copy, tier_index_bytes(index.count, index.tail.count)}};
    struct tier_entry *entries = calloc((size_t)index.count + 1, sizeof *entries);
    ASSERT(entries);

    for (uint32_t number = 0; number < index.count; number++) {
        entries[number] = tier_index_entry(&index, number);
    }
    index.stamp = (struct tier_stamp){.generation = attach->generation};
    index.phase = 1;
    tier_index_encode(&index, entries, put.data);
    free(entries);
    tier_key_manifest(put.key, &index.log, index.stamp);
    return put_once(attach, &put, reterr);
}

/* Print what @index has saved of partition @number, and return its highest leader epoch. */
static int32_t report(bool is_json,
                      const char *name,
                      int32_t number,
                      const struct tier_index *index)
{
    struct tier_entry last = {.timestamp_max = -1};
    int64_t end = MAX(index->start, index->end);

    if (index->count > 0) {
        last = tier_index_entry(index, index->count - 1);
    }
    if (is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", name);
        json_put_int(&json, "partition", number);
        json_put_int(&json, "start", index->start);
        json_put_int(&json, "end", end);
        json_put_known(&json, "timestamp_ms", last.timestamp_max >= 0,
                       (uint64_t)last.timestamp_max);
        json_finish(&json);
    } else if (index->start == end) {
        (void)printf("%s-%d: no records were saved; the next offset is %" PRId64 "\n", name, number,
                     end);
    } else {
        (void)printf("%s-%d: offsets %" PRId64 " to %" PRId64 " were saved, up to %s\n", name,
                     number, index->start, end - 1, format_time(last.timestamp_max).text);
    }
    return MAX((int32_t)index->stamp.epoch, last.epoch);
}

static enum pyr_err create_topic(struct attach *attach,
                                 const struct saved_topic *topic,
                                 int32_t count,
                                 int32_t epoch,
                                 struct pyr_error *reterr)
{
    uint32_t replicas = (uint32_t)tail_number(topic->tail, "replicas");
    struct client_topic_change change = {
        .name = tail_text(topic->tail, "topic"),
        .partition_count = (uint32_t)count,
        .replication_factor = MIN(replicas, attach->session->view->response->node_count)};
    char id[ID_BYTES + 1];
    char source[OBJECT_KEY_BYTES];

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const char *text = tail_text(topic->tail, topic_config_info(key)->name);
        bool needs_replicas = key >= TOPIC_CONFIG_MIN_IN_SYNC && key <= TOPIC_CONFIG_READ_QUORUM;
        if (text[0] && (!needs_replicas || change.replication_factor == replicas)) {
            client_topic_set(&change, key, text);
        }
    }
    format_hex(topic->id.value, LOG_ID_TOPIC_BYTES, id);
    (void)snprintf(source, sizeof source, "%s:%u:%d:%d", id, attach->generation, epoch, count);
    client_topic_set(&change, TOPIC_CONFIG_TIER_SOURCE, source);
    return client_topic_create(attach->session->client, &change, reterr);
}

static enum pyr_err attach_topic(struct attach *attach,
                                 const struct saved_topic *topic,
                                 struct pyr_error *reterr)
{
    struct cli_session *session = attach->session;
    const char *name = tail_text(topic->tail, "topic");
    int32_t count = (int32_t)MIN(tail_number(topic->tail, "partitions"), TOPIC_PARTITIONS_MAX);
    bool creates = attach->options->is_confirmed && !find_in_cluster(attach, name);
    int32_t epoch = 0;

    count = MAX(topic->manifest_count, count);
    for (int32_t number = 0; number < count; number++) {
        struct tier_index index = {0};
        TRY(read_manifest(attach, topic, number, &index, reterr));
        int32_t last = report(session->is_json, name, number, &index);
        epoch = MAX(last, epoch);
        if (creates && index.stamp.generation < attach->generation) {
            TRY(copy_manifest(attach, index, reterr));
        }
    }
    if (!attach->options->is_confirmed) {
        return PYR_OK;
    }
    TRY(creates ? create_topic(attach, topic, count, epoch, reterr) : PYR_OK);
    TRY(cli_open_topic(session, name, reterr));
    /* A leader answers this lookup only when it has its saved offsets. */
    for (uint32_t number = 0; number < client_topic_partitions(session->client, session->topic);
         number++) {
        TRY(client_find_offset(session->client,
                               client_topic_partition(session->client, session->topic, number),
                               CLIENT_POSITION_START, 0, &(int64_t){0}, reterr));
    }
    return PYR_OK;
}

/* A claim cannot be undone, so check first that the cluster will be able to use the store. The dry
 * run of an upgrade needs the same permission as attaching. */
static enum pyr_err check_cluster(struct attach *attach, struct pyr_error *reterr)
{
    struct cli_session *session = attach->session;
    const struct wire_metadata_response *cluster = session->view->response;
    struct wire_message message = {.kind = WIRE_CLUSTER_UPGRADE,
                                   .as.cluster_upgrade.is_dry_run = true};

    TRY(client_run(session->client, NULL, &message, &session->call, reterr));
    if (session->call.response.as.cluster_upgrade_response.level < FEATURE_LEVEL_TIERING) {
        return err_set(reterr, PYR_ERR_CONDITION, "run 'pyralog cluster upgrade' first");
    }
    for (uint32_t index = 0; index < cluster->node_count; index++) {
        const struct view_node *node = &session->view->nodes[index];
        if (node->is_up &&
            strncmp(node->status.remote_url, attach->store->url, ADDRESS_BYTES_MAX) != 0) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "node %d has storage.remote.url '%s'; set it to '%s' on all nodes",
                           node->row->node.value, node->status.remote_url, attach->store->url);
        }
    }
    format_hex(cluster->cluster.value, CLUSTER_ID_BYTES, attach->id);
    return PYR_OK;
}

static enum pyr_err attach_all(struct attach *attach, struct pyr_error *reterr)
{
    struct object_request claim = {.data = {(uint8_t *)attach->id, ID_BYTES}};

    TRY(check_cluster(attach, reterr));
    TRY(read_owners(attach, reterr));
    TRY(plan(attach, reterr));
    if (attach->options->is_confirmed && !attach->is_owner) {
        (void)snprintf(claim.key, sizeof claim.key, TIER_OWNER_KEY, attach->generation);
        TRY(put_once(attach, &claim, reterr));
        TRY(read_owners(attach, reterr));
        if (!attach->is_owner) {
            return err_set(reterr, PYR_ERR_FOREIGN, "another cluster has just attached %s",
                           attach->store->url);
        }
        TRY(plan(attach, reterr));
    }
    for (const struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        TRY(is_wanted(attach, topic) ? attach_topic(attach, topic, reterr) : PYR_OK);
    }
    attach->session->status = attach->options->is_confirmed ? 0 : 1;
    (void)fflush(stdout);
    (void)fputs(attach->options->is_confirmed
                    ? "These partitions are attached, and this cluster owns the store.\n"
                    : "Nothing was changed. Add --yes to attach these partitions. The cluster that "
                      "wrote them\ncan then never write to this store again.\n",
                stderr);
    return PYR_OK;
}

static enum pyr_err attach_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct attach_options *options = session->options;
    struct object_store *store = NULL;

    options->store.url = session->args.operands[0];
    TRY(cli_open_view(session, NULL, reterr));
    TRY(object_store_open(session->io, &options->store, &store, reterr));
    struct attach *attach = calloc(1, sizeof *attach);
    ASSERT(attach);
    attach->session = session;
    attach->options = options;
    attach->store = store;
    enum pyr_err err = attach_all(attach, reterr);
    free_topics(attach);
    free(attach);
    object_store_close(store);
    return err;
}

#define FIELD(name) .field = offsetof(struct attach_options, name)

static const struct args_option attach_table[] = {
    {"topic", "NAME", NULL, "attach only this topic; may be repeated", ARGS_LIST, FIELD(topics)},
    {"endpoint", "URL", NULL, "address of the S3 service", ARGS_TEXT, FIELD(store.endpoint)},
    {"region", "NAME", NULL, "region of the bucket", ARGS_TEXT, FIELD(store.region)},
    {"yes", NULL, NULL, "attach the topics, instead of only reporting what was saved", ARGS_FLAG,
     FIELD(is_confirmed)},
    CONNECT_ROWS("print one JSON object per partition"),
};

const struct args_command cluster_attach_command = {
    .words = "pyralog cluster attach",
    .summary = "recover a lost cluster's tiered topics from its object store",
    .usage = LINES("pyralog cluster attach [--topic=NAME]... [--yes] URL"),
    .about =
        LINES("Recreates the topics with their offsets and settings, without downloading them.",
              "URL must be the storage.remote.url of all nodes. This cluster takes the store",
              "over, and the old cluster can no longer write to it."),
    OPTIONS(attach_table, struct attach_options),
    .operand = "URL",
    .examples = LINES("pyralog cluster attach s3://logs/prod",
                      "pyralog cluster attach --yes s3://logs/prod"),
    .run = attach_run,
};
