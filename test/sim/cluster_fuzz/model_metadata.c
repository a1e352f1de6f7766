/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of the metadata log: a plain list with one row per key, built by replaying the log.
 *
 * During the replay, it checks that:
 *
 *   - No two live topics have the same name (TOP-1).
 *   - No request is applied twice (TOP-2).
 *   - A topic has all its partitions, each on the right number of distinct nodes (TOP-3).
 *   - A topic goes from alive to deleted, and from there to alive or gone.
 *
 * The list is then compared with every node's metadata image, and the clients' responses with the
 * requests in the log. A successful request must appear once, for the reported topic; a rejected
 * one must not appear.
 *
 * Once the log has been compacted, only the final state can be checked, and successful requests may
 * be missing.
 */
#include <stdlib.h>
#include <string.h>

#include "metadata/image_internal.h"
#include "node/controller/metadata_manager.h"
#include "record/iterator.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

/* One metadata record in the model. */
struct row {
    struct bytes key; /* Key and value point into the log's bytes. */
    struct bytes value;
    struct metadata_record fact;
};

struct model {
    struct fuzz *fuzz;
    size_t row_count;
    size_t row_capacity;
    struct row *rows;
    size_t request_count; /* Requests in log order. */
    size_t request_capacity;
    struct cluster_request *requests;
    int64_t cleaned_end; /* The log is compacted below this offset on some node. */
};

/* -- The list -- */

static struct row *row_find(const struct model *model, struct bytes key)
{
    for (size_t index = 0; index < model->row_count; index++) {
        if (bytes_equal(model->rows[index].key, key)) {
            return &model->rows[index];
        }
    }
    return nullptr;
}

/* Grow the array @things, which has @count elements of @bytes and capacity *@capacity, to fit one
 * more. */
static void *array_grow(void *things, size_t count, size_t *capacity, size_t bytes)
{
    if (count < *capacity) {
        return things;
    }
    *capacity = *capacity * 2 + 64;
    void *more = realloc(things, *capacity * bytes);
    ASSERT(more);
    return more;
}

static void row_set(struct model *model, const struct row *row)
{
    struct row *old = row_find(model, row->key);
    if (row->fact.is_tombstone) {
        if (old) {
            *old = model->rows[--model->row_count];
        }
        return;
    }
    if (!old) {
        model->rows = array_grow(model->rows, model->row_count, &model->row_capacity, sizeof *row);
        old = &model->rows[model->row_count++];
    }
    *old = *row;
}

/* -- Checks during the replay -- */

/* Check the topic state transition in @row before it is applied. */
static void check_topic(struct model *model, const struct row *row)
{
    const struct cluster_topic *topic = &row->fact.as.topic;
    const struct row *old = row_find(model, row->key);
    enum cluster_topic_state before = old ? old->fact.as.topic.state : (enum cluster_topic_state)0;
    enum cluster_topic_state now =
        row->fact.is_tombstone ? (enum cluster_topic_state)0 : topic->state;
    bool is_legal = (now == CLUSTER_TOPIC_ACTIVE && before != CLUSTER_TOPIC_PURGED) ||
                    (now == CLUSTER_TOPIC_DELETED && before == CLUSTER_TOPIC_ACTIVE) ||
                    (now == CLUSTER_TOPIC_PURGED && before == CLUSTER_TOPIC_DELETED) ||
                    (now == CLUSTER_TOPIC_PURGED && old &&
                     topic_state(&old->fact.as.topic) == CLUSTER_TOPIC_PURGING) ||
                    (!now && before == CLUSTER_TOPIC_PURGED);
    bool is_again = old && bytes_equal(old->value, row->value);
    if (!is_legal && !is_again && model->cleaned_end == 0) {
        fuzz_violate(model->fuzz, "topic '%s' went from state %d to %d", topic->name, (int)before,
                     (int)now);
    }
}

static void check_request(struct model *model, const struct cluster_request *request)
{
    for (size_t index = 0; index < model->request_count; index++) {
        const struct cluster_request *before = &model->requests[index];
        if (memcmp(&before->id, &request->id, sizeof request->id) != 0) {
            continue;
        }
        if (before->time_ms != request->time_ms || before->action != request->action ||
            !topic_id_equal(&before->topic, &request->topic)) {
            fuzz_violate(model->fuzz, "a request was applied twice");
        }
        return;
    }
    model->requests = array_grow(model->requests, model->request_count, &model->request_capacity,
                                 sizeof *request);
    model->requests[model->request_count++] = *request;
}

