/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a served table: lookups, merged scans, estimates and versions.
 *
 * Each response is copied into the reader's own memory (a struct page) and released at once, so
 * that idle readers hold none of the memory that the client needs for requests in flight.
 */
#include "client/result_arena.h"
#include "client/table/served.h"
#include "io/io.h"
#include "kv/entry.h"

enum {
    CONCURRENT_MAX = 16, /* Maximum partitions that a reader asks at the same time. */
    /* Maximum number of keys in one request. This many fit even if all have the maximum key
     * size. */
    REQUEST_KEYS_MAX = 256,
    LOOKUP_BYTES_MAX = 1 << 28, /* Maximum size of the result of one multi-get. */
    /* The rows in a scan's first page. It is small in case the caller stops early, and each further
     * page doubles. */
    PAGE_ROWS_FIRST = 128,
    /* Maximum total size of the pages that a scan holds, one for each partition. It is exceeded
     * only if single entries are too large to fit. */
    SCAN_BYTES_MAX = 4 << 20,
    /* How long a follower that is behind may take to catch up, when it gets a read at the
     * consistency level `local`. */
    FOLLOWER_WAIT_MS = 50,
    /* pyr_kv_events_done tells each replica of a partition that compaction may remove the processed
     * events. This is how long it waits for one replica's response, after the leader's. */
    RELEASE_WAIT_MS = 500,
};

/* The entries of one response, followed by the bytes that they point to. */
struct page {
    struct page *next;
    size_t bytes;
    struct bytes resume;
    uint32_t row_count;
    struct wire_table_entry rows[];
};

/* The progress of a reader in one partition. */
struct cursor {
    /* The keys that a multi-get has yet to look up in this partition are those at the indexes
     * [key_next, key_end) of its sorted array of keys. */
    size_t key_next;
    size_t key_end;
    struct page *page; /* The scan's current page, or NULL. */
    uint32_t row_next;
    uint32_t rows_max; /* Size of the scan's next page. */
    bool has_more;
    bool is_pinned;
    /* The table version (a log offset) in the partition's last response. Once `is_pinned` is set,
     * this stays fixed, and all further reads use it. */
    int64_t version;
    /* How many offsets before `version` the oldest transaction began that was still open at that
     * version; 0 if none was open. */
    int64_t open_span;
};

/* The state of a lookup of several keys, in one allocation with its arrays and copies of the keys.
 * `keys` is sorted by partition, and the result for keys[i] goes to entries[slots[i]]. */
struct lookup {
    struct wire_table_key *keys;
    size_t *slots;
    struct pyr_kv_entry *entries;
    struct page *pages; /* The responses so far. */
    size_t count;
    size_t pending;
    size_t bytes;
    uint64_t writes_started; /* The table's count when the application last asked for the lookup. */
    bool was_restarted;
};

/* One pass of a read over the partitions, which asks several of them at a time. */
struct read_pass {
    const struct read_steps *steps; /* NULL: no pass is in progress. */
    uint32_t partition_next;
    uint32_t request_count; /* The reader's requests that were started and not accepted yet. */
    uint32_t partitions[CONCURRENT_MAX]; /* The partition of each of them. */
};

struct served_reader {
    struct served_table *table;
    struct io *io;
    struct pyr_kv_read_options options;
    struct client_request *requests; /* Space for the concurrent requests. */
    struct served_calls calls;
    struct read_pass pass;
    struct lookup *lookup; /* The lookup in progress, or NULL. */
    /* The page of the entry that the scan before this one returned last. `range` may point into
     * it. */
    struct page *previous;
    struct page *found; /* The pages of the last lookup. */
    struct pyr_kv_range range;
    /* The cursor of the partition from which the scan returned its latest entry, or NULL. */
    struct cursor *current;
    bool is_pinned;
    /* The error, if pyr_kv_pin failed to fix the table version for this reader. Later reads return
     * it. */
    struct pyr_error pin_error;
    struct cursor cursors[];
};

/* The callbacks that define one kind of read, such as a lookup or a scan. `prepare` fills in a
 * request to @partition and returns its query, or returns NULL to skip the partition. `accept`,
 * unless it is NULL, processes a successful response. */
struct read_steps {
    struct wire_table_query *(*prepare)(struct served_reader *reader,
                                        uint32_t partition,
                                        struct wire_message *message,
                                        void *arg);
    enum pyr_err (*accept)(struct served_reader *reader,
                           uint32_t partition,
                           const struct wire_table_entries *response,
                           void *arg,
                           struct pyr_error *reterr);
};

