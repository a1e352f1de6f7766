/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `ready` holds the index of the buffer between writer and reader, plus a bit that marks it as new.
 * The writer always swaps its buffer for it, and the reader does so only if it is new, so each
 * buffer has exactly one owner.
 *
 * Histograms are large (37 KiB each) and mostly idle, so only changed ones are copied.
 */
#include "stats/snapshot.h"

#include <stdalign.h>
#include <stdatomic.h>
#include <string.h>

#include "base/assert.h"
#include "base/strbuf.h"
#include "base/time_units.h"

#define VIEW_COUNT  3U
#define VIEW_IS_NEW 4U
#define VIEW_NUMBER 3U
#define ROWS_FIRST  16U
#define CACHE_LINE  64U

/* A snapshot and the capacity of its arrays. */
struct board_page {
    struct board_view view;
    size_t partition_room;
    size_t link_room;
};

struct board_slot {
    struct io *io;
    struct board_numbers numbers; /* Owned by the writer. */
    struct board_page pages[VIEW_COUNT];
    uint32_t draft; /* The writer's buffer. */
    uint64_t due_ns;
    alignas(CACHE_LINE) _Atomic uint32_t ready;
    alignas(CACHE_LINE) uint32_t shown; /* The reader's buffer. */
};

struct board {
    struct io *io;
    struct board_slot *slots;
    size_t slot_count;
};

enum pyr_err board_create(struct io *io,
                          size_t slot_count,
                          struct board **ret_board,
                          struct pyr_error *reterr)
{
    struct board *board = io_alloc(io, sizeof *board, alignof(struct board));
    if (!board) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for statistics");
    }
    *board = (struct board){.io = io, .slot_count = slot_count};
    board->slots = io_alloc(io, slot_count * sizeof *board->slots, alignof(struct board_slot));
    if (!board->slots) {
        board_destroy(board);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the statistics of %zu shards",
                       slot_count);
    }
    for (size_t index = 0; index < slot_count; index++) {
        struct board_slot *slot = &board->slots[index];
        slot->io = io;
        slot->draft = 0;
        slot->shown = 2;
        atomic_init(&slot->ready, 1);
    }
    *ret_board = board;
    return PYR_OK;
}

void board_destroy(struct board *board)
{
    if (!board) {
        return;
    }
    for (size_t index = 0; board->slots && index < board->slot_count; index++) {
        for (size_t page = 0; page < VIEW_COUNT; page++) {
            io_free(board->io, board->slots[index].pages[page].view.partitions);
            io_free(board->io, board->slots[index].pages[page].view.links);
        }
    }
    io_free(board->io, board->slots);
    io_free(board->io, board);
}

size_t board_slot_count(const struct board *board)
{
    return board->slot_count;
}

struct board_slot *board_slot(struct board *board, size_t index)
{
    ASSERT(index < board->slot_count);
    return &board->slots[index];
}

struct board_numbers *board_numbers(struct board_slot *slot)
{
    return &slot->numbers;
}

void board_count(struct board_numbers *numbers,
                 enum board_request kind,
                 const struct board_answer *answer)
{
    ASSERT(kind < BOARD_REQUEST_COUNT);

    struct board_requests *requests = &numbers->requests[kind];
    if (answer->is_failed) {
        requests->failed_count++;
        return;
    }
    requests->done_count++;
    requests->records += answer->records;
    requests->bytes += answer->bytes;
    histogram_record(&requests->latency_ns, answer->latency_ns, 1);
}

bool board_is_due(const struct board_slot *slot, uint64_t now_ns)
{
    return now_ns >= slot->due_ns;
}

/* Copy @from if it has changed; its count only grows. */
static void copy_histogram(struct histogram *to, const struct histogram *from)
{
    ASSERT(to->count <= from->count);
    if (to->count != from->count) {
        *to = *from;
    }
}

static void copy_numbers(struct board_numbers *to, const struct board_numbers *from)
{
    ASSERT(to != from);
    for (size_t kind = 0; kind < BOARD_REQUEST_COUNT; kind++) {
        struct board_requests *requests = &to->requests[kind];
        memcpy(requests, &from->requests[kind], offsetof(struct board_requests, latency_ns));
        copy_histogram(&requests->latency_ns, &from->requests[kind].latency_ns);
    }
    memcpy(&to->journal, &from->journal, offsetof(struct board_journal, append_ns));
    copy_histogram(&to->journal.append_ns, &from->journal.append_ns);
    copy_histogram(&to->journal.flush_ns, &from->journal.flush_ns);
    size_t rest = offsetof(struct board_numbers, letters_received);
    memcpy((char *)to + rest, (const char *)from + rest, sizeof *to - rest);
}

