/* SPDX-License-Identifier: Apache-2.0 */
#include "client/table/held.h"

#include "base/checksum.h"

enum { BUCKET_COUNT = 4096 };

static struct bytes key_of(const struct pyr_record *record)
{
    return record->key ? (struct bytes){record->key, record->key_bytes} : bytes_of_text("");
}

static struct list *bucket_of(const struct held_changes *held, struct bytes key)
{
    return &held->buckets[checksum_crc32c(0, key) % BUCKET_COUNT];
}

static struct held_change *last_of_key(const struct held_changes *held, struct bytes key)
{
    const struct list *bucket = bucket_of(held, key);
    LIST_FOREACH (node, bucket) {
        struct held_change *change = container_of(node, struct held_change, link);
        if (bytes_equal(key_of(&change->record), key)) {
            return change;
        }
    }
    return nullptr;
}

bool held_has_key(const struct held_changes *held, const struct pyr_record *record)
{
    return !list_is_empty(&held->order) && last_of_key(held, key_of(record));
}

/* Copy @data, unless it is NULL, to *@at. Advance *@at, and return the copy. */
static const void *copy_field(const void *data, size_t bytes, uint8_t **at)
{
    const void *copy = data ? memcpy(*at, data, bytes) : nullptr;
    *at += bytes;
    return copy;
}

static struct held_change *change_create(struct io *io,
                                         const struct pyr_record *record,
                                         size_t bytes_max)
{
    size_t bytes = sizeof(struct held_change) + record->key_bytes + record->value_bytes;
    for (size_t index = 0; index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        bytes += sizeof *header + header->key_bytes + header->value_bytes;
    }
    struct held_change *change =
        bytes <= bytes_max ? io_alloc(io, bytes, alignof(struct held_change)) : nullptr;
    if (!change) {
        return nullptr;
    }
    uint8_t *at = (uint8_t *)(change->headers + record->header_count);
    change->bytes = bytes;
    change->record = *record;
    change->record.key = copy_field(record->key, record->key_bytes, &at);
    change->record.value = copy_field(record->value, record->value_bytes, &at);
    change->record.headers = record->header_count > 0 ? change->headers : nullptr;
    for (size_t index = 0; index < record->header_count; index++) {
        struct pyr_header *header = &change->headers[index];
        *header = record->headers[index];
        header->key = copy_field(header->key, header->key_bytes, &at);
        header->value = copy_field(header->value, header->value_bytes, &at);
    }
    return change;
}

size_t held_add(struct held_changes *held,
                struct io *io,
                const struct pyr_record *record,
                int64_t producer_id,
                size_t bytes_max)
{
    if (!held->buckets) {
        held->buckets = io_alloc(io, BUCKET_COUNT * sizeof *held->buckets, alignof(struct list));
    }
    struct held_change *change = held->buckets ? change_create(io, record, bytes_max) : nullptr;
    if (!change) {
        return 0;
    }
    struct held_change *previous = last_of_key(held, key_of(record));
    if (previous) {
        list_remove(&previous->link);
        previous->next_of_key = change;
        change->is_blocked = true;
    }
    change->producer_id = producer_id;
    list_push_front(bucket_of(held, key_of(record)), &change->link);
    list_push_back(&held->order, &change->order_link);
    return change->bytes;
}

/* Move @change, and the later changes of the same key, to the list of changes that are ready for
 * delivery. Stop at the first change that must still wait for a transaction to end. */
static void release_key(struct held_changes *held, struct held_change *change)
{
    for (; change && change->producer_id < 0 && !change->is_blocked; change = change->next_of_key) {
        if (change->next_of_key) {
            change->next_of_key->is_blocked = false;
        } else {
            list_remove(&change->link);
        }
        list_push_back(&held->ready, &change->link);
    }
}

void held_resolve(struct held_changes *held, const struct marker *marker)
{
    int64_t first = marker->first.record.value;
    struct list_node *node = first >= 0 ? list_last(&held->order) : nullptr;

    /* Find the transaction's first held change by searching backward from the newest one. A forward
     * search would be slow for every marker while an old transaction keeps many changes held. */
    while (node && node != list_first(&held->order) &&
           container_of(node, struct held_change, order_link)->record.offset > first) {
        node = node->previous;
    }
    for (; node; node = list_next(&held->order, node)) {
        struct held_change *change = container_of(node, struct held_change, order_link);
        if (change->producer_id == marker->producer_id) {
            change->producer_id = -1;
            change->is_aborted = !marker->is_commit;
            release_key(held, change);
        }
    }
}

/* The application need not get a change that is overwritten in its snapshot of the table. Set
 * `is_seen` on the changes of one key from @first up to, but not including, the change @end that
 * overwrites them. Skip records without a key, which nothing overwrites. */
static void mark_overwritten(struct held_change *first, const struct held_change *end)
{
    for (struct held_change *change = first; change && change != end;
         change = change->next_of_key) {
        if (change->record.key) {
            change->is_seen = true;
        }
    }
}

static void mark_key_seen(struct held_change *first)
{
    for (struct held_change *change = first; change; change = change->next_of_key) {
        change->is_seen = change->producer_id < 0 && !change->is_aborted;
        /* If the application's snapshot of the table includes this change, the application does not
         * need the earlier changes of the same key either. That is not so for records without a
         * key, which overwrite nothing. */
        if (change->is_seen && change->record.key) {
            mark_overwritten(first, change);
            first = change;
        }
    }
}

void held_mark_seen(struct held_changes *held)
{
    /* Process each key once, starting from its oldest held change. Only that change has
     * `is_blocked` clear, because the others wait for it. */
    LIST_FOREACH (node, &held->order) {
        struct held_change *first = container_of(node, struct held_change, order_link);
        if (!first->is_blocked) {
            mark_key_seen(first);
        }
    }
}

void held_remove(struct held_change *change)
{
    list_remove(&change->order_link);
    if (list_is_linked(&change->link)) {
        list_remove(&change->link);
    }
}

void held_deinit(struct held_changes *held, struct io *io)
{
    LIST_FOREACH (node, &held->order) {
        io_free(io, container_of(node, struct held_change, order_link));
    }
    io_free(io, held->buckets);
}
