/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A log-linear latency histogram, like HdrHistogram, with at most 0.8% error.
 *
 * Values below 256 are exact. Above that, each power of two is split into 128 buckets. A percentile
 * reports the upper bound of its bucket. Values above HISTOGRAM_VALUE_MAX are clamped and also
 * counted separately.
 *
 * Invariants:
 *   HIS-1  A reported percentile is at least the true one and at most 1/128 above it.
 *   HIS-2  Merging histograms equals recording all their values in one.
 *
 * Not thread-safe: use one histogram (37 KiB) per thread and merge them to report.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* Buckets per power of two; the maximum error is the inverse, 0.78%. */
#define HISTOGRAM_SUB_BUCKETS ((size_t)128)

/* One hour in nanoseconds. */
#define HISTOGRAM_VALUE_MAX UINT64_C(3600000000000)

/* Enough buckets for values below 2^42, which includes HISTOGRAM_VALUE_MAX. */
#define HISTOGRAM_BUCKETS ((42 - 8 + 2) * HISTOGRAM_SUB_BUCKETS)

/* Zero-initialize for an empty histogram. */
struct histogram {
    uint64_t count;     /* Values recorded. */
    uint64_t sum;       /* Sum of the values, after clamping. */
    uint64_t too_large; /* Values above HISTOGRAM_VALUE_MAX. */
    uint64_t min;       /* Exact; 0 if empty. */
    uint64_t max;       /* Exact; 0 if empty. */
    uint64_t buckets[HISTOGRAM_BUCKETS];
};

/* A histogram bucket: `count` values fell between `first` and `last`, inclusive. */
struct histogram_bucket {
    uint64_t first;
    uint64_t last;
    uint64_t count;
};

/** Remove all values. */
void histogram_clear(struct histogram *histogram);

/** Record @times occurrences of @value. */
void histogram_record(struct histogram *histogram, uint64_t value, uint64_t times);

/** Add all values of @other to @histogram. */
void histogram_merge(struct histogram *histogram, const struct histogram *other);

/** Return the percentile @percent (0 to 100), or 0 if the histogram is empty. */
uint64_t histogram_percentile(const struct histogram *histogram, double percent);

/** Return the mean of the values, 0 if there are none. */
double histogram_mean(const struct histogram *histogram);

/** Get the next non-empty bucket in ascending order. Initialize *@cursor to 0. Returns false at the
 * end. */
bool histogram_next(const struct histogram *histogram,
                    size_t *cursor,
                    struct histogram_bucket *ret_bucket);
