/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads an object store: which clusters have owned it, which topics it has, and their manifests.
 */
#include <stdlib.h>

#include "admin/attach/internal.h"
#include "admin/format.h"
#include "admin/import/registry.h"
#include "io/grow.h"
#include "tier/index.h"

enum { READ_ATTEMPTS = 5 };

/* Each cluster that has owned the object store is assumed to have assigned fewer than
 * SCHEMA_IDS_PER_OWNER schema ids. */
enum { SCHEMA_IDS_PER_OWNER = 1000000, SCHEMA_ID_RANGES_MAX = 1000 };

enum pyr_err attach_read_owners(struct attach *attach, struct pyr_error *reterr)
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
        /* Another cluster has taken over the object store since this one owned it. Attaching again
         * is unsafe: this cluster would resume its own old topics, and delete what the other
         * cluster has written. */
        if (attach->is_owner) {
            return err_set(reterr, PYR_ERR_FOREIGN,
                           "another cluster has taken over %s from this one; only a new cluster "
                           "can attach it now",
                           attach->store->url);
        }
        memcpy(get.key, attach->keys[index], OBJECT_KEY_BYTES);
        for (int attempt = 0; attempt < DOWNLOAD_ATTEMPTS && !attach->is_owner; attempt++) {
            TRY(object_store_call(attach->store, &get, reterr));
            attach->is_owner =
                get.count == ID_BYTES && memcmp(attach->data, attach->id, ID_BYTES) == 0;
        }
        attach->generation = generation + !attach->is_owner;
        if (!attach->is_owner) {
            int32_t range_count = (int32_t)MIN(generation, (uint32_t)SCHEMA_ID_RANGES_MAX);
            registry_map_note_attached(
                &attach->former_registry,
                (struct bytes){attach->data, MIN(get.count, (size_t)ID_BYTES)},
                range_count * SCHEMA_IDS_PER_OWNER);
        }
    }
    return PYR_OK;
}

const char *saved_tail_text(const char *tail, const char *name)
{
    for (size_t count = strlen(name); *tail; tail += strlen(tail) + 1) {
        if (strncmp(tail, name, count) == 0 && tail[count] == '=') {
            return tail + count + 1;
        }
    }
    return "";
}

int64_t saved_tail_number(const char *tail, const char *name)
{
    return strtoll(saved_tail_text(tail, name), nullptr, 10);
}

bool saved_tail_is_newer(const char *tail, const char *other)
{
    bool is_same_topic = saved_tail_number(tail, "created") == saved_tail_number(other, "created");
    const char *name = is_same_topic ? "version" : "created";
    return saved_tail_number(tail, name) > saved_tail_number(other, name);
}

/* Return the stamp (the unique part of an object's key) of the last manifest among the first @count
 * keys of the store's listing. Return @stamp if there is no manifest among them. */
static struct tier_stamp last_listed_stamp(const struct attach *attach,
                                           size_t count,
                                           struct tier_stamp stamp)
{
    for (size_t index = 0; index < count; index++) {
        const struct tier_key found = tier_key_parse(attach->keys[index]);
        if (found.kind == TIER_KEY_MANIFEST) {
            stamp = found.stamp;
        }
    }
    return stamp;
}

/* Download the manifest of @log whose key contains @stamp. If the cluster that wrote it is still
 * running and has replaced it, download the newer one. */
static enum pyr_err get_manifest(struct attach *attach,
                                 const struct log_id *log,
                                 struct tier_stamp stamp,
                                 struct object_request *get,
                                 struct pyr_error *reterr)
{
    struct object_request list = {.verb = OBJECT_LIST,
                                  .data = {(uint8_t *)attach->keys, sizeof attach->keys}};
    uint32_t generation = stamp.generation;

