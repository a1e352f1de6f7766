/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/transactions.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "admin/listing.h"
#include "client/api.h"
#include "record/partitioner.h"
#include "wire/txn.h"

/* -- Listing -- */

/* Copy @text and a NUL to @space, and return the copy. */
static struct bytes copy_text(struct bytes text, uint8_t *space)
{
    if (text.count > 0) {
        memcpy(space, text.data, text.count);
    }
    space[text.count] = '\0';
    return (struct bytes){space, text.count};
}

/* Append a copy of @row to @list. Return false if out of memory. */
static bool add_row(struct transaction_list *list, const struct wire_txn_row *row)
{
    if (list->count == list->capacity) {
        size_t capacity = 2 * list->capacity + 16;
        struct wire_txn_row **rows = realloc(list->rows, capacity * sizeof(struct wire_txn_row *));
        if (!rows) {
            return false;
        }
        list->rows = rows;
        list->capacity = capacity;
    }
    struct wire_txn_row *copy =
        malloc(sizeof *copy + row->id.count + row->client.count + row->owner.count + 3);
    if (!copy) {
        return false;
    }
    *copy = *row;
    copy->id = copy_text(row->id, (uint8_t *)(copy + 1));
    copy->client = copy_text(row->client, (uint8_t *)(copy + 1) + row->id.count + 1);
    copy->owner =
        copy_text(row->owner, (uint8_t *)(copy + 1) + row->id.count + row->client.count + 2);
    copy->partition_count = 0;
    list->rows[list->count++] = copy;
    return true;
}

static enum pyr_err add_page(struct transaction_list *list,
                             const struct wire_txn_rows *page,
                             size_t count_max,
                             struct pyr_error *reterr)
{
    size_t count = MIN((size_t)page->row_count, count_max - list->count);
    list->is_truncated = count < page->row_count;
    for (size_t index = 0; index < count; index++) {
        if (!add_row(list, &page->rows[index])) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the list of transactions");
        }
    }
    return PYR_OK;
}

static enum pyr_err read_coordinator(struct client *client,
                                     struct client_partition *partition,
                                     const struct transaction_query *query,
                                     struct transaction_list *list,
                                     struct pyr_error *reterr)
{
    const struct client_route route = {.partition = partition, .timeout_ms = query->timeout_ms};
    struct wire_message message = {.kind = WIRE_TXN_LIST, .as.txn_list = query->filter};
    uint8_t after[WIRE_TXN_ID_BYTES_MAX + 1];

    do {
        struct client_call call = {0};
        const struct wire_txn_rows *page = &call.response.as.txn_rows;
        enum pyr_err err = client_run(client, &route, &message, &call, reterr);
        if (err == PYR_OK) {
            message.as.txn_list.after = copy_text(page->resume, after);
            err = add_page(list, page, query->count_max, reterr);
        }
        client_call_release(client, &call);
        TRY(err);
    } while (message.as.txn_list.after.count > 0 && !list->is_truncated);
    return PYR_OK;
}

static int64_t open_ms(const struct wire_txn_row *row)
{
    return txn_state_is_open(row->state) ? row->age_ms : 0;
}

static int compare_rows(const void *left, const void *right)
{
    const struct wire_txn_row *one = *(struct wire_txn_row *const *)left;
    const struct wire_txn_row *other = *(struct wire_txn_row *const *)right;
    if (open_ms(one) != open_ms(other)) {
        return open_ms(one) > open_ms(other) ? -1 : 1;
    }
    return strcmp((const char *)one->id.data, (const char *)other->id.data);
}

static enum pyr_err read_coordinators(struct client *client,
                                      struct client_topic *topic,
                                      struct transaction_query query,
                                      struct transaction_list *list,
                                      struct pyr_error *reterr)
{
    /* Once one coordinator has timed out, any leader election has had time to finish. So requests
     * to the remaining coordinators use this shorter timeout, or their share of the time left. */
    enum { LATER_TIMEOUT_MS = 1000 };