/* Check the replicas of each partition of @topic, and return the number of partitions. */
static int32_t check_partitions(const struct model *model, const struct cluster_topic *topic)
{
    int32_t count = 0;
    for (size_t index = 0; index < model->row_count; index++) {
        const struct metadata_record *fact = &model->rows[index].fact;
        const struct cluster_partition *partition = &fact->as.partition;
        if (fact->kind != METADATA_RECORD_PARTITION ||
            !topic_id_equal(&partition->topic, &topic->id)) {
            continue;
        }
        uint32_t nodes = 0;
        for (int32_t replica = 0; replica < partition->replica_count; replica++) {
            nodes |= UINT32_C(1) << partition->replicas[replica].node.value;
        }
        int32_t wanted = model->fuzz->options->resizes_partitions ? partition->replica_count
                                                                  : topic->rules.voter_count;
        if (__builtin_popcount(nodes) != wanted) {
            fuzz_violate(model->fuzz, "'%s-%d' is not on %d nodes", topic->name, partition->number,
                         wanted);
        }
        count++;
    }
    return count;
}

/* Return whether an earlier row has a live topic with the same name as row @index. */
static bool has_duplicate_name(const struct model *model, size_t index)
{
    const struct cluster_topic *topic = &model->rows[index].fact.as.topic;
    for (size_t other = 0; other < index; other++) {
        const struct metadata_record *fact = &model->rows[other].fact;
        if (fact->kind == METADATA_RECORD_TOPIC && fact->as.topic.state == CLUSTER_TOPIC_ACTIVE &&
            strcmp(fact->as.topic.name, topic->name) == 0) {
            return true;
        }
    }
    return false;
}

/* Check the whole model at a batch boundary. */
static void check_model(const struct model *model)
{
    for (size_t index = 0; index < model->row_count; index++) {
        const struct cluster_topic *topic = &model->rows[index].fact.as.topic;
        if (model->rows[index].fact.kind != METADATA_RECORD_TOPIC) {
            continue;
        }
        int32_t wanted = topic->state == CLUSTER_TOPIC_PURGED ? 0 : topic->partition_count;
        int32_t count = check_partitions(model, topic);
        if (count != wanted) {
            fuzz_violate(model->fuzz, "topic '%s' has %d partitions, not %d", topic->name, count,
                         wanted);
        }
        if (topic->state == CLUSTER_TOPIC_ACTIVE && has_duplicate_name(model, index)) {
            fuzz_violate(model->fuzz, "two live topics are named '%s'", topic->name);
        }
    }
}

/* -- Reading -- */

static void apply_record(struct model *model, const struct record_view *record)
{
    struct row row = {.key = record->key, .value = record->value};
    enum pyr_err err = metadata_record_decode(record->key, record->value, &row.fact, nullptr);
    if (err != PYR_OK) {
        fuzz_violate(model->fuzz, "the metadata record at offset %lld is invalid",
                     (long long)record->offset);
        return;
    }
    fuzz_count(model->fuzz, FUZZ_COUNT_metadata_records);
    if (row.fact.kind == METADATA_RECORD_TOPIC) {
        check_topic(model, &row);
    } else if (row.fact.kind == METADATA_RECORD_REQUEST && !row.fact.is_tombstone) {
        check_request(model, &row.fact.as.request);
    }
    row_set(model, &row);
}

static void apply_log(struct model *model, struct bytes batches)
{
    while (batches.count > 0 && !model->fuzz->result->is_violated) {
        struct batch_header header;
        struct record_iter walk;
        struct record_view record;
        enum pyr_err err = batch_header_read(batches, &header, nullptr);
        ASSERT(err == PYR_OK);
        record_iter_init(&walk, &header, batch_records(batches, &header));
        while (!batch_is_control(&header) && record_iter_next(&walk, &record)) {
            apply_record(model, &record);
        }
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
        if (model->cleaned_end == 0 || batches.count == 0) {
            check_model(model);
        }
    }
}

/* -- Final checks -- */

/* Compare the metadata image of node @number with the model. */
static void check_image(const struct model *model, int32_t number)
{
    struct fuzz *fuzz = model->fuzz;
    const struct metadata_image *meta = cluster_sim_broker(fuzz->cluster, number, 0)->manager->meta;
    struct pyr_error error;
    size_t count = 0;
    const struct kv_entry *entry = kv_local_table_after(&meta->records, (struct bytes){0});
    for (; entry; entry = kv_local_table_after(&meta->records, kv_entry_key(entry))) {
        const struct row *row = row_find(model, kv_entry_key(entry));
        if (!row || !bytes_equal(row->value, kv_entry_value(entry))) {
            fuzz_violate(fuzz, "node %d has a metadata record that is not in the log", number + 1);
        }
        count++;
    }
    if (count != model->row_count) {
        fuzz_violate(fuzz, "node %d has %zu metadata records instead of %zu", number + 1, count,
                     model->row_count);
    }
    if (metadata_image_check(meta, &error) != PYR_OK) {
        fuzz_violate(fuzz, "node %d: %s", number + 1, error.message);
    }
}

