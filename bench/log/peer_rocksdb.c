/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures durable write throughput of RocksDB's WAL, for comparison with the embedded log.
 *
 * Records are 100 bytes, including an 8-byte sequential key, and every write is synced. Compression
 * is off and the memtable never fills, so only the WAL is measured, with its default settings.
 */
#include <rocksdb/c.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/endian.h"
#include "base/limits.h"
#include "common/bench.h"
#include "common/team.h"

enum { KEY_BYTES = 8, VALUE_BYTES = 92, THREADS = 64 };

#define MEMTABLE_BYTES ((size_t)1 << 30)
#define DIR_NAME       "rocksdb"

struct peer {
    rocksdb_options_t *options;
    rocksdb_t *db;
    rocksdb_writeoptions_t *durable;
    uint8_t *value;
    _Atomic uint64_t next_key;
};

static void must(char *message)
{
    if (message) {
        bench_fail("rocksdb: %s", message);
    }
}

static void peer_open(struct peer *peer, const struct bench_options *options)
{
    char path[PATH_BYTES_MAX];
    bench_path(options, DIR_NAME, path, sizeof path);
    bench_remove(options, DIR_NAME);
    peer->options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(peer->options, 1);
    rocksdb_options_increase_parallelism(peer->options, 2);
    rocksdb_options_set_compression(peer->options, rocksdb_no_compression);
    rocksdb_options_set_write_buffer_size(peer->options, MEMTABLE_BYTES);
    char *message = nullptr;
    peer->db = rocksdb_open(peer->options, path, &message);
    must(message);
    peer->durable = rocksdb_writeoptions_create();
    rocksdb_writeoptions_set_sync(peer->durable, 1);
    peer->value = bench_memory(VALUE_BYTES);
    atomic_init(&peer->next_key, 0);
}

static void peer_close(struct peer *peer, const struct bench_options *options)
{
    free(peer->value);
    rocksdb_writeoptions_destroy(peer->durable);
    rocksdb_close(peer->db);
    rocksdb_options_destroy(peer->options);
    bench_remove(options, DIR_NAME);
}

static void put_one(void *ctx, uint64_t, uint64_t)
{
    struct peer *peer = ctx;
    char key[KEY_BYTES];
    put_be64(key, atomic_fetch_add(&peer->next_key, 1));
    char *message = nullptr;
    rocksdb_put(peer->db, peer->durable, key, sizeof key, (const char *)peer->value, VALUE_BYTES,
                &message);
    must(message);
}

static void many_threads(const char *name, const struct bench_options *options)
{
    struct peer peer;
    peer_open(&peer, options);
    struct histogram *latency = bench_histogram();
    uint64_t spent_ns = team_run(&(struct team_options){.members = THREADS,
                                                        .seconds = options->seconds,
                                                        .step = put_one,
                                                        .ctx = &peer},
                                 latency);
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(latency->count, spent_ns),
                                       .unit = "records/s",
                                       .sync = "always",
                                       .latency = latency});
    free(latency);
    peer_close(&peer, options);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"always, 64 threads, 100 B", many_threads},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
