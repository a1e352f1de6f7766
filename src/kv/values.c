/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Entries with a cached value live in pages (kv/cache_pages.h). When memory runs low, the writer
 * empties the oldest page. If overwrites have left enough holes in the pages, moving the entries to
 * the newest page frees memory, and nothing is evicted. Otherwise the least frequently read quarter
 * of the entries is evicted and the rest is moved.
 *
 * An entry's `uses` byte holds its frequency (4 bits) and the period in which that was last updated
 * (4 bits). A frequency is halved for each period since then, so aging needs no pass over the keys.
 */
#include "kv/values.h"

#include <inttypes.h>

#include "base/endian.h"
#include "kv/internal.h"
#include "kv/replay.h"

enum {
    FREQUENCY_BITS = 4,
    /* Read frequencies age, as in TinyLFU, after this many misses per cached value. */
    MISSES_PER_PERIOD = 4,
    VICTIM_SCALE = 64, /* Fixed-point scale of victim_frequency. */
    /* victim_frequency settles where eviction keeps this many values for each one it evicts. */
    KEPT_PER_EVICTED = 3,
    /* Stop caching new values once unpruned versions take 1/BACKLOG_SHARE of the cache. */
    BACKLOG_SHARE = 8,
    /* One key can make a secondary index start a slab in several size classes at once. */
    UNITS_PER_INDEX = 4,
    /* Bytes of pages that the writer may examine per byte that it has allocated. */
    SCAN_FACTOR = 16,
    SCAN_BYTES_MIN = 16 * 1024,
    SHRINK_SCAN_BYTES = 1024 * 1024,
    PAGE_BYTES_MAX = 256 * 1024,
};

bool kv_values_init(struct kv_table *table)
{
    size_t *page_bytes = &table->pages.page_bytes;
    *page_bytes = *page_bytes > PAGE_BYTES_MAX ? PAGE_BYTES_MAX : KV_UNIT_BYTES;
    table->values = io_alloc(table->io, sizeof *table->values, alignof(struct kv_values));
    return table->values;
}

enum pyr_err kv_values_extract(struct io *io,
                               struct bytes batches,
                               int64_t internal_count,
                               const struct kv_value_read *reads,
                               size_t *count,
                               struct pyr_error *reterr)
{
    struct batch_header header;
    if (batch_header_read(batches, &header, nullptr) == PYR_OK) {
        batches.count = header.bytes;
    }
    struct kv_replay replay;
    struct record_view record;
    size_t done = 0;
    kv_replay_begin(&replay, io, batches, reads->version + internal_count);
    replay.is_verified = true;
    while (done < *count && kv_replay_next(&replay, &record)) {
        while (done < *count && record.offset == reads[done].version + internal_count &&
               record.value.count == reads[done].value.count &&
               bytes_equal(record.key, reads[done].key)) {
            memcpy(reads[done++].value.data, record.value.data, record.value.count);
        }
    }
    int64_t offset_end = 0;
    enum pyr_err err = kv_replay_end(&replay, &offset_end, reterr);
    if (err == PYR_OK && done == 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "the value with version %" PRId64 " is no longer in the log",
                       reads->version);
    }
    *count = done;
    return err;
}

/* -- Summaries -- */

uint32_t kv_values_add_field(struct kv_table *table, const struct kv_field *field)
{
    struct kv_values *values = table->values;
    if (!values) {
        return 0;
    }
    ASSERT(table->index.count == 0);
    ASSERT(values->field_count < KV_FIELDS_MAX);
    values->fields[values->field_count] = *field;
    return values->field_count++;
}

uint32_t kv_values_fingerprint(const struct kv_table *table)
{
    uint64_t hash = 0;
    for (uint32_t index = 0; table->values && index < table->values->field_count; index++) {
        const struct kv_field *field = &table->values->fields[index];
        const uint64_t revision = 1; /* Of the encoding in kv_field_index_key. */
        const uint64_t numbers[] = {field->kind, field->first, field->bytes, revision};
        hash = checksum_hash64(hash, (struct bytes){(const uint8_t *)numbers, sizeof numbers});
        hash = checksum_hash64(hash, field->path);
    }
    return table->values ? (uint32_t)hash | 1 : 0;
}

