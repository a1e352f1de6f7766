/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog/base.h - what all parts of the interface share: errors, the version, records, receipts.
 */
#ifndef PYRALOG_BASE_H
#define PYRALOG_BASE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Marks what the shared library exports. Everything else is hidden. */
#define PYR_API __attribute__((visibility("default")))

/* The compiler warns when a result of this kind is dropped. */
#define PYR_MUST_CHECK __attribute__((warn_unused_result))

/* -- Errors --
 *
 * Values are numbered by hand and never reused: they travel on the wire and stand in files. The
 * text, the exit status and whether a retry can help stand in one table (src/base/err.def).
 *
 *     struct pyr_error error;
 *     struct pyr_log *log;
 *     enum pyr_err err = pyr_log_open("/dev/null/data", NULL, &log, &error);
 *     if (err != PYR_OK) {
 *         printf("%s (%s): %s\n", pyr_err_name(err), pyr_err_text(err), error.message);
 *     } else {
 *         pyr_log_close(log);
 *     }
 */
enum pyr_err {
    PYR_OK = 0,
    PYR_ERR_INVALID = 1,   /* An argument or an option makes no sense. */
    PYR_ERR_CORRUPT = 2,   /* Bytes on disk or from a peer fail their check. */
    PYR_ERR_IO = 3,        /* The operating system reported an error. */
    PYR_ERR_DISK_FULL = 4, /* No space is left; appends resume by themselves when there is. */
    PYR_ERR_FAILED = 5, /* A sync or a durable write failed before: this handle takes no appends. */
    PYR_ERR_BUSY = 6,   /* A bounded queue is full; try again. */
    PYR_ERR_NO_MEMORY = 7,    /* An allocation failed. */
    PYR_ERR_NOT_FOUND = 8,    /* The named thing does not exist. */
    PYR_ERR_OUT_OF_RANGE = 9, /* The offset lies before the log's start or past its end. */
    PYR_ERR_LOCKED = 10,  /* Another process, or another handle of this one, has the folder open. */
    PYR_ERR_VERSION = 11, /* The format is newer than this program. */
    PYR_ERR_FOREIGN = 12, /* The folder, file or log belongs to something else. */
    PYR_ERR_TOO_LARGE = 13,   /* A record or batch is above its limit. */
    PYR_ERR_CLOSED = 14,      /* The handle is closing. */
    PYR_ERR_TIMEOUT = 15,     /* The deadline passed first. */
    PYR_ERR_UNSUPPORTED = 16, /* This build or this host cannot do it. */
    PYR_ERR_FORKED = 17,      /* The handle was opened before a fork, and this is the child. */
    PYR_ERR_CONDITION = 18,   /* A conditional request found something else. */
    PYR_ERR_EXISTS = 19,      /* The thing to be made is there already. */
    PYR_ERR_NOT_LEADER = 20,  /* Another replica leads this log, or none does. */
    PYR_ERR_FENCED = 21,      /* A newer writer has taken over from this one. */
};

/* The longest message, with its closing zero. */
#define PYR_ERROR_MESSAGE_MAX 512

/* One error: a code for programs and a sentence for people. It belongs to the caller. */
struct pyr_error {
    enum pyr_err code;
    char message[PYR_ERROR_MESSAGE_MAX];
};

/** Return the name of @err, such as "PYR_ERR_CORRUPT". Never NULL. */
PYR_API const char *pyr_err_name(enum pyr_err err);

/** Return one line that says what @err means. Never NULL. */
PYR_API const char *pyr_err_text(enum pyr_err err);

/* -- Version --
 *
 *     printf("%s: %s\n", pyr_version(), pyr_version_details());
 */

/** Return this library's version, such as "0.1.0". */
PYR_API const char *pyr_version(void);

/** Return one line with version, commit, the libraries inside and the backends built in. */
PYR_API const char *pyr_version_details(void);

/* -- Records --
 *
 * One record is the same everywhere: appended to a log inside a program or to a cluster, and read
 * from either. Keys and values are bytes. A topic is divided into partitions, numbered from 0; each
 * is a log of its own, in which a record has an offset.
 *
 *     struct pyr_header trace = {.key = "trace", .key_bytes = 5, .value = "7f", .value_bytes = 2};
 *     struct pyr_record record = {.value = "5 apples", .value_bytes = 8};
 *     record.key = "ann";
 *     record.key_bytes = 3;
 *     record.headers = &trace;
 *     record.header_count = 1;
 *     printf("%s: %s\n", (const char *)record.key, (const char *)record.value);
 */

/* A header of a record. */
struct pyr_header {
    const char *key; /* UTF-8, not zero-terminated. */
    size_t key_bytes;
    const void *value; /* NULL is a null value. */
    size_t value_bytes;
};

/* A record to append, or a view of one read. A NULL key or value is null, not empty. */
struct pyr_record {
    int64_t offset;       /* Set when read. */
    int64_t timestamp_ms; /* 0 when appending: now. */
    const void *key;
    size_t key_bytes;
    const void *value;
    size_t value_bytes;
    const struct pyr_header *headers;
    size_t header_count;
};

/* What an acknowledgement states. */
struct pyr_receipt {
    int64_t offset;          /* Of the first record. */
    int64_t offset_end;      /* One past the last record. */
    int32_t epoch;           /* Under whose leadership. */
    uint32_t copies_memory;  /* Copies in memory at least. */
    uint32_t copies_durable; /* Copies known to be on stable storage when the call returned. */
    uint32_t partition;      /* Of the topic. */
};

/* What an acknowledged append has reached (docs/guides/durability.md has the whole table). */
enum pyr_sync {
    PYR_SYNC_ALWAYS = 0,  /* Stable storage. Survives a power cut. */
    PYR_SYNC_BATCH = 1,   /* Memory; stable storage at most sync_interval_ms later. */
    PYR_SYNC_OS = 2,      /* Memory; handed to the kernel at most 1 ms or 256 KiB later. */
    PYR_SYNC_DEFAULT = 3, /* Of a new topic: as the cluster's configuration says, else always. */
};

/* Of a new topic: remove nothing, whatever the configuration of the nodes says. */
#define PYR_FOREVER UINT64_MAX

/* Compression of the batches that this handle makes. */
enum pyr_compression {
    PYR_COMPRESSION_NONE = 0,
    PYR_COMPRESSION_LZ4 = 1, /* Kept only where it saves an eighth or more. */
};

/* Where a reader may begin, besides an offset: the log's start, and behind its last record. */
#define PYR_READ_FIRST INT64_C(-2)
#define PYR_READ_END   INT64_C(-1)

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_BASE_H */
