/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the manifests, indexes and blocks of tiered storage, as a node's cache and `pyralog
 * cluster attach` read them.
 *
 * The input starts with a manifest. It is also the content of the only data object, so an entry's
 * position is that of its child in the input. The target corrects the checksums of all children
 * that follow their parent.
 */
#include "base/checksum.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "fuzz/fake/cluster.h"
#include "fuzz/fake/command.h"
#include "fuzz/fake/replace.h"
#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"
#include "node/internal.h"
#include "tier/host/cache.h"
#include "tier/host/state.h"

/* Positions from docs/reference/formats/tier.md. */
enum { COUNT_AT = 56, TAIL_BYTES_AT = 60, ENTRIES_AT = 64, ENTRY_BYTES = 92, CRC_BYTES = 4 };

enum { POSITION_AT = 24, BYTES_AT = 28, CRC_AT = 32 };

enum { RANGE_BYTES_MAX = 1 << 28, LOOKUPS_MAX = 8, DATA_END = 100 };

static const struct log_id fuzz_log = {{1, [LOG_ID_BYTES - 1] = 1}};
static const struct tier_stamp fuzz_stamp = {1, 1, 1};

/* -- The input -- */

/* Return the size of the index that @data starts with, or 0 if there is none. */
static size_t index_bytes(struct bytes data)
{
    if (data.count < ENTRIES_AT || memcmp(data.data, "PTIX", 4) != 0) {
        return 0;
    }
    size_t bytes =
        tier_index_bytes(get_le32(data.data + COUNT_AT), get_le32(data.data + TAIL_BYTES_AT));
    return bytes <= data.count ? bytes : 0;
}

static void seal_entry(uint8_t *entry, struct bytes input)
{
    size_t position = get_le32(entry + POSITION_AT);
    size_t bytes = get_le32(entry + BYTES_AT);

    if (bytes > input.count && bytes <= RANGE_BYTES_MAX) { /* A large buffer only costs time. */
        put_le32(entry + BYTES_AT, (uint32_t)input.count + 1);
    } else if (bytes >= CRC_BYTES && position + bytes <= input.count) {
        bytes -= get_le32(entry) == TIER_BLOCK ? 0 : CRC_BYTES;
        put_le32(entry + CRC_AT, checksum_crc32c(0, (struct bytes){input.data + position, bytes}));
    }
}

static void seal_indexes(struct bytes_mut data)
{
    const struct bytes input = {data.data, data.count};

    for (size_t at = data.count; at-- > 0;) {
        uint8_t *index = data.data + at;
        size_t bytes = index_bytes(bytes_after(input, at));
        if (bytes == 0) {
            continue;
        }
        for (size_t number = get_le32(index + COUNT_AT); number-- > 0;) {
            seal_entry(index + ENTRIES_AT + (number * ENTRY_BYTES), input);
        }
        bytes -= CRC_BYTES;
        put_le32(index + bytes, checksum_crc32c(0, (struct bytes){index, bytes}));
    }
}

/* -- The formats -- */

/* An index that decodes has only this encoding. */
static void try_index(struct bytes data)
{
    struct tier_index index;
    if (tier_index_decode(data, &fuzz_log, &index) != PYR_OK) {
        return;
    }
    struct tier_entry *entries = calloc((size_t)index.count + 1, sizeof *entries);
    uint8_t *again = malloc(data.count + 1);
    ASSERT(entries && again);
    for (uint32_t number = 0; number < index.count; number++) {
        entries[number] = tier_index_entry(&index, number);
    }
    tier_index_encode(&index, entries, (struct bytes_mut){again, data.count});
    ASSERT(bytes_equal(data, (struct bytes){again, data.count}));
    free(again);
    free(entries);
}

/* Likewise for a key. */
static void try_key(const char *key)
{
    char again[OBJECT_KEY_BYTES];
    const struct tier_key parsed = tier_key_parse(key);

    if (parsed.kind == TIER_KEY_OTHER) {
        return;
    }
    if (parsed.kind == TIER_KEY_MANIFEST) {
        tier_key_manifest(again, &parsed.log, parsed.stamp);
    } else {
        tier_key_data(again, &parsed.log, parsed.end, parsed.stamp);
    }
    ASSERT(strcmp(key, again) == 0);
}

/* -- A node with one partition, and nothing else that the cache does not need -- */

static struct {
    struct broker_node node;
    struct broker_shard broker;
    struct hosted_partition hosted;
    struct tier_shard shard;
    struct object_request *pending;
} fake;

REPLACE(hosted_wake);
REPLACE(health_on_job);

void fake_hosted_wake(struct hosted_partition *)
{
}

void fake_health_on_job(void *, const struct log_id *, const char *, const char *)
{
}

static void start_request(struct object_store *, struct io_loop *, struct object_request *request)
{
    request->next = fake.pending;
    fake.pending = request;
}

/* Run the cache's tasks, and complete their requests. Return whether the call that has returned
 * @result must be repeated. */
static bool must_repeat(enum tier_result result, const struct tier_reader *reader)
{
    if (result == TIER_FAILED) {
        fuzz_check_error(reader->error.code, &reader->error);
    }
    if (result != TIER_WAITING) {
        return false;
    }
    ASSERT(fake.broker.tasks.count > 0);
    fake.broker.now_ns += NS_PER_S;
    timer_heap_fire(&fake.broker.timers, fake.broker.now_ns);
    while (!list_is_empty(&fake.broker.tasks.ready)) {
        tasks_step(&fake.broker);
        while (fake.pending) {
            struct object_request *request = fake.pending;
            fake.pending = request->next;
            request->error.code =
                object_store_call(fake.node.remote.store, request, &request->error);
            request->done(request);
        }
    }
    return true;
}

/* A fetch walks over the batches of a loaded block without any further check. */
static void try_block(struct tier_reader *reader, const struct tier_entry *block)
{
    struct batch_iter iter = {.position = 0};
    enum tier_result result;

    do {
        result = tier_load_block(reader, block, &iter.rest);
    } while (must_repeat(result, reader));
    for (int64_t internal_count = block->internal_count;
         result == TIER_OK && batch_iter_next(&iter);) {
        internal_count += batch_internal_count(iter.data.data);
        ASSERT(batch_offset_end(&iter.header) - internal_count <= block->end);
    }
}

static void try_lookups(struct tier_query query)
{
    struct tier_reader reader = tier_reader_of(&fake.hosted);
    enum tier_result result = TIER_OK;

    for (int count = 0; count < LOOKUPS_MAX && result == TIER_OK; count++) {
        struct tier_entry block = {0};
        do {
            result = tier_find(&reader, fuzz_stamp, query, &block);
        } while (must_repeat(result, &reader));
        if (result == TIER_OK) {
            ASSERT(block.level == TIER_BLOCK && block.first < block.end && block.end > query.from);
            try_block(&reader, &block);
            query.from = block.end;
        }
        tier_reader_release(&reader);
    }
}

static void try_cache(struct object_store *store)
{
    static const struct feature *const features[] = {&tier_feature};

    store->start = start_request;
    fake.node.features = (struct feature_list){features, 1};
    fake.broker.features[0] = &fake.shard;
    fake.node.remote.store = store;
    fake.node.remote.shard_memory_bytes = 64 * MIB;
    fake.broker.node = &fake.node;
    fake.broker.io = fake_cluster_reset()->io;
    fake.hosted.broker = &fake.broker;
    fake.hosted.id = fuzz_log;
    for (enum tier_field field = TIER_BY_OFFSET; field <= TIER_BY_BYTES; field++) {
        try_lookups((struct tier_query){.field = field, .from = field, .above = 1});
    }
    tasks_end_all(&fake.broker.tasks.scoped);
    ASSERT(fake.broker.tasks.count == 0);
    tier_cache_close(&fake.broker);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    uint8_t *copy = fuzz_copy((struct bytes){data, count});
    const struct bytes input = {copy, count};
    struct object_store *store = fake_store_reset();
    char key[OBJECT_KEY_BYTES];

    try_key((const char *)copy);
    seal_indexes((struct bytes_mut){copy, count});
    const struct bytes manifest = {copy, index_bytes(input) > 0 ? index_bytes(input) : count};
    try_index(manifest);
    tier_key_manifest(key, &fuzz_log, fuzz_stamp);
    fake_store_put(key, manifest);
    tier_key_data(key, &fuzz_log, DATA_END, fuzz_stamp);
    fake_store_put(key, input);
    try_cache(store);
    (void)fake_command_run(&cluster_attach_command,
                           count % 2 ? "--verify --yes store" : "--json --yes store");
    free(copy);
    return 0;
}