/* -- Readers -- */

static void pages_free(struct io *io, struct page *page)
{
    while (page) {
        struct page *next = page->next;
        io_free(io, page);
        page = next;
    }
}

/* End the pass of @reader, and drop the requests that it has not accepted. */
static void pass_end(struct served_reader *reader)
{
    struct client *client = reader->table->client->client;

    for (uint32_t index = 0; index < reader->pass.request_count; index++) {
        if (client_call_abandon(client, &reader->requests[index].call)) {
            reader->calls.count--;
        }
    }
    served_calls_drain(&reader->calls);
    for (uint32_t index = 0; index < reader->pass.request_count; index++) {
        client_call_release(client, &reader->requests[index].call);
    }
    reader->pass = (struct read_pass){0};
}

/* End the read that @reader has in progress, if any. Only in a polled table can one outlast a
 * call. */
static void read_end(struct served_reader *reader)
{
    pass_end(reader);
    if (reader->lookup) {
        pages_free(reader->io, reader->lookup->pages);
        io_free(reader->io, reader->lookup);
        reader->lookup = nullptr;
    }
}

/* Return whether the error @err of a read only means that the application must repeat the call. */
static bool read_is_waiting(const struct served_reader *reader, enum pyr_err err)
{
    return err == PYR_ERR_TIMEOUT && reader->table->is_polled;
}

enum pyr_err served_reader_open(struct served_table *table,
                                struct served_reader **ret_reader,
                                struct pyr_error *reterr)
{
    TRY(served_connect(table, reterr));
    struct io *io = table->client->io;
    size_t count = table->partition_count;
    struct served_reader *reader = io_alloc(io, sizeof *reader + (count * sizeof(struct cursor)),
                                            alignof(struct served_reader));
    count = MIN(count, CONCURRENT_MAX);
    struct client_request *requests =
        io_alloc_raw(io, count * sizeof *requests, alignof(struct client_request));
    if (!reader || !requests) {
        io_free(io, reader);
        io_free(io, requests);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening a table reader");
    }
    reader->table = table;
    reader->io = io;
    reader->requests = requests;
    served_calls_init(&reader->calls, table);
    reader->options.level = table->level;
    *ret_reader = reader;
    return PYR_OK;
}

void served_reader_close(struct served_reader *reader)
{
    served_release(reader);
    io_free(reader->io, reader->requests);
    io_free(reader->io, reader);
}

void served_reader_set_options(struct served_reader *reader,
                               const struct pyr_kv_read_options *options)
{
    reader->options = *options;
}

void served_release(struct served_reader *reader)
{
    served_scan_end(reader);
    pages_free(reader->io, reader->found);
    reader->found = nullptr;
}

/* -- Requests and responses -- */

static struct wire_table_query query_of(const struct served_table *table,
                                        const struct pyr_kv_read_options *options,
                                        uint32_t partition)
{
    const char *label = options->label ? options->label : "";
    struct wire_table_query query = {
        .log = table->partitions[partition].log,
        .level = options->level == PYR_LEVEL_QUORUM ? WIRE_LEVEL_QUORUM : WIRE_LEVEL_LEADER,
        .timeout_ms = client_request_timeout_ms(table->client->client),
        .label = {(const uint8_t *)label, strnlen(label, WIRE_NAME_BYTES_MAX)}};
    if (options->level == PYR_LEVEL_LOCAL) {
        /* A read must see every change that this table handle has seen before (CLI-5). Reads at the
         * leader or quorum level always do. A read at the level `local` may go to a lagging
         * follower, so it names a minimum version. */
        query.level = WIRE_LEVEL_LOCAL;
        query.follower_wait_ms = FOLLOWER_WAIT_MS;
        query.version_min = atomic_load(&table->partitions[partition].version_seen);
    }
    for (size_t index = 0; index < options->min_version_count; index++) {
        const struct pyr_receipt *receipt = &options->min_versions[index];
        if (receipt->partition == partition && receipt->offset_end > query.version_min) {
            query.version_min = receipt->offset_end;
        }
    }
    return query;
}

/* Remember the table version (a log offset) at which @response was read from @partition. Keep the
 * old version if @reader is pinned, which means that all its reads use one fixed version. */