    uint32_t count = client_topic_partitions(client, topic);
    for (uint32_t number = 0; number < count && !list->is_truncated; number++) {
        enum pyr_err err = read_coordinator(client, client_topic_partition(client, topic, number),
                                            &query, list, reterr);
        if (err == PYR_OK) {
            continue;
        }
        bool is_fatal = err_is_shortage(err) || err == PYR_ERR_CANCELED ||
                        err == PYR_ERR_UNAUTHENTICATED || err == PYR_ERR_DENIED;
        list->unavailable_count++;
        if (is_fatal || !query.allows_partial || list->unavailable_count == count) {
            return err;
        }
        uint32_t share_ms = (client_wait_ms(client, 0) / (count - number)) + 1;
        query.timeout_ms = MIN(share_ms, LATER_TIMEOUT_MS);
    }
    return PYR_OK;
}

enum pyr_err transactions_read(struct client *client,
                               const struct transaction_query *query,
                               struct transaction_list *list,
                               struct pyr_error *reterr)
{
    struct client_topic *topic = nullptr;
    enum pyr_err err = client_topic_open(client, TXN_TOPIC, query->timeout_ms, &topic, reterr);
    /* A missing topic is not an error, because only the first transactional producer creates it. */
    if (err != PYR_OK) {
        return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
    }
    err = read_coordinators(client, topic, *query, list, reterr);
    client_topic_close(client, topic);
    if (list->count > 0) {
        qsort(list->rows, list->count, sizeof(struct wire_txn_row *), compare_rows);
    }
    return err;
}

void transactions_release(struct transaction_list *list)
{
    for (size_t index = 0; index < list->count; index++) {
        free(list->rows[index]);
    }
    free(list->rows);
}

static const struct listing_column txn_columns[] = {
    {"transactional_id", "TRANSACTIONAL ID", -32, CELL_TEXT},
    {"state", "STATE", -14, CELL_TEXT},
    {"age_ms", "OPEN FOR", 9, CELL_NUMBER},
    {"timeout_ms", "TIMEOUT", 9, CELL_NUMBER},
    {"partition_count", "PARTITIONS", 11, CELL_COUNT},
    {"owner", " OWNER", -16, CELL_TEXT},
    {"client", "CLIENT", 0, CELL_TEXT},
    {"producer_id", nullptr, 0, CELL_NUMBER},
    {"producer_epoch", nullptr, 0, CELL_NUMBER},
    {0},
};

static void put_row(const struct listing *listing, const struct wire_txn_row *row)
{
    bool is_open = txn_state_is_open(row->state);
    const struct formatted age = format_span((uint64_t)row->age_ms);
    const struct formatted timeout = format_span((uint64_t)row->timeout_ms);

    LISTING_ROW(listing, {.bytes = row->id}, {.text = txn_state_name(row->state)},
                {.number = is_open ? row->age_ms : -1, .text = is_open ? age.text : nullptr},
                {.number = row->timeout_ms, .text = timeout.text}, {.number = row->partition_total},
                {.bytes = row->owner}, {.bytes = row->client}, {.number = row->producer},
                {.number = row->epoch});
}

void transactions_print(FILE *out, bool is_json, const struct transaction_list *list)
{
    struct json json = is_json ? json_start(out) : (struct json){0};
    const struct listing listing =
        listing_begin(out, is_json ? &json : nullptr, "transactions", txn_columns);

    for (size_t index = 0; index < list->count; index++) {
        put_row(&listing, list->rows[index]);
    }
    listing_end(&listing);
    if (is_json) {
        json_put_bool(&json, "is_truncated", list->is_truncated);
        json_put_uint(&json, "unavailable_coordinators", list->unavailable_count);
        json_finish(&json);
    }
}

/* -- Partitions -- */

enum { PROBE_TIMEOUT_MS = 2000 };

/* Return whether the cluster has the internal topic that stores transaction state. If not, no
 * transaction has ever run, and the nodes may be too old to know the request WIRE_PRODUCER_LIST. */
