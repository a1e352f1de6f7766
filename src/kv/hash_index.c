/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inserts, removals, subtable splits and iteration. The lookup fast path is in kv/bucket.h.
 */
#include "kv/hash_index.h"

#include "base/assert.h"
#include "base/mutant.h"

enum {
    /* Maximum probe distance for a new key. A higher limit gives a higher load factor but slower
     * lookups. During a split, which leaves both halves about half full, existing keys may probe up
     * to KV_WAY_MAX. */
    WAY_NEW_MAX = 8,
    PASSED_BY_MAX = 255,
};

#define PASSED_ONE (UINT64_C(1) << KV_PASSED_SHIFT)

ASSERT_STATIC(sizeof(struct kv_bucket) == KV_CACHE_LINE, "a bucket must be one cache line");
ASSERT_STATIC(sizeof(struct kv_bucket) * KV_BUCKETS == KV_UNIT_BYTES,
              "a subtable must be one pool unit");
ASSERT_STATIC(KV_WAY_MAX *KV_PLACES < PASSED_BY_MAX, "the overflow count must fit in a byte");
ASSERT_STATIC(KV_INDEX_DEPTH_MAX <= 64 - KV_HASH_SHIFT,
              "a slot must store all hash bits that select a subtable");

static uint32_t depth_of(const struct kv_directory *directory)
{
    ASSERT(directory->shift < 64);
    return 64 - directory->shift;
}

static uint8_t *depths_of(struct kv_directory *directory)
{
    return (uint8_t *)directory + sizeof *directory + directory->count * sizeof(struct kv_bucket *);
}

static uint64_t place_of(uint64_t hash, const struct kv_entry *entry, uint64_t way)
{
    uint64_t address = (uint64_t)(uintptr_t)entry;
    ASSERT((address & ~KV_ADDRESS_MASK) == 0);
    ASSERT(way <= KV_WAY_MAX);
    return (hash & KV_HASH_MASK) | address | way;
}

/* Insert @entry into the first bucket with a free slot, at most @way_max buckets past its home. */
static bool part_add(struct kv_bucket *part,
                     uint64_t hash,
                     const struct kv_entry *entry,
                     uint64_t way_max)
{
    uint64_t way = 0;
    uint64_t empty = 0;
    for (; way <= way_max && empty == 0; way++) {
        uint64_t tags =
            atomic_load_explicit(&part[(hash + way) % KV_BUCKETS].tags, memory_order_relaxed);
        empty = ~tags & KV_TAGS_HIGH;
    }
    if (empty == 0) {
        return false;
    }
    way--;
    struct kv_bucket *bucket = &part[(hash + way) % KV_BUCKETS];
    uint32_t at = kv_first_match(empty);
    atomic_store_explicit(&bucket->places[at], place_of(hash, entry, way), memory_order_release);
    for (uint64_t passed = MUTANT(kv_passes_uncounted) ? way : 0; passed < way; passed++) {
        struct kv_bucket *full = &part[(hash + passed) % KV_BUCKETS];
        uint64_t tags = atomic_load_explicit(&full->tags, memory_order_relaxed);
        ASSERT(tags >> KV_PASSED_SHIFT < PASSED_BY_MAX);
        atomic_store_explicit(&full->tags, tags + PASSED_ONE, memory_order_release); /* KV-7 */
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
    uint64_t way;
};

/* Return the index of the slot in @bucket that equals @wanted, or KV_PLACES. The tags must be
 * checked because an empty slot can still hold a stale value. */
static uint32_t bucket_find(const struct kv_bucket *bucket, uint64_t hash, uint64_t wanted)
{
    uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_relaxed);
    uint64_t matches = kv_tags_match(tags, hash);
    for (; matches != 0; matches &= matches - 1) {
        uint32_t at = kv_first_match(matches);
        if (atomic_load_explicit(&bucket->places[at], memory_order_relaxed) == wanted) {
            return at;
        }
    }
    return KV_PLACES;
}

