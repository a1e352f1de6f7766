/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/hash_index.h"

#include "base/assert.h"
#include "base/mutant.h"

enum {
    /* Maximum probe distance for a new key. A higher limit gives a higher load factor but slower
     * lookups. When a full subtable of the hash table is split in two, the keys that are moved may
     * probe further, up to KV_PROBE_MAX. */
    INSERT_PROBE_MAX = 8,
    OVERFLOW_COUNT_MAX = 255,
    /* The halves of a split are merged again at this many keys, about 40% of those that split
     * it. */
    MERGE_KEYS = 2 * KV_BUCKETS,
};

#define OVERFLOW_ONE (UINT64_C(1) << KV_OVERFLOW_SHIFT)

static_assert(sizeof(struct kv_bucket) == KV_CACHE_LINE, "a bucket must be one cache line");
static_assert(sizeof(struct kv_bucket) * KV_BUCKETS == KV_UNIT_BYTES,
              "a subtable must be one pool unit");
static_assert(KV_PROBE_MAX * KV_BUCKET_SLOTS < OVERFLOW_COUNT_MAX,
              "the overflow count must fit in a byte");
static_assert(KV_INDEX_DEPTH_MAX <= 64 - KV_HASH_SHIFT,
              "a slot must store all hash bits that select a subtable");

static uint32_t depth_of(const struct kv_directory *directory)
{
    return 64 - directory->shift;
}

/* What the writer knows about the subtable in one row of the directory. */
struct subtable_state {
    uint16_t depth;     /* The number of leading hash bits that its keys share. */
    uint16_t key_count; /* Valid only in the subtable's first row. */
};

static struct subtable_state *states_of(struct kv_directory *directory)
{
    size_t at = sizeof *directory + (directory->count * sizeof(struct kv_bucket *));
    return (void *)((uint8_t *)directory + at);
}

/* The rows of the directory that point to one subtable. */
struct span {
    uint32_t first;
    uint32_t count;
    struct subtable_state *state;
    struct kv_bucket *subtable;
};

static struct span span_of(const struct kv_index *index, uint64_t hash)
{
    struct kv_directory *directory = atomic_load_explicit(&index->directory, memory_order_relaxed);
    uint32_t row = (uint32_t)(hash >> directory->shift);
    uint32_t count = UINT32_C(1) << (depth_of(directory) - states_of(directory)[row].depth);
    row &= ~(count - 1);
    return (struct span){
        .first = row,
        .count = count,
        .state = &states_of(directory)[row],
        .subtable = atomic_load_explicit(&directory->subtables[row], memory_order_relaxed)};
}

static uint16_t count_keys(const struct kv_bucket *subtable)
{
    int count = 0;
    for (size_t at = 0; at < KV_BUCKETS; at++) {
        uint64_t tags = atomic_load_explicit(&subtable[at].tags, memory_order_relaxed);
        count += __builtin_popcountll(tags & KV_TAGS_HIGH);
    }
    return (uint16_t)count;
}

/* Point @count rows of the directory, from @first on, to @subtable. */
static void install_subtable(struct kv_index *index,
                             uint32_t first,
                             uint32_t count,
                             struct kv_bucket *subtable)
{
    struct kv_directory *directory = atomic_load_explicit(&index->directory, memory_order_relaxed);
    const struct subtable_state state = {
        .depth = (uint16_t)(depth_of(directory) - (uint32_t)__builtin_ctz(count)),
        .key_count = count_keys(subtable)};
    for (uint32_t row = first; row < first + count; row++) {
        states_of(directory)[row] = state;
        atomic_store_explicit(&directory->subtables[row], subtable, memory_order_release);
    }
}

static uint64_t encode_slot(uint64_t hash, const struct kv_entry *entry, uint64_t distance)
{
    uint64_t address = (uint64_t)(uintptr_t)entry;
    ASSERT((address & ~KV_ADDRESS_MASK) == 0);
    ASSERT(distance <= KV_PROBE_MAX);
    return (hash & KV_HASH_MASK) | address | distance;
}

/* Insert @entry into the first bucket with a free slot, at most @distance_max buckets past the
 * bucket that its key hashes to. */
