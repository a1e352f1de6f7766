/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A queue is a circular list through a head cell, which has a negative id. The head of an account's
 * queue exists while that queue has producers, and is found by hashing its account. Cell 0 is
 * the head of the open transactions, and also of a second list that links the heads of all
 * accounts. It is in no hash chain, so index 0 can end a chain.
 *
 * Reference: W. Litwin, "Linear hashing: a new tool for file and table addressing", 1980.
 */
#include "partition/state/producer_table.h"

#include "io/budget.h"
#include "io/grow.h"

enum {
    PAGE_CELLS = 64,
    /* Bytes that the memory budget is charged beyond the size of the struct. For a table cell, this
     * is its share of its page's overhead. For a struct producer_detail, it is the allocator's
     * header. */
    CELL_OVERHEAD_BYTES = 1,
    DETAIL_OVERHEAD_BYTES = 32,
};

/* The highest batch offset that fits in a struct producer_cell. A producer with a higher offset
 * needs a separate struct producer_detail. */
#define CELL_OFFSET_MAX ((INT64_C(1) << 48) - 1)

enum cell_list { LIST_QUEUE, LIST_ACCOUNTS };

struct cell_links {
    uint32_t older;
    uint32_t newer;
};

/* A separate allocation for a producer whose state does not fit into its fixed-size table cell. */
struct producer_detail {
    int64_t offset_end;
    struct producer_txn txn;
    int16_t epoch;
    uint8_t count;
    uint8_t next_slot;
    uint8_t slot_count;
    struct producer_entry entries[];
};

/* The compact form of a producer's first and only batch, stored in the producer's table cell to
 * avoid a separate allocation. The producer epoch and first sequence number must be 0. */
struct only_batch {
    uint32_t offset_low; /* The lower 32 bits of the batch's first offset. */
    /* Number of internal entries before the batch. Clients see the batch's offset minus this
     * number. */
    uint32_t internal_count;
};

struct producer_cell {
    int64_t id;
    uint64_t account;

    union {
        struct only_batch batch;
        /* The producer's full state; used if `record_count` is 0. */
        struct producer_detail *detail;
        /* Used only in the head cell of a memory account's queue of producers: links to the head
         * cells of the other accounts. */
        struct cell_links accounts;
    } as;

    /* If the cell itself stores the producer's only batch: bits 32 to 47 of that batch's offset. */
    uint16_t offset_high;
    uint16_t record_count;
    uint32_t stamp_s;
    struct cell_links queue;
    uint32_t chain; /* The next cell in the same hash bucket. */
    /* The cell array doubles as the hash table's bucket array. This is the first cell in the bucket
     * that has this array index, and so it does not move with the rest of the cell. */
    uint32_t bucket;
};

static_assert(sizeof(struct producer_cell) == 48, "a million producers fit into a node of 128 MiB");

static struct producer_cell *cell_at(const struct producer_table *table, uint32_t index)
{
    return &table->pages[index / PAGE_CELLS][index % PAGE_CELLS];
}

static int64_t only_batch_offset(const struct producer_cell *cell)
{
    return (int64_t)((uint64_t)cell->offset_high << 32 | cell->as.batch.offset_low);
}

static bool is_head(const struct producer_cell *cell)
{
    return cell->id < 0;
}

static struct producer_detail *detail_of(const struct producer_cell *cell)
{
    return is_head(cell) || cell->record_count > 0 ? nullptr : cell->as.detail;
}

/* -- Charges -- */

struct cell_charge {
    uint64_t account;
    enum memory_use use;
    int64_t bytes;
};

static size_t detail_bytes(uint8_t slot_count)
{
    return sizeof(struct producer_detail) + (slot_count * sizeof(struct producer_entry));
}

static struct cell_charge charge_of(const struct producer_cell *cell)
{
    const struct producer_detail *detail = detail_of(cell);
    size_t bytes = sizeof *cell + CELL_OVERHEAD_BYTES +
                   (detail ? detail_bytes(detail->slot_count) + DETAIL_OVERHEAD_BYTES : 0);