/* Return @change with its value replaced by a summary, which is valid until the next call. */
static struct kv_change summarize(struct kv_values *values, struct kv_change change)
{
    ASSERT(values);
    uint8_t *at = values->summary + sizeof(uint32_t);
    put_le32(values->summary, (uint32_t)change.value.count);
    for (uint32_t index = 0; index < values->field_count; index++) {
        size_t bytes =
            kv_field_index_key(&values->fields[index], change.value, at + sizeof(uint16_t));
        put_le16(at, (uint16_t)bytes);
        at += sizeof(uint16_t) + bytes;
    }
    change.value = (struct bytes){values->summary, (size_t)(at - values->summary)};
    change.is_on_disk = true;
    return change;
}

struct bytes kv_values_field(struct bytes summary, uint32_t number)
{
    const uint8_t *at = summary.data + sizeof(uint32_t);
    for (uint32_t index = 0; index < number; index++) {
        at += sizeof(uint16_t) + get_le16(at);
    }
    return (struct bytes){at + sizeof(uint16_t), get_le16(at)};
}

bool kv_values_is_summary(const struct kv_table *table, struct bytes summary)
{
    size_t at = sizeof(uint32_t);
    for (uint32_t index = 0; table->values && index < table->values->field_count; index++) {
        if (at + sizeof(uint16_t) > summary.count ||
            get_le16(summary.data + at) > KV_FIELD_BYTES_MAX) {
            return false;
        }
        at += sizeof(uint16_t) + get_le16(summary.data + at);
    }
    return table->values && at == summary.count &&
           get_le32(summary.data) > KV_VALUE_BYTES_RESIDENT &&
           get_le32(summary.data) <= BATCH_BYTES_MAX;
}

/* -- Frequencies -- */

uint8_t kv_values_frequency(const struct kv_table *table, const struct kv_entry *entry)
{
    if (!table->values || !entry || !entry->has_uses) {
        return 0;
    }
    uint32_t uses = atomic_load_explicit(kv_entry_uses(entry), memory_order_relaxed);
    uint32_t period = atomic_load_explicit(&table->period, memory_order_relaxed);
    uint32_t age = (period - (uses >> FREQUENCY_BITS)) & KV_FREQUENCY_MAX;
    return (uint8_t)((uses & KV_FREQUENCY_MAX) >> age);
}

void kv_values_set_frequency(const struct kv_table *table,
                             const struct kv_entry *entry,
                             uint32_t frequency)
{
    uint32_t period = atomic_load_explicit(&table->period, memory_order_relaxed);
    uint8_t uses = (uint8_t)(period << FREQUENCY_BITS | MIN(frequency, KV_FREQUENCY_MAX));
    /* Readers of a hot key must not write to its cache line. A race may lose an increment. */
    if (atomic_load_explicit(kv_entry_uses(entry), memory_order_relaxed) != uses) {
        atomic_store_explicit(kv_entry_uses(entry), uses, memory_order_relaxed);
    }
}

/* -- Admission -- */

/* Return the memory that eviction keeps free, for the keys that arrive until it next runs. */
static uint64_t margin_bytes(const struct kv_table *table)
{
    return table->pages.bytes_target / KV_PAGES_SHARE + 2 * table->pages.page_bytes +
           (uint64_t)table->values->field_count * UNITS_PER_INDEX * KV_UNIT_BYTES;
}

static uint64_t free_bytes(const struct kv_table *table)
{
    uint64_t held = table->pool.bytes + table->pool.bytes_children - table->pages.spare_bytes;
    return held < table->pages.bytes_target ? table->pages.bytes_target - held : 0;
}

/* Return whether less than a fifth of the pages is holes, so that freeing memory takes eviction. */
static bool is_dense(const struct kv_pages *pages)
{
    return 5 * pages->live_bytes >= 4 * pages->filled_bytes;
}