static bool has_coordinators(struct client *client)
{
    struct client_topic *topic = nullptr;
    struct pyr_error error;
    if (client_topic_open(client, TXN_TOPIC, PROBE_TIMEOUT_MS, &topic, &error) != PYR_OK) {
        return false;
    }
    client_topic_close(client, topic);
    return true;
}

/* Store the first offset of the oldest open transaction of @partition in *@ret_first. Return false
 * if the leader does not respond. */
static bool read_first_open(struct client *client,
                            struct client_partition *partition,
                            int64_t *ret_first)
{
    const struct client_route route = {.partition = partition, .timeout_ms = PROBE_TIMEOUT_MS};
    struct wire_message message = {.kind = WIRE_PRODUCER_LIST};
    struct client_call call = {0};
    const struct wire_producer_list_response *list = &call.response.as.producer_list_response;
    struct pyr_error error;

    bool is_read = client_run(client, &route, &message, &call, &error) == PYR_OK;
    *ret_first = -1;
    for (uint32_t index = 0; is_read && index < list->row_count; index++) {
        int64_t offset = list->rows[index].open_offset;
        if (offset >= 0 && (*ret_first < 0 || offset < *ret_first)) {
            *ret_first = offset;
        }
    }
    client_call_release(client, &call);
    return is_read;
}

int64_t transactions_first_open(struct client *client, struct client_partition *partition)
{
    int64_t first = -1;
    if (has_coordinators(client) && read_first_open(client, partition, &first)) {
        return first;
    }
    return -1;
}

bool transactions_are_open(struct client *client, const char *name)
{
    struct client_topic *topic = nullptr;
    struct pyr_error error;
    int64_t first = -1;
    if (!has_coordinators(client) ||
        client_topic_open(client, name, PROBE_TIMEOUT_MS, &topic, &error) != PYR_OK) {
        return false;
    }
    uint32_t count = client_topic_partitions(client, topic);
    for (uint32_t number = 0; number < count && first < 0; number++) {
        if (!read_first_open(client, client_topic_partition(client, topic, number), &first)) {
            break;
        }
    }
    client_topic_close(client, topic);
    return first >= 0;
}

void transactions_note(struct client *client, const char *name, const char *effect)
{
    if (transactions_are_open(client, name)) {
        (void)fflush(stdout);
        (void)fprintf(stderr, "note: an open transaction in '%s' %s; see pyralog txn list\n", name,
                      effect);
    }
}

/* -- One transactional id -- */

static enum pyr_err call_coordinator(struct client *client,
                                     enum wire_kind kind,
                                     struct bytes id,
                                     struct client_call *ret_call,
                                     struct pyr_error *reterr)
{
    struct wire_message message = {.kind = kind, .as.txn.id = id};
    struct client_topic *topic = nullptr;

    if (id.count == 0 || id.count > WIRE_TXN_ID_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "a transactional id must have 1 to %d bytes",
                       (int)WIRE_TXN_ID_BYTES_MAX);
    }
    enum pyr_err err = client_topic_open(client, TXN_TOPIC, 0, &topic, reterr);
    if (err == PYR_OK) {
        int32_t count = (int32_t)client_topic_partitions(client, topic);
        uint32_t number = (uint32_t)partitioner_partition(message.as.txn.id, count);
        struct client_route route = {.partition = client_topic_partition(client, topic, number)};
        err = client_run(client, &route, &message, ret_call, reterr);
        client_topic_close(client, topic);
    }
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err, "there is no transactional id '%.*s'", (int)MIN(id.count, 128),
                       (const char *)id.data);
    }
    return err;
}

static int compare_logs(const void *left, const void *right)
{
    return memcmp(left, right, LOG_ID_BYTES);
}

/* List the partitions of @topic that @row includes. */
static void put_partitions(const struct listing *listing,
                           const struct wire_txn_row *row,
                           const struct wire_topic *topic)
{
    for (uint32_t number = 0; number < topic->partition_count; number++) {
        if (bsearch(&topic->partitions[number].log, row->partitions, row->partition_count,
                    sizeof *row->partitions, compare_logs)) {
            LISTING_ROW(listing, {.bytes = topic->name}, {.number = number});
        }
    }
}