    return (struct cell_charge){.account = cell->account,
                                .use = detail && detail->txn.is_open ? MEMORY_TRANSACTIONS
                                                                     : MEMORY_PRODUCERS,
                                .bytes = (int64_t)bytes};
}

/* Update the memory budget, because the bytes or the account charged for a table cell change from
 * @before to @after. A producer that keeps writing soon reaches its full size. After that, nothing
 * changes and the budget's lock is not taken. */
static void change_charge(struct io *io, struct cell_charge before, struct cell_charge after)
{
    if (before.account == after.account && before.use == after.use) {
        budget_charge(io, after.account, after.use, after.bytes - before.bytes);
    } else {
        budget_charge(io, after.account, after.use, after.bytes);
        budget_charge(io, before.account, before.use, -before.bytes);
    }
}

/* Free the extra allocation (struct producer_detail) of @cell, and give the cell's memory back to
 * the budget. */
static void release_cell(struct io *io, const struct producer_cell *cell)
{
    change_charge(io, charge_of(cell), (struct cell_charge){0});
    io_free(io, detail_of(cell));
}

/* -- Hashing -- */

/* Return @index without its highest bit: the bucket from which bucket @index was split. */
static uint32_t parent_bucket(uint32_t index)
{
    return index - (UINT32_C(1) << (31 - __builtin_clz(index)));
}

static uint64_t cell_key(const struct producer_cell *cell)
{
    return is_head(cell) ? cell->account : (uint64_t)cell->id;
}

static uint32_t *bucket_of(const struct producer_table *table, uint64_t key)
{
    uint64_t hash = (key ^ table->seed) * UINT64_C(0x9e3779b97f4a7c15);
    hash = (hash ^ (hash >> 32)) * UINT64_C(0xd6e8feb86659fd93);
    uint32_t index = (uint32_t)(hash >> 32) & (UINT32_MAX >> __builtin_clz(table->cell_count));

    return &cell_at(table, index < table->cell_count ? index : parent_bucket(index))->bucket;
}

/* Return the index of the cell with @key, or 0. If @wants_head, @key is an account, and the cell is
 * the head of its queue. Otherwise @key is a producer id. */
static uint32_t find_cell(const struct producer_table *table, uint64_t key, bool wants_head)
{
    uint32_t index = table->cell_count > 0 ? *bucket_of(table, key) : 0;

    while (index != 0) {
        const struct producer_cell *cell = cell_at(table, index);
        if (is_head(cell) == wants_head && cell_key(cell) == key) {
            break;
        }
        index = cell->chain;
    }
    return index;
}

static uint32_t find_head(const struct producer_table *table, uint64_t account)
{
    return find_cell(table, account, true);
}

uint32_t producer_table_find(const struct producer_table *table, int64_t id)
{
    return find_cell(table, (uint64_t)id, false);
}

static void chain_cell(struct producer_table *table, uint32_t index)
{
    struct producer_cell *cell = cell_at(table, index);
    uint32_t *bucket = bucket_of(table, cell_key(cell));

    cell->chain = *bucket;
    *bucket = index;
}

static void unchain_cell(struct producer_table *table, uint32_t index)
{
    uint32_t *link = bucket_of(table, cell_key(cell_at(table, index)));

    while (*link != index) {
        ASSERT(*link != 0);
        link = &cell_at(table, *link)->chain;
    }
    *link = cell_at(table, index)->chain;
}

/* Distribute the cells of @bucket after the number of buckets has changed. */
static void rehash_bucket(struct producer_table *table, uint32_t bucket)
{
    uint32_t index = cell_at(table, bucket)->bucket;

    cell_at(table, bucket)->bucket = 0;
    while (index != 0) {
        uint32_t next = cell_at(table, index)->chain;
        chain_cell(table, index);
        index = next;
    }
}

/* -- Lists. A cell that is in no list links to itself. -- */

static struct cell_links *links_of(const struct producer_table *table,
                                   enum cell_list list,
                                   uint32_t index)
{
    struct producer_cell *cell = cell_at(table, index);

    return list == LIST_QUEUE ? &cell->queue : &cell->as.accounts;
}