/* Return whether to cache @bytes for a key that is read with @frequency. */
static bool should_admit(const struct kv_table *table, size_t bytes, uint8_t frequency)
{
    uint64_t margin = margin_bytes(table);
    if (bytes > margin / 2 || free_bytes(table) < margin / 2) {
        return false;
    }
    bool is_full = free_bytes(table) < margin + 2 * table->pages.page_bytes;
    return !is_full || !is_dense(&table->pages) ||
           frequency > table->values->victim_frequency / VICTIM_SCALE;
}

struct kv_entry *kv_values_make_entry(struct kv_table *table,
                                      const struct kv_change *change,
                                      struct kv_entry *older)
{
    struct kv_change wanted = *change;
    wanted.frequency = older ? kv_values_frequency(table, older) : change->frequency;
    /* A value that replaces a cached one displaces no other key. */
    uint8_t rank = older && older->has_uses && !older->is_on_disk ? UINT8_MAX : wanted.frequency;
    struct kv_entry *entry = nullptr;
    size_t bytes = wanted.key.count + wanted.value.count;
    /* Entries that are staged or in the prune queue cannot be evicted. A large write makes many of
     * the former, and a pinned reader of the latter. */
    uint64_t backlog_count = (uint64_t)table->staged + table->prune_queue.count;
    bool is_backlogged = backlog_count * bytes > table->pages.bytes_target / BACKLOG_SHARE;
    if (!wanted.is_on_disk && !is_backlogged && should_admit(table, bytes, rank)) {
        entry = kv_table_make_entry(table, &wanted, older, false);
    }
    if (!entry) { /* KV-30 */
        wanted = wanted.is_on_disk ? wanted : summarize(table->values, wanted);
        entry = kv_table_make_entry(table, &wanted, older, false);
    }
    return entry;
}

/* Return whether @entry may be replaced: it is visible, and neither a link to an older version nor
 * the prune queue would be left dangling. */
static bool is_replaceable(const struct kv_table *table, const struct kv_entry *entry)
{
    return kv_entry_version(entry) < kv_table_visible_end(table) &&
           kv_table_is_movable(table, entry);
}

/* Replace @entry with one of the same version that holds @value, or only its summary if
 * @is_on_disk. @newer is the key's next version, or NULL. Returns false if out of memory. */
static bool replace_entry(struct kv_table *table,
                          struct kv_entry *newer,
                          struct kv_entry *entry,
                          struct bytes value,
                          bool is_on_disk)
{
    struct kv_change change = {.key = kv_entry_key(entry),
                               .value = value,
                               .expiry_ms = entry->has_expiry ? kv_entry_expiry_ms(entry) : 0,
                               .frequency = kv_values_frequency(table, entry),
                               .has_offset = entry->has_offset,
                               .offset = kv_entry_offset(entry)};
    change = is_on_disk ? summarize(table->values, change) : change;
    /* The copy keeps an empty link, which tells a slow reader that there were older versions. */
    struct kv_entry *copy =
        kv_epochs_reserve(&table->epochs, 1 + KV_RETIRED_PER_CHANGE)
            ? kv_table_make_entry(table, &change, entry->has_older ? entry : nullptr, is_on_disk)
            : nullptr;
    if (!copy) {
        return false;
    }
    if (copy->has_older) {
        atomic_init(kv_entry_older_link(copy), nullptr);
    }
    atomic_init(&copy->version, kv_entry_version(entry));
    if (newer) {
        atomic_store_explicit(kv_entry_older_link(newer), copy, memory_order_release);
    } else {
        kv_table_replace(table, kv_hash(table->seed, change.key), entry, copy);
    }
    kv_table_retire(table, entry);
    return true;
}

void kv_values_admit(struct kv_table *table, struct bytes key, int64_t version, struct bytes value)
{
    struct kv_values *values = table->values;
    if (++values->period_misses > MISSES_PER_PERIOD * values->cached + KV_BUCKETS) {
        values->period_misses = 0;
        values->victim_frequency /= 2;
        atomic_fetch_add_explicit(&table->period, 1, memory_order_relaxed);
    }
    struct kv_entry *entry = bytes_unconst(kv_table_newest(table, key));
    if (entry && entry->is_on_disk && kv_entry_offset(entry) == version &&
        is_replaceable(table, entry) &&
        should_admit(table, key.count + value.count, kv_values_frequency(table, entry))) {
        values->admitted += replace_entry(table, nullptr, entry, value, false);
    }
    kv_epochs_collect(&table->epochs, false);
    kv_values_make_space(table, 0);
}