static void put_description(FILE *out,
                            bool is_json,
                            const struct wire_txn_row *row,
                            const struct wire_metadata_response *cluster)
{
    static const struct listing_column partition_columns[] = {
        {"topic", "TOPIC", -32, CELL_TEXT},
        {"partition", "PARTITION", 9, CELL_NUMBER},
        {0},
    };
    struct json json = is_json ? json_start(out) : (struct json){0};
    struct listing listing = {0};

    if (is_json) {
        json_put_string(&json, "transactional_id", row->id);
        json_put_text(&json, "state", txn_state_name(row->state));
        json_put_known(&json, "age_ms", txn_state_is_open(row->state), (uint64_t)row->age_ms);
        json_put_int(&json, "timeout_ms", row->timeout_ms);
        json_put_string(&json, "owner", row->owner);
        json_put_string(&json, "client", row->client);
        json_put_int(&json, "producer_id", row->producer);
        json_put_int(&json, "producer_epoch", row->epoch);
    } else {
        listing = listing_begin(out, nullptr, nullptr, txn_columns);
        put_row(&listing, row);
        (void)fprintf(out, "\nproducer id %" PRId64 ", epoch %" PRId32 "\n%s", row->producer,
                      row->epoch, row->partition_count > 0 ? "\n" : "");
    }
    if (is_json || row->partition_count > 0) {
        listing = listing_begin(out, is_json ? &json : nullptr, "partitions", partition_columns);
    }
    for (uint32_t index = 0; index < cluster->topic_count && row->partition_count > 0; index++) {
        put_partitions(&listing, row, &cluster->topics[index]);
    }
    if (is_json) {
        json_finish(&json);
    }
}

enum pyr_err transaction_describe(struct client *client,
                                  const char *id,
                                  FILE *out,
                                  bool is_json,
                                  struct pyr_error *reterr)
{
    struct client_call call = {0};
    struct client_call metadata = {0};
    const struct wire_txn_rows *found = &call.response.as.txn_rows;

    enum pyr_err err =
        call_coordinator(client, WIRE_TXN_DESCRIBE, bytes_of_text(id), &call, reterr);
    if (err == PYR_OK && found->row_count == 0) {
        err = PYR_ERR_NOT_FOUND;
        err_fill(reterr, err, "the coordinator returned no state for transactional id '%.128s'",
                 id);
    }
    if (err == PYR_OK) {
        err = api_fetch_metadata(client, nullptr, &metadata, reterr);
    }
    if (err == PYR_OK) {
        put_description(out, is_json, found->rows, &metadata.response.as.metadata_response);
    }
    client_call_release(client, &metadata);
    client_call_release(client, &call);
    return err;
}

enum pyr_err transaction_abort(struct client *client, const char *id, struct pyr_error *reterr)
{
    enum pyr_err err = call_coordinator(client, WIRE_TXN_ABORT, bytes_of_text(id), nullptr, reterr);
    if (err == PYR_ERR_CONDITION) {
        return err_set(
            reterr, err,
            "cannot abort: '%.128s' has no ongoing transaction; see pyralog txn describe", id);
    }
    return err;
}

enum pyr_err transaction_delete(struct client *client,
                                struct bytes id,
                                bool may_abort,
                                struct pyr_error *reterr)
{
    enum pyr_err err = call_coordinator(client, WIRE_TXN_DELETE, id, nullptr, reterr);
    if (err == PYR_ERR_CONDITION && may_abort) {
        err = call_coordinator(client, WIRE_TXN_ABORT, id, nullptr, reterr);
        /* The transaction was aborted, or has just committed. */
        if (err == PYR_OK || err == PYR_ERR_CONDITION) {
            err = call_coordinator(client, WIRE_TXN_DELETE, id, nullptr, reterr);
        }
    }
    if (err == PYR_ERR_CONDITION) {
        return err_set(reterr, err,
                       "cannot delete '%.*s', which has an ongoing transaction; wait for its end, "
                       "or run pyralog txn abort",
                       (int)MIN(id.count, 128), (const char *)id.data);
    }
    return err;
}
