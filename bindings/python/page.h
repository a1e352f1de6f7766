/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A page is a copy of some of a table's entries. Each call from Python into C costs as much as a
 * lookup, so one call fills a whole page, and Python then reads it without further calls.
 */
#pragma once

#include <pyralog/kv.h>

enum { PAGE_ENTRIES_MAX = 256 };

struct page {
    char *data; /* The key and then the value of each entry. */
    size_t bytes;
    size_t capacity;
    size_t count;
    size_t key_ends[PAGE_ENTRIES_MAX]; /* Positions in `data`. */
    size_t value_ends[PAGE_ENTRIES_MAX];
    int64_t versions[PAGE_ENTRIES_MAX];
    struct pyr_error error;
};

/** Look up @key in @kv. If it exists, @page gets one entry, whose key is empty. Returns the error
 * of pyr_kv_get. */
int page_get(struct page *page, struct pyr_kv *kv, const char *key, size_t key_bytes);

/** Fill @page with up to @count_max further entries of the scan of @reader. It stays empty only at
 * the end of the scan, and the result is then that of pyr_kv_scan_error. */
int page_scan(struct page *page, struct pyr_kv_reader *reader, size_t count_max);

/** Return a new page, or NULL. */
struct page *page_create(void);

/** Free @page. */
void page_free(struct page *page);
