/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface to an object store. It has three backends: S3 and a directory (src/objstore), and
 * the simulator's (test/sim).
 *
 * An object is written whole, and appears atomically. A successful PUT is durable, and S3 has
 * compared it with its checksum. A failed PUT or DELETE may have taken effect, or may do so later.
 * A request sees the effect of every request that succeeded before it started.
 */
#pragma once

#include <stdatomic.h>

#include "io/io.h"

enum {
    OBJECT_KEY_BYTES = 128, /* Including the NUL. LIST leaves out longer keys. */
    OBJECT_LIST_MAX = 1000,
};

enum object_verb { OBJECT_GET, OBJECT_PUT, OBJECT_DELETE, OBJECT_LIST, OBJECT_VERB_COUNT };

/* The caller owns the request and its buffer, and must not touch them until done() is called. */
struct object_request {
    enum object_verb verb;
    /* Relative to the store's prefix. No part of a key may start with a dot. For LIST, this is
     * empty or ends in '/', and all keys below it are returned in full, in ascending order. Some
     * stores sort '/' before all other characters. */
    char key[OBJECT_KEY_BYTES];
    char after[OBJECT_KEY_BYTES]; /* LIST returns only greater keys. */
    /* PUT: the body. GET: filled from `position`, and short only at the end of the object. LIST: an
     * array of char[OBJECT_KEY_BYTES], whose length is the limit. */
    struct bytes_mut data;
    uint64_t position;
    bool is_exclusive; /* A PUT fails with PYR_ERR_EXISTS if the key exists. */
    bool is_urgent;    /* Overtake the waiting requests that are not urgent. */
    /* Called exactly once, on the loop, and never inside object_store_start(). */
    void (*done)(struct object_request *request);
    void *ctx;

    size_t count; /* Result: bytes read, or keys listed (fewer than the limit only at the end). */
    uint32_t crc; /* Result of a GET: the CRC32C of the bytes read. */
    /* Result, which names the key: NOT_FOUND (only a GET of a missing key), EXISTS, DENIED, INVALID
     * (such as a wrong bucket or region), IO, TIMEOUT or CLOSED. */
    struct pyr_error error;

    /* Private to the backend. */
    struct io_job job;
    struct io_loop *loop;
    struct object_request *next;
    uint64_t deadline_ns;
};

struct object_store {
    void (*start)(struct object_store *store, struct io_loop *loop, struct object_request *request);
    /* For shutdown: make the unfinished requests of @loop fail promptly, with CLOSED. This may also
     * affect the node's other loops, and later requests. */
    void (*cancel)(struct object_store *store, struct io_loop *loop);
    const char *url;
    _Atomic uint64_t requests[OBJECT_VERB_COUNT];
    _Atomic uint64_t bytes[OBJECT_VERB_COUNT];
    _Atomic uint64_t failures;  /* Errors other than NOT_FOUND, EXISTS and CLOSED. */
    _Atomic bool expects_owner; /* For diagnostics: the node has data in its store (TIR-8). */
};

/** Clear the results of @request and start it. It counts in io_loop_pending() until it is done.
 * The store neither refuses nor retries a request, so callers must limit how many they start. */
void object_store_start(struct object_store *store,
                        struct io_loop *loop,
                        struct object_request *request);

/** For backends: set the CRC of the finished @request, and add it to the counters. Thread-safe. */
void object_store_finish(struct object_store *store, struct object_request *request);