static void cursor_note_version(struct served_reader *reader,
                                uint32_t partition,
                                const struct wire_table_entries *response)
{
    struct cursor *cursor = &reader->cursors[partition];

    if (!cursor->is_pinned) {
        cursor->version = response->version_end;
        cursor->open_span = response->open_span;
    }
    cursor->is_pinned = reader->is_pinned;
}

/* Return the error of the failed @call. In an index scan, PYR_ERR_NOT_FOUND may mean the index. */
static enum pyr_err request_error(const struct served_reader *reader,
                                  const struct client_call *call,
                                  struct pyr_error *reterr)
{
    enum pyr_err err = served_read_result(reader->table, call, reterr);

    if (!reader->lookup && reader->range.index) {
        return err;
    }
    return served_recode_deleted(err, reterr);
}

/* Accept the responses to the requests of @reader, which have all completed. */
static enum pyr_err requests_accept(struct served_reader *reader,
                                    void *arg,
                                    struct pyr_error *reterr)
{
    struct read_pass *pass = &reader->pass;
    enum pyr_err err = PYR_OK;

    for (uint32_t index = 0; index < pass->request_count; index++) {
        struct client_call *call = &reader->requests[index].call;
        const struct wire_table_entries *response = &call->response.as.table_entries;
        if (err != PYR_OK) {
            /* An earlier response has already made the read fail, so only release this one. */
        } else if (call->error.code != PYR_OK) {
            err = request_error(reader, call, reterr);
        } else if (call->response.kind != reader->requests[index].message.kind + 1) {
            err = err_set(reterr, PYR_ERR_CORRUPT,
                          "a node sent the wrong kind of response to a read");
        } else {
            cursor_note_version(reader, pass->partitions[index], response);
            served_observe(reader->table, pass->partitions[index], response->version_end);
        }
        if (err == PYR_OK && pass->steps->accept) {
            err = pass->steps->accept(reader, pass->partitions[index], response, arg, reterr);
        }
        client_call_release(reader->table->client->client, call);
    }
    pass->request_count = 0;
    return err;
}

/* Return the query for @partition, at its pinned version if it has one. */
static struct wire_table_query cursor_query(struct served_reader *reader, uint32_t partition)
{
    const struct cursor *cursor = &reader->cursors[partition];
    struct wire_table_query query = query_of(reader->table, &reader->options, partition);

    query.is_pinned = cursor->is_pinned;
    if (cursor->is_pinned) {
        query.version_min = cursor->version;
    }
    return query;
}

/* Start the requests to the next partitions of the pass. */
static enum pyr_err requests_start(struct served_reader *reader,
                                   void *arg,
                                   struct pyr_error *reterr)
{
    const struct served_table *table = reader->table;
    struct read_pass *pass = &reader->pass;

    while (pass->partition_next < table->partition_count && pass->request_count < CONCURRENT_MAX) {
        uint32_t partition = pass->partition_next++;
        struct client_request *request = &reader->requests[pass->request_count];
        struct wire_table_query *query =
            pass->steps->prepare(reader, partition, &request->message, arg);
        if (!query) {
            continue;
        }
        *query = cursor_query(reader, partition);
        TRY(served_call_init(table, partition, &request->call, reterr));
        request->call.prefers_replica = reader->options.level == PYR_LEVEL_LOCAL;
        pass->partitions[pass->request_count++] = partition;
        served_calls_start(&reader->calls, &request->call, &request->message);
    }
    return PYR_OK;
}

/* Perform a read on all partitions, several at a time: call the callbacks in @steps, with @arg, for
 * each partition. In a polled table, return PYR_ERR_TIMEOUT instead of waiting; the next call with
 * the same @steps continues. */
static enum pyr_err read_partitions(struct served_reader *reader,
                                    const struct read_steps *steps,
                                    void *arg,
                                    struct pyr_error *reterr)
{
    struct read_pass *pass = &reader->pass;
    enum pyr_err err = PYR_OK;
    TRY(api_check_fork(reader->table->client, reterr));
    if (reader->pin_error.code != PYR_OK) {
        return err_set(reterr, reader->pin_error.code, "cannot pin the table: %s",
                       reader->pin_error.message);
    }
    if (pass->steps && pass->steps != steps) {
        read_end(reader);
    }