static bool subtable_insert(struct kv_bucket *subtable,
                            uint64_t hash,
                            const struct kv_entry *entry,
                            uint64_t distance_max)
{
    uint64_t distance = 0;
    uint64_t empty = 0;
    for (; distance <= distance_max && empty == 0; distance++) {
        uint64_t tags = atomic_load_explicit(&subtable[(hash + distance) % KV_BUCKETS].tags,
                                             memory_order_relaxed);
        empty = ~tags & KV_TAGS_HIGH;
    }
    if (empty == 0) {
        return false;
    }
    distance--;
    struct kv_bucket *bucket = &subtable[(hash + distance) % KV_BUCKETS];
    uint32_t at = kv_first_match(empty);
    atomic_store_explicit(&bucket->slots[at], encode_slot(hash, entry, distance),
                          memory_order_release);
    for (uint64_t skipped = MUTANT(kv_passes_uncounted) ? distance : 0; skipped < distance;
         skipped++) {
        struct kv_bucket *full = &subtable[(hash + skipped) % KV_BUCKETS];
        uint64_t tags = atomic_load_explicit(&full->tags, memory_order_relaxed);
        ASSERT(tags >> KV_OVERFLOW_SHIFT < OVERFLOW_COUNT_MAX);
        atomic_store_explicit(&full->tags, tags + OVERFLOW_ONE, memory_order_release); /* KV-7 */
    }
    uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_relaxed);
    tags |= kv_tag_of(hash) << (8 * at);
    atomic_store_explicit(&bucket->tags, tags, memory_order_release);
    return true;
}

/* The location of an entry in a subtable. */
struct found {
    struct kv_bucket *bucket;
    uint32_t at;
    uint64_t distance;
};

/* Return the index of the element of @bucket->slots that equals @wanted, or KV_BUCKET_SLOTS if none
 * does. An unused element can hold a stale value, so only elements whose tag (a byte derived from
 * the key's hash) matches @hash are compared. */
static uint32_t bucket_find(const struct kv_bucket *bucket, uint64_t hash, uint64_t wanted)
{
    uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_relaxed);
    uint64_t matches = kv_tags_match(tags, hash);
    for (; matches != 0; matches &= matches - 1) {
        uint32_t at = kv_first_match(matches);
        if (atomic_load_explicit(&bucket->slots[at], memory_order_relaxed) == wanted) {
            return at;
        }
    }
    return KV_BUCKET_SLOTS;
}

/* Return the location of @entry, which must be in the subtable. */
static struct found subtable_locate(struct kv_bucket *subtable,
                                    uint64_t hash,
                                    const struct kv_entry *entry)
{
    struct found found = {.at = KV_BUCKET_SLOTS};
    for (uint64_t distance = 0; distance <= KV_PROBE_MAX && found.at == KV_BUCKET_SLOTS;
         distance++) {
        found.distance = distance;
        found.bucket = &subtable[(hash + distance) % KV_BUCKETS];
        found.at = bucket_find(found.bucket, hash, encode_slot(hash, entry, distance));
    }
    ASSERT(found.at < KV_BUCKET_SLOTS); /* KV-8 */
    return found;
}

static struct kv_entry *bucket_search(const struct kv_bucket *bucket,
                                      uint64_t tags,
                                      uint64_t hash,
                                      struct bytes key)
{
    uint64_t matches = kv_tags_match(tags, hash);
    for (; matches != 0; matches &= matches - 1) {
        uint64_t slot_word =
            atomic_load_explicit(&bucket->slots[kv_first_match(matches)], memory_order_acquire);
        struct kv_entry *entry = kv_slot_entry(slot_word);
        if ((slot_word ^ hash) >> KV_HASH_SHIFT == 0 && kv_entry_has_key(entry, key)) {
            return entry;
        }
    }
    return nullptr;
}

struct kv_entry *kv_index_search(const struct kv_index *index, uint64_t hash, struct bytes key)
{
    const struct kv_bucket *subtable = kv_subtable_of(index, hash);
    for (uint64_t distance = 0; distance <= KV_PROBE_MAX; distance++) {
        const struct kv_bucket *bucket = &subtable[(hash + distance) % KV_BUCKETS];
        uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_acquire);
        struct kv_entry *entry = bucket_search(bucket, tags, hash, key);
        if (entry || tags >> KV_OVERFLOW_SHIFT == 0) { /* KV-7 */
            return entry;
        }
    }
    return nullptr;
}

static struct kv_bucket *make_subtable(struct kv_pool *pool, bool use_reserve)
{
    struct kv_bucket *subtable = kv_pool_alloc_unit(pool, use_reserve);
    if (subtable) {
        memset(subtable, 0, KV_UNIT_BYTES);
    }
    return subtable;
}

