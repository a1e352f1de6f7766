/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that a pinned read returns what it would have returned at the pinned version (TBL-4).
 *
 * A node keeps no old values and no state for a pin, so a read of changed data fails. A put shows
 * in the version of its entry. A deletion leaves no entry, so each table remembers its latest
 * deletions. Only the start of their keys is kept, which can cause a needless conflict but never
 * hides one.
 */
#include <inttypes.h>
#include <string.h>

#include "base/mutant.h"
#include "kv/skiplist.h"
#include "table/host/table.h"

static struct bytes key_start(struct bytes key)
{
    return (struct bytes){key.data, MIN(key.count, TABLE_DELETION_KEY_BYTES)};
}

void table_note_record(struct table_host *table,
                       int64_t version,
                       struct bytes key,
                       bool is_deletion)
{
    struct table_deletions *deletions = &table->deletions;

    /* All writes of a Kafka transaction have the version of its marker. */
    bool is_next = version == deletions->version_end || version + 1 == deletions->version_end;
    if (!is_next && version > deletions->version_first) {
        deletions->version_first = version; /* A snapshot or compaction has skipped records. */
    }
    deletions->version_end = version + 1;
    if (!is_deletion) {
        return;
    }
    struct table_deletion *item = &deletions->items[deletions->count++ % TABLE_DELETIONS_MAX];
    deletions->version_first = MAX(deletions->version_first, item->version_end);
    item->version_end = version + 1;
    item->key_bytes = (uint8_t)key_start(key).count;
    if (key.count > 0) {
        memcpy(item->key, key.data, item->key_bytes);
    }
}

/* Return whether a key with @prefix, from @first to @last inclusive, may have been deleted at the
 * version @pinned or later. If the data of @last is NULL, there is no upper bound. */
static bool may_have_deleted(const struct table_host *table,
                             int64_t pinned,
                             struct bytes prefix,
                             struct bytes first,
                             struct bytes last)
{
    const struct table_deletions *deletions = &table->deletions;
    bool is_found = pinned < deletions->version_first || pinned < table->history_version ||
                    table->published.version > deletions->version_end;

    for (size_t index = 0; index < TABLE_DELETIONS_MAX && !is_found; index++) {
        const struct table_deletion *item = &deletions->items[index];
        struct bytes key = {item->key, item->key_bytes};
        is_found = item->version_end > pinned && item->version_end <= table->published.version &&
                   kv_has_prefix(key, key_start(prefix)) &&
                   kv_compare(key, key_start(first)) >= 0 &&
                   (!last.data || kv_compare(key, key_start(last)) <= 0);
    }
    return is_found;
}

/* Return whether @key, which the table has at @version, may have been written at the version
 * @pinned or later. A Kafka transaction writes at its marker, which comes after @version. */
static bool may_have_put(const struct table_host *table,
                         int64_t pinned,
                         struct bytes key,
                         int64_t version)
{
    if (version >= pinned || pinned < table->history_version) {
        return true;
    }
    if (table->marker_version < pinned || MUTANT(table_pin_misses_commit)) {
        return false;
    }
    const struct kv_entry *entry = kv_engine_get(&table->engine, key);
    return !entry || kv_entry_version(entry) >= pinned;
}

static enum pyr_err fail_changed(const char *subject,
                                 struct bytes key,
                                 int64_t pinned,
                                 struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_CONDITION,
                   "read conflict: %s '%.*s' may have changed since version %" PRId64
                   ", at which the transaction or pinned reader reads; start again",
                   subject, (int)key_start(key).count, key.data ? (const char *)key.data : "",
                   pinned);
}

/* End the page of @read before its first changed entry, which the client may never ask for. */
static enum pyr_err check_page(const struct table_host *table,
                               struct table_read_op *read,
                               struct pyr_error *reterr)
{
    const struct wire_table_scan *args = &read->args.table_scan;
    struct wire_table_entries *page = &read->result.table_entries;
    int64_t pinned = args->query.version_min;

    if (args->index.count > 0) { /* Any put may have moved a key out of the range. */
        return fail_changed("index", args->index, pinned, reterr);
    }
    for (uint32_t index = 0; index < page->row_count; index++) {
        bool is_changed =
            may_have_put(table, pinned, page->rows[index].key, page->rows[index].version);
        if (is_changed && index == 0) {
            return fail_changed("key", page->rows[0].key, pinned, reterr);
        }
        if (is_changed) {
            page->row_count = index;
            page->resume = page->rows[index - 1].key;
            page->has_more = true;
        }
    }
    struct bytes first = args->first;
    struct bytes last = args->end.count > 0 ? args->end : (struct bytes){0};
    if (args->has_after && args->after.count > 0) {
        *(args->is_backward ? &last : &first) = args->after;
    }
    if (page->has_more) {
        *(args->is_backward ? &first : &last) = page->resume;
    }
    if (may_have_deleted(table, pinned, args->prefix, first, last)) {
        return fail_changed("the range at key", first.count > 0 ? first : args->prefix, pinned,
                            reterr);
    }
    return PYR_OK;
}

enum pyr_err table_check_pinned(const struct table_host *table,
                                struct table_read_op *read,
                                struct pyr_error *reterr)
{
    const struct wire_table_entries *result = &read->result.table_entries;
    int64_t pinned = read->args.table_read.query.version_min;

    if (!read->args.table_read.query.is_pinned || pinned == table->published.version ||
        read->op.results.has_failed) {
        return PYR_OK;
    }
    if (read->op.kind == OP_TABLE_SCAN && !read->args.table_scan.is_estimate) {
        return check_page(table, read, reterr);
    }
    for (uint32_t index = 0; read->op.kind == OP_TABLE_READ && index < result->row_count; index++) {
        struct bytes key = read->args.table_read.keys[index].key;
        int64_t version = result->rows[index].version;
        if (version < 0 ? may_have_deleted(table, pinned, key, key, key)
                        : may_have_put(table, pinned, key, version)) {
            return fail_changed("key", key, pinned, reterr);
        }
    }
    return PYR_OK;
}