    pass->steps = steps;
    do {
        if (pass->request_count == 0) {
            err = requests_start(reader, arg, reterr);
        }
        if (err == PYR_OK && !served_calls_wait(&reader->calls)) {
            return err_set(reterr, PYR_ERR_TIMEOUT,
                           "the read is in progress; repeat the call after pyr_kv_poll");
        }
        if (err == PYR_OK) {
            err = requests_accept(reader, arg, reterr);
        }
    } while (err == PYR_OK && pass->partition_next < reader->table->partition_count);
    pass_end(reader);
    return err;
}

/* Copy @response into a new page, or return NULL if out of memory. The response to a lookup has no
 * keys; they come from @keys, which is NULL for a scan. */
static struct page *page_copy(struct io *io,
                              const struct wire_table_entries *response,
                              const struct wire_table_key *keys)
{
    size_t bytes = response->resume.count;
    for (uint32_t index = 0; index < response->row_count; index++) {
        const struct wire_table_entry *row = &response->rows[index];
        const struct bytes key = keys ? keys[index].key : row->key;
        bytes += sizeof *row + key.count + row->value.count + row->position.count;
    }
    struct page *page = io_alloc_raw(io, sizeof *page + bytes, alignof(struct page));
    if (!page) {
        return nullptr;
    }
    struct result_arena arena = {(uint8_t *)(page->rows + response->row_count),
                                 (uint8_t *)page->rows + bytes};
    *page = (struct page){.bytes = bytes, .row_count = response->row_count};
    page->resume = result_arena_bytes(&arena, response->resume);
    for (uint32_t index = 0; index < response->row_count; index++) {
        struct wire_table_entry row = response->rows[index];
        row.key = result_arena_bytes(&arena, keys ? keys[index].key : row.key);
        row.value = result_arena_bytes(&arena, row.value);
        row.position = row.position.count > 0 ? result_arena_bytes(&arena, row.position) : row.key;
        page->rows[index] = row;
    }
    return page;
}

/* -- Lookups -- */

static struct wire_table_query *lookup_prepare(struct served_reader *reader,
                                               uint32_t partition,
                                               struct wire_message *message,
                                               void *arg)
{
    const struct lookup *lookup = arg;
    const struct cursor *cursor = &reader->cursors[partition];
    uint32_t count = (uint32_t)MIN(cursor->key_end - cursor->key_next, REQUEST_KEYS_MAX);
    if (count == 0) {
        return nullptr;
    }
    *message = (struct wire_message){
        .kind = WIRE_TABLE_READ,
        .as.table_read = {.keys = lookup->keys + cursor->key_next, .key_count = count}};
    return &message->as.table_read.query;
}

static enum pyr_err lookup_accept(struct served_reader *reader,
                                  uint32_t partition,
                                  const struct wire_table_entries *response,
                                  void *arg,
                                  struct pyr_error *reterr)
{
    struct lookup *lookup = arg;
    struct cursor *cursor = &reader->cursors[partition];
    if (response->row_count == 0 || response->row_count > cursor->key_end - cursor->key_next) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "a node sent the wrong number of entries for a lookup");
    }
    struct page *page = page_copy(reader->io, response, lookup->keys + cursor->key_next);
    if (!page) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the result of a lookup");
    }
    page->next = lookup->pages;
    lookup->pages = page;
    for (const struct wire_table_entry *row = page->rows; row < page->rows + page->row_count;
         row++) {
        lookup->entries[lookup->slots[cursor->key_next++]] =
            row->version >= 0 ? served_entry(row) : (struct pyr_kv_entry){.version = -1};
    }
    lookup->pending -= page->row_count;
    lookup->bytes += page->bytes;
    if (lookup->bytes > LOOKUP_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the result of a multi-get exceeds %d bytes; look up fewer keys at a time",
                       LOOKUP_BYTES_MAX);
    }
    return PYR_OK;
}

/* Sort @keys into @lookup by partition, with a counting sort. */
static void lookup_sort(struct served_reader *reader,
                        const struct pyr_kv_key *keys,
                        struct lookup *lookup)
{
    const struct served_table *table = reader->table;
    struct cursor *cursors = reader->cursors;
    for (uint32_t index = 0; index < table->partition_count; index++) {
        cursors[index].key_end = 0;
    }
    for (size_t index = 0; index < lookup->pending; index++) {
        const struct bytes key = {keys[index].data, keys[index].bytes};
        cursors[served_partition(table, key)].key_end++;
    }
    for (uint32_t index = 0; index < table->partition_count; index++) {
        if (index > 0) {
            cursors[index].key_end += cursors[index - 1].key_end;
        }
        cursors[index].key_next = cursors[index].key_end;
    }
    for (size_t index = 0; index < lookup->pending; index++) {
        struct bytes key = {keys[index].data, keys[index].bytes};
        size_t at = --cursors[served_partition(table, key)].key_next;
        lookup->keys[at].key = key;
        lookup->slots[at] = index;
    }
}