static size_t directory_bytes(uint32_t count)
{
    return sizeof(struct kv_directory) +
           (count * (sizeof(struct kv_bucket *) + sizeof(struct subtable_state)));
}

static struct kv_directory *make_directory(struct kv_pool *pool, uint32_t depth)
{
    ASSERT(depth <= KV_INDEX_DEPTH_MAX);
    uint32_t count = UINT32_C(1) << depth;
    struct kv_directory *directory = kv_pool_alloc(pool, directory_bytes(count), false);
    if (directory) {
        directory->shift = 64 - depth;
        directory->count = count;
    }
    return directory;
}

/* Double the array of subtable pointers (the directory, in extendible hashing). Returns false if
 * out of memory or if the array is already at its maximum size. */
static bool grow_directory(struct kv_index *index)
{
    struct kv_directory *old = atomic_load_explicit(&index->directory, memory_order_relaxed);
    if (depth_of(old) == KV_INDEX_DEPTH_MAX) {
        return false;
    }
    struct kv_directory *grown = make_directory(index->pool, depth_of(old) + 1);
    if (!grown) {
        return false;
    }
    for (uint32_t number = 0; number < grown->count; number++) {
        struct kv_bucket *subtable =
            atomic_load_explicit(&old->subtables[number / 2], memory_order_relaxed);
        atomic_init(&grown->subtables[number], subtable);
        states_of(grown)[number] = states_of(old)[number / 2];
    }
    atomic_store_explicit(&index->directory, grown, memory_order_release);
    kv_epochs_retire(index->epochs, old, old->count * sizeof(struct kv_bucket *));
    return true;
}

/* Copy one slot of @subtable into one of the two @halves. The half is chosen by the hash bit that
 * follows the top @depth bits. Returns false if there is no free slot within the probe limit. */
static bool copy_slot(const struct kv_bucket *subtable,
                      uint64_t at,
                      uint32_t slot,
                      uint32_t depth,
                      struct kv_bucket *halves[2])
{
    ASSERT(depth < KV_INDEX_DEPTH_MAX);

    uint64_t tags = atomic_load_explicit(&subtable[at].tags, memory_order_relaxed);
    uint64_t slot_word = atomic_load_explicit(&subtable[at].slots[slot], memory_order_relaxed);
    uint64_t tag = (tags >> (8 * slot)) & KV_TAG_BITS;
    uint64_t home = (at - (slot_word & KV_PROBE_MASK)) % KV_BUCKETS;
    uint64_t hash = (slot_word & KV_HASH_MASK) | tag << KV_BUCKET_BITS | home;
    return subtable_insert(halves[(hash >> (63 - depth)) & 1], hash, kv_slot_entry(slot_word),
                           KV_PROBE_MAX);
}

/* Split @subtable, whose entries share the top @depth bits of their hashes, into @halves by the
 * next bit. To merge subtables, pass the same one as both halves. Returns false if an entry would
 * land too far from its home bucket, which only happens with deliberately colliding keys. */
static bool redistribute(const struct kv_bucket *subtable,
                         uint32_t depth,
                         struct kv_bucket *halves[2])
{
    bool is_done = true;
    for (uint64_t at = 0; at < KV_BUCKETS && is_done; at++) {
        uint64_t used =
            atomic_load_explicit(&subtable[at].tags, memory_order_relaxed) & KV_TAGS_HIGH;
        for (; used != 0 && is_done; used &= used - 1) {
            is_done = copy_slot(subtable, at, kv_first_match(used), depth, halves);
        }
    }
    return is_done;
}

/* The hash index consists of small hash tables (subtables). Split the one that covers @hash in two.
 * Returns false if out of memory. */
static bool split_subtable(struct kv_index *index, uint64_t hash)
{
    if (span_of(index, hash).count == 1 && !grow_directory(index)) {
        return false;
    }
    const struct span span = span_of(index, hash);
    struct kv_bucket *halves[2] = {make_subtable(index->pool, false),
                                   make_subtable(index->pool, false)};
    if (!halves[0] || !halves[1] || !redistribute(span.subtable, span.state->depth, halves)) {
        kv_pool_free(index->pool, halves[0]);
        kv_pool_free(index->pool, halves[1]);
        return false;
    }
    uint32_t half = span.count / 2;
    install_subtable(index, span.first, half, halves[0]);
    install_subtable(index, span.first + half, half, halves[1]);
    kv_epochs_retire(index->epochs, span.subtable, KV_UNIT_BYTES);
    return true;
}

