/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A value with n + 8 significant bits maps to bucket 128 * n + (value >> n).
 */
#include "base/histogram.h"

#include <string.h>

#include "base/assert.h"

/* A percentile's rank is reduced by this fraction to cancel floating-point error. */
#define ROUNDING 1e-15

enum { SUB_BITS = 7, EXACT_BITS = SUB_BITS + 1, VALUE_BITS = 64 };

static_assert(HISTOGRAM_SUB_BUCKETS == 1 << SUB_BITS, "the shift gives the sub-bucket");
static_assert(HISTOGRAM_VALUE_MAX < UINT64_C(1) << 42, "the largest value has a bucket");

static unsigned shift_of(uint64_t value)
{
    unsigned bits = VALUE_BITS - (unsigned)__builtin_clzll(value | 1U);
    return bits > EXACT_BITS ? bits - EXACT_BITS : 0;
}

static size_t index_of(uint64_t value)
{
    ASSERT(value <= HISTOGRAM_VALUE_MAX);

    unsigned shift = shift_of(value);
    size_t index = (size_t)shift * HISTOGRAM_SUB_BUCKETS + (size_t)(value >> shift);
    ASSERT(index < HISTOGRAM_BUCKETS);
    return index;
}

static uint64_t bucket_lower_bound(size_t index)
{
    ASSERT(index <= HISTOGRAM_BUCKETS);

    if (index < 2 * HISTOGRAM_SUB_BUCKETS) {
        return index;
    }
    size_t shift = index / HISTOGRAM_SUB_BUCKETS - 1;
    return (index - shift * HISTOGRAM_SUB_BUCKETS) << shift;
}

void histogram_clear(struct histogram *histogram)
{
    memset(histogram, 0, sizeof *histogram);
}

void histogram_record(struct histogram *histogram, uint64_t value, uint64_t times)
{
    ASSERT(times > 0);

    if (value > HISTOGRAM_VALUE_MAX) {
        value = HISTOGRAM_VALUE_MAX;
        histogram->too_large += times;
    }
    if (histogram->count == 0 || value < histogram->min) {
        histogram->min = value;
    }
    histogram->max = MAX(value, histogram->max);
    histogram->count += times;
    histogram->sum += value * times;
    histogram->buckets[index_of(value)] += times;
}

void histogram_merge(struct histogram *histogram, const struct histogram *other)
{
    ASSERT(histogram != other);

    if (other->count == 0) {
        return;
    }
    if (histogram->count == 0 || other->min < histogram->min) {
        histogram->min = other->min;
    }
    histogram->max = MAX(other->max, histogram->max);
    histogram->count += other->count;
    histogram->sum += other->sum;
    histogram->too_large += other->too_large;
    for (size_t index = 0; index < HISTOGRAM_BUCKETS; index++) {
        histogram->buckets[index] += other->buckets[index];
    }
}

uint64_t histogram_percentile(const struct histogram *histogram, double percent)
{
    ASSERT(percent >= 0.0);
    ASSERT(percent <= 100.0);

    /* Nearest-rank method, 1-based. Ignore fractions caused only by rounding (99.9% of 1,000). */
    double rank_exact = percent / 100.0 * (double)histogram->count * (1.0 - ROUNDING);
    uint64_t rank = (uint64_t)rank_exact + 1;
    rank = MIN(rank, histogram->count);
    uint64_t seen = 0;
    for (size_t index = 0; index < HISTOGRAM_BUCKETS; index++) {
        seen += histogram->buckets[index];
        if (seen >= rank) {
            uint64_t value = bucket_lower_bound(index + 1) - 1;
            return MIN(value, histogram->max); /* HIS-1 */
        }
    }
    return histogram->max;
}

double histogram_mean(const struct histogram *histogram)
{
    ASSERT(histogram->sum >= histogram->max);

    return histogram->count == 0 ? 0.0 : (double)histogram->sum / (double)histogram->count;
}

bool histogram_next(const struct histogram *histogram,
                    size_t *cursor,
                    struct histogram_bucket *ret_bucket)
{
    size_t index = *cursor;
    while (index < HISTOGRAM_BUCKETS && histogram->buckets[index] == 0) {
        index++;
    }
    *cursor = index + 1;
    if (index >= HISTOGRAM_BUCKETS) {
        return false;
    }
    *ret_bucket = (struct histogram_bucket){.first = bucket_lower_bound(index),
                                            .last = bucket_lower_bound(index + 1) - 1,
                                            .count = histogram->buckets[index]};
    return true;
}