/* Make a lookup of the @count @keys the read in progress. */
static enum pyr_err lookup_begin(struct served_reader *reader,
                                 const struct pyr_kv_key *keys,
                                 size_t count,
                                 struct pyr_error *reterr)
{
    struct lookup *lookup = nullptr;
    size_t bytes = sizeof *lookup;

    for (size_t index = 0; index < count; index++) {
        TRY(served_check_key(keys[index].bytes, reterr));
        bytes += sizeof *lookup->keys + sizeof *lookup->slots + sizeof *lookup->entries +
                 keys[index].bytes;
    }
    lookup = io_alloc_raw(reader->io, bytes, alignof(struct lookup));
    if (!lookup) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a lookup");
    }
    struct result_arena arena = {(uint8_t *)(lookup + 1), (uint8_t *)lookup + bytes};
    *lookup = (struct lookup){.count = count, .pending = count};
    lookup->keys = result_arena_alloc(&arena, count, sizeof *lookup->keys);
    lookup->slots = result_arena_alloc(&arena, count, sizeof *lookup->slots);
    lookup->entries = result_arena_alloc(&arena, count, sizeof *lookup->entries);
    lookup_sort(reader, keys, lookup);
    for (size_t index = 0; index < count; index++) {
        lookup->keys[index].key = result_arena_bytes(&arena, lookup->keys[index].key);
    }
    reader->lookup = lookup;
    return PYR_OK;
}

/* Return whether @lookup, which may be NULL, is for the @count @keys. */
static bool lookup_matches(const struct lookup *lookup, const struct pyr_kv_key *keys, size_t count)
{
    if (!lookup || lookup->count != count) {
        return false;
    }
    for (size_t index = 0; index < count; index++) {
        const struct pyr_kv_key *key = &keys[lookup->slots[index]];
        if (!bytes_equal(lookup->keys[index].key, (struct bytes){key->data, key->bytes})) {
            return false;
        }
    }
    return true;
}

bool served_is_looking_up(const struct served_reader *reader, const struct pyr_kv_key *key)
{
    return key ? lookup_matches(reader->lookup, key, 1) : reader->lookup != nullptr;
}

/* Return whether a write has started and finished since the application last asked for the lookup
 * of @reader. The application may then have given that lookup up, and a new one must see the write
 * (CLI-5). A lookup restarts only once, so that a stream of writes cannot starve it. */
static bool lookup_is_outdated(const struct served_reader *reader)
{
    return reader->table->newest_write_done > reader->lookup->writes_started &&
           !reader->lookup->was_restarted;
}

enum pyr_err served_get_many(struct served_reader *reader,
                             const struct pyr_kv_key *keys,
                             size_t count,
                             struct pyr_kv_entry *ret_entries,
                             struct pyr_error *reterr)
{
    static const struct read_steps steps = {lookup_prepare, lookup_accept};
    if (count == 0) {
        return PYR_OK;
    }
    bool is_repeated = lookup_matches(reader->lookup, keys, count);
    if (!is_repeated || lookup_is_outdated(reader)) {
        read_end(reader);
        TRY(lookup_begin(reader, keys, count, reterr));
        reader->lookup->was_restarted = is_repeated;
    }
    struct lookup *lookup = reader->lookup;
    lookup->writes_started = reader->table->writes_started;
    enum pyr_err err = PYR_OK;
    while (lookup->pending > 0 && err == PYR_OK) {
        err = read_partitions(reader, &steps, lookup, reterr);
    }
    if (read_is_waiting(reader, err)) {
        return err;
    }

    if (err == PYR_OK) {
        memcpy(ret_entries, lookup->entries, count * sizeof *ret_entries);
    }
    /* Free the results of the previous lookup only now, because the caller's keys may point into
     * them. */
    pages_free(reader->io, reader->found);
    reader->found = lookup->pages;
    lookup->pages = nullptr;
    read_end(reader);
    return err;
}

