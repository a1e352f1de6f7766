/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Types shared by the whole public API: errors, version, records and receipts.
 */
#ifndef PYRALOG_BASE_H
#define PYRALOG_BASE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Marks a symbol that the shared library exports. All other symbols are hidden. */
#define PYR_API __attribute__((visibility("default")))

/* Marks a type, so that the compiler warns if a caller ignores a result of that type. GCC needs the
 * syntax of C23 for that, which __extension__ allows in older standards too. */
#if defined(__clang__)
#define PYR_NODISCARD __attribute__((warn_unused_result))
#elif __GNUC__ >= 11
#define PYR_NODISCARD [[__nodiscard__]]
#else
#define PYR_NODISCARD
#endif

/*
 * -- Errors --
 *
 * Each code has one meaning, whichever call returns it. The numeric values never change. The
 * compiler warns about a call whose error is ignored.
 *
 *     struct pyr_error error;
 *     struct pyr_log *log;
 *     enum pyr_err err = pyr_log_open("/dev/null/data", NULL, &log, &error);
 *     if (err != PYR_OK) {
 *         printf("%s (%s): %s\n", pyr_err_name(err), pyr_err_text(err), error.message);
 *     } else if (pyr_log_close(log, &error) != PYR_OK) {
 *         puts(error.message);
 *     }
 */
__extension__ enum PYR_NODISCARD pyr_err {
    PYR_OK = 0,
    PYR_ERR_INVALID = 1,      /* An argument or option is invalid. */
    PYR_ERR_CORRUPT = 2,      /* Data from disk or from a peer failed validation. */
    PYR_ERR_IO = 3,           /* The operating system reported an error. */
    PYR_ERR_DISK_FULL = 4,    /* The disk is full. Appends resume once space is available. */
    PYR_ERR_FAILED = 5,       /* An earlier fsync or durable write failed; appends are rejected. */
    PYR_ERR_BUSY = 6,         /* A bounded resource is in use; retry later. */
    PYR_ERR_NO_MEMORY = 7,    /* An allocation failed. */
    PYR_ERR_NOT_FOUND = 8,    /* The requested item does not exist. */
    PYR_ERR_OUT_OF_RANGE = 9, /* An offset or a number is outside the range that exists. */
    PYR_ERR_LOCKED = 10,      /* Another process or handle has it open. */
    PYR_ERR_VERSION = 11,     /* The data format is newer than this library supports. */
    PYR_ERR_FOREIGN = 12,     /* The directory, file or log belongs to something else. */
    PYR_ERR_TOO_LARGE = 13,   /* A record or batch exceeds its size limit. */
    PYR_ERR_CLOSED = 14,      /* What the handle refers to was closed or deleted. Close it. */
    PYR_ERR_TIMEOUT = 15,     /* The time ran out, and it is safe to repeat the call. */
    PYR_ERR_UNSUPPORTED = 16, /* Not supported by this build or this host. */
    PYR_ERR_FORKED = 17,      /* The handle was opened before fork() and is used in the child. */
    PYR_ERR_CONDITION = 18,   /* The condition of a conditional request was not met. */
    PYR_ERR_EXISTS = 19,      /* The item to be created already exists. */
    PYR_ERR_NOT_LEADER = 20,  /* The partition has no leader that the request could reach. */
    PYR_ERR_FENCED = 21,      /* This writer was fenced by a newer one. */
    PYR_ERR_UNAUTHENTICATED = 22, /* The client has not logged in, or its login has failed. */
    PYR_ERR_DENIED = 23,          /* The user lacks the permission for the request. */
    PYR_ERR_NO_FILES = 24,        /* No file descriptor was free; retry later. */
    PYR_ERR_OUTCOME_UNKNOWN = 25, /* A change was sent, and may or may not have been made. */
    PYR_ERR_UNREACHABLE = 26,     /* No node could be reached, so nothing was changed. */
    PYR_ERR_CANCELED = 27,        /* The caller ended the wait, and nothing was changed. */
    PYR_ERR_TABLE_FULL = 28,      /* The table has reached its memory limit. Deletes still work. */
};

/* Maximum size of an error message, including the terminating NUL. */
#define PYR_ERROR_MESSAGE_MAX 512

/* An error code and a human-readable message. The caller allocates this struct. */
struct pyr_error {
    enum pyr_err code;
    char message[PYR_ERROR_MESSAGE_MAX];
};

/** Return the name of @err, such as "PYR_ERR_CORRUPT". Never NULL. */
PYR_API const char *pyr_err_name(enum pyr_err err);

/** Return a one-line description of @err. Never NULL. */
PYR_API const char *pyr_err_text(enum pyr_err err);

/** Return whether a call that has failed with @err may succeed later, and repeating it cannot make
 * a change twice. This is false for PYR_ERR_OUTCOME_UNKNOWN: find out what happened first. A commit
 * frees its transaction, so repeat that from its beginning. */