static void link_cell(struct producer_table *table,
                      enum cell_list list,
                      uint32_t older,
                      uint32_t index)
{
    uint32_t newer = links_of(table, list, older)->newer;

    *links_of(table, list, index) = (struct cell_links){older, newer};
    links_of(table, list, older)->newer = index;
    links_of(table, list, newer)->older = index;
}

/* Take the cell at @index out of @list, and return the cell that preceded it. */
static uint32_t unlink_cell(struct producer_table *table, enum cell_list list, uint32_t index)
{
    const struct cell_links links = *links_of(table, list, index);

    links_of(table, list, links.older)->newer = links.newer;
    links_of(table, list, links.newer)->older = links.older;
    *links_of(table, list, index) = (struct cell_links){index, index};
    return links.older;
}

/* Let the cell at @to take the place of the one at @from in @list. */
static void relink_cell(struct producer_table *table,
                        enum cell_list list,
                        uint32_t from,
                        uint32_t to)
{
    link_cell(table, list, from, to);
    (void)unlink_cell(table, list, from);
}

/* -- The array of cells -- */

static uint32_t used_page_count(const struct producer_table *table)
{
    return (table->cell_count + PAGE_CELLS - 1) / PAGE_CELLS;
}

static bool resize_page_list(struct producer_table *table, uint32_t count_max)
{
    if (!IO_RESIZE(table->io, &table->pages, used_page_count(table), count_max)) {
        return false;
    }
    table->page_count_max = count_max;
    return true;
}

static bool add_page(struct producer_table *table)
{
    uint32_t count = used_page_count(table);

    if (table->cell_count > UINT32_MAX / 2) {
        return false;
    }
    if (count == table->page_count_max && !resize_page_list(table, MAX(2 * count, 1U))) {
        return false;
    }
    table->pages[count] = io_alloc(table->io, PAGE_CELLS * sizeof(struct producer_cell),
                                   alignof(struct producer_cell));
    return table->pages[count] != nullptr;
}

/* Add a cell to the table, without linking it into a queue or charging its memory. Return its
 * index, or 0 if out of memory. */
static uint32_t add_cell(struct producer_table *table, int64_t id, uint64_t account)
{
    uint32_t index = table->cell_count;

    if (index % PAGE_CELLS == 0 && !add_page(table)) {
        return 0;
    }
    *cell_at(table, index) =
        (struct producer_cell){.id = id, .account = account, .queue = {index, index}};
    table->cell_count++;
    rehash_bucket(table, parent_bucket(index));
    chain_cell(table, index);
    return index;
}

/* Drop the cell at @index, which is in no list, and move the last cell to its place. */
static void drop_cell(struct producer_table *table, uint32_t index)
{
    uint32_t last = table->cell_count - 1;
    struct producer_cell *cell = cell_at(table, index);
    ASSERT(index > 0 && cell->queue.newer == index);

    unchain_cell(table, index);
    if (index != last) {
        unchain_cell(table, last);
        uint32_t bucket = cell->bucket;
        *cell = *cell_at(table, last);
        cell->bucket = bucket;
        chain_cell(table, index);
        relink_cell(table, LIST_QUEUE, last, index);
        if (is_head(cell)) {
            relink_cell(table, LIST_ACCOUNTS, last, index);
        }
    }
    table->cell_count--;
    rehash_bucket(table, last);
    if (last % PAGE_CELLS == 0) {
        io_free(table->io, table->pages[last / PAGE_CELLS]);
    }
    if (used_page_count(table) <= table->page_count_max / 4) {
        (void)resize_page_list(table, table->page_count_max / 2);
    }
}

void producer_table_clear(struct producer_table *table)
{
    for (uint32_t index = 1; index < table->cell_count; index++) {
        release_cell(table->io, cell_at(table, index));
    }
    for (uint32_t page = 0; page < used_page_count(table); page++) {
        io_free(table->io, table->pages[page]);
    }
    io_free(table->io, (void *)table->pages);
    *table = (struct producer_table){.io = table->io, .seed = table->seed};
}