enum pyr_err served_found_ttl(const struct served_reader *reader,
                              int64_t *ret_ttl_ms,
                              struct pyr_error *reterr)
{
    int64_t ttl_ms = reader->found->rows[0].ttl_ms;
    if (ttl_ms == 0) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "the node is too old to report the TTL of a key; upgrade it");
    }
    *ret_ttl_ms = MAX(ttl_ms, 0);
    return PYR_OK;
}

/* -- Scans -- */

static bool cursor_has_row(const struct cursor *cursor)
{
    return cursor->page && cursor->row_next < cursor->page->row_count;
}

/* Build the request for the scan's next page of @partition, or return NULL if none is needed yet.
 * If @arg is not NULL, request an estimate of the number of entries instead. */
static struct wire_table_query *scan_prepare(struct served_reader *reader,
                                             uint32_t partition,
                                             struct wire_message *message,
                                             void *arg)
{
    const struct cursor *cursor = &reader->cursors[partition];
    const struct pyr_kv_range *range = &reader->range;
    if (!cursor->has_more || cursor_has_row(cursor)) {
        return nullptr;
    }
    struct bytes after =
        cursor->page ? cursor->page->resume : (struct bytes){range->after.data, range->after.bytes};
    *message = (struct wire_message){
        .kind = WIRE_TABLE_SCAN,
        .as.table_scan = {.index = bytes_of_text(range->index ? range->index : ""),
                          .prefix = {range->prefix.data, range->prefix.bytes},
                          .first = {range->first.data, range->first.bytes},
                          .end = {range->end.data, range->end.bytes},
                          .has_after = after.data != nullptr,
                          .after = after,
                          .is_backward = range->is_backward,
                          .is_keys_only = range->is_keys_only,
                          .is_estimate = arg != nullptr,
                          .rows_max = cursor->rows_max,
                          .bytes_max = SCAN_BYTES_MAX / reader->table->partition_count}};
    return &message->as.table_scan.query;
}

/* Make @response the scan's current page of @partition. If @arg is not NULL, instead add the
 * response's estimate to the count that @arg points to. */
static enum pyr_err scan_accept(struct served_reader *reader,
                                uint32_t partition,
                                const struct wire_table_entries *response,
                                void *arg,
                                struct pyr_error *reterr)
{
    struct cursor *cursor = &reader->cursors[partition];
    if (arg) {
        *(uint64_t *)arg += response->estimate;
        return PYR_OK;
    }
    struct page *page = page_copy(reader->io, response, nullptr);
    if (!page) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a page of a scan");
    }
    io_free(reader->io, cursor->page);
    cursor->page = page;
    cursor->row_next = 0;
    cursor->rows_max = MIN(2 * cursor->rows_max, WIRE_TABLE_ROWS_MAX);
    cursor->has_more = response->has_more;
    return PYR_OK;
}

static const struct read_steps scan_steps = {scan_prepare, scan_accept};

/* Send the first request for @range to each partition that may have keys in it. */
static enum pyr_err scan_begin(struct served_reader *reader,
                               const struct pyr_kv_range *range,
                               uint64_t *estimate,
                               struct pyr_error *reterr)
{
    struct page *previous = reader->current ? reader->current->page : nullptr;
    if (previous) {
        reader->current->page = nullptr;
    }
    served_scan_end(reader);
    reader->previous = previous;
    reader->range = *range;
    int32_t only = served_range_partition(reader->table, range);
    bool is_short = range->limit > 0 && range->limit < PAGE_ROWS_FIRST;
    for (uint32_t index = 0; index < reader->table->partition_count; index++) {
        reader->cursors[index].has_more = only < 0 || (uint32_t)only == index;
        reader->cursors[index].rows_max = is_short ? (uint32_t)range->limit : PAGE_ROWS_FIRST;
    }
    enum pyr_err err = read_partitions(reader, &scan_steps, estimate, reterr);
    if (read_is_waiting(reader, err)) {
        return PYR_OK; /* served_next continues the read. */
    }
    if (err != PYR_OK || estimate) {
        served_scan_end(reader);
    }
    return err;
}

enum pyr_err served_scan(struct served_reader *reader,
                         const struct pyr_kv_range *range,
                         struct pyr_error *reterr)
{
    return scan_begin(reader, range, nullptr, reterr);
}