/* Merge the subtable that covers @hash with the other half of its split, if the two have few keys
 * and memory allows. */
static void merge_if_sparse(struct kv_index *index, uint64_t hash)
{
    const struct span span = span_of(index, hash);
    uint32_t depth = span.state->depth;
    if (depth == 0 || span.state->key_count > MERGE_KEYS) {
        return;
    }
    const struct span other = span_of(index, hash ^ (UINT64_C(1) << (64 - depth)));
    if (other.count != span.count || span.state->key_count + other.state->key_count > MERGE_KEYS) {
        return;
    }
    struct kv_bucket *merged = make_subtable(index->pool, true);
    struct kv_bucket *halves[2] = {merged, merged};
    if (!merged || !redistribute(span.subtable, 0, halves) ||
        !redistribute(other.subtable, 0, halves)) {
        kv_pool_free(index->pool, merged);
        return;
    }
    install_subtable(index, MIN(span.first, other.first), 2 * span.count, merged);
    kv_epochs_retire(index->epochs, span.subtable, KV_UNIT_BYTES);
    kv_epochs_retire(index->epochs, other.subtable, KV_UNIT_BYTES);
}

bool kv_index_init(struct kv_index *index, struct kv_pool *pool, struct kv_epochs *epochs)
{
    *index = (struct kv_index){.pool = pool, .epochs = epochs};
    struct kv_directory *directory = make_directory(pool, 1);
    struct kv_bucket *subtable = make_subtable(pool, false);
    if (!directory || !subtable) {
        kv_pool_free(pool, directory);
        kv_pool_free(pool, subtable);
        return false;
    }
    atomic_init(&index->directory, directory);
    install_subtable(index, 0, directory->count, subtable);
    return true;
}

bool kv_index_add(struct kv_index *index, uint64_t hash, struct kv_entry *entry)
{
    ASSERT_SLOW(!kv_index_find(index, hash, kv_entry_key(entry))); /* KV-8 */

    while (!subtable_insert(kv_subtable_of(index, hash), hash, entry, INSERT_PROBE_MAX)) {
        if (!split_subtable(index, hash)) {
            return false;
        }
    }
    span_of(index, hash).state->key_count++;
    atomic_store_explicit(&index->count, index->count + 1, memory_order_relaxed);
    return true;
}

void kv_index_replace(struct kv_index *index,
                      uint64_t hash,
                      const struct kv_entry *from,
                      struct kv_entry *to)
{
    ASSERT_SLOW(bytes_equal(kv_entry_key(from), kv_entry_key(to)));

    struct found found = subtable_locate(kv_subtable_of(index, hash), hash, from);
    atomic_store_explicit(&found.bucket->slots[found.at], encode_slot(hash, to, found.distance),
                          memory_order_release);
}

void kv_index_remove(struct kv_index *index, uint64_t hash, const struct kv_entry *entry)
{
    ASSERT(index->count > 0);

    struct kv_bucket *subtable = kv_subtable_of(index, hash);
    struct found found = subtable_locate(subtable, hash, entry);
    uint64_t tags = atomic_load_explicit(&found.bucket->tags, memory_order_relaxed);
    tags &= ~(UINT64_C(255) << (8 * found.at));
    atomic_store_explicit(&found.bucket->tags, tags, memory_order_release);
    for (uint64_t skipped = 0; skipped < found.distance; skipped++) {
        struct kv_bucket *full = &subtable[(hash + skipped) % KV_BUCKETS];
        tags = atomic_load_explicit(&full->tags, memory_order_relaxed);
        ASSERT(tags >> KV_OVERFLOW_SHIFT > 0);
        atomic_store_explicit(&full->tags, tags - OVERFLOW_ONE, memory_order_release);
    }
    span_of(index, hash).state->key_count--;
    atomic_store_explicit(&index->count, index->count - 1, memory_order_relaxed);
    merge_if_sparse(index, hash);
}

void kv_index_defragment(struct kv_index *index, const struct kv_index_iter *iter)
{
    if (iter->home > 1 || !kv_epochs_reserve(index->epochs, 2)) {
        return;
    }
    const struct span span = span_of(index, (uint64_t)iter->first << KV_HASH_SHIFT);
    struct kv_bucket *subtable = kv_pool_alloc_if_draining(index->pool, span.subtable);
    if (subtable) {
        memcpy(subtable, span.subtable, KV_UNIT_BYTES);
        install_subtable(index, span.first, span.count, subtable);
        kv_epochs_retire(index->epochs, span.subtable, KV_UNIT_BYTES);
    }
    struct kv_directory *old = atomic_load_explicit(&index->directory, memory_order_relaxed);
    struct kv_directory *directory = kv_pool_alloc_if_draining(index->pool, old);
    if (directory) {
        memcpy(directory, old, directory_bytes(old->count));
        atomic_store_explicit(&index->directory, directory, memory_order_release);
        kv_epochs_retire(index->epochs, old, directory_bytes(old->count));
    }
}