/* Return the location of @entry, which must be in the subtable. */
static struct found part_find(struct kv_bucket *part, uint64_t hash, const struct kv_entry *entry)
{
    struct found found = {.at = KV_PLACES};
    for (uint64_t way = 0; way <= KV_WAY_MAX && found.at == KV_PLACES; way++) {
        found.way = way;
        found.bucket = &part[(hash + way) % KV_BUCKETS];
        found.at = bucket_find(found.bucket, hash, place_of(hash, entry, way));
    }
    ASSERT(found.at < KV_PLACES); /* KV-8 */
    return found;
}

static struct kv_entry *bucket_search(const struct kv_bucket *bucket,
                                      uint64_t tags,
                                      uint64_t hash,
                                      struct bytes key)
{
    uint64_t matches = kv_tags_match(tags, hash);
    for (; matches != 0; matches &= matches - 1) {
        uint64_t place =
            atomic_load_explicit(&bucket->places[kv_first_match(matches)], memory_order_acquire);
        struct kv_entry *entry = kv_place_entry(place);
        if ((place ^ hash) >> KV_HASH_SHIFT == 0 && kv_entry_is(entry, key)) {
            return entry;
        }
    }
    return NULL;
}

struct kv_entry *kv_index_search(const struct kv_index *index, uint64_t hash, struct bytes key)
{
    ASSERT(key.data || key.count == 0);
    const struct kv_bucket *part = kv_part_of(index, hash);
    for (uint64_t way = 0; way <= KV_WAY_MAX; way++) {
        const struct kv_bucket *bucket = &part[(hash + way) % KV_BUCKETS];
        uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_acquire);
        struct kv_entry *entry = bucket_search(bucket, tags, hash, key);
        if (entry || tags >> KV_PASSED_SHIFT == 0) { /* KV-7 */
            return entry;
        }
    }
    return NULL;
}

static struct kv_bucket *make_part(struct kv_pool *pool)
{
    struct kv_bucket *part = kv_pool_take_unit(pool);
    if (part) {
        memset(part, 0, KV_UNIT_BYTES);
    }
    return part;
}

static struct kv_directory *make_directory(struct kv_pool *pool, uint32_t depth)
{
    ASSERT(depth <= KV_INDEX_DEPTH_MAX);
    uint32_t count = UINT32_C(1) << depth;
    size_t bytes = sizeof(struct kv_directory) + count * (sizeof(struct kv_bucket *) + 1);
    struct kv_directory *directory = kv_pool_take(pool, bytes, false);
    if (directory) {
        directory->shift = 64 - depth;
        directory->count = count;
    }
    return directory;
}

/* Double the directory. Returns false if out of memory or already at the maximum depth. */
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
        struct kv_bucket *part =
            atomic_load_explicit(&old->parts[number / 2], memory_order_relaxed);
        atomic_init(&grown->parts[number], part);
        depths_of(grown)[number] = depths_of(old)[number / 2];
    }
    atomic_store_explicit(&index->directory, grown, memory_order_release);
    kv_epochs_retire(index->epochs, old, old->count * sizeof(struct kv_bucket *));
    return true;
}

/* Copy one slot of @part into one of @halves, chosen by the hash bit after the first @depth.
 * Returns false if there is no free slot within the probe limit. */
static bool copy_place(const struct kv_bucket *part,
                       uint64_t at,
                       uint32_t slot,
                       uint32_t depth,
                       struct kv_bucket *halves[2])
{
    ASSERT(depth < KV_INDEX_DEPTH_MAX);

    uint64_t tags = atomic_load_explicit(&part[at].tags, memory_order_relaxed);
    uint64_t place = atomic_load_explicit(&part[at].places[slot], memory_order_relaxed);
    uint64_t tag = (tags >> (8 * slot)) & KV_TAG_BITS;
    uint64_t home = (at - (place & KV_WAY_MASK)) % KV_BUCKETS;
    uint64_t hash = (place & KV_HASH_MASK) | tag << KV_BUCKET_BITS | home;
    return part_add(halves[(hash >> (63 - depth)) & 1], hash, kv_place_entry(place), KV_WAY_MAX);
}

/* Distribute the entries of @part, whose local depth is @depth, over @halves. Returns false if an
 * entry exceeds the probe limit, which only happens with deliberately colliding keys. */