void board_begin(struct board_slot *slot, uint64_t now_ns)
{
    struct board_view *view = &slot->pages[slot->draft].view;
    ASSERT(slot->draft < VIEW_COUNT);

    view->time_ns = now_ns > 0 ? now_ns : 1;
    view->partition_count = 0;
    view->partitions_hidden = 0;
    view->link_count = 0;
    view->waiting[0] = '\0';
}

/* Grow @rows to hold one more row. Return false if out of memory. */
static bool rows_reserve(struct io *io, void **rows, size_t row_bytes, size_t count, size_t *room)
{
    ASSERT(count <= *room);
    if (count < *room) {
        return true;
    }
    size_t wanted = *room > 0 ? *room * 2 : ROWS_FIRST;
    void *larger = io_alloc(io, wanted * row_bytes, CACHE_LINE);
    if (!larger) {
        return false;
    }
    if (count > 0) {
        memcpy(larger, *rows, count * row_bytes);
    }
    io_free(io, *rows);
    *rows = larger;
    *room = wanted;
    return true;
}

struct board_partition *board_add_partition(struct board_slot *slot)
{
    struct board_page *page = &slot->pages[slot->draft];
    struct board_view *view = &page->view;

    void *rows = view->partitions;
    bool has_room = rows_reserve(slot->io, &rows, sizeof *view->partitions, view->partition_count,
                                 &page->partition_room);
    view->partitions = rows;
    if (!has_room) {
        view->partitions_hidden++; /* BRD-2 */
        return NULL;
    }
    struct board_partition *row = &view->partitions[view->partition_count++];
    memset(row, 0, sizeof *row);
    return row;
}

struct board_link *board_add_link(struct board_slot *slot)
{
    struct board_page *page = &slot->pages[slot->draft];
    struct board_view *view = &page->view;

    void *rows = view->links;
    bool has_room =
        rows_reserve(slot->io, &rows, sizeof *view->links, view->link_count, &page->link_room);
    view->links = rows;
    if (!has_room) {
        return NULL;
    }
    struct board_link *row = &view->links[view->link_count++];
    memset(row, 0, sizeof *row);
    return row;
}

void board_wait_for(struct board_slot *slot, const char *words)
{
    struct board_view *view = &slot->pages[slot->draft].view;
    struct text text = text_of(view->waiting, sizeof view->waiting);
    text_put(&text, words);
}

void board_publish(struct board_slot *slot)
{
    struct board_view *view = &slot->pages[slot->draft].view;

    copy_numbers(&view->numbers, &slot->numbers);
    uint64_t shares = 1 + view->partition_count / BOARD_PARTITIONS_AN_INTERVAL;
    slot->due_ns = view->time_ns + shares * BOARD_INTERVAL_MS * NS_PER_MS;
    uint32_t old = atomic_exchange(&slot->ready, slot->draft | VIEW_IS_NEW);
    slot->draft = old & VIEW_NUMBER;
    ASSERT(slot->draft < VIEW_COUNT); /* BRD-1: the reader cannot hold this buffer. */
}

const struct board_view *board_look(struct board *board, size_t index)
{
    ASSERT(index < board->slot_count);

    struct board_slot *slot = &board->slots[index];
    if (atomic_load(&slot->ready) & VIEW_IS_NEW) {
        slot->shown = atomic_exchange(&slot->ready, slot->shown) & VIEW_NUMBER;
    }
    return &slot->pages[slot->shown].view;
}

const char *board_role_name(enum board_role role)
{
    static const char *const names[BOARD_ROLE_COUNT] = {"follower", "candidate", "leader",
                                                        "learner", "failed"};
    ASSERT(role < BOARD_ROLE_COUNT);
    return names[role];
}

const char *board_request_name(enum board_request kind)
{
    static const char *const names[BOARD_REQUEST_COUNT] = {"produce", "fetch", "meta",
                                                           "admin",   "group", "kv"};
    ASSERT(kind < BOARD_REQUEST_COUNT);
    return names[kind];
}
