/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Key-value workloads shared by Pyralog's table and the stores it is compared with.
 *
 * Each store's program supplies open, put, get and scan callbacks. All use the same 16-byte keys,
 * 100-byte values and access order. contender_disk.h has further cases.
 *
 * Keys are drawn uniformly, and no write waits for fsync. Reads start after background work has
 * finished, touch each value, and fail on a missing key. Reads are timed by thread CPU time, to
 * exclude other load; writes by wall time, since they involve other threads and the disk.
 */
#pragma once

#include "common/bench.h"

#define CONTENDER_KEY_BYTES     ((size_t)16)
#define CONTENDER_VALUE_BYTES   ((size_t)100)
#define CONTENDER_KEY_BYTES_MAX ((size_t)32)

/* Parameters for opening a store. */
struct contender_plan {
    uint64_t keys;
    bool is_ordered;
    bool write_through; /* A put must survive a kill of the process. */
    /* If not 0, the store keeps its data on disk and may use this much memory for all purposes. */
    uint64_t memory_bytes;
    bool is_cold;     /* The store must not allocate memory in advance. */
    bool keeps_files; /* Open the files that an earlier process has left. */
};

/* The operations of a key-value store. Unsupported ones are NULL. */
struct contender {
    const char *dir_name; /* The store's directory or file. */
    void *(*open)(const struct bench_options *options, struct contender_plan plan);
    void (*close)(void *store, const struct bench_options *options);
    /* Return a second table in @store, which can be passed to `put`, and closes with @store. */
    void *(*add_table)(void *store);
    void (*put)(void *store, const uint8_t *key, const uint8_t *value);
    void (*settle)(void *store); /* Wait for background work after the last put. */
    void (*shut)(void *store);   /* Close the store but keep its files. */
    void (*reopen)(void *store, const struct bench_options *options); /* Open it again. */
    void *(*reader_open)(void *store);
    void (*reader_close)(void *reader);
    /* Return NULL if the key is missing. */
    const uint8_t *(*get)(void *reader, const uint8_t *key);
    uint64_t (*scan)(void *reader); /* Scan all keys and return the count. */
    /* Put a value of any size in its own transaction. */
    void (*put_alone)(void *store, const uint8_t *key, const uint8_t *value, size_t value_bytes);
    /* Put the @count consecutive @keys atomically. */
    void (*put_batch)(void *store,
                      const uint8_t *keys,
                      size_t count,
                      const uint8_t *value,
                      size_t value_bytes);
    void (*remove)(void *store, const uint8_t *key);
    void (*refresh)(void *reader); /* Make new writes visible to @reader. */
    /* Like put and get, for a key of up to CONTENDER_KEY_BYTES_MAX. */
    void (*put_sized)(void *store, const uint8_t *key, size_t key_bytes, const uint8_t *value);
    const uint8_t *(*get_sized)(void *reader, const uint8_t *key, size_t key_bytes);
};

/** Write the key with @number to @key. Consecutive numbers are far apart in key order. */
void contender_key(uint64_t number, uint8_t key[CONTENDER_KEY_BYTES]);

/** Advance the nonzero @state, and return a random number below @end. */
uint64_t contender_draw(uint64_t *state, uint64_t end);

/** Run the cases selected on the command line against @chosen, and return the exit status. */
int contender_main(int argument_count, char **arguments, const struct contender *chosen);