static bool divide_into(const struct kv_bucket *part, uint32_t depth, struct kv_bucket *halves[2])
{
    bool is_done = true;
    for (uint64_t at = 0; at < KV_BUCKETS && is_done; at++) {
        uint64_t used = atomic_load_explicit(&part[at].tags, memory_order_relaxed) & KV_TAGS_HIGH;
        for (; used != 0 && is_done; used &= used - 1) {
            is_done = copy_place(part, at, kv_first_match(used), depth, halves);
        }
    }
    return is_done;
}

/* Replace the subtable of @hash with @halves in the directory, and retire it. */
static void install(struct kv_index *index, uint64_t hash, struct kv_bucket *halves[2])
{
    struct kv_directory *directory = atomic_load_explicit(&index->directory, memory_order_relaxed);
    uint32_t number = (uint32_t)(hash >> directory->shift);
    uint32_t depth = depths_of(directory)[number];
    /* Number of directory elements that point to the subtable. */
    uint32_t span = UINT32_C(1) << (depth_of(directory) - depth);
    ASSERT(span > 1);
    number -= number % span;
    struct kv_bucket *part = atomic_load_explicit(&directory->parts[number], memory_order_relaxed);
    for (uint32_t row = 0; row < span; row++) {
        struct kv_bucket *half = halves[row >= span / 2];
        depths_of(directory)[number + row] = (uint8_t)(depth + 1);
        atomic_store_explicit(&directory->parts[number + row], half, memory_order_release);
    }
    kv_epochs_retire(index->epochs, part, KV_UNIT_BYTES);
}

/* Split the subtable of @hash in two. Returns false if out of memory. */
static bool divide(struct kv_index *index, uint64_t hash)
{
    ASSERT(index->epochs);
    struct kv_directory *directory = atomic_load_explicit(&index->directory, memory_order_relaxed);
    uint32_t depth = depths_of(directory)[(uint32_t)(hash >> directory->shift)];
    if (!kv_epochs_reserve(index->epochs, 2) ||
        (depth == depth_of(directory) && !grow_directory(index))) {
        return false;
    }
    struct kv_bucket *halves[2] = {make_part(index->pool), make_part(index->pool)};
    if (!halves[0] || !halves[1] || !divide_into(kv_part_of(index, hash), depth, halves)) {
        kv_pool_give(index->pool, halves[0]);
        kv_pool_give(index->pool, halves[1]);
        return false;
    }
    install(index, hash, halves);
    return true;
}

bool kv_index_init(struct kv_index *index, struct kv_pool *pool, struct kv_epochs *epochs)
{
    *index = (struct kv_index){.pool = pool, .epochs = epochs};
    struct kv_directory *directory = make_directory(pool, 1);
    struct kv_bucket *part = make_part(pool);
    if (!directory || !part) {
        kv_pool_give(pool, directory);
        kv_pool_give(pool, part);
        return false;
    }
    for (uint32_t number = 0; number < directory->count; number++) {
        atomic_init(&directory->parts[number], part);
        depths_of(directory)[number] = 0;
    }
    atomic_init(&index->directory, directory);
    return true;
}

bool kv_index_add(struct kv_index *index, uint64_t hash, struct kv_entry *entry)
{
    ASSERT_SLOW(!kv_index_find(index, hash, kv_entry_key(entry))); /* KV-8 */

    while (!part_add(kv_part_of(index, hash), hash, entry, WAY_NEW_MAX)) {
        if (!divide(index, hash)) {
            return false;
        }
    }
    index->count++;
    return true;
}

void kv_index_replace(struct kv_index *index,
                      uint64_t hash,
                      const struct kv_entry *from,
                      struct kv_entry *to)
{
    ASSERT_SLOW(bytes_equal(kv_entry_key(from), kv_entry_key(to)));

    struct found found = part_find(kv_part_of(index, hash), hash, from);
    atomic_store_explicit(&found.bucket->places[found.at], place_of(hash, to, found.way),
                          memory_order_release);
}