/* -- Queues -- */

/* Set *@ret_head to the head cell of the queue in which the producer @row belongs, and create that
 * cell if it is missing. Return false if out of memory. */
static bool ensure_head(struct producer_table *table,
                        const struct producer_row *row,
                        uint32_t *ret_head)
{
    if (table->cell_count == 0) {
        if (!add_page(table)) {
            return false;
        }
        cell_at(table, 0)->id = PRODUCER_NO_ID;
        table->cell_count = 1;
    }
    uint32_t head = row->txn.is_open ? 0 : find_head(table, row->account);
    if (head == 0 && !row->txn.is_open) {
        head = add_cell(table, PRODUCER_NO_ID, row->account);
        if (head == 0) {
            return false;
        }
        link_cell(table, LIST_ACCOUNTS, 0, head);
        change_charge(table->io, (struct cell_charge){0}, charge_of(cell_at(table, head)));
    }
    *ret_head = head;
    return true;
}

/* If the memory account @account has no producers left in its queue, free the queue's head cell. */
static void drop_empty_head(struct producer_table *table, uint64_t account)
{
    uint32_t head = find_head(table, account);

    if (head != 0 && cell_at(table, head)->queue.newer == head) {
        (void)unlink_cell(table, LIST_ACCOUNTS, head);
        release_cell(table->io, cell_at(table, head));
        drop_cell(table, head);
    }
}

uint32_t producer_table_newer(const struct producer_table *table, uint32_t index)
{
    uint32_t newer = cell_at(table, index)->queue.newer;

    return is_head(cell_at(table, newer)) ? 0 : newer;
}

int64_t producer_table_older_id(const struct producer_table *table, uint32_t index)
{
    const struct producer_cell *older = cell_at(table, cell_at(table, index)->queue.older);

    return is_head(older) ? PRODUCER_NO_ID : older->id;
}

uint32_t producer_table_oldest_open(const struct producer_table *table)
{
    return table->cell_count > 0 ? producer_table_newer(table, 0) : 0;
}

uint32_t producer_table_oldest(const struct producer_table *table, uint64_t account)
{
    uint32_t head = find_head(table, account);

    return head != 0 ? producer_table_newer(table, head) : 0;
}

uint32_t producer_table_next_account(const struct producer_table *table, uint32_t index)
{
    if (table->cell_count == 0) {
        return 0;
    }
    uint32_t head = index != 0 ? cell_at(table, index)->queue.older : 0;
    ASSERT(is_head(cell_at(table, head)));

    head = cell_at(table, head)->as.accounts.newer;
    return head != 0 ? producer_table_newer(table, head) : 0;
}

/* -- Sorting -- */

static int64_t sort_key(const struct producer_cell *cell)
{
    const struct producer_detail *detail = detail_of(cell);

    if (!detail) {
        return only_batch_offset(cell);
    }
    return detail->txn.is_open ? detail->txn.first.raw : detail->offset_end - 1;
}

/* Merge two sorted runs, which are linked by `queue.newer` and end with 0. */
static uint32_t merge_runs(struct producer_table *table, uint32_t left, uint32_t right)
{
    uint32_t first = 0;
    uint32_t *link = &first;

    while (left != 0 && right != 0) {
        bool is_left = sort_key(cell_at(table, left)) <= sort_key(cell_at(table, right));
        uint32_t *taken = is_left ? &left : &right;
        *link = *taken;
        link = &cell_at(table, *taken)->queue.newer;
        *taken = *link;
    }
    *link = left != 0 ? left : right;
    return first;
}

/* A bottom-up merge sort, in which runs[level] is empty or has 2^level cells. */
static void sort_queue(struct producer_table *table, uint32_t head)
{
    uint32_t runs[32] = {0};
    uint32_t run = 0;

    while ((run = producer_table_newer(table, head)) != 0) {
        (void)unlink_cell(table, LIST_QUEUE, run);
        cell_at(table, run)->queue.newer = 0;
        size_t level = 0;
        for (; runs[level] != 0; level++) {
            run = merge_runs(table, runs[level], run);
            runs[level] = 0;
        }
        runs[level] = run;
    }
    for (size_t level = 0; level < COUNT_OF(runs); level++) {
        run = merge_runs(table, runs[level], run);
    }
    while (run != 0) {
        uint32_t next = cell_at(table, run)->queue.newer;
        link_cell(table, LIST_QUEUE, cell_at(table, head)->queue.older, run);
        run = next;
    }
}

