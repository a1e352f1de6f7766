/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A plain hash table, as an upper bound for the key-value workloads of contender.h.
 *
 * It uses open addressing, is at most half full, and stores keys next to their values in huge
 * pages. It has no resizing, deletion, concurrent writes or persistence.
 */
#include <stdlib.h>
#include <string.h>

#include "base/checksum.h"
#include "tables/contender.h"

struct pair {
    uint8_t key[CONTENDER_KEY_BYTES];
    uint8_t value[CONTENDER_VALUE_BYTES];
    uint8_t rest[12]; /* Pads the pair to two cache lines. */
};

struct slot {
    uint64_t hash;
    const struct pair *pair;
};

struct hash {
    struct slot *slots;
    uint64_t mask;
    struct pair *pairs;
    uint64_t count;
};

static void *hash_open(const struct bench_options *options, struct contender_plan plan)
{
    (void)options;
    struct hash *hash = calloc(1, sizeof *hash);
    if (!hash) {
        bench_fail("no memory");
    }
    uint64_t slots = 1;
    while (slots < 2 * plan.keys) {
        slots *= 2;
    }
    hash->mask = slots - 1;
    hash->slots = (void *)bench_memory(slots * sizeof *hash->slots);
    memset(hash->slots, 0, slots * sizeof *hash->slots);
    hash->pairs = (void *)bench_memory(plan.keys * sizeof *hash->pairs);
    return hash;
}

static void hash_close(void *store, const struct bench_options *options)
{
    struct hash *hash = store;
    (void)options;
    free(hash->slots);
    free(hash->pairs);
    free(hash);
}

static struct slot *find(const struct hash *hash, const uint8_t *key, uint64_t number)
{
    uint64_t at = number & hash->mask;
    while (hash->slots[at].pair &&
           (hash->slots[at].hash != number ||
            memcmp(hash->slots[at].pair->key, key, CONTENDER_KEY_BYTES) != 0)) {
        at = (at + 1) & hash->mask;
    }
    return &hash->slots[at];
}

static void hash_put(void *store, const uint8_t *key, const uint8_t *value)
{
    struct hash *hash = store;
    uint64_t number = checksum_hash64(1, (struct bytes){key, CONTENDER_KEY_BYTES});
    struct slot *slot = find(hash, key, number);
    struct pair *pair = slot->pair ? bytes_unconst(slot->pair) : &hash->pairs[hash->count++];
    memcpy(pair->key, key, CONTENDER_KEY_BYTES);
    memcpy(pair->value, value, CONTENDER_VALUE_BYTES);
    *slot = (struct slot){number, pair};
}

static void hash_settle(void *store)
{
    (void)store;
}

static uint64_t hash_bytes(void *store)
{
    const struct hash *hash = store;
    return (hash->mask + 1) * sizeof *hash->slots + hash->count * sizeof *hash->pairs;
}

static void *hash_reader_open(void *store)
{
    return store;
}

static void hash_reader_close(void *reader)
{
    (void)reader;
}

static const uint8_t *hash_get(void *reader, const uint8_t *key)
{
    const struct pair *pair =
        find(reader, key, checksum_hash64(1, (struct bytes){key, CONTENDER_KEY_BYTES}))->pair;
    return pair ? pair->value : NULL;
}

int main(int argument_count, char **arguments)
{
    static const struct contender hash = {
        .open = hash_open,
        .close = hash_close,
        .put = hash_put,
        .settle = hash_settle,
        .bytes = hash_bytes,
        .reader_open = hash_reader_open,
        .reader_close = hash_reader_close,
        .get = hash_get,
    };
    return contender_main(argument_count, arguments, &hash);
}
