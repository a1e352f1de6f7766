/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the counters of memory, waits and file I/O. Covers io/usage.c, io/memory.c and io/mutex.c.
 */
#include <sched.h>
#include <stdio.h>

#include "io/mailbox.h"
#include "io/mutex.h"
#include "lib/case.h"

static struct usage usage;

static struct io *create(void)
{
    struct io *io = nullptr;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    return io;
}

static const struct usage_memory *memory_of(struct io *io, const char *name)
{
    size_t index = 0;
    while (strcmp(memory_part_name(index), name) != 0) {
        index++;
    }
    usage_read(io, &usage);
    return &usage.memory[index];
}

TEST(usage, charges_memory_to_the_subsystem_that_allocated_it)
{
    struct io *io = create();
    void *small = io_alloc_for(io, 100, 8, true, "../src/wal/open.c");
    void *large = io_alloc_for(io, IO_LARGE_PAGE_BYTES, IO_LARGE_PAGE_BYTES, false, "src/wal/x.c");
    void *chunk = io_alloc_for(io, 4096, 4096, true, "src/partition/cache/cache.c");
    memset(large, 0xff, IO_LARGE_PAGE_BYTES);
    io_free(io, large);

    const struct usage_memory *wal = memory_of(io, "wal");
    CHECK_INT(wal->allocated_bytes - wal->freed_bytes, 100);
    CHECK_INT(wal->peak_bytes, IO_LARGE_PAGE_BYTES + 100);
    CHECK_INT(wal->allocations, 2);
    CHECK_INT(memory_of(io, "write_cache")->allocated_bytes, 4096);
    CHECK_INT(memory_of(io, "partition")->allocated_bytes, 0);
    CHECK(!io_alloc(io, SIZE_MAX - 1, 1));
    io_free(io, small);
    io_free(io, chunk);
    io_destroy(io);
}

TEST(usage, adds_up_the_counters_of_all_cores)
{
    struct io *io = create();
    cpu_set_t allowed;
    void *memory = nullptr;
    uint64_t count = 0;
    CHECK_INT(sched_getaffinity(0, sizeof allowed, &allowed), 0);
    for (size_t core = 0; core < USAGE_CORES_MAX; core++) {
        cpu_set_t one;
        CPU_ZERO(&one);
        CPU_SET(core, &one);
        if (sched_setaffinity(0, sizeof one, &one) == 0) {
            io_free(io, memory); /* Another core allocated it. */
            memory = io_alloc_for(io, 1 << 20, 8, false, "src/partition/cache/cache.c");
            CHECK_INT(usage_local(io)->memory[MEMORY_PART_WRITE_CACHE].allocations, 1);
            count++;
        }
    }
    CHECK_INT(sched_setaffinity(0, sizeof allowed, &allowed), 0);
    io_free(io, memory);
    CHECK_INT(memory_of(io, "write_cache")->freed_bytes, count << 20);
    CHECK_INT(memory_of(io, "write_cache")->peak_bytes, 1 << 20);
    io_destroy(io);
}

static void *wait_for_lock(void *mutex)
{
    io_mutex_lock(mutex);
    io_mutex_unlock(mutex);
    return nullptr;
}

TEST(usage, times_only_contended_acquisitions)
{
    struct io *io = create();
    struct io_mutex mutex;
    pthread_t thread;
    io_mutex_init(&mutex, io, USAGE_SITE_TABLE);
    wait_for_lock(&mutex);

    io_mutex_lock_as(&mutex, "holder");
    CHECK_INT(pthread_create(&thread, nullptr, wait_for_lock, &mutex), 0);
    while (usage_of(io)->shared.sites[USAGE_SITE_TABLE].started == 0) {
        (void)sched_yield();
    }
    io_mutex_unlock(&mutex);
    CHECK_INT(pthread_join(thread, nullptr), 0);

    const struct usage_waits *site = &usage.sites[USAGE_SITE_TABLE];
    usage_read(io, &usage);
    CHECK_INT(site->acquisitions, 3);
    io_mutex_deinit(&mutex);
    usage_read(io, &usage);
    CHECK_INT(site->acquisitions, 3);
    CHECK_INT(usage_timing_count(&site->wait), 1);
    CHECK(site->wait.max_ns > 0 && site->wait.max_ns == site->wait.total_ns);
    size_t edges = 0;
    for (size_t index = 0; index < USAGE_EDGES_MAX; index++) {
        const struct usage_edge *edge = &usage_of(io)->edges[index];
        edges += edge->is_ready && strcmp(edge->waiter, "wait_for_lock") == 0 &&
                 strcmp(edge->holder, "holder") == 0 && edge->waits == 1;
    }
    CHECK_INT(edges, 1);
    io_destroy(io);
}

static void receive(struct io_mailbox *, void *)
{
}

TEST(usage, times_the_oldest_item_of_a_mailbox)
{
    struct io *io = create();
    struct io_loop *loop = nullptr;
    struct io_mailbox mailbox;
    CHECK_INT(io_loop_create(io, &(struct io_loop_options){.ops_max = 1}, &loop), 0);
    CHECK_INT(io_mailbox_init(&mailbox, loop, 8, receive, nullptr), 0);
    CHECK(io_mailbox_post(&mailbox, io));
    uint64_t until_ns = io_now_mono_ns(io) + 1000000;
    while (io_now_mono_ns(io) < until_ns) {
    }
    CHECK(io_mailbox_post(&mailbox, io));
    CHECK_INT(io_loop_dispatch(loop), 2);

    usage_read(io, &usage);
    CHECK_INT(usage.sites[USAGE_SITE_MAILBOX].acquisitions, 2);
    CHECK_INT(usage_timing_count(&usage.sites[USAGE_SITE_MAILBOX].wait), 1);
    CHECK(usage.sites[USAGE_SITE_MAILBOX].wait.max_ns >= 1000000);
    io_mailbox_deinit(&mailbox);
    io_loop_destroy(loop);
    io_destroy(io);
}

TEST(usage, counts_io_by_kind_of_file_and_operation)
{
    struct io *io = create();
    struct io_file *file = nullptr;
    char path[1024];
    uint8_t data[16];
    size_t count = 0;
    (void)snprintf(path, sizeof path, "%s/00000001.wal", case_dir());
    CHECK_INT(io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file), 0);
    CHECK_INT(io_write_at(io, file, bytes_of_text("abc"), 0, false, &count), 0);
    CHECK_INT(io_write_at(io, file, bytes_of_text("de"), 3, true, &count), 0);
    CHECK(io_read_at(io, file, (struct bytes_mut){data, sizeof data}, 0, &count) != 0);

    usage_read(io, &usage);
    const struct usage_ops *wal = usage.files[USAGE_FILE_WAL];
    CHECK_INT(wal[USAGE_OP_WRITE].bytes, 3);
    CHECK_INT(wal[USAGE_OP_WRITE_SYNC].bytes, 2);
    CHECK_INT(usage_timing_count(&wal[USAGE_OP_WRITE_SYNC].latency), 1);
    CHECK_INT(wal[USAGE_OP_READ].errors, 1);
    CHECK_INT(usage_file_of("a.wal/00000000000000000000.log.cleaned"), USAGE_FILE_SEGMENT);
    CHECK_INT(usage_file_of("t-0/00000000000000000000.timeindex"), USAGE_FILE_INDEX);
    CHECK_INT(usage_file_of("wal/00000007.new"), USAGE_FILE_WAL);
    CHECK_INT(usage_file_of("wal/checkpoint.new"), USAGE_FILE_CHECKPOINT);
    io_close(io, file);
    io_destroy(io);
}
