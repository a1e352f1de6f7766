/* SPDX-License-Identifier: Apache-2.0 */
#include "io/file_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mutant.h"
#include "io/job_pool.h"
#include "io/loop.h"
#include "io/turn.h"

enum {
    FILE_MODE = 0600,
    OPEN_TRIES_MAX = 8,            /* Attempts when racing with another creator of the file. */
    LOCK_TEXT_BYTES = 32,          /* Holds a process ID as text. */
    RESIDENT_PAGES_MAX = 256,      /* Pages per mincore call. */
    SYNC_PIECE_BYTES = 512 * 1024, /* A file sync writes back dirty pages in pieces of this size. */
};

static void file_posix_limit_refresh(struct io *io)
{
    struct rlimit limit;
    bool is_limited = getrlimit(RLIMIT_FSIZE, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;

    atomic_store_explicit(&kernel_of(io)->file_bytes_max, is_limited ? limit.rlim_cur : UINT64_MAX,
                          memory_order_relaxed);
}

bool file_posix_is_above_limit(struct io *io, int64_t end)
{
    ASSERT(end >= 0);

    return (uint64_t)end >
           atomic_load_explicit(&kernel_of(io)->file_bytes_max, memory_order_relaxed);
}

/* -- Opening -- */

/* A new file gets its mode from fchmod, since the umask may clear bits of the mode passed to
 * open(). */
static int open_once(struct kernel_path path, int flags, bool make, int *ret_fd)
{
    int fd = openat(path.dir_fd, path.name, flags | (make ? O_CREAT | O_EXCL : 0), FILE_MODE);
    if (fd < 0) {
        return errno;
    }
    if (make && fchmod(fd, FILE_MODE) != 0) {
        int error = errno;
        (void)unlinkat(path.dir_fd, path.name, 0); /* Undo; report the first error. */
        (void)close(fd);
        return error;
    }
    *ret_fd = fd;
    return 0;
}

/* Open `path` and report whether this call created it. */
static int open_or_create(struct kernel_path path,
                          int flags,
                          uint32_t wanted,
                          int *ret_fd,
                          bool *ret_made)
{
    bool may_make = (wanted & IO_OPEN_CREATE) != 0;
    bool must_make = (wanted & IO_OPEN_EXCLUSIVE) != 0;

    int error = ENOENT;
    for (int round = 0; round < OPEN_TRIES_MAX; round++) {
        bool make = must_make || (may_make && round % 2 == 1);
        error = open_once(path, flags, make, ret_fd);
        if (error == 0) {
            *ret_made = make;
            return 0;
        }
        bool should_retry =
            error == EINTR || (may_make && !must_make && (error == ENOENT || error == EEXIST));
        if (!should_retry) {
            return error;
        }
    }
    return error;
}

/* Check that `fd` is a regular file and set its final flags. O_DIRECT is set here, because open()
 * with it can create the file and then fail if direct I/O is unsupported. O_NONBLOCK, which kept
 * open() from blocking on a FIFO, is cleared so that io_uring waits for the disk. */
static int open_finish(int fd, uint32_t wanted)
{
    struct stat info;

    if (fstat(fd, &info) != 0) {
        return errno;
    }
    if (!S_ISREG(info.st_mode)) {
        return S_ISDIR(info.st_mode) ? EISDIR : EINVAL;
    }
    if (fcntl(fd, F_SETFL, (wanted & IO_OPEN_DIRECT) != 0 ? O_DIRECT : 0) != 0) {
        return errno;
    }
    return 0;
}

static int file_posix_open(struct io *io,
                           const char *path,
                           uint32_t flags,
                           struct io_file **ret_file)
{
    if ((flags & IO_OPEN_DIRECT) != 0 && kernel_of(io)->without_direct) {
        return EINVAL;
    }
    struct file_posix *file = io_alloc(io, sizeof *file, alignof(struct file_posix));
    if (!file) {
        return ENOMEM;
    }

    int mode = O_RDONLY;
    if ((flags & IO_OPEN_WRITE) != 0) {
        mode = (flags & IO_OPEN_READ) != 0 ? O_RDWR : O_WRONLY;
    }
    file_posix_limit_refresh(io);
    const struct kernel_path at = kernel_resolve(io, path);
    bool was_made = false;
    int fd = -1;
    int error = open_or_create(at, mode | O_CLOEXEC | O_NOCTTY | O_NONBLOCK, flags, &fd, &was_made);
    if (error != 0) {
        goto fail_free_file;
    }
    error = open_finish(fd, flags);
    if (error != 0) {
        goto fail_close_fd;
    }

    *file = (struct file_posix){.base = {.io = io}, .fd = fd};
    *ret_file = &file->base;
    return 0;

fail_close_fd:
    if (was_made) {
        (void)unlinkat(at.dir_fd, at.name, 0); /* Undo; report the first error. */
    }
    (void)close(fd);
fail_free_file:
    io_free(io, file);
    return error;
}

static void close_run(struct io_job *job)
{
    struct file_posix *file = container_of(job, struct file_posix, close_job);

    if (file->lock_page) {
        (void)munmap(file->lock_page, 1);
    }
    /* A sync would already have reported any error that close() can. */
    (void)close(file->fd);
    io_free(file->base.io, file);
}

static void file_posix_close(struct io *, struct io_file *file)
{
    struct io_job *job = &container_of(file, struct file_posix, base)->close_job;
    struct io_loop *loop = io_turn_loop();
    struct stat info;

    /* The last close of a deleted file takes as long as an unlink. */
    if (loop && loop->removal_pool && fstat(file_posix_fd(file), &info) == 0 &&
        info.st_nlink == 0) {
        *job = (struct io_job){.run = close_run, .loop = loop};
        pool_push(loop->removal_pool, job);
    } else {
        close_run(job);
    }
}

/* -- Data -- */

static int file_posix_bytes(struct io *, struct io_file *file, int64_t *ret_bytes)
{
    struct stat info;

    if (fstat(file_posix_fd(file), &info) != 0) {
        return errno;
    }
    *ret_bytes = info.st_size;
    return 0;
}

static bool file_posix_is_last_reference(struct io *, struct io_file *file)
{
    struct stat info;
    int fd = file_posix_fd(file);

    /* The kernel grants a write lease only if nothing else has the file open or mapped. An open
     * through /proc would break the lease with a signal, so choose one that does no harm. */
    return fstat(fd, &info) == 0 && info.st_nlink == 0 && fcntl(fd, F_SETSIG, SIGURG) == 0 &&
           fcntl(fd, F_SETLEASE, F_WRLCK) == 0 && fcntl(fd, F_SETLEASE, F_UNLCK) == 0;
}

static int file_posix_read_at(struct io *,
                              struct io_file *file,
                              struct bytes_mut span,
                              int64_t position,
                              size_t *ret_count)
{
    ssize_t count = TEMP_FAILURE_RETRY(pread(file_posix_fd(file), span.data, span.count, position));
    if (count < 0) {
        return errno;
    }
    *ret_count = (size_t)count;
    return 0;
}

static int file_posix_read_resident(struct io *,
                                    struct io_file *file,
                                    struct bytes_mut span,
                                    int64_t position,
                                    size_t *ret_count)
{
    size_t done = 0;

    while (done < span.count) {
        struct iovec row = {.iov_base = span.data + done, .iov_len = span.count - done};
        ssize_t count = preadv2(file_posix_fd(file), &row, 1, position + (int64_t)done, RWF_NOWAIT);
        if (count < 0) {
            /* Some file systems and kernels do not support RWF_NOWAIT. */
            bool is_unknown = errno == EOPNOTSUPP || errno == ENOSYS || errno == EINTR;
            return is_unknown ? EAGAIN : errno;
        }
        if (count == 0) {
            break;
        }
        /* After a short read, loop again. If the rest is not in the page cache, RWF_NOWAIT makes
         * that read fail with EAGAIN. */
        done += (size_t)count;
    }
    *ret_count = done;
    return 0;
}

/* Write once with the flags of pwritev2. Return the count or the negative errno value. */
static ssize_t write_once(int fd, struct bytes span, int64_t position, int flags)
{
    struct iovec row = {.iov_base = bytes_unconst(span.data), .iov_len = span.count};
    ssize_t count = 0;

    do {
        count = flags != 0 ? pwritev2(fd, &row, 1, position, flags)
                           : pwrite(fd, span.data, span.count, position);
    } while (count < 0 && errno == EINTR);
    return count < 0 ? -(ssize_t)errno : count;
}

static int sync_once(int fd)
{
    /* Retry only EINTR; a failed sync is never retried (IO-4). */
    return TEMP_FAILURE_RETRY(fdatasync(fd)) == 0 ? 0 : errno;
}

static int file_posix_write_at(struct io *io,
                               struct io_file *file,
                               struct bytes span,
                               int64_t position,
                               bool is_durable,
                               size_t *ret_count)
{
    struct kernel *kernel = kernel_of(io);
    int fd = file_posix_fd(file);

    if (file_posix_is_above_limit(io, position + 1)) {
        return EFBIG;
    }
    if (MUTANT(no_durable_flag_posix)) {
        is_durable = false;
    }
    ssize_t count = -EOPNOTSUPP;
    bool with_flag =
        is_durable && !atomic_load_explicit(&kernel->without_dsync, memory_order_relaxed);
    if (with_flag) {
        count = write_once(fd, span, position, RWF_DSYNC);
        if (count == -EOPNOTSUPP) {
            atomic_store_explicit(&kernel->without_dsync, true, memory_order_relaxed);
            with_flag = false;
        }
    }
    if (!with_flag) {
        count = write_once(fd, span, position, 0);
    }
    if (count < 0) {
        return (int)-count;
    }
    if (is_durable && !with_flag) {
        TRY_ERRNO(sync_once(fd)); /* IO-2 */
    }
    *ret_count = (size_t)count;
    return 0;
}

static int file_posix_write_back(struct io *io,
                                 struct io_file *file,
                                 int64_t position,
                                 int64_t bytes)
{
    ASSERT(file->io == io);

    int result = sync_file_range(file_posix_fd(file), position, bytes, FILE_POSIX_WRITE_BACK_FLAGS);
    return result == 0 ? 0 : file_posix_write_back_error(errno);
}

int file_posix_write_back_error(int error)
{
    bool is_harmless = error == EINTR || error == ENOSYS || error == EINVAL || error == ESPIPE;
    return is_harmless ? 0 : error;
}

/* Write back dirty pages in chunks and wait for each. Submitting hundreds of MiB at once would make
 * the next WAL write queue behind all of them. */
static int file_posix_sync(struct io *io, struct io_file *file)
{
    int64_t bytes = 0;
    TRY_ERRNO(file_posix_bytes(io, file, &bytes));

    /* The write-back loop skips the file's last SYNC_PIECE_BYTES, which fdatasync writes. */
    int64_t pieces_end = bytes - SYNC_PIECE_BYTES;
    for (int64_t position = 0; position < pieces_end; position += SYNC_PIECE_BYTES) {
        TRY_ERRNO(file_posix_write_back(io, file, position, SYNC_PIECE_BYTES));
    }
    return sync_once(file_posix_fd(file));
}

/* -- File length -- */

static int file_posix_allocate(struct io *io, struct io_file *file, int64_t bytes)
{
    file_posix_limit_refresh(io);
    if (file_posix_is_above_limit(io, bytes)) {
        return EFBIG;
    }
    return TEMP_FAILURE_RETRY(fallocate(file_posix_fd(file), 0, 0, bytes)) == 0 ? 0 : errno;
}

static int file_posix_truncate(struct io *io, struct io_file *file, int64_t bytes)
{
    int64_t bytes_before = 0;
    TRY_ERRNO(file_posix_bytes(io, file, &bytes_before));
    file_posix_limit_refresh(io);
    if (bytes > bytes_before && file_posix_is_above_limit(io, bytes)) {
        return EFBIG;
    }
    return TEMP_FAILURE_RETRY(ftruncate(file_posix_fd(file), bytes)) == 0 ? 0 : errno;
}

/* -- Mappings -- */

static int file_posix_map(struct io *, struct io_file *file, size_t count, const uint8_t **ret_data)
{
    void *data = mmap(nullptr, count, PROT_READ, MAP_SHARED, file_posix_fd(file), 0);

    if (data == MAP_FAILED) {
        return errno;
    }
    *ret_data = data;
    return 0;
}

static void file_posix_unmap(struct io *, const uint8_t *data, size_t count)
{
    int result = munmap(bytes_unconst(data), count);
    ASSERT(result == 0);
}

/* Return whether mincore() found all of the `count` pages in memory. */
static bool pages_are_resident(const unsigned char *pages, uint64_t count)
{
    for (uint64_t index = 0; index < count; index++) {
        if ((pages[index] & 1) == 0) {
            return false;
        }
    }
    return true;
}

static bool file_posix_map_is_resident(struct io *, struct bytes span)
{
    unsigned char pages[RESIDENT_PAGES_MAX];
    uint64_t page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    uint64_t begin = align_down((uint64_t)(uintptr_t)span.data, page_bytes);
    uint64_t end = align_up((uint64_t)(uintptr_t)span.data + span.count, page_bytes);

    while (begin < end) {
        uint64_t count = (end - begin) / page_bytes;
        count = MIN(count, RESIDENT_PAGES_MAX);
        const uint8_t *first = span.data - ((uint64_t)(uintptr_t)span.data - begin);
        if (mincore(bytes_unconst(first), count * page_bytes, pages) != 0 ||
            !pages_are_resident(pages, count)) {
            return false;
        }
        begin += count * page_bytes;
        span.data = first + count * page_bytes;
    }
    return true;
}

static void file_posix_drop_cached(struct io_file *file, int64_t position, size_t count)
{
    (void)posix_fadvise(file_posix_fd(file), position, (off_t)count, POSIX_FADV_DONTNEED);
}

/* -- The lock -- */

/* Return the process ID in the lock file, or 0 if there is none. */
static int64_t lock_holder(int fd)
{
    char text[LOCK_TEXT_BYTES] = {0};
    int64_t holder = 0;

    if (pread(fd, text, sizeof text - 1, 0) > 0) {
        holder = strtoll(text, nullptr, 10);
    }
    return MAX(holder, 0);
}

/* Write this process's ID into the lock file, for diagnostics only. */
static void lock_write_pid(struct io *io, int fd)
{
    char text[LOCK_TEXT_BYTES];
    int count = snprintf(text, sizeof text, "%lld\n", (long long)getpid());

    if (ftruncate(fd, 0) == 0 && !file_posix_is_above_limit(io, count)) {
        (void)write_once(fd, (struct bytes){.data = (uint8_t *)text, .count = (size_t)count}, 0, 0);
    }
}

/* Keep forked children from inheriting the lock of @file, which was opened from @path. A lock lasts
 * while anything refers to its open file, and a child gets a copy of every descriptor. So let a
 * mapping that children do not get be the only reference, and give @file another descriptor. If
 * that fails, the descriptor goes on holding the lock. */
static void lock_hide_from_children(struct io *io, const char *path, struct file_posix *file)
{
    const struct kernel_path at = kernel_resolve(io, path);
    void *page = mmap(nullptr, 1, PROT_NONE, MAP_PRIVATE, file->fd, 0);
    if (page == MAP_FAILED) {
        return;
    }
    file->lock_page = page;
    int fd =
        madvise(page, 1, MADV_DONTFORK) == 0 ? openat(at.dir_fd, at.name, O_RDWR | O_CLOEXEC) : -1;
    if (fd >= 0) {
        (void)close(file->fd);
        file->fd = fd;
        /* This fails, except where a mapping does not keep the lock as it does on Linux. */
        (void)flock(fd, LOCK_EX | LOCK_NB);
    }
}

/* Unlike fcntl locks, flock belongs to the open file. It therefore excludes a second handle in this
 * process too, and an unrelated close() does not release it. */
static int file_posix_lock(struct io *io,
                           const char *path,
                           int64_t *ret_holder,
                           struct io_file **ret_file)
{
    struct io_file *file = nullptr;
    TRY_ERRNO(file_posix_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
    int fd = file_posix_fd(file);
    if (TEMP_FAILURE_RETRY(flock(fd, LOCK_EX | LOCK_NB)) != 0) {
        int error = errno;
        if (error == EWOULDBLOCK) {
            *ret_holder = lock_holder(fd);
        }
        file_posix_close(io, file);
        return error;
    }
    lock_hide_from_children(io, path, container_of(file, struct file_posix, base));
    lock_write_pid(io, file_posix_fd(file));
    *ret_file = file;
    return 0;
}

void file_posix_set_ops(struct io_ops *ops)
{
    ops->open = file_posix_open;
    ops->close = file_posix_close;
    ops->read_at = file_posix_read_at;
    ops->read_resident = file_posix_read_resident;
    ops->write_at = file_posix_write_at;
    ops->sync = file_posix_sync;
    ops->write_back = file_posix_write_back;
    ops->allocate = file_posix_allocate;
    ops->truncate = file_posix_truncate;
    ops->bytes = file_posix_bytes;
    ops->map = file_posix_map;
    ops->unmap = file_posix_unmap;
    ops->is_last_reference = file_posix_is_last_reference;
    ops->map_is_resident = file_posix_map_is_resident;
    ops->drop_cached = file_posix_drop_cached;
    ops->lock = file_posix_lock;
}
