/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a process out of a data directory, or a WAL directory, that is no longer its own.
 *
 * Files are reached by path, and some are created again when they go missing. After the directory
 * was emptied, moved or unmounted, that would build a second store in its place, which no start
 * accepts or a mount hides. So every call that opens, creates, renames, removes or syncs a path in
 * the directory first looks up two names. The directory is lost if
 *
 *   - both copies of its marker file are gone, or
 *   - its lock file is not the one that this process holds, so another store has taken its place.
 *
 * Any single file may therefore be deleted. A lost directory stays lost, even if it is put back,
 * because operations have failed in between.
 *
 * Writes to open files pass no path, so the guard cannot stop them. The code that acknowledges them
 * must ask io_guard_is_lost().
 *
 * Invariants:
 *   IO-12  Once the guarded directory is lost, those calls fail with ESTALE and change nothing.
 *
 * Threads: any, except that the directory must not be in use during a start or a stop.
 */
#pragma once

#include <stdatomic.h>

#include "base/limits.h"
#include "io/io.h"

enum io_guard_kind { IO_GUARD_DATA, IO_GUARD_WAL, IO_GUARD_KINDS };

/* A part of struct io. Only dir_guard.c uses the fields. */
struct io_guard {
    struct io_file *_Atomic lock; /* The open lock file, or NULL if nothing is guarded. */
    char dir[PATH_BYTES_MAX];
    const char *lock_name;
    const char *marker_name;
    _Atomic uint64_t confirmed_ns; /* When a check last found the directory in its place. */
    _Atomic bool is_lost;
};

/** Guard the directory @dir instead of any earlier one of its @kind. It holds the mirrored file
 * @marker_name (io/mirror.h), and the file @lock_name, which is open as @lock. The names and @lock
 * must stay valid until io_guard_stop(). */
void io_guard_start(enum io_guard_kind kind,
                    const char *dir,
                    const char *marker_name,
                    const char *lock_name,
                    struct io_file *lock);

/** Stop guarding the directory of @lock, if it is guarded. */
void io_guard_stop(struct io_file *lock);

/** Return 0 if @path may be used, ESTALE if it is in a lost directory, or ENOMEM. For io.c. */
[[nodiscard]] int io_guard_check_path(struct io *io, const char *path);

/** Return whether the guarded directory of @kind is lost. Rely on the last check if it is less than
 * @age_ns_max old. A serving shard may call this, because the kernel has the names in memory. */
bool io_guard_is_lost(struct io *io, enum io_guard_kind kind, uint64_t age_ns_max);
