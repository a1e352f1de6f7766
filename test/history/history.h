/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A history of operations on a table, as its clients saw them, and the checks for it.
 *
 * Keys come in groups of HISTORY_KEYS that share a partition. An operation is a list of steps on
 * the keys of one group, which must take effect at a single instant between its request and its
 * response. That one form covers gets, scans, conditional writes, batches, increments and
 * transactions, so a linearizable history also shows that transactions are strictly serializable.
 *
 * A value is a positive number, and 0 means that the key does not exist. No value is written twice
 * to the same key. README.md describes the text format.
 *
 * The checks share no code with the server. A history is not thread-safe.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

enum { HISTORY_KEYS = 4, HISTORY_STEPS_MAX = 2 * HISTORY_KEYS, HISTORY_LINE_BYTES = 1024 };

enum history_action {
    HISTORY_READ,   /* The key has `value`: the result of a read, or the condition of a write. */
    HISTORY_EXISTS, /* The key has any value. */
    HISTORY_WRITE,  /* Sets the key to `value`, or deletes it. */
    HISTORY_ADD,    /* Adds `amount` to the key. The sum is `value`, or 0 if that is unknown. */
    HISTORY_ACTION_END,
};

struct history_step {
    enum history_action action;
    uint32_t key;
    int64_t value;
    int64_t version; /* -1: unknown, or none. */
    int64_t amount;
};

enum history_kind {
    HISTORY_OK,       /* All steps took effect. */
    HISTORY_REJECTED, /* A condition was false, and nothing took effect. */
    HISTORY_UNKNOWN,  /* Either of those, at any time after `begin`. */
    HISTORY_LOCAL,    /* A read that may be stale, but reflects all versions below `version_min`. */
    /* The watch `client`, which started at version 0, delivered one change. Without a step, the
     * watch has delivered everything that was acknowledged before `begin`. */
    HISTORY_WATCH,
    HISTORY_KIND_END,
};

struct history_op {
    enum history_kind kind;
    uint32_t group;
    uint32_t client;
    int64_t begin; /* The times of the first request and the last response, in any unit. */
    int64_t end;
    int64_t version_min;
    uint32_t step_count;
    struct history_step steps[HISTORY_STEPS_MAX];
};

/* A zeroed struct is an empty history. Release it with history_deinit(). */
struct history {
    struct history_op *ops;
    size_t count;
    size_t capacity;
};

/** Free the operations of @history. */
void history_deinit(struct history *history);

/** Append a copy of @op to @history. */
void history_append(struct history *history, const struct history_op *op);

/** Append a step with an unknown version to @op, and return it. */
struct history_step *history_add_step(struct history_op *op,
                                      enum history_action action,
                                      uint32_t key,
                                      int64_t value);

/** Write @op as a line without a newline to @ret_line, of HISTORY_LINE_BYTES. Returns @ret_line. */
const char *history_format(const struct history_op *op, char *ret_line);

/** Append the operation in @line to @history. Returns false if @line is malformed. */
bool history_parse(struct history *history, const char *line);

/**
 * Sort @history, and check all of its groups. If @is_compacted, a watch may skip a change that has
 * been overwritten.
 *
 * Returns PYR_ERR_CORRUPT for a violation, with a message that starts with the name of the check.
 */
enum pyr_err history_check(struct history *history, bool is_compacted, struct pyr_error *reterr);

/** Check that the @count @ops of one group, sorted by `begin`, are linearizable. */
enum pyr_err history_check_linearizable(const struct history_op *ops,
                                        size_t count,
                                        struct pyr_error *reterr);

/** Check the versions, local reads and watches in the @count @ops of one group, sorted likewise. */
enum pyr_err history_check_versions(const struct history_op *ops,
                                    size_t count,
                                    bool is_compacted,
                                    struct pyr_error *reterr);
