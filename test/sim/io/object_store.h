/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated object store (io/object_store.h), in memory and in virtual time.
 *
 * A request takes effect after one random delay, and its response arrives after another. The store
 * outlives crashes, and several nodes and clusters may share it. A write that is under way when its
 * node stops may still take effect later.
 *
 * Single-threaded.
 */
#pragma once

#include "base/list.h"
#include "base/prng.h"
#include "base/time_units.h"
#include "io/object_store.h"

#define SIM_STORE_DELAY_NS   (5 * NS_PER_MS) /* The minimum in each direction. */
#define SIM_STORE_TIMEOUT_NS (30 * NS_PER_S)
#define SIM_STORE_LATE_NS    (5 * NS_PER_S) /* A failed write takes effect within this time. */

enum sim_store_effect {
    SIM_STORE_WORKS,
    SIM_STORE_FAILS,          /* The request fails, and has no effect. */
    SIM_STORE_LOSES_RESPONSE, /* It takes effect, but fails. */
    SIM_STORE_APPLIES_LATE,   /* It fails, and takes effect afterward. */
    SIM_STORE_HANGS,          /* It waits until the fault ends, or times out. */
    SIM_STORE_HOLDS,          /* It waits until the fault ends, however long that takes. */
};

struct sim_store_fault {
    enum sim_store_effect effect;
    /* These select the affected requests. Zero or NULL selects all. */
    uint32_t verbs;      /* A bit for each enum object_verb. */
    const char *name;    /* A part of the key. */
    const struct io *io; /* The node. */
    uint32_t percent;

    uint64_t delay_ns; /* All requests take up to this much longer in each direction. */
};

struct sim_object {
    char key[OBJECT_KEY_BYTES];
    struct bytes_mut data;
    bool is_referenced; /* For checkers. */
};

/* Tests may read all fields, assign the faults at any time, and damage the data of objects. */
struct sim_store {
    struct object_store base;
    struct sim_store_fault fault;
    uint32_t garbled_count;     /* This many of the next GET responses get a flipped bit. */
    struct sim_object *objects; /* Sorted by key. */
    size_t count;
    uint64_t change_count;
    uint32_t waiting_count;             /* Requests that hang or are held. */
    char overwritten[OBJECT_KEY_BYTES]; /* A key whose contents a request has changed, or "". */

    struct prng prng;
    struct list calls;
    struct list late_writes;
};

/** Create an empty store. */
struct sim_store *sim_store_create(uint64_t seed);

/** Free @store, which may be NULL, after the nodes that use it. */
void sim_store_destroy(struct sim_store *store);

/** Return the object @key, or NULL. It is valid until the store changes. */
struct sim_object *sim_store_find(const struct sim_store *store, const char *key);

/** Return how many keys contain @part. */
size_t sim_store_count(const struct sim_store *store, const char *part);

/** Return object @number of those whose keys contain @part, or NULL. */
struct sim_object *sim_store_nth(const struct sim_store *store, const char *part, size_t number);

/** Store a copy of @data at once. */
void sim_store_put(struct sim_store *store, const char *key, struct bytes data);

/** Remove @key at once, if it exists. */
void sim_store_remove(struct sim_store *store, const char *key);

/** End the fault, and apply the failed writes that were to take effect later. */
void sim_store_heal(struct sim_store *store);