PYR_API bool pyr_err_is_retryable(enum pyr_err err);

/* -- Version --
 *
 *     printf("%s: %s\n", pyr_version(), pyr_version_details());
 */

/* The version of these headers. */
#define PYR_VERSION_MAJOR 0
#define PYR_VERSION_MINOR 5
#define PYR_VERSION_PATCH 0

/* The same as one number for #if, such as 10203 for version 1.2.3. */
#define PYR_VERSION_NUMBER \
    ((PYR_VERSION_MAJOR * 10000) + (PYR_VERSION_MINOR * 100) + PYR_VERSION_PATCH)

/** Return the version of the library that the program runs with, such as "0.5.0". */
PYR_API const char *pyr_version(void);

/** Return one line with the version, the git commit, the linked libraries and the built-in
 * backends. */
PYR_API const char *pyr_version_details(void);

/*
 * -- Records --
 *
 * The same record type is used to write and to read, both in embedded logs and with a cluster. Keys
 * and values are arbitrary bytes. A topic is divided into partitions, numbered from 0. Each
 * partition is a separate log, in which a record is identified by its offset.
 *
 *     struct pyr_header trace = {.key = "trace", .key_bytes = 5, .value = "7f", .value_bytes = 2};
 *     struct pyr_record record = {.value = "5 apples", .value_bytes = 8};
 *     record.key = "ann";
 *     record.key_bytes = 3;
 *     record.headers = &trace;
 *     record.header_count = 1;
 *     printf("%s: %s\n", (const char *)record.key, (const char *)record.value);
 */

/* A record header, as in Kafka. */
struct pyr_header {
    const char *key; /* UTF-8, not NUL-terminated. */
    size_t key_bytes;
    const void *value; /* NULL for a null value. */
    size_t value_bytes;
};

/* A record to append, or a view of a record that was read. A NULL key or value means null, which is
 * different from empty. */
struct pyr_record {
    int64_t offset;       /* Set by the library when reading. */
    int64_t timestamp_ms; /* When appending, 0 means the current time. */
    const void *key;
    size_t key_bytes;
    const void *value;
    size_t value_bytes;
    const struct pyr_header *headers;
    size_t header_count;
};

/* The acknowledgement of an append: where the records were written, and how durable they are. */
struct pyr_receipt {
    int64_t offset;              /* Offset of the first record. */
    int64_t offset_end;          /* Offset of the last record plus one. */
    int32_t epoch;               /* Leader epoch in which the records were appended. */
    uint32_t replicas_in_memory; /* At least this many replicas hold the records in memory. */
    uint32_t replicas_durable;   /* Replicas known to have the records on stable storage. */
    uint32_t partition;          /* Partition that the records were appended to. */
    /* Space for future fields. */
    uint64_t reserved[2];
};

/* Sync policy: how durable an append is when it is acknowledged. See docs/guides/durability.md. */
enum pyr_sync {
    PYR_SYNC_ALWAYS = 0, /* Acknowledge once on stable storage. Survives a power failure. */
    PYR_SYNC_BATCH = 1,  /* Acknowledge from memory; sync within sync_interval_ms. */
    PYR_SYNC_OS = 2,     /* Acknowledge from memory; write to the kernel within 1 ms or 256 KiB. */
};

/* In every struct of options, 0 selects a field's default. These two values are for the fields
 * whose comments name them: no limit, and a feature or a delay that is turned off. */
#define PYR_FOREVER UINT64_MAX
#define PYR_OFF     (-1)

/* Settings that decide when a log is compacted. In each field, 0 selects the default. */
struct pyr_compaction {
    uint64_t min_compaction_lag_ms; /* Leave younger records uncompacted. Default: no minimum. */
    uint64_t max_compaction_lag_ms; /* Compact once a record is this old. Default: no maximum. */
    /* How long to keep a tombstone after compaction first processes it, or PYR_FOREVER. Default:
     * one day. */
    uint64_t delete_retention_ms;
    /* Compact once this fraction of the log is new. It is rounded to a whole percentage, and is at
     * least 0.01. Default: 0.5. */
    double min_cleanable_dirty_ratio;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[4];
};

/* Compression codec for the batches that a handle writes. */
enum pyr_compression {
    PYR_COMPRESSION_NONE = 0,
    PYR_COMPRESSION_LZ4 = 1, /* A batch is stored compressed only if that saves 1/8 or more. */
    /* Like LZ4, but switches to zstd while that makes the data much smaller. */
    PYR_COMPRESSION_AUTO = 2,
};

/* Special start offsets for a reader: the log start offset, and the end of the log. */
#define PYR_READ_FIRST INT64_C(-2)
#define PYR_READ_END   INT64_C(-1)

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_BASE_H */
