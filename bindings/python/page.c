/* SPDX-License-Identifier: Apache-2.0 */
#include "page.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A page is full once it has this size. A larger buffer is not kept for the next page. */
enum { PAGE_BYTES = 64 * 1024 };

struct page *page_create(void)
{
    return calloc(1, sizeof(struct page));
}

void page_free(struct page *page)
{
    free(page->data);
    free(page);
}

static void page_clear(struct page *page)
{
    if (page->capacity > (size_t)4 * PAGE_BYTES) {
        free(page->data);
        page->data = NULL;
        page->capacity = 0;
    }
    page->bytes = 0;
    page->count = 0;
}

static enum pyr_err page_add(struct page *page, const struct pyr_kv_entry *entry)
{
    size_t key_end = page->bytes + entry->key_bytes;
    size_t value_end = key_end + entry->value_bytes;

    if (!page->data || value_end > page->capacity) {
        size_t capacity = value_end + PAGE_BYTES;
        char *data = realloc(page->data, capacity);
        if (!data) {
            (void)snprintf(page->error.message, sizeof page->error.message,
                           "out of memory for a value of %zu bytes", entry->value_bytes);
            return PYR_ERR_NO_MEMORY;
        }
        page->data = data;
        page->capacity = capacity;
    }
    memcpy(page->data + page->bytes, entry->key, entry->key_bytes);
    memcpy(page->data + key_end, entry->value, entry->value_bytes);
    page->bytes = value_end;
    page->key_ends[page->count] = key_end;
    page->value_ends[page->count] = value_end;
    page->versions[page->count++] = entry->version;
    return PYR_OK;
}

int page_get(struct page *page, struct pyr_kv *kv, const char *key, size_t key_bytes)
{
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_entry entry;

    page_clear(page);
    enum pyr_err err = pyr_kv_reader_open(kv, &reader, &page->error);
    if (err == PYR_OK) {
        err = pyr_kv_get(reader, key, key_bytes, &entry, &page->error);
    }
    if (err == PYR_OK) {
        entry.key_bytes = 0;
        err = page_add(page, &entry);
    }
    pyr_kv_reader_close(reader);
    return (int)err;
}

int page_scan(struct page *page, struct pyr_kv_reader *reader, size_t count_max)
{
    struct pyr_kv_entry entry;
    enum pyr_err err = PYR_OK;

    page_clear(page);
    while (err == PYR_OK && page->count < count_max && page->count < PAGE_ENTRIES_MAX &&
           page->bytes < PAGE_BYTES && pyr_kv_next(reader, &entry)) {
        err = page_add(page, &entry);
    }
    if (err == PYR_OK && page->count == 0) {
        err = pyr_kv_scan_error(reader, &page->error);
    }
    return (int)err;
}