void kv_index_remove(struct kv_index *index, uint64_t hash, const struct kv_entry *entry)
{
    ASSERT(index->count > 0);

    struct kv_bucket *part = kv_part_of(index, hash);
    struct found found = part_find(part, hash, entry);
    uint64_t tags = atomic_load_explicit(&found.bucket->tags, memory_order_relaxed);
    tags &= ~(UINT64_C(255) << (8 * found.at));
    atomic_store_explicit(&found.bucket->tags, tags, memory_order_release);
    for (uint64_t passed = 0; passed < found.way; passed++) {
        struct kv_bucket *full = &part[(hash + passed) % KV_BUCKETS];
        tags = atomic_load_explicit(&full->tags, memory_order_relaxed);
        ASSERT(tags >> KV_PASSED_SHIFT > 0);
        atomic_store_explicit(&full->tags, tags - PASSED_ONE, memory_order_release);
    }
    index->count--;
}

/* -- Iteration -- */

/* Return the subtable for the hash prefix @first, and lower *@end to the end of that subtable's
 * prefix range. A concurrent split can make the range too short, but never too long. */
static const struct kv_bucket *part_from(const struct kv_index *index,
                                         uint32_t first,
                                         uint32_t *end)
{
    ASSERT(first < *end);
    const struct kv_directory *directory =
        atomic_load_explicit(&index->directory, memory_order_acquire);
    uint32_t shift = directory->shift - KV_HASH_SHIFT;
    uint32_t number = first >> shift;
    const struct kv_bucket *part =
        atomic_load_explicit(&directory->parts[number], memory_order_acquire);
    do {
        number++;
    } while (number < directory->count && number << shift < *end &&
             atomic_load_explicit(&directory->parts[number], memory_order_acquire) == part);
    *end = number << shift < *end ? number << shift : *end;
    return part;
}

/* Collect the entries of @bucket that have probe distance @way and a hash prefix from @walk->at up
 * to @end. The prefix check is needed because a subtable that has just been split also contains
 * other prefixes. */
static size_t entries_in(const struct kv_bucket *bucket,
                         uint64_t way,
                         const struct kv_walk *walk,
                         uint32_t end,
                         struct kv_entry **ret_entries)
{
    size_t count = 0;
    uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_acquire);
    for (uint64_t used = tags & KV_TAGS_HIGH; used != 0; used &= used - 1) {
        uint64_t place =
            atomic_load_explicit(&bucket->places[kv_first_match(used)], memory_order_acquire);
        uint64_t prefix = place >> KV_HASH_SHIFT;
        if ((place & KV_WAY_MASK) == way && prefix >= walk->at && prefix < end) {
            ret_entries[count++] = kv_place_entry(place);
        }
    }
    return count;
}

/* Collect the entries of @part whose home bucket is the iterator's current one. */
static size_t entries_of(const struct kv_bucket *part,
                         const struct kv_walk *walk,
                         uint32_t end,
                         struct kv_entry **ret_entries)
{
    ASSERT(walk->home < KV_BUCKETS);
    size_t count = 0;
    bool goes_on = true;
    for (uint64_t way = 0; way <= KV_WAY_MAX && goes_on; way++) {
        const struct kv_bucket *bucket = &part[(walk->home + way) % KV_BUCKETS];
        goes_on = atomic_load_explicit(&bucket->tags, memory_order_acquire) >> KV_PASSED_SHIFT != 0;
        count += entries_in(bucket, way, walk, end, ret_entries + count);
    }
    ASSERT(count <= KV_WALK_MAX);
    return count;
}

size_t kv_index_walk(const struct kv_index *index,
                     struct kv_walk *walk,
                     struct kv_entry **ret_entries)
{
    ASSERT(!walk->is_over);
    if (walk->end == 0 || walk->home == KV_BUCKETS) { /* Move on to the next subtable. */
        *walk = (struct kv_walk){.first = walk->end, .end = KV_WALK_END, .at = walk->end};
        (void)part_from(index, walk->first, &walk->end);
    }
    uint32_t end = walk->end;
    const struct kv_bucket *part = part_from(index, walk->at, &end);
    size_t count = entries_of(part, walk, end, ret_entries);
    walk->at = end;
    if (end == walk->end || MUTANT(kv_walks_one_half)) {
        walk->at = walk->first;
        walk->home++;
    }
    walk->is_over = walk->home == KV_BUCKETS && walk->end == KV_WALK_END;
    return count;
}
