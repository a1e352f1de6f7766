/* SPDX-License-Identifier: Apache-2.0 */
#include "io/dir_guard.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "io/mirror.h"
#include "io/ops.h"

void io_guard_start(enum io_guard_kind kind,
                    const char *dir,
                    const char *marker_name,
                    const char *lock_name,
                    struct io_file *lock)
{
    struct io_guard *guard = &lock->io->guards[kind];

    int bytes = snprintf(guard->dir, sizeof guard->dir, "%s", dir);
    ASSERT(bytes > 0 && (size_t)bytes < sizeof guard->dir);
    guard->marker_name = marker_name;
    guard->lock_name = lock_name;
    atomic_store(&guard->confirmed_ns, io_now_mono_ns(lock->io));
    atomic_store(&guard->is_lost, false);
    atomic_store(&guard->lock, lock);
}

void io_guard_stop(struct io_file *lock)
{
    for (enum io_guard_kind kind = 0; kind < IO_GUARD_KINDS; kind++) {
        struct io_guard *guard = &lock->io->guards[kind];
        if (atomic_load(&guard->lock) == lock) {
            atomic_store(&guard->lock, nullptr);
        }
    }
}

static int guard_look_up(struct io *io,
                         const struct io_guard *guard,
                         const char *name,
                         const char *suffix,
                         struct io_file *file)
{
    char path[PATH_BYTES_MAX];

    int bytes = snprintf(path, sizeof path, "%s/%s%s", guard->dir, name, suffix);
    ASSERT(bytes > 0 && (size_t)bytes < sizeof path);
    return io->ops->look_up(io, path, file);
}

/* Return 0 if the directory is the one in which @lock was taken, or else an errno value. */
static int guard_identify(struct io *io, const struct io_guard *guard, struct io_file *lock)
{
    if (guard_look_up(io, guard, guard->marker_name, "", nullptr) != 0) {
        TRY_ERRNO(guard_look_up(io, guard, guard->marker_name, IO_MIRROR_SUFFIX, nullptr));
    }
    int error = guard_look_up(io, guard, guard->lock_name, "", lock);
    return error == ENOENT ? 0 : error;
}

/* Return 0, ESTALE if the directory is lost, or ENOMEM if the kernel could not tell. */
static int guard_check(struct io *io, struct io_guard *guard, struct io_file *lock)
{
    if (atomic_load(&guard->is_lost)) {
        return ESTALE; /* IO-12 */
    }
    uint64_t start_ns = io_now_mono_ns(io);
    int error = guard_identify(io, guard, lock);
    if (error == 0) {
        atomic_store(&guard->confirmed_ns, start_ns);
        return 0;
    }
    if (error == ENOMEM) {
        return ENOMEM;
    }
    /* Not only ENOENT counts: the directory beneath a mount point may belong to root. */
    atomic_store(&guard->is_lost, true);
    return ESTALE;
}

static bool guard_contains(const struct io_guard *guard, const char *path)
{
    size_t bytes = strlen(guard->dir);

    return strncmp(path, guard->dir, bytes) == 0 && (path[bytes] == '/' || path[bytes] == '\0');
}

int io_guard_check_path(struct io *io, const char *path)
{
    for (enum io_guard_kind kind = 0; kind < IO_GUARD_KINDS; kind++) {
        struct io_guard *guard = &io->guards[kind];
        struct io_file *lock = atomic_load(&guard->lock);
        if (lock && guard_contains(guard, path)) {
            return guard_check(io, guard, lock);
        }
    }
    return 0;
}

bool io_guard_is_lost(struct io *io, enum io_guard_kind kind, uint64_t age_ns_max)
{
    struct io_guard *guard = &io->guards[kind];
    struct io_file *lock = atomic_load(&guard->lock);
    if (!lock) {
        return false;
    }
    if (io_now_mono_ns(io) < atomic_load(&guard->confirmed_ns) + age_ns_max) {
        return atomic_load(&guard->is_lost);
    }
    return guard_check(io, guard, lock) == ESTALE;
}