/* -- Iteration -- */

/* Each subtable of the hash index holds a range of hash prefixes. Return the subtable that holds
 * prefix @first, and cap *@end at the end of its range. If another thread is splitting that
 * subtable, *@end may come out too low, but never too high. */
static const struct kv_bucket *subtable_for_prefix(const struct kv_index *index,
                                                   uint32_t first,
                                                   uint32_t *end)
{
    ASSERT(first < *end);
    const struct kv_directory *directory =
        atomic_load_explicit(&index->directory, memory_order_acquire);
    uint32_t shift = directory->shift - KV_HASH_SHIFT;
    uint32_t number = first >> shift;
    const struct kv_bucket *subtable =
        atomic_load_explicit(&directory->subtables[number], memory_order_acquire);
    do {
        number++;
    } while (number < directory->count && number << shift < *end &&
             atomic_load_explicit(&directory->subtables[number], memory_order_acquire) == subtable);
    *end = MIN(number << shift, *end);
    return subtable;
}

/* Collect the entries of @bucket that are @distance buckets past the bucket they hash to, and whose
 * top hash bits are in [@iter->at, @end). The index grows by splitting a hash range in two. During
 * a split, @bucket may still hold entries of both halves, hence the range check. */
static size_t collect_from_bucket(const struct kv_bucket *bucket,
                                  uint64_t distance,
                                  const struct kv_index_iter *iter,
                                  uint32_t end,
                                  struct kv_entry **ret_entries)
{
    size_t count = 0;
    uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_acquire);
    for (uint64_t used = tags & KV_TAGS_HIGH; used != 0; used &= used - 1) {
        uint64_t slot_word =
            atomic_load_explicit(&bucket->slots[kv_first_match(used)], memory_order_acquire);
        uint64_t prefix = slot_word >> KV_HASH_SHIFT;
        if ((slot_word & KV_PROBE_MASK) == distance && prefix >= iter->at && prefix < end) {
            ret_entries[count++] = kv_slot_entry(slot_word);
        }
    }
    return count;
}

/* Collect the entries of @subtable whose home bucket is the iterator's current one. */
static size_t collect_home_bucket(const struct kv_bucket *subtable,
                                  const struct kv_index_iter *iter,
                                  uint32_t end,
                                  struct kv_entry **ret_entries)
{
    ASSERT(iter->home < KV_BUCKETS);
    size_t count = 0;
    bool has_overflow = true;
    for (uint64_t distance = 0; distance <= KV_PROBE_MAX && has_overflow; distance++) {
        const struct kv_bucket *bucket = &subtable[(iter->home + distance) % KV_BUCKETS];
        has_overflow =
            atomic_load_explicit(&bucket->tags, memory_order_acquire) >> KV_OVERFLOW_SHIFT != 0;
        count += collect_from_bucket(bucket, distance, iter, end, ret_entries + count);
    }
    ASSERT(count <= KV_ITER_STEP_MAX);
    return count;
}

size_t kv_index_iter_next(const struct kv_index *index,
                          struct kv_index_iter *iter,
                          struct kv_entry **ret_entries)
{
    ASSERT(!iter->is_done);
    /* Move on to the next subtable, which covers the next range of hash prefixes. */
    if (iter->end == 0 || iter->home == KV_BUCKETS) {
        *iter =
            (struct kv_index_iter){.first = iter->end, .end = KV_HASH_PREFIX_END, .at = iter->end};
        (void)subtable_for_prefix(index, iter->first, &iter->end);
    }
    uint32_t end = iter->end;
    const struct kv_bucket *subtable = subtable_for_prefix(index, iter->at, &end);
    size_t count = collect_home_bucket(subtable, iter, end, ret_entries);
    iter->at = end;
    if (end == iter->end || MUTANT(kv_walks_one_half)) {
        iter->at = iter->first;
        iter->home++;
    }
    iter->is_done = iter->home == KV_BUCKETS && iter->end == KV_HASH_PREFIX_END;
    return count;
}
