/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fixture of the WAL tests: a WAL, its I/O environment and helpers.
 *
 * All access, including injected damage, goes through io.h, so the tests run on every backend. A
 * "kill" copies the directory as a killed process would leave it. Power loss is tested in
 * test_crash.c and test/fault.
 */
#pragma once

#include "lib/case.h"
#include "unit/io/backend.h"
#include "wal/format.h"
#include "wal/wal.h"

enum {
    CASE_FILE_BYTES = 64 << 10,
    CASE_REPLAYED_MAX = 4096,
    CASE_TEXT_BYTES_MAX = 64,
};

/* A replayed entry, with its payload shortened to a string. */
struct case_replayed {
    enum wal_entry_kind kind;
    int64_t offset;
    int32_t epoch;
    uint64_t number;
    size_t payload_bytes;
    char text[CASE_TEXT_BYTES_MAX];
};

struct wal_case {
    struct io *io;
    struct io_loop *loop;
    struct wal_options options;
    struct wal *wal;
    uint64_t number; /* Of the next entry. */
    struct pyr_error error;
    struct wal_replay_report report;
    struct case_replayed *replayed;
    size_t replayed_count;
    char body[64]; /* The checkpoint's body, as a text. */
};

/** Set up an I/O environment, and options for a WAL with small files and no idle flush. */
void wal_case_init(struct wal_case *c);

/** Close the WAL cleanly if it is open, and free everything. */
void wal_case_deinit(struct wal_case *c);

/** Open, replay and close the WAL without starting or changing it. Returns PYR_ERR_CORRUPT if it is
 * damaged. */
enum pyr_err wal_case_replay(struct wal_case *c);

/** Open, replay and start the WAL, and return the first error. */
enum pyr_err wal_case_open(struct wal_case *c);

/** Open and replay a WAL that must be damaged, renew it, and start it. */
void wal_case_renew(struct wal_case *c);

/** Open and start, and require that it works. */
void wal_case_start(struct wal_case *c);

/** Stop cleanly and destroy. */
void wal_case_stop(struct wal_case *c);

/** Append @text, padded with dots to @bytes, and return the result of wal_append(). */
enum pyr_err wal_case_try_append(struct wal_case *c,
                                 const char *text,
                                 size_t bytes,
                                 uint64_t *ret_position);

/** Append @text with policy `always`, retrying while busy. Return its end position. */
uint64_t wal_case_append(struct wal_case *c, const char *text, size_t bytes);

/** Append @text and wait until it is durable. */
void wal_case_durable(struct wal_case *c, const char *text);

/** Kick and dispatch once, waiting at most @wait_ns. */
void wal_case_poll(struct wal_case *c, uint64_t wait_ns);

/** Kick and dispatch until @position is durable or the WAL has failed. */
void wal_case_wait(struct wal_case *c, uint64_t position);

/** Dispatch until the three spare files are ready. */
void wal_case_wait_for_spares(struct wal_case *c);

/** Start a clean stop, and dispatch until the WAL has stopped. Do not destroy it. */
void wal_case_wait_for_stop(struct wal_case *c);

/** Checkpoint everything up to @position with @body as body, and wait until files are freed. */
void wal_case_checkpoint(struct wal_case *c, const char *body, uint64_t position);

/** Simulate a kill: copy the running WAL's directory, stop the WAL, and continue with the copy. */
void wal_case_kill(struct wal_case *c);

/** Write @bytes at @position of the file @name in the WAL directory. */
void wal_case_damage(struct wal_case *c, const char *name, int64_t position, struct bytes bytes);

/** Flip bit @bit of the byte at @position of the file @name. */
void wal_case_flip(struct wal_case *c, const char *name, int64_t position, unsigned bit);

/** Read @span at @position of the file @name. */
void wal_case_read(struct wal_case *c, const char *name, int64_t position, struct bytes_mut span);

/** Return the header of the flush that starts @block blocks into the data of the first file. */
struct wal_flush_header wal_case_read_header(struct wal_case *c, int block);

/** Write @header to its position in the first file, with a valid checksum. */
void wal_case_write_header(struct wal_case *c, struct wal_flush_header header);

/** Copy the files of the directory @from into the new directory @to. */
void wal_case_copy(struct wal_case *c, const char *from, const char *to);

/** Return the texts replayed, joined by spaces; padding is left out. A summary is the number of its
 * entry in parentheses. Rotating buffer. */
const char *wal_case_texts(const struct wal_case *c);

/** Start a new WAL, make the @count entries "0", "1" and so on durable, and kill it. */
void wal_case_killed_with(struct wal_case *c, int count);
