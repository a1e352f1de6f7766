/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking directory and path operations on a real kernel. Declared in io/file_posix.h.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/file_posix.h"
#include "io/grow.h"

enum {
    DIR_MODE = 0700,
    NAMES_BYTES_FIRST = 1024, /* Initial capacity of a listing. */
};

/* -- Names -- */

int kernel_anchor_dir(struct io *io, const char *path)
{
    struct kernel *kernel = kernel_of(io);
    size_t bytes = strlen(path);
    ASSERT(kernel->anchor_fd < 0);

    if (bytes >= sizeof kernel->anchor_path) {
        return ENAMETOOLONG;
    }
    kernel->anchor_fd = (int)TEMP_FAILURE_RETRY(open(path, O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (kernel->anchor_fd < 0) {
        return errno;
    }
    while (bytes > 0 && path[bytes - 1] == '/') {
        bytes--;
    }
    memcpy(kernel->anchor_path, path, bytes);
    return 0;
}

struct kernel_path kernel_resolve(struct io *io, const char *path)
{
    const struct kernel *kernel = kernel_of(io);
    size_t bytes = strlen(kernel->anchor_path);

    bool is_inside = kernel->anchor_fd >= 0 && strncmp(path, kernel->anchor_path, bytes) == 0 &&
                     (path[bytes] == '/' || path[bytes] == '\0');
    if (!is_inside) {
        return (struct kernel_path){AT_FDCWD, path};
    }
    const char *name = path + bytes + strspn(path + bytes, "/");
    return (struct kernel_path){kernel->anchor_fd, name[0] != '\0' ? name : "."};
}

static int file_posix_rename(struct io *io, const char *from, const char *to)
{
    const struct kernel_path source = kernel_resolve(io, from);
    const struct kernel_path target = kernel_resolve(io, to);

    return renameat(source.dir_fd, source.name, target.dir_fd, target.name) == 0 ? 0 : errno;
}

static int file_posix_remove(struct io *io, const char *path)
{
    const struct kernel_path at = kernel_resolve(io, path);

    if (unlinkat(at.dir_fd, at.name, 0) == 0) {
        return 0;
    }
    int error = errno;
    /* For a directory, Linux returns EISDIR and POSIX specifies EPERM. */
    if (error != EISDIR && error != EPERM) {
        return error;
    }
    if (unlinkat(at.dir_fd, at.name, AT_REMOVEDIR) == 0) {
        return 0;
    }
    return errno == ENOTDIR ? error : errno;
}

static int file_posix_create_dir(struct io *io, const char *path)
{
    const struct kernel_path at = kernel_resolve(io, path);

    if (mkdirat(at.dir_fd, at.name, DIR_MODE) != 0) {
        return errno;
    }
    /* The umask may have cleared permission bits. */
    if (fchmodat(at.dir_fd, at.name, DIR_MODE, 0) != 0) {
        int error = errno;
        (void)unlinkat(at.dir_fd, at.name, AT_REMOVEDIR); /* Undo; report the first error. */
        return error;
    }
    return 0;
}

/* Return a descriptor for reading the directory @path, or -1 with errno set. */
static int open_dir_fd(struct io *io, const char *path)
{
    const struct kernel_path at = kernel_resolve(io, path);

    return (int)TEMP_FAILURE_RETRY(openat(at.dir_fd, at.name, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

static int file_posix_sync_dir(struct io *io, const char *path)
{
    int fd = open_dir_fd(io, path);
    if (fd < 0) {
        return errno;
    }
    /* Retry only EINTR; a failed sync is never retried (IO-4). */
    int error = TEMP_FAILURE_RETRY(fsync(fd)) == 0 ? 0 : errno;
    (void)close(fd);
    /* File systems that do not need a directory fsync return EINVAL. */
    return error == EINVAL ? 0 : error;
}

/* -- Listing -- */

static enum io_kind kind_of_mode(uint32_t mode)
{
    if (S_ISREG(mode)) {
        return IO_KIND_FILE;
    }
    return S_ISDIR(mode) ? IO_KIND_DIR : IO_KIND_OTHER;
}

/* Some file systems do not fill in d_type. */
static enum io_kind kind_of_entry(int fd, const struct dirent *found)
{
    struct stat info;

    if (found->d_type != DT_UNKNOWN) {
        return kind_of_mode(DTTOIF((uint32_t)found->d_type));
    }
    if (fstatat(fd, found->d_name, &info, AT_SYMLINK_NOFOLLOW) != 0) {
        return IO_KIND_OTHER;
    }
    return kind_of_mode(info.st_mode);
}

static int compare_rows(const void *left, const void *right)
{
    return strcmp(((const struct io_entry *)left)->name, ((const struct io_entry *)right)->name);
}

static bool belongs_to_file_system(const char *name)
{
    return strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || strcmp(name, "lost+found") == 0;
}

/* The files of a directory, each as a byte for its kind and then its NUL-terminated name. A log's
 * directory can have a million files, so a name takes no more than its length. */
struct packed_names {
    char *data;
    size_t bytes;
    size_t capacity;
    size_t count;
};

/* Add the files in @dir to @names. The caller must free names->data, even after a failure. */
static int read_names(struct io *io, DIR *dir, struct packed_names *names)
{
    errno = 0;
    for (const struct dirent *found = readdir(dir); found; found = readdir(dir)) {
        if (belongs_to_file_system(found->d_name)) {
            continue;
        }
        size_t name_bytes = strlen(found->d_name) + 1;
        size_t end = names->bytes + 1 + name_bytes;
        if (!IO_RESERVE(io, &names->data, &names->capacity, MAX(end, NAMES_BYTES_FIRST))) {
            return ENOMEM;
        }
        names->data[names->bytes] = (char)kind_of_entry(dirfd(dir), found);
        memcpy(names->data + names->bytes + 1, found->d_name, name_bytes);
        names->bytes = end;
        names->count++;
        errno = 0;
    }
    return errno;
}

/* Build the sorted entries of @names. The names follow the rows in the same allocation. */
static int build_entries(struct io *io,
                         const struct packed_names *names,
                         struct io_entries *ret_entries)
{
    if (names->count == 0) {
        *ret_entries = (struct io_entries){0};
        return 0;
    }
    struct io_entry *rows =
        io_alloc(io, (names->count * sizeof *rows) + names->bytes, alignof(struct io_entry));
    if (!rows) {
        return ENOMEM;
    }
    const char *next = memcpy(rows + names->count, names->data, names->bytes);
    for (size_t index = 0; index < names->count; index++) {
        rows[index] = (struct io_entry){.kind = (enum io_kind)next[0], .name = next + 1};
        next = rows[index].name + strlen(rows[index].name) + 1;
    }
    qsort(rows, names->count, sizeof *rows, compare_rows);
    *ret_entries = (struct io_entries){.rows = rows, .count = names->count};
    return 0;
}

static int file_posix_list(struct io *io, const char *path, struct io_entries *ret_entries)
{
    int fd = open_dir_fd(io, path);
    if (fd < 0) {
        return errno;
    }
    DIR *dir = fdopendir(fd);
    if (!dir) {
        int error = errno;
        (void)close(fd);
        return error;
    }

    struct packed_names names = {0};
    int error = read_names(io, dir, &names);
    (void)closedir(dir); /* Read-only, so an error loses nothing. */
    if (error == 0) {
        error = build_entries(io, &names, ret_entries);
    }
    io_free(io, names.data);
    return error;
}

/* -- Devices -- */

/* Read the number in the file at `path`; 0 if there is none. */
static uint32_t number_in_file(const char *path)
{
    char text[32] = {0};
    int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0) {
        return 0;
    }
    ssize_t count = read(fd, text, sizeof text - 1);
    (void)close(fd);
    unsigned long number = count > 0 ? strtoul(text, nullptr, 10) : 0;
    return number <= UINT32_MAX ? (uint32_t)number : 0;
}

/* Read the physical block size from sysfs. For a disk partition it is in the parent directory. */
static uint32_t read_block_bytes(uint64_t device)
{
    static const char *const places[] = {"queue", "../queue"};

    for (size_t index = 0; index < COUNT_OF(places); index++) {
        char path[PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "/sys/dev/block/%u:%u/%s/physical_block_size",
                       major(device), minor(device), places[index]);
        uint32_t bytes = number_in_file(path);
        if (bytes != 0) {
            return bytes;
        }
    }
    return BLOCK_BYTES;
}

/* Return the physical block size of `device`. The last result is cached, since a data directory is
 * on one device. */
static uint32_t block_bytes_of(struct kernel *kernel, uint64_t device)
{
    if (kernel->block_bytes != 0) {
        return kernel->block_bytes;
    }
    (void)pthread_mutex_lock(&kernel->probe_lock);
    if (kernel->probe_block_bytes == 0 || kernel->probe_device != device) {
        kernel->probe_block_bytes = read_block_bytes(device);
        kernel->probe_device = device;
    }
    uint32_t bytes = kernel->probe_block_bytes;
    (void)pthread_mutex_unlock(&kernel->probe_lock);
    return bytes;
}

static int file_posix_stat(struct io *io, const char *path, struct io_stat *ret_stat)
{
    const struct kernel_path at = kernel_resolve(io, path);
    struct stat info;

    if (fstatat(at.dir_fd, at.name, &info, 0) != 0) {
        return errno;
    }
    *ret_stat = (struct io_stat){
        .kind = kind_of_mode(info.st_mode),
        .bytes = info.st_size,
        .mode = info.st_mode & 07777,
        .block_bytes = block_bytes_of(kernel_of(io), info.st_dev),
        .is_own = info.st_uid == geteuid(),
    };
    return 0;
}

static int file_posix_look_up(struct io *io, const char *path, struct io_file *file)
{
    const struct kernel_path at = kernel_resolve(io, path);
    struct stat named;
    struct stat opened;

    if (TEMP_FAILURE_RETRY(fstatat(at.dir_fd, at.name, &named, 0)) != 0) {
        return errno;
    }
    if (!file) {
        return 0;
    }
    if (TEMP_FAILURE_RETRY(fstat(file_posix_fd(file), &opened)) != 0) {
        return errno;
    }
    /* No other file can get the inode number of one that is still open. */
    return named.st_dev == opened.st_dev && named.st_ino == opened.st_ino ? 0 : ESTALE;
}

static int file_posix_space(struct io *io, const char *path, struct io_space *ret_space)
{
    int fd = kernel_resolve(io, path).dir_fd; /* A store is on one file system. */
    struct statfs info;
    if (TEMP_FAILURE_RETRY(fd == AT_FDCWD ? statfs(path, &info) : fstatfs(fd, &info)) != 0) {
        return errno;
    }
    *ret_space = (struct io_space){.total_bytes = (uint64_t)info.f_blocks * (uint64_t)info.f_frsize,
                                   .free_bytes = (uint64_t)info.f_bavail * (uint64_t)info.f_frsize,
                                   .free_inodes = info.f_ffree,
                                   .total_inodes = info.f_files,
                                   .frees_late = (uint32_t)info.f_type == BTRFS_SUPER_MAGIC};
    return 0;
}

void dir_posix_set_ops(struct io_ops *ops)
{
    ops->rename = file_posix_rename;
    ops->remove = file_posix_remove;
    ops->create_dir = file_posix_create_dir;
    ops->sync_dir = file_posix_sync_dir;
    ops->list = file_posix_list;
    ops->stat = file_posix_stat;
    ops->look_up = file_posix_look_up;
    ops->space = file_posix_space;
}
