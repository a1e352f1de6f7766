/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks the local cluster's topics, partitions and end offsets.
 *
 * A topic is known by its id. One that is recreated under the same name is thus a new topic, and
 * does not inherit the old one's positions (SAF-1).
 */
#include <stdlib.h>

#include "admin/forward/forwarder.h"
#include "metadata/topics.h"
#include "wire/topic_row.h"

/* The timeout for looking up the local end offsets. One partition without a leader delays the whole
 * lookup by this much. */
enum { ENDS_TIMEOUT_MS = 2000 };

struct client_partition *site_partition(const struct forwarder *forwarder,
                                        const struct forward_partition *partition)
{
    return client_topic_partition(forwarder->client, partition->topic->handle, partition->number);
}

static bool is_topic_wanted(const struct forward_options *options, const char *name)
{
    bool is_included = options->topics.count == 0 || name_list_matches(&options->topics, name);

    return is_included && !name_list_matches(&options->excluded, name) &&
           !topic_is_own(bytes_of_text(name));
}

static bool is_field_raw(const struct forward_options *options,
                         const char *topic,
                         const char *field)
{
    char subject[TOPIC_NAME_BYTES_MAX + sizeof "-value"];

    (void)snprintf(subject, sizeof subject, "%s-%s", topic, field);
    return name_list_matches(&options->raw_topics, topic) ||
           name_list_matches(&options->raw_topics, subject);
}

static bool is_row_of(const struct wire_topic *row, const struct forward_topic *topic)
{
    return memcmp(row->topic.value, topic->id.value, LOG_ID_TOPIC_BYTES) == 0;
}

/* Return the forwarder's state for the topic that the metadata @row describes, and create it if the
 * topic is new. Return NULL if the topic is not forwarded. */
static struct forward_topic *find_or_add_topic(struct forwarder *forwarder,
                                               const struct wire_topic *row)
{
    const struct forward_options *options = forwarder->options;
    char name[TOPIC_NAME_BYTES_MAX + 1];

    for (struct forward_topic *topic = forwarder->topics; topic; topic = topic->next) {
        if (is_row_of(row, topic)) {
            /* If the topic was deleted and has been undeleted since, skip it for now. It is added
             * again after the forwarder has freed its old state. */
            return topic->is_deleted ? nullptr : topic;
        }
    }
    (void)snprintf(name, sizeof name, "%.*s", (int)row->name.count, (const char *)row->name.data);
    if (row->error != PYR_OK || !is_topic_wanted(options, name)) {
        return nullptr;
    }
    struct forward_topic *topic = calloc(1, sizeof *topic);
    ASSERT(topic);
    memcpy(topic->id.value, row->topic.value, LOG_ID_TOPIC_BYTES);
    memcpy(topic->name, name, sizeof name);
    topic->is_raw[0] = is_field_raw(options, name, "key");
    topic->is_raw[1] = is_field_raw(options, name, "value");
    (void)snprintf(topic->center.name, sizeof topic->center.name, "%s%s", options->prefix, name);
    topic->center.partition_count = row->partition_count;
    topic->center.is_compacted = topic_is_compacted(row);
    topic->next = forwarder->topics;
    forwarder->topics = topic;
    return topic;
}

/* Start to forward @count more partitions of @topic, whose metadata is @row. Load the offsets up to
 * which they were forwarded before. */
static enum pyr_err add_site_partitions(struct forwarder *forwarder,
                                        struct forward_topic *topic,
                                        const struct wire_topic *row,
                                        uint32_t count,
                                        struct pyr_error *reterr)
{
    forwarder->partitions =
        reallocarray(forwarder->partitions, forwarder->partition_count + count, sizeof(void *));
    ASSERT(forwarder->partitions);
    struct forward_partition **added = &forwarder->partitions[forwarder->partition_count];

    for (uint32_t index = 0; index < count; index++) {
        uint32_t number = topic->partition_count + index;
        added[index] = calloc(1, sizeof *added[index]);
        ASSERT(added[index]);
        added[index]->topic = topic;
        added[index]->number = number;
        added[index]->log = row->partitions[number].log;
        added[index]->end = -1;
    }
    enum pyr_err err = positions_load(forwarder, added, count, reterr);
    if (err != PYR_OK) {
        for (uint32_t index = 0; index < count; index++) {
            free(added[index]);
        }
        return err;
    }
    forwarder->partition_count += count;
    topic->partition_count += count;
    forwarder->ends_due_ns = 0;
    /* Commit the new partitions' offsets at once. Until then, their unforwarded records do not show
     * up in the lag of the forwarder's group. */
    forwarder->save_due_ns = 0;
    return PYR_OK;
}

static enum pyr_err grow_topic(struct forwarder *forwarder,
                               struct forward_topic *topic,
                               const struct wire_topic *row,
                               struct pyr_error *reterr)
{
    struct client *client = forwarder->client;
    struct client_topic *handle = nullptr;
    struct client_call call;