enum pyr_err served_estimate(struct served_reader *reader,
                             const struct pyr_kv_range *range,
                             uint64_t *ret_count,
                             struct pyr_error *reterr)
{
    uint64_t count = 0;
    TRY(served_check_blocking(reader->table, "make an estimate", reterr));
    TRY(scan_begin(reader, range, &count, reterr));
    *ret_count = count;
    return PYR_OK;
}

const struct wire_table_entry *served_next(struct served_reader *reader, struct pyr_error *reterr)
{
    const struct wire_table_entry *best = nullptr;
    reader->current = nullptr;
    for (uint32_t index = 0; index < reader->table->partition_count; index++) {
        struct cursor *cursor = &reader->cursors[index];
        /* Fetch more entries if this partition has none left. That replaces only the pages whose
         * entries have all been returned, so the pointer `best` stays valid. */
        enum pyr_err err = PYR_OK;
        while (err == PYR_OK && cursor->has_more && !cursor_has_row(cursor)) {
            err = read_partitions(reader, &scan_steps, nullptr, reterr);
        }
        if (err != PYR_OK && !read_is_waiting(reader, err)) {
            served_scan_end(reader);
        }
        if (err != PYR_OK) {
            reader->current = nullptr;
            return nullptr;
        }
        if (!cursor_has_row(cursor)) {
            continue;
        }
        const struct wire_table_entry *row = &cursor->page->rows[cursor->row_next];
        if (!best || (kv_compare(row->position, best->position) < 0) != reader->range.is_backward) {
            best = row;
            reader->current = cursor;
        }
    }
    if (reader->current) {
        reader->current->row_next++;
    }
    return best;
}

void served_scan_end(struct served_reader *reader)
{
    read_end(reader);
    io_free(reader->io, reader->previous);
    reader->previous = nullptr;
    for (uint32_t index = 0; index < reader->table->partition_count; index++) {
        struct cursor *cursor = &reader->cursors[index];
        io_free(reader->io, cursor->page);
        *cursor = (struct cursor){.is_pinned = cursor->is_pinned,
                                  .version = cursor->version,
                                  .open_span = cursor->open_span};
    }
    reader->current = nullptr;
}

struct bytes served_scan_position(const struct served_reader *reader)
{
    const struct cursor *cursor = reader->current;
    return cursor ? cursor->page->rows[cursor->row_next - 1].position : (struct bytes){0};
}

/* -- Versions, pins and statistics -- */

/* The bit layout of the version number that served_snapshot_encode returns while a transaction is
 * open. From the lowest bit up, the fields are: the snapshot's end offset; the distance from there
 * back to the start of the oldest open transaction, as a mantissa and an exponent; and a flag that
 * marks this layout. The distance is rounded up, which only makes a change feed (watch) start
 * reading a little earlier. */
enum { END_BITS = 48, MANTISSA_BITS = 9, EXPONENT_BITS = 5, FLAG_BIT = 62 };

int64_t served_snapshot_encode(int64_t end, int64_t open_span)
{
    if (open_span <= 0 || open_span > end) {
        return end;
    }
    uint64_t mantissa = (uint64_t)open_span;
    uint64_t exponent = 0;
    for (; mantissa >> MANTISSA_BITS; exponent++) {
        mantissa = (mantissa + 1) / 2;
    }
    if ((uint64_t)end >> END_BITS || exponent >> EXPONENT_BITS) {
        /* The offset and the span do not fit into one number, so return only the offset at which
         * the oldest open transaction starts. An application that watches for changes from there
         * gets some twice, but misses none. */
        return end - open_span;
    }
    uint64_t span = exponent << MANTISSA_BITS | mantissa;
    return (int64_t)(UINT64_C(1) << FLAG_BIT | span << END_BITS | (uint64_t)end);
}

struct served_snapshot served_snapshot_decode(int64_t version)
{
    if (version < INT64_C(1) << FLAG_BIT) {
        return (struct served_snapshot){version, version};
    }
    int64_t end = version % (INT64_C(1) << END_BITS);
    uint64_t span = (uint64_t)version >> END_BITS;
    uint64_t exponent = (span >> MANTISSA_BITS) % (1U << EXPONENT_BITS);
    int64_t start = end - (int64_t)((span % (1U << MANTISSA_BITS)) << exponent);
    return (struct served_snapshot){MAX(start, 0), end};
}

static struct wire_table_query *version_prepare(struct served_reader *,
                                                uint32_t,
                                                struct wire_message *message,
                                                void *)
{
    *message = (struct wire_message){.kind = WIRE_TABLE_READ};
    return &message->as.table_read.query;
}