void producer_table_sort(struct producer_table *table)
{
    for (uint32_t index = 0; index < table->cell_count; index++) {
        if (is_head(cell_at(table, index))) {
            sort_queue(table, index);
        }
    }
}

/* -- Producers -- */

struct producer_row producer_table_row(const struct producer_table *table, uint32_t index)
{
    if (index == 0 || is_head(cell_at(table, index))) {
        return (struct producer_row){.id = PRODUCER_NO_ID};
    }
    const struct producer_cell *cell = cell_at(table, index);
    const struct producer_detail *detail = detail_of(cell);
    struct producer_row row = {.id = cell->id,
                               .stamp_s = cell->stamp_s,
                               .account = cell->account,
                               .count = 1,
                               .next_slot = 1};

    if (detail) {
        row.offset_end = detail->offset_end;
        row.txn = detail->txn;
        row.epoch = detail->epoch;
        row.count = detail->count;
        row.next_slot = detail->next_slot;
    } else {
        row.offset_end = only_batch_offset(cell) + cell->record_count;
    }
    return row;
}

static uint8_t slot_count_of(const struct producer_cell *cell)
{
    const struct producer_detail *detail = detail_of(cell);

    return detail ? detail->slot_count : cell->record_count > 0;
}

uint8_t producer_table_slot_count(const struct producer_table *table, uint32_t index)
{
    return slot_count_of(cell_at(table, index));
}

static struct producer_entry entry_of(const struct producer_cell *cell, uint8_t slot)
{
    if (slot >= slot_count_of(cell)) {
        return (struct producer_entry){0};
    }
    if (cell->record_count == 0) {
        return cell->as.detail->entries[slot];
    }
    int64_t offset = only_batch_offset(cell);
    return (struct producer_entry){.offset_first = offset,
                                   .offset_end = offset + cell->record_count,
                                   .record_offset = {offset - cell->as.batch.internal_count},
                                   .sequence_count = cell->record_count};
}

struct producer_entry producer_table_entry(const struct producer_table *table,
                                           uint32_t index,
                                           uint8_t slot)
{
    return entry_of(cell_at(table, index), slot);
}

/* Return whether the producer @row, with the batch @entry, fits into a cell alone, without a struct
 * producer_detail. */
static bool fits_cell(const struct producer_row *row, const struct producer_entry *entry)
{
    if (!entry || row->count != 1 || row->next_slot != 1 || row->txn.is_used) {
        return false;
    }
    /* A cell does not store these values, so they must be the usual ones for a first batch. */
    bool has_implied_values = row->epoch == 0 && entry->sequence_first == 0 &&
                              entry->refusal == 0 && row->offset_end == entry->offset_end &&
                              entry->offset_end - entry->offset_first == entry->sequence_count;
    bool is_in_range = entry->offset_first <= CELL_OFFSET_MAX &&
                       entry->sequence_count <= UINT16_MAX &&
                       (uint64_t)(entry->offset_first - entry->record_offset.value) <= UINT32_MAX;
    return has_implied_values && is_in_range;
}

/* Return the struct producer_detail of @cell, after allocating or enlarging it so that it holds at
 * least @needed batches. Returns NULL if out of memory. */
static struct producer_detail *ensure_detail(struct io *io,
                                             struct producer_cell *cell,
                                             uint8_t needed)
{
    struct producer_detail *before = detail_of(cell);
    uint8_t used_count = slot_count_of(cell);
    uint8_t slot_count = used_count;

    if (before && used_count >= needed) {
        return before;
    }
    while (slot_count < needed) {
        slot_count = (uint8_t)MAX(2 * slot_count, 1);
    }
    struct producer_detail *detail =
        io_alloc(io, detail_bytes(slot_count), alignof(struct producer_detail));
    if (!detail) {
        return nullptr;
    }
    detail->slot_count = slot_count;
    for (uint8_t slot = 0; slot < used_count; slot++) {
        detail->entries[slot] = entry_of(cell, slot);
    }
    io_free(io, before);
    cell->record_count = 0;
    cell->as.detail = detail;
    return detail;
}