    enum pyr_err err = client_topic_open_fresh(client, topic->name, &call, &handle, reterr);
    client_call_release(client, &call);
    if (err == PYR_ERR_NOT_FOUND) {
        return PYR_OK; /* The topic has just been deleted, which the next listing will show. */
    }
    TRY(err);
    client_topic_close(client, topic->handle);
    topic->handle = handle;

    uint32_t known_count = client_topic_partitions(client, handle);
    uint32_t wanted_count = MIN(row->partition_count, known_count);
    while (topic->partition_count < wanted_count) {
        uint32_t count = MIN(wanted_count - topic->partition_count, POSITIONS_PAGE_MAX);
        TRY(add_site_partitions(forwarder, topic, row, count, reterr));
    }
    return PYR_OK;
}

static void mark_if_deleted(struct forwarder *forwarder,
                            struct forward_topic *topic,
                            const struct wire_metadata_response *metadata)
{
    for (uint32_t index = 0; index < metadata->topic_count; index++) {
        if (is_row_of(&metadata->topics[index], topic)) {
            return;
        }
    }
    if (!topic->is_deleted) {
        forward_warn(forwarder,
                     "the topic '%s' was deleted at the site; records that were written just "
                     "before may not have been delivered",
                     topic->name);
    }
    topic->is_deleted = true;
    forwarder->needs_round_end = true;
}

enum pyr_err site_find_topics(struct forwarder *forwarder, struct pyr_error *reterr)
{
    struct client_call call;
    const struct wire_metadata_response *metadata = &call.response.as.metadata_response;

    enum pyr_err err = api_fetch_metadata(forwarder->client, nullptr, &call, reterr);
    for (struct forward_topic *topic = forwarder->topics; topic && err == PYR_OK;
         topic = topic->next) {
        mark_if_deleted(forwarder, topic, metadata);
    }
    for (uint32_t index = 0; err == PYR_OK && index < metadata->topic_count; index++) {
        const struct wire_topic *row = &metadata->topics[index];
        struct forward_topic *topic = find_or_add_topic(forwarder, row);
        if (topic && topic->partition_count < row->partition_count) {
            err = grow_topic(forwarder, topic, row, reterr);
        }
    }
    client_call_release(forwarder->client, &call);
    if (err != PYR_ERR_FOREIGN) {
        TRY_WRAP(err, reterr, "cannot list the site's topics");
    }
    TRY(err);
    if (!forwarder->has_listed_topics && !forwarder->topics) {
        forward_warn(forwarder, "the site has no topic that %s; waiting for one",
                     forwarder->options->topics.count > 0 ? "matches --topic" : "can be forwarded");
    }
    forwarder->has_listed_topics = true;
    forwarder->is_first_run = false;
    return PYR_OK;
}

enum pyr_err site_find_ends(struct forwarder *forwarder, struct pyr_error *reterr)
{
    size_t count = forwarder->partition_count;
    struct client_partition **handles = calloc(count + 1, sizeof(void *));
    int64_t *ends = calloc(count + 1, sizeof *ends);
    ASSERT(handles && ends);

    for (size_t index = 0; index < count; index++) {
        handles[index] = site_partition(forwarder, forwarder->partitions[index]);
    }
    enum pyr_err err = client_find_ends(forwarder->client, handles, (uint32_t)count,
                                        ENDS_TIMEOUT_MS, ends, reterr);
    for (size_t index = 0; index < count && err == PYR_OK; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        const struct log_id log = client_partition_log(forwarder->client, handles[index]);
        /* Without an answer, keep the last known end offset. If the topic was deleted, that offset
         * shows how many records were never forwarded. */
        bool is_answered = ends[index] >= 0 && log_id_equal(&log, &partition->log);
        if (is_answered) {
            partition->end = ends[index];
        }
        partition->is_exhausted = !is_answered;
    }
    free(ends);
    free(handles);
    return err;
}

static void free_site_partition(struct forwarder *forwarder, struct forward_partition *partition)
{
    const struct forward_range unsent = {partition->confirmed.offset, partition->end};
    ASSERT(!forward_is_in_flight(partition));

    if (partition->topic->is_deleted && unsent.first < unsent.end) {
        forward_report_loss(forwarder, partition, unsent, "the topic was deleted");
    }
    free(partition->problem);
    free(partition);
}

void site_free_topics(struct forwarder *forwarder, bool is_all)
{
    size_t kept_count = 0;
    ASSERT(!forwarder->turn.partition);

    for (size_t index = 0; index < forwarder->partition_count; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        if (is_all || partition->topic->is_deleted) {
            free_site_partition(forwarder, partition);
        } else {
            forwarder->partitions[kept_count++] = partition;
        }
    }
    forwarder->partition_count = kept_count;

    struct forward_topic **link = &forwarder->topics;
    while (*link) {
        struct forward_topic *topic = *link;
        if (!is_all && !topic->is_deleted) {
            link = &topic->next;
            continue;
        }
        *link = topic->next;
        schemas_close(forwarder); /* The cache of schema ids points to the topic. */
        center_close_topic(&forwarder->center, &topic->center);
        client_topic_close(forwarder->client, topic->handle);
        free(topic);
    }
}
