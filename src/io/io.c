/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The backend-independent part of io.h: argument checks and seeds. The event loop calls are in
 * io/loop.c, and the allocator is in io/memory.c.
 */
#include "io/io.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/by_path.h"
#include "io/ops.h"
#include "io/page_cache.h"
#include "io/testing.h"
#include "io/turn.h"

/* The splitmix64 increment. That generator gives unrelated streams for adjacent seeds. */
#define SEED_STEP UINT64_C(0x9e3779b97f4a7c15)

static uint64_t seed_mix(uint64_t value)
{
    value = (value ^ (value >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    value = (value ^ (value >> 27)) * UINT64_C(0x94d049bb133111eb);
    return value ^ (value >> 31);
}

static uint64_t seed_draw(void)
{
    uint64_t seed = 0;

    if (getrandom(&seed, sizeof seed, GRND_NONBLOCK) != (ssize_t)sizeof seed) {
        /* There is no entropy early in boot; the clock is good enough for a seed. */
        struct timespec now = {0};
        (void)clock_gettime(CLOCK_MONOTONIC, &now);
        seed = (uint64_t)now.tv_sec * SEED_STEP + (uint64_t)now.tv_nsec;
    }
    return seed;
}

void io_init(struct io *io, const struct io_ops *ops, uint64_t seed)
{
    io->ops = ops;
    atomic_init(&io->seed_state, seed != 0 ? seed : seed_draw());
    atomic_init(&io->failed_allocations, 0);
    atomic_init(&io->file_shortages, 0);
    memset(&io->usage, 0, sizeof io->usage);
    (void)pthread_mutex_init(&io->usage.lock, nullptr);
    budget_init(io);
    io->expiry_clock = (struct expiry_clock){0};
    for (enum io_guard_kind kind = 0; kind < IO_GUARD_KINDS; kind++) {
        atomic_init(&io->guards[kind].lock, nullptr);
    }
    atomic_init(&io->allocations_until_failure, 0);
    io->block_watch = nullptr;
    io->description[0] = 0;
}

void io_deinit(struct io *io)
{
    ASSERT(io_testing_allocations_live(io) == 0); /* IO-9 */
    budget_deinit(io);
    (void)pthread_mutex_destroy(&io->usage.lock);
    struct usage_sampler *sampler = io->usage.sampler;
    if (sampler) {
        sampler->destroy(sampler);
    }
    for (size_t core = 0; core < io->usage.core_count; core++) {
        io_block_free(io, io->usage.cores[core]);
    }
}

/* -- The environment -- */

void io_destroy(struct io *io)
{
    if (io) {
        io->ops->destroy(io);
    }
}

const char *io_describe(const struct io *io)
{
    return io->description;
}

/* -- Time and randomness -- */

uint64_t io_now_mono_ns(struct io *io)
{
    return io->ops->now_mono_ns(io);
}

uint64_t io_suspended_ns(struct io *io)
{
    /* In this order, a delay between the two reads cannot make the result too small. */
    uint64_t mono_ns = io->ops->now_mono_ns(io);
    uint64_t boot_ns = io->ops->now_boot_ns(io);
    return boot_ns > mono_ns ? boot_ns - mono_ns : 0;
}

int64_t io_now_wall_ms(struct io *io)
{
    return io->ops->now_wall_ms(io);
}

uint64_t io_random_seed(struct io *io)
{
    uint64_t state = atomic_fetch_add(&io->seed_state, SEED_STEP) + SEED_STEP;
    return seed_mix(state);
}

/* -- Files, blocking -- */

bool io_lacks_files(int error)
{
    return error == EMFILE || error == ENFILE;
}

uint64_t io_file_shortages(struct io *io)
{
    return atomic_load_explicit(&io->file_shortages, memory_order_relaxed);
}

/* Return @error, the result of a call that needs a file descriptor. */
static int count_shortage(struct io *io, int error)
{
    if (io_lacks_files(error)) {
        (void)atomic_fetch_add_explicit(&io->file_shortages, 1, memory_order_relaxed);
    }
    return error;
}

int io_open(struct io *io, const char *path, uint32_t flags, struct io_file **ret_file)
{
    ASSERT((flags & (IO_OPEN_READ | IO_OPEN_WRITE)) != 0);
    if ((flags & IO_OPEN_CREATE) != 0) {
        ASSERT((flags & IO_OPEN_WRITE) != 0);
    }
    if ((flags & IO_OPEN_EXCLUSIVE) != 0) {
        ASSERT((flags & IO_OPEN_CREATE) != 0);
    }

    io_turn_count_blocking(__func__, path);
    TRY_ERRNO(io_guard_check_path(io, path));
    int error = count_shortage(io, io->ops->open(io, path, flags, ret_file));
    if (error == 0) {
        (*ret_file)->kind = usage_file_of(path);
    }
    return error;
}

void io_close(struct io *io, struct io_file *file)
{
    if (file && atomic_fetch_sub(&file->shares, 1) == 0) {
        ASSERT(file->io == io);
        io->ops->close(io, file);
    }
}

struct io_file *io_share(struct io_file *file)
{
    (void)atomic_fetch_add(&file->shares, 1);
    return file;
}

int io_read_at(struct io *io,
               struct io_file *file,
               struct bytes_mut span,
               int64_t position,
               size_t *ret_count)
{
    ASSERT(file->io == io);
    ASSERT(span.data || span.count == 0);
    ASSERT(position >= 0);

    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    uint64_t start_ns = io_now_mono_ns(io);
    int error = io->ops->read_at(io, file, span, position, ret_count);
    ASSERT(error != 0 || *ret_count <= span.count);
    return usage_count_op(io, file->kind, USAGE_OP_READ, start_ns, error == 0 ? *ret_count : 0,
                          error);
}

int io_read_resident(struct io *io,
                     struct io_file *file,
                     struct bytes_mut span,
                     int64_t position,
                     size_t *ret_count)
{
    ASSERT(file->io == io);
    ASSERT(span.data || span.count == 0);
    ASSERT(position >= 0);

    uint64_t start_ns = io_now_mono_ns(io);
    int error = io->ops->read_resident(io, file, span, position, ret_count);
    usage_lookup(io, USAGE_CACHE_PAGE, error == 0 ? USAGE_OUTCOME_HIT : USAGE_OUTCOME_ABSENT, "",
                 (uint64_t)position, error == 0 ? *ret_count : 0);
    if (error == 0) {
        ASSERT(*ret_count <= span.count);
        usage_count_op(io, file->kind, USAGE_OP_READ, start_ns, *ret_count, 0);
    }
    return error;
}

int io_write_at(struct io *io,
                struct io_file *file,
                struct bytes span,
                int64_t position,
                bool is_durable,
                size_t *ret_count)
{
    ASSERT(file->io == io);
    ASSERT(span.data || span.count == 0);
    ASSERT(position >= 0);

    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    enum usage_op op = is_durable ? USAGE_OP_WRITE_SYNC : USAGE_OP_WRITE;
    uint64_t start_ns = io_now_mono_ns(io);
    int error = io->ops->write_at(io, file, span, position, is_durable, ret_count);
    ASSERT(error != 0 || *ret_count <= span.count);
    return usage_count_op(io, file->kind, op, start_ns, error == 0 ? *ret_count : 0, error);
}

/* Count a sync that began at @start_ns and returned @error, and return @error. */
static int count_sync(struct io *io, enum usage_file file, uint64_t start_ns, int error)
{
    usage_add(&usage_local(io)->syncs, error == 0);
    return usage_count_op(io, file, USAGE_OP_SYNC, start_ns, 0, error);
}

int io_sync(struct io *io, struct io_file *file)
{
    ASSERT(file->io == io);

    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    uint64_t start_ns = io_now_mono_ns(io);
    return count_sync(io, file->kind, start_ns, io->ops->sync(io, file));
}

int io_write_back(struct io *io, struct io_file *file, int64_t position, int64_t bytes)
{
    ASSERT(file->io == io);
    ASSERT(position >= 0);
    ASSERT(bytes > 0);

    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    uint64_t start_ns = io_now_mono_ns(io);
    int error = io->ops->write_back(io, file, position, bytes);
    return usage_count_op(io, file->kind, USAGE_OP_WRITEBACK, start_ns, (size_t)bytes, error);
}

int io_allocate(struct io *io, struct io_file *file, int64_t bytes)
{
    ASSERT(file->io == io);
    ASSERT(bytes >= 0);

    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    uint64_t start_ns = io_now_mono_ns(io);
    int error = bytes == 0 ? 0 : io->ops->allocate(io, file, bytes);
    return usage_count_op(io, file->kind, USAGE_OP_ALLOCATE, start_ns, 0, error);
}

int io_truncate(struct io *io, struct io_file *file, int64_t bytes)
{
    ASSERT(file->io == io);
    ASSERT(bytes >= 0);

    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    return io->ops->truncate(io, file, bytes);
}

int io_bytes(struct io *io, struct io_file *file, int64_t *ret_bytes)
{
    ASSERT(file->io == io);

    return io->ops->bytes(io, file, ret_bytes);
}

int io_map(struct io *io, struct io_file *file, size_t count, const uint8_t **ret_data)
{
    ASSERT(file->io == io);
    ASSERT(count > 0);

    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    return io->ops->map(io, file, count, ret_data);
}

void io_unmap(struct io *io, const uint8_t *data, size_t count)
{
    ASSERT(count > 0);

    io->ops->unmap(io, data, count);
}

bool io_is_last_reference(struct io *io, struct io_file *file)
{
    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    return atomic_load(&file->shares) == 0 && io->ops->is_last_reference(io, file);
}

bool io_map_is_resident(struct io *io, struct bytes span)
{
    return span.count == 0 || io->ops->map_is_resident(io, span);
}

bool io_is_cached(struct io *io, struct io_file *file, int64_t position, size_t count)
{
    const uint8_t *map = nullptr;
    size_t end = (size_t)position + count;
    ASSERT(position >= 0);

    if (io_map(io, file, end, &map) != 0) {
        return false;
    }
    bool is_resident = io_map_is_resident(io, (struct bytes){map + position, count});
    io_unmap(io, map, end);
    return is_resident;
}

void io_drop_cached(struct io *io, struct io_file *file, int64_t position, size_t count)
{
    io_turn_count_blocking(__func__, usage_file_name(file->kind));
    io->ops->drop_cached(file, position, count);
}

int io_rename(struct io *io, const char *from, const char *to)
{
    io_turn_count_blocking(__func__, from);
    TRY_ERRNO(io_guard_check_path(io, to));
    return io->ops->rename(io, from, to);
}

int io_remove(struct io *io, const char *path)
{
    io_turn_count_blocking(__func__, path);
    TRY_ERRNO(io_guard_check_path(io, path));
    return io->ops->remove(io, path);
}

int io_create_dir(struct io *io, const char *path)
{
    io_turn_count_blocking(__func__, path);
    TRY_ERRNO(io_guard_check_path(io, path));
    return io->ops->create_dir(io, path);
}

int io_sync_dir(struct io *io, const char *path)
{
    io_turn_count_blocking(__func__, path);
    TRY_ERRNO(io_guard_check_path(io, path));
    uint64_t start_ns = io_now_mono_ns(io);
    int error = count_shortage(io, io->ops->sync_dir(io, path));
    return io_lacks_files(error) ? error : count_sync(io, USAGE_FILE_DIRECTORY, start_ns, error);
}

int io_sync_dir_waiting(struct io *io, const char *path)
{
    const struct timespec pause = {.tv_nsec = (long)NS_PER_MS};

    int error = io_sync_dir(io, path);
    while (io_lacks_files(error)) { /* The fsync has not been tried, so IO-4 does not apply. */
        (void)nanosleep(&pause, nullptr);
        error = io_sync_dir(io, path);
    }
    return error;
}

int io_list(struct io *io, const char *path, struct io_entries *ret_entries)
{
    io_turn_count_blocking(__func__, path);
    return count_shortage(io, io->ops->list(io, path, ret_entries));
}

void io_entries_free(struct io *io, struct io_entries *entries)
{
    io_free(io, entries->rows);
    *entries = (struct io_entries){0};
}

int io_stat(struct io *io, const char *path, struct io_stat *ret_stat)
{
    io_turn_count_blocking(__func__, path);
    return io->ops->stat(io, path, ret_stat);
}

int io_space(struct io *io, const char *path, struct io_space *ret_space)
{
    io_turn_count_blocking(__func__, path);
    return io->ops->space(io, path, ret_space);
}

int io_lock(struct io *io, const char *path, int64_t *ret_holder, struct io_file **ret_file)
{
    io_turn_count_blocking(__func__, path);
    return io->ops->lock(io, path, ret_holder, ret_file);
}