/* Store @row and @entry in @cell. If memory runs out, change nothing and return false. */
static bool store_row(struct io *io,
                      struct producer_cell *cell,
                      const struct producer_row *row,
                      const struct producer_entry *entry,
                      uint8_t slot)
{
    if (!detail_of(cell) && fits_cell(row, entry)) {
        cell->offset_high = (uint16_t)(entry->offset_first >> 32);
        cell->as.batch.offset_low = (uint32_t)entry->offset_first;
        cell->as.batch.internal_count =
            (uint32_t)(entry->offset_first - entry->record_offset.value);
        cell->record_count = (uint16_t)entry->sequence_count;
    } else {
        struct producer_detail *detail =
            ensure_detail(io, cell, entry ? (uint8_t)MAX(slot + 1, row->count) : 0);
        if (!detail) {
            return false;
        }
        detail->offset_end = row->offset_end;
        detail->txn = row->txn;
        detail->epoch = row->epoch;
        detail->count = row->count;
        detail->next_slot = row->next_slot;
        if (entry) {
            detail->entries[slot] = *entry;
        }
    }
    cell->stamp_s = row->stamp_s;
    cell->account = row->account;
    return true;
}

/* Move the producer at @index into the queue with the head cell @head, behind the producer
 * @older_id. If that leaves the queue of its previous account, @old_account, empty, drop that
 * queue. */
static void move_in_queues(struct producer_table *table,
                           uint32_t index,
                           uint64_t old_account,
                           uint32_t head,
                           int64_t older_id)
{
    uint32_t neighbor = unlink_cell(table, LIST_QUEUE, index);
    uint32_t older = head;

    if (older_id == PRODUCER_AFTER_ALL) {
        older = cell_at(table, head)->queue.older;
    } else if (older_id != PRODUCER_NO_ID) {
        older = producer_table_find(table, older_id);
        ASSERT(older != 0 && older != index);
    }
    link_cell(table, LIST_QUEUE, older, index);
    if (cell_at(table, neighbor)->queue.newer == neighbor) {
        drop_empty_head(table, old_account);
    }
}

bool producer_table_put(struct producer_table *table,
                        const struct producer_row *row,
                        const struct producer_entry *entry,
                        uint8_t slot,
                        int64_t older_id)
{
    ASSERT(row->id >= 0);
    ASSERT(slot < PRODUCER_BATCHES_REMEMBERED && row->count <= PRODUCER_BATCHES_REMEMBERED);

    uint32_t head = 0;
    uint32_t index = producer_table_find(table, row->id);
    bool is_new = index == 0;
    if (!ensure_head(table, row, &head)) {
        return false;
    }
    if (is_new) {
        index = add_cell(table, row->id, row->account);
        if (index == 0) {
            return false;
        }
    }
    struct producer_cell *cell = cell_at(table, index);
    struct cell_charge before = {0};
    if (!is_new) {
        before = charge_of(cell);
    }
    bool is_stored = store_row(table->io, cell, row, entry, slot);
    change_charge(table->io, before, charge_of(cell));
    if (is_new) {
        table->producer_count++;
    }
    if (is_stored) {
        move_in_queues(table, index, before.account, head, older_id);
    }
    return is_stored;
}

void producer_table_remove(struct producer_table *table, uint32_t index)
{
    uint64_t account = cell_at(table, index)->account;
    ASSERT(!is_head(cell_at(table, index)));

    (void)unlink_cell(table, LIST_QUEUE, index);
    release_cell(table->io, cell_at(table, index));
    drop_cell(table, index);
    drop_empty_head(table, account);
    if (--table->producer_count == 0) {
        producer_table_clear(table);
    }
}
