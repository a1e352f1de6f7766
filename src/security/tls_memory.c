/* SPDX-License-Identifier: Apache-2.0 */
#include "security/tls_memory.h"

#include <malloc.h>
#include <openssl/crypto.h>
#include <stdlib.h>

#include "base/assert.h"

/* OpenSSL passes no context to its allocator, so this state is global. */
static struct {
    tls_memory_fn *_Atomic on_change;
    void *ctx;
} watcher;

static thread_local struct {
    bool is_active;
    int64_t bytes;
} thread_sum;

static void count_change(int64_t bytes)
{
    tls_memory_fn *on_change = watcher.on_change;

    if (thread_sum.is_active) {
        thread_sum.bytes += bytes;
    } else if (on_change && bytes != 0) {
        on_change(watcher.ctx, bytes);
    }
}

/* Return the size of @block, which may be NULL, with the C library's header. */
static int64_t block_bytes(void *block)
{
    return block ? (int64_t)(malloc_usable_size(block) + sizeof(size_t)) : 0;
}

static void counted_free(void *block, const char *, int)
{
    count_change(-block_bytes(block));
    free(block);
}

static void *counted_realloc(void *block, size_t bytes, const char *file, int line)
{
    if (block && bytes == 0) {
        counted_free(block, file, line);
        return nullptr;
    }
    int64_t before = block_bytes(block);
    void *resized = realloc(block, bytes);
    if (resized) {
        count_change(block_bytes(resized) - before);
    }
    return resized;
}

static void *counted_malloc(size_t bytes, const char *file, int line)
{
    return counted_realloc(nullptr, bytes, file, line);
}

bool tls_memory_watch(tls_memory_fn *on_change, void *ctx)
{
    watcher.ctx = ctx;
    watcher.on_change = on_change;
    return CRYPTO_set_mem_functions(counted_malloc, counted_realloc, counted_free) == 1;
}

void tls_memory_unwatch(void)
{
    watcher.on_change = (tls_memory_fn *)nullptr;
}

void tls_memory_begin(void)
{
    ASSERT(!thread_sum.is_active);

    thread_sum.is_active = true;
    thread_sum.bytes = 0;
}

int64_t tls_memory_end(void)
{
    thread_sum.is_active = false;
    count_change(thread_sum.bytes);
    return thread_sum.bytes;
}