/* -- Eviction -- */

/* Return whether to evict @entry. Each decision nudges victim_frequency, which settles where a
 * quarter of the entries are evicted. */
static bool is_victim(const struct kv_table *table, const struct kv_entry *entry)
{
    uint32_t *victim = &table->values->victim_frequency;
    if (kv_values_frequency(table, entry) > *victim / VICTIM_SCALE) {
        (*victim)++;
        return false;
    }
    *victim -= MIN(*victim, KEPT_PER_EVICTED);
    return true;
}

/* Move @entry or evict its value, so that the oldest memory page, which holds it, can be freed. */
static void move_or_evict(struct kv_table *table, struct kv_entry *entry, bool may_evict)
{
    struct kv_entry *newer = nullptr;
    struct kv_entry *at = bytes_unconst(kv_table_newest(table, kv_entry_key(entry)));
    for (; at && at != entry; at = kv_entry_previous(at)) {
        newer = at;
    }
    if (!at || !is_replaceable(table, entry)) {
        return; /* The entry has been pruned, or has to wait for the next pass. */
    }
    bool is_kept = !may_evict || !is_victim(table, entry);
    if (!(is_kept && replace_entry(table, newer, entry, kv_entry_value(entry), false)) &&
        replace_entry(table, newer, entry, kv_entry_value(entry), true)) {
        table->evicted++;
        usage_add(&usage_local(table->io)->caches[USAGE_CACHE_TABLE].evictions, 1);
    }
}

void kv_values_make_space(struct kv_table *table, uint64_t bytes)
{
    struct kv_values *values = table->values;
    if (!values) {
        return;
    }
    struct kv_pages *pages = &table->pages;
    uint64_t wanted = margin_bytes(table) + bytes;
    /* Bounding the work spreads it over many writes, so that none of them stalls. */
    uint64_t scan_bytes = SCAN_BYTES_MIN + SCAN_FACTOR * (values->allocated_bytes + bytes);
    if (free_bytes(table) < wanted) {
        kv_epochs_collect(&table->epochs, true);
    }
    /* Entries that only wait for readers to release them count as free. Otherwise one slow reader
     * would cause the eviction of every value. */
    for (uint64_t scanned = 0;
         scanned < scan_bytes && pages->count > 0 &&
         free_bytes(table) + pages->live_bytes - values->cached_bytes < wanted;) {
        bool may_evict = is_dense(pages);
        struct kv_entry *entry =
            !may_evict && kv_pages_skip_dense(pages) ? nullptr : kv_pages_scan_next(pages);
        scanned += entry ? kv_entry_bytes(entry) : sizeof *entry;
        if (entry) {
            move_or_evict(table, entry, may_evict);
        } else if (pages->live_bytes > values->cached_bytes) {
            kv_epochs_collect(&table->epochs, true);
        }
    }
    values->allocated_bytes = 0;
}

bool kv_values_shrink(struct kv_table *table)
{
    uint64_t count = table->pages.count;
    uint64_t evicted = table->evicted;
    uint64_t held = table->pool.bytes + table->pool.bytes_children;
    uint64_t bytes_max = table->pool.bytes_max;
    if (held <= table->pages.bytes_target) {
        return false;
    }
    table->values->allocated_bytes += SHRINK_SCAN_BYTES / SCAN_FACTOR;
    /* Evicting a value allocates its summary first, which the lowered limit would forbid. */
    table->pool.bytes_max = MAX(held, bytes_max);
    kv_values_make_space(table, 0);
    table->pool.bytes_max = bytes_max;
    kv_epochs_collect(&table->epochs, true);
    kv_pages_trim(&table->pages);
    return table->pages.count < count || table->evicted > evicted;
}