    tier_key_prefix(list.key, log, 'm');
    for (int attempt = 0; attempt < READ_ATTEMPTS && stamp.generation == generation; attempt++) {
        tier_key_manifest(get->key, log, stamp);
        enum pyr_err err = object_store_call(attach->store, get, reterr);
        if (err != PYR_ERR_NOT_FOUND) {
            return err;
        }
        TRY(object_store_call(attach->store, &list, reterr));
        stamp = last_listed_stamp(attach, list.count, stamp);
    }
    return err_set(reterr, PYR_ERR_BUSY, "another cluster is changing %s; stop it, and try again",
                   list.key);
}

enum pyr_err attach_read_manifest(struct attach *attach,
                                  const struct saved_topic *topic,
                                  int32_t number,
                                  struct tier_index *ret_index,
                                  struct pyr_error *reterr)
{
    const struct log_id log = cluster_log_id(&topic->id, number);
    struct object_request get = {.verb = OBJECT_GET, .data = {attach->data, sizeof attach->data}};

    if (number >= topic->listed_count || topic->listed[number].content != LISTED_MANIFEST) {
        if (number < topic->listed_count && topic->listed[number].content == LISTED_ONLY_OBJECTS) {
            tier_key_prefix(get.key, &log, 'd');
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "the objects in %s have no manifest; restore it, or move them away to "
                           "give up their records",
                           get.key);
        }
        *ret_index = (struct tier_index){.log = log, .tail = bytes_of_text("")};
        return PYR_OK;
    }
    for (int attempt = 0; attempt < DOWNLOAD_ATTEMPTS; attempt++) {
        TRY(get_manifest(attach, &log, topic->listed[number].manifest, &get, reterr));
        if (tier_index_decode((struct bytes){attach->data, get.count}, &log, ret_index) == PYR_OK &&
            ret_index->tail.count <= TAIL_BYTES_MAX - 2) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "the manifest %s is damaged, or is from a newer version of pyralog; restore it",
                   get.key);
}

/* Return whether the object @key records the deletion of @topic. Ignore a deletion by a cluster
 * that owned the store earlier, because it has no right to delete a topic that another cluster has
 * attached since. */
static bool is_deletion_key(const struct saved_topic *topic, const char *key)
{
    const struct log_id log = cluster_log_id(&topic->id, 0);
    char lowest[OBJECT_KEY_BYTES];

    tier_deleted_key(lowest, &log, topic->generation);
    return strcmp(key, lowest) >= 0 && strncmp(key, lowest, strcspn(lowest, "-") + 1) == 0;
}

/* Add @key, the next key in the store's sorted listing, to the list of saved topics and partitions.
 * Set @after to the key after which the listing continues. */
static void add_key(struct attach *attach, const char *key, char *after)
{
    struct saved_topic *topic = attach->topics;
    const struct tier_key parsed = tier_key_parse(key);
    const struct tier_stamp stamp = parsed.stamp;
    int32_t number = -1;

    if (parsed.kind == TIER_KEY_OTHER) {
        if (topic && is_deletion_key(topic, key)) {
            topic->is_deleted = true;
        }
        memcpy(after, key, OBJECT_KEY_BYTES);
        return;
    }
    const struct topic_id id = cluster_log_topic(&parsed.log, &number);
    memcpy(after, key, OBJECT_KEY_BYTES);
    if (parsed.kind == TIER_KEY_DATA) {
        /* Continue the listing at this partition's manifests, and skip its remaining data
         * objects. */
        tier_key_prefix(after, &parsed.log, 'm');
    }
    if (number < 0 || number >= TOPIC_PARTITIONS_MAX) {
        return;
    }
    if (!topic || !topic_id_equal(&topic->id, &id)) {
        topic = calloc(1, sizeof *topic);
        ASSERT(topic);
        topic->id = id;
        format_hex(id.value, LOG_ID_TOPIC_BYTES, topic->id_text);
        topic->next = attach->topics;
        attach->topics = topic;
    }
    bool has_space =
        number < topic->listed_count ||
        IO_RESIZE(attach->io, &topic->listed, (size_t)topic->listed_count, (size_t)number + 1);
    ASSERT(has_space);
    topic->listed_count = MAX(number + 1, topic->listed_count);
    if (parsed.kind == TIER_KEY_DATA) { /* A partition's manifests are listed after its objects. */
        topic->listed[number] = (struct listed_partition){.content = LISTED_ONLY_OBJECTS};
        return;
    }
    topic->listed[number] = (struct listed_partition){LISTED_MANIFEST, stamp};
    /* Manifests that this command copies have the serial number 0. A higher number shows that a
     * leader of this cluster wrote the manifest. */
    if (attach->is_owner && stamp.generation == attach->generation && stamp.serial > 0) {
        topic->is_ours = true;
    }
    topic->generation = MAX(stamp.generation, topic->generation);
}

