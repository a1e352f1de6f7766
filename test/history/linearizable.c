/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Searches for a linearization: Wing and Gong's depth-first search, with Lowe's cache of visited
 * states ("Testing for linearizability", 2017).
 *
 * An operation may come next if no other remaining operation ended before it began. An operation
 * with an unknown outcome never ends, and need not be placed at all.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "history/history.h"

/* The search gives up after this many states, and that counts as a violation. */
enum { STATES_MAX = 1 << 24 };

struct state {
    int64_t values[HISTORY_KEYS];
    uint64_t placed; /* A hash of the set of operations that have been placed. */
};

/* A remaining operation, in a circular list whose head is entry 0. */
struct entry {
    const struct history_op *op;
    size_t previous;
    size_t next;
};

/* A placed operation, and what is needed to undo it and try the next candidate. */
struct choice {
    size_t entry;
    int64_t end_min;
    struct state before;
};

struct search {
    struct entry *entries;
    struct choice *choices;
    size_t depth;
    size_t required_count; /* Remaining operations whose outcome is known. */
    struct state state;
    uint64_t *visited; /* A hash set of state hashes; 0 marks a free slot. */
    size_t visited_count;
    size_t visited_capacity;
};

/* The finalizer of SplitMix64. */
static uint64_t mix(uint64_t value)
{
    value = (value ^ (value >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    value = (value ^ (value >> 27)) * UINT64_C(0x94d049bb133111eb);
    return value ^ (value >> 31);
}

/* Apply @op to @state, and return whether it could have had its recorded outcome there. */
static bool apply(const struct history_op *op, struct state *state)
{
    struct state after = *state;
    bool holds = true;
    for (const struct history_step *step = op->steps; step < op->steps + op->step_count; step++) {
        int64_t *value = &after.values[step->key];
        if (step->action == HISTORY_READ) {
            holds &= *value == step->value;
        } else if (step->action == HISTORY_EXISTS) {
            holds &= *value != 0;
        } else if (step->action == HISTORY_WRITE) {
            *value = step->value;
        } else {
            *value += step->amount;
            holds &= step->value == 0 || *value == step->value;
        }
    }
    if (op->kind == HISTORY_REJECTED) {
        return !holds;
    }
    *state = after;
    return holds;
}

static uint64_t *find_slot(const struct search *search, uint64_t hash)
{
    size_t slot = (size_t)(hash >> 1) % search->visited_capacity;
    while (search->visited[slot] != 0 && search->visited[slot] != hash) {
        slot = (slot + 1) % search->visited_capacity;
    }
    return &search->visited[slot];
}

static void grow_visited(struct search *search)
{
    uint64_t *old = search->visited;
    size_t old_capacity = search->visited_capacity;
    search->visited_capacity = 2 * old_capacity + 1024;
    search->visited = calloc(search->visited_capacity, sizeof *old);
    ASSERT(search->visited);
    for (size_t slot = 0; slot < old_capacity; slot++) {
        if (old[slot] != 0) {
            *find_slot(search, old[slot]) = old[slot];
        }
    }
    free(old);
}

/* Mark @state as visited, and return whether it is new. */
static bool visit(struct search *search, const struct state *state)
{
    uint64_t hash = state->placed;
    for (uint32_t key = 0; key < HISTORY_KEYS; key++) {
        hash = mix(hash + (uint64_t)state->values[key]);
    }
    if (2 * search->visited_count >= search->visited_capacity) {
        grow_visited(search);
    }
    uint64_t *slot = find_slot(search, hash | 1);
    bool is_new = *slot == 0;
    *slot = hash | 1;
    search->visited_count += is_new;
    return is_new;
}

/* Place the operation of entry @index next, if that is possible and leads to a new state. */
static bool place(struct search *search, size_t index, int64_t end_min)
{
    const struct entry *entry = &search->entries[index];
    struct state state = search->state;
    state.placed ^= mix(index);
    if (!apply(entry->op, &state) || !visit(search, &state)) {
        return false;
    }
    search->choices[search->depth++] = (struct choice){index, end_min, search->state};
    search->state = state;
    search->entries[entry->previous].next = entry->next;
    search->entries[entry->next].previous = entry->previous;
    search->required_count -= entry->op->kind != HISTORY_UNKNOWN;
    return true;
}

/* Take back the last placed operation. */
static const struct choice *undo(struct search *search)
{
    const struct choice *choice = &search->choices[--search->depth];
    const struct entry *entry = &search->entries[choice->entry];
    search->state = choice->before;
    search->entries[entry->previous].next = choice->entry;
    search->entries[entry->next].previous = choice->entry;
    search->required_count += entry->op->kind != HISTORY_UNKNOWN;
    return choice;
}

/* Return the remaining operation that ends at the time @end. */
static const struct history_op *op_ending_at(const struct search *search, int64_t end)
{
    const struct entry *entry = &search->entries[search->entries[0].next];
    while (entry->op->kind == HISTORY_UNKNOWN || entry->op->end != end) {
        entry = &search->entries[entry->next];
    }
    return entry->op;
}

static int64_t earlier_end(const struct history_op *op, int64_t end)
{
    return op->kind != HISTORY_UNKNOWN && op->end < end ? op->end : end;
}

/* Run @search. Return NULL on success, or else the latest operation at which it got stuck. */
static const struct history_op *run(struct search *search)
{
    const struct history_op *stuck = nullptr;
    size_t index = search->entries[0].next;
    int64_t end_min = INT64_MAX; /* The earliest end of the candidates before `index`. */
    while (search->required_count > 0) {
        bool is_candidate = index != 0 && search->entries[index].op->begin <= end_min;
        if (is_candidate && place(search, index, end_min)) {
            index = search->entries[0].next;
            end_min = INT64_MAX;
            continue;
        }
        if (!is_candidate && (!stuck || end_min > stuck->end)) {
            stuck = op_ending_at(search, end_min);
        }
        if (!is_candidate && (search->depth == 0 || search->visited_count > STATES_MAX)) {
            return stuck;
        }
        if (!is_candidate) {
            const struct choice *choice = undo(search);
            index = choice->entry;
            end_min = choice->end_min;
        }
        end_min = earlier_end(search->entries[index].op, end_min);
        index = search->entries[index].next;
    }
    return nullptr;
}

enum pyr_err history_check_linearizable(const struct history_op *ops,
                                        size_t count,
                                        struct pyr_error *reterr)
{
    struct search search = {.entries = calloc(count + 1, sizeof *search.entries),
                            .choices = calloc(count + 1, sizeof *search.choices)};
    char line[HISTORY_LINE_BYTES];
    size_t last = 0;
    ASSERT(search.entries && search.choices);
    for (const struct history_op *op = ops; op < ops + count; op++) {
        if (op->kind != HISTORY_LOCAL && op->kind != HISTORY_WATCH) {
            search.entries[last].next = last + 1;
            search.entries[last + 1] = (struct entry){.op = op, .previous = last};
            search.required_count += op->kind != HISTORY_UNKNOWN;
            last++;
        }
    }
    search.entries[0].previous = last;
    const struct history_op *stuck = run(&search);
    free(search.entries);
    free(search.choices);
    free(search.visited);
    if (!stuck) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_CORRUPT, "%s: no order of the operations explains '%s'",
                   search.visited_count > STATES_MAX ? "search_limit" : "not_linearizable",
                   history_format(stuck, line));
}