enum pyr_err served_versions(struct served_reader *reader,
                             int64_t *ret_versions,
                             struct pyr_error *reterr)
{
    static const struct read_steps steps = {version_prepare, nullptr};
    TRY(read_partitions(reader, &steps, nullptr, reterr));
    for (uint32_t index = 0; ret_versions && index < reader->table->partition_count; index++) {
        const struct cursor *cursor = &reader->cursors[index];
        ret_versions[index] = served_snapshot_encode(cursor->version, cursor->open_span);
    }
    return PYR_OK;
}

void served_set_pinned(struct served_reader *reader, bool is_pinned)
{
    read_end(reader);
    reader->is_pinned = is_pinned;
    reader->pin_error.code = PYR_OK;
    for (uint32_t index = 0; index < reader->table->partition_count; index++) {
        reader->cursors[index].is_pinned = false;
    }
}

int64_t served_pin(struct served_reader *reader)
{
    struct pyr_error error;
    served_set_pinned(reader, true);
    enum pyr_err err = served_versions(reader, nullptr, &error);
    if (read_is_waiting(reader, err)) {
        return 0;
    }
    if (err != PYR_OK) {
        reader->pin_error = error;
        /* Pinning has failed. Version 0 is a safe result, because an application that watches for
         * changes from there misses none. */
        return 0;
    }
    return served_snapshot_encode(reader->cursors[0].version, reader->cursors[0].open_span);
}

int64_t served_pinned_version(const struct served_reader *reader, uint32_t partition)
{
    return reader->cursors[partition].version;
}

struct wire_message served_stat_request(struct served_table *table,
                                        uint32_t partition,
                                        enum pyr_level level)
{
    const struct pyr_kv_read_options options = {.level = level};

    return (struct wire_message){.kind = WIRE_TABLE_STAT,
                                 .as.table_stat.query = query_of(table, &options, partition)};
}

enum pyr_err served_stat(struct served_table *table,
                         uint32_t partition,
                         enum pyr_level level,
                         struct wire_table_stat_response *ret_stat,
                         struct pyr_error *reterr)
{
    TRY(served_check_blocking(table, "read statistics or open a view", reterr));
    struct wire_message message = served_stat_request(table, partition, level);
    struct client_call call;
    TRY(served_call_init(table, partition, &call, reterr));
    enum pyr_err err = client_call_sync(table->client->client, &call, &message, nullptr, reterr);
    if (err == PYR_OK) {
        *ret_stat = call.response.as.table_stat_response;
        served_observe(table, partition, ret_stat->version_end);
    }
    client_call_release(table->client->client, &call);
    return err;
}

enum pyr_err served_events_done(struct served_table *table,
                                uint32_t partition,
                                int64_t version,
                                struct pyr_error *reterr)
{
    TRY(served_check_blocking(table, "release events", reterr));
    struct client *client = table->client->client;
    const struct pyr_kv_read_options options = {.level = PYR_LEVEL_LEADER};
    struct wire_message message = {
        .kind = WIRE_TABLE_READ,
        .as.table_read = {.query = query_of(table, &options, partition), .events_done = version}};
    struct client_call call;
    TRY(served_call_init(table, partition, &call, reterr));
    /* Send the request to the leader first. Doing so also fills in message.shard, which the
     * requests to the other replicas below need. */
    enum pyr_err err = client_call_sync(client, &call, &message, nullptr, reterr);
    client_call_release(client, &call);
    /* Also tell the other replicas that these events are processed and may be removed, because each
     * replica compacts its own log. */
    struct node_id nodes[WIRE_REPLICAS_MAX];
    uint32_t count = err == PYR_OK ? client_partition_replicas(client, call.partition, nodes) : 0;
    message.as.table_read.query.level = WIRE_LEVEL_LOCAL;
    message.as.table_read.query.version_min = version;
    for (uint32_t index = 0; index < count; index++) {
        call = (struct client_call){.target = CLIENT_NODE,
                                    .node = nodes[index],
                                    .is_idempotent = true,
                                    .deadline_ns = client_deadline_ns(client, RELEASE_WAIT_MS)};
        IGNORE_ERROR(client_call_sync(client, &call, &message, nullptr, nullptr),
                     "the next such request covers the same events");
        client_call_release(client, &call);
    }
    return err;
}
