/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the embedded library's tests: stores with small files, text records, and child
 * processes.
 *
 * $PYRALOG_TEST_BACKEND selects the I/O backend: "posix", "uring", or automatic if unset.
 */
#pragma once

#include <stdio.h>
#include <sys/types.h>

#include "pyralog.h"

#include "lib/case.h"

/* A timeout that is only reached by a test that would otherwise hang. */
#define HANG_TIMEOUT_MS INT64_C(60000)

/** Check that @call returns PYR_OK, and print the message in @error if not. */
#define CHECK_OK(call, error) embed_check(call, PYR_OK, &(error), __FILE__, __LINE__)

/** Check that @call returns @expected, and fills @error with that code and a message. */
#define CHECK_ERR(call, expected, error) embed_check(call, expected, &(error), __FILE__, __LINE__)

/** Close @handle, which is a log, a table or a store, and check that this succeeds. */
#define CHECK_CLOSE(handle)                                                      \
    do {                                                                         \
        struct pyr_error close_error;                                            \
        CHECK_OK(_Generic(handle,                                                \
                     struct pyr_log *: pyr_log_close,                            \
                     struct pyr_kv *: pyr_kv_close,                              \
                     struct pyr_store *: pyr_store_close)(handle, &close_error), \
                 close_error);                                                   \
    } while (0)

/** Implement CHECK_OK and CHECK_ERR. */
void embed_check(enum pyr_err actual,
                 enum pyr_err expected,
                 const struct pyr_error *error,
                 const char *file,
                 int line);

/** Set @options to the defaults, with the backend under test and small WAL files. */
void embed_store_options(struct pyr_store_options *options);

/** Set @options to the defaults, with the sync policy @policy. */
void embed_log_options(struct pyr_log_options *options, enum pyr_sync policy);

/** Open the log in @dir with @options (NULL for the defaults) and embed_store_options. The
 * caller must close it with pyr_log_close. */
struct pyr_log *embed_open(const char *dir, const struct pyr_log_options *options);

/** Open the store in @dir with embed_store_options. The caller must close it with
 * pyr_store_close. */
struct pyr_store *embed_open_store(const char *dir);

/** Return a record whose value points to @text. */
struct pyr_record embed_record(const char *text);

/** Append @text to @log and return its receipt. */
struct pyr_receipt embed_append(struct pyr_log *log, const char *text);

/** Append @count records with the values "record <n>", starting at n = @first. */
void embed_append_numbered(struct pyr_log *log, int64_t first, int64_t count);

/** Append @rounds records to each of @count logs from each of @threads concurrent threads, and
 * check that all appends succeed. */
void embed_append_concurrently(struct pyr_log **logs, int count, int threads, int rounds);

/** Check that @reader's next record is @text at @offset. */
void embed_expect(struct pyr_reader *reader, int64_t offset, const char *text);

/** Check that @log holds "record <n>" at offset n, for n from @first to @end, and nothing after. */
void embed_expect_numbered(struct pyr_log *log, int64_t first, int64_t end);

/** Return "@dir/@name" in a static buffer. The last eight results stay valid. */
const char *embed_path(const char *dir, const char *name);

/** Return @text as a non-const pointer, for a callback that does not modify it. */
static inline void *unconst_text(const char *text)
{
    union {
        const char *in;
        void *out;
    } both = {.in = text};

    return both.out;
}

/** Run @body in a child process, and return a stream of its stdout. The caller must call fclose and
 * embed_reap. */
FILE *embed_child(void (*body)(void *ctx), void *ctx, pid_t *ret_child);

/** Wait for @child and return its status as waitpid does. */
int embed_reap(pid_t child);

/** Return a log in @dir with @count numbered records, in segments of 64 KiB. */
struct pyr_log *embed_open_numbered(const char *dir, int64_t count);

/** Append @count records of 10 kB, with timestamps 1000 ms apart starting at 1,000,000. */
void embed_append_large(struct pyr_log *log, int count);

/** Read the next record of @reader, and return its offset. */
int64_t embed_next_offset(struct pyr_reader *reader);

/** Open a reader of @log at @offset. The caller must close it with pyr_reader_close. */
struct pyr_reader *embed_reader(struct pyr_log *log, int64_t offset);

/** Make the shard of @kv write a checkpoint and look for work for the cleaner at once. */
void embed_trigger_cleanup(struct pyr_kv *kv);

/** Advance the expiry clock of @store by half an hour. */
void embed_skip_half_an_hour(struct pyr_store *store);