void attach_free_topics(struct attach *attach)
{
    while (attach->topics) {
        struct saved_topic *topic = attach->topics;
        attach->topics = topic->next;
        io_free(attach->io, topic->listed);
        free(topic);
    }
}

static enum pyr_err read_tail(struct attach *attach,
                              struct saved_topic *topic,
                              struct pyr_error *reterr)
{
    for (int32_t number = 0; number < topic->listed_count && !topic->is_deleted; number++) {
        char tail[TAIL_BYTES_MAX] = "";
        struct tier_index index = {0};
        enum pyr_err err = attach_read_manifest(attach, topic, number, &index, reterr);
        if (err != PYR_OK && err != PYR_ERR_CORRUPT) {
            return err;
        }
        if (err != PYR_OK) {
            topic->obstacle = *reterr;
        }
        for (size_t at = 0; err == PYR_OK && at < index.tail.count; at++) {
            tail[at] = (char)(index.tail.data[at] == '\n' ? 0 : index.tail.data[at]);
        }
        if (index.stamp.generation == topic->generation) {
            topic->phase = MAX(index.phase, topic->phase);
        }
        if (saved_tail_is_newer(tail, topic->tail)) {
            memcpy(topic->tail, tail, sizeof tail);
        }
    }
    return PYR_OK;
}

/* Set the name of each topic found in the object store, and sort the topics by name. If this
 * cluster already has the topic, use its current name instead of the one in the manifest. */
static void sort_topics(struct attach *attach)
{
    const struct wire_metadata_response *cluster = attach->view->response;
    struct saved_topic *rest = attach->topics;

    for (attach->topics = nullptr; rest;) {
        struct saved_topic *topic = rest;
        struct saved_topic **link = &attach->topics;
        for (uint32_t index = 0; index < cluster->topic_count && !topic->row; index++) {
            const struct wire_topic *row = &cluster->topics[index];
            topic->row =
                memcmp(row->topic.value, topic->id.value, TOPIC_ID_BYTES) == 0 ? row : nullptr;
        }
        struct bytes name =
            topic->row ? topic->row->name : bytes_of_text(saved_tail_text(topic->tail, "topic"));
        memcpy(topic->name, name.data, MIN(name.count, sizeof topic->name - 1));
        while (*link && strcmp((*link)->name, topic->name) < 0) {
            link = &(*link)->next;
        }
        rest = topic->next;
        topic->next = *link;
        *link = topic;
    }
}

enum pyr_err attach_read_topics(struct attach *attach, struct pyr_error *reterr)
{
    struct object_request list = {.verb = OBJECT_LIST,
                                  .key = "topics/",
                                  .data = {(uint8_t *)attach->keys, sizeof attach->keys}};
    attach_free_topics(attach);
    do {
        TRY(object_store_call(attach->store, &list, reterr));
        for (size_t index = 0; index < list.count; index++) {
            add_key(attach, attach->keys[index], list.after);
        }
    } while (list.count == OBJECT_LIST_MAX);
    for (struct saved_topic *topic = attach->topics; topic; topic = topic->next) {
        TRY(read_tail(attach, topic, reterr));
        /* Each new owner of the object store needs a higher generation number than all earlier
         * ones. Those are recorded under owner/, but a copy of the store may lack these objects. So
         * also exceed the generation of every manifest. */
        if (!attach->is_owner) {
            attach->generation = MAX(topic->generation + 1, attach->generation);
        }
    }
    sort_topics(attach);
    return PYR_OK;
}