/* Compare the outcome that the client saw for @request with the log. */
static void check_response(const struct model *model, const struct fuzz_request *request)
{
    const struct cluster_request *done = nullptr;
    unsigned number = (unsigned)(request - model->fuzz->requests);
    for (size_t index = 0; index < model->request_count && !done; index++) {
        bool is_it = memcmp(&model->requests[index].id, &request->id, sizeof request->id) == 0;
        done = is_it ? &model->requests[index] : nullptr;
    }
    if (request->end == REQUEST_DONE && !done && model->cleaned_end > 0) {
        return; /* Its record may have been compacted away. */
    }
    if (request->end == REQUEST_DONE && !done) {
        fuzz_violate(model->fuzz, "request %u succeeded but is not in the log", number);
    } else if (request->end == REQUEST_DECLINED && done) {
        fuzz_violate(model->fuzz, "request %u was rejected but applied", number);
    } else if (request->end == REQUEST_DONE && (done->action != request->action ||
                                                !topic_id_equal(&done->topic, &request->topic))) {
        fuzz_violate(model->fuzz, "request %u had a different effect than its response reported",
                     number);
    }
}

/* Return the end offset of all nodes' metadata images, or -1 if they differ. */
static int64_t image_end(struct fuzz *fuzz)
{
    int64_t end = metadata_image_end(cluster_sim_broker(fuzz->cluster, 0, 0)->manager->meta);
    for (int32_t number = 1; number < fuzz->options->nodes; number++) {
        const struct metadata_image *meta =
            cluster_sim_broker(fuzz->cluster, number, 0)->manager->meta;
        end = metadata_image_end(meta) == end ? end : -1;
    }
    return end;
}

/* Return the highest offset up to which any node has compacted the metadata log. */
static int64_t cleaned_end(struct fuzz *fuzz)
{
    int64_t highest = 0;
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        const struct hosted_partition *log =
            cluster_sim_broker(fuzz->cluster, number, 0)->manager->log;
        int64_t end = segment_log_cleaned_end(log->partition->segments);
        highest = end > highest ? end : highest;
    }
    return highest;
}

/* Read the log on every node, and compare the replicas unless they are compacted. The caller must
 * free the result. */
static struct bytes_mut log_read(struct fuzz *fuzz)
{
    struct bytes_mut first = {0};
    const struct identity *identity = cluster_sim_broker(fuzz->cluster, 0, 0)->node->identity;
    const struct log_id log = cluster_metadata_log_id(&identity->cluster);
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        struct bytes_mut batches = {0};
        bool is_read = checker_read_log(fuzz, number, &log, 0, &batches);
        size_t count = batches.count < first.count ? batches.count : first.count;
        bool is_alike = count == 0 || memcmp(first.data, batches.data, count) == 0;
        if (is_read && !is_alike && cleaned_end(fuzz) == 0) {
            fuzz_violate(fuzz, "nodes 1 and %d have different metadata", number + 1);
        }
        if (number == 0) {
            first = batches;
        } else {
            free(batches.data);
        }
    }
    return first;
}

void checker_verify_metadata(struct fuzz *fuzz)
{
    struct model model = {.fuzz = fuzz};
    struct bytes_mut batches = {0};
    int64_t end = -1;
    while (!fuzz->result->is_violated && (end < 0 || image_end(fuzz) != end)) {
        free(batches.data); /* Retry: the log changed during the read. */
        cluster_sim_run(fuzz->cluster, NS_PER_S / 2);
        end = image_end(fuzz);
        batches = log_read(fuzz);
        end = batches.data ? end : -1;
    }
    model.cleaned_end = cleaned_end(fuzz);
    if (model.cleaned_end > 0) {
        fuzz_count(fuzz, FUZZ_COUNT_compacted);
    }
    apply_log(&model, (struct bytes){batches.data, batches.count});
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        check_image(&model, number);
    }
    for (uint32_t index = 0; index < fuzz->request_count; index++) {
        check_response(&model, &fuzz->requests[index]);
    }
    free(model.rows);
    free(model.requests);
    free(batches.data);
}
