/* SPDX-License-Identifier: Apache-2.0 */
#include "common/device.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"

#define DEVICE_NAME "device"

void device_open_new(struct device *device, const struct bench_options *options)
{
    char path[PATH_BYTES_MAX];
    bench_path(options, DEVICE_NAME, path, sizeof path);
    int fd = open(path, O_CREAT | O_TRUNC | O_RDWR | O_DIRECT | O_CLOEXEC, 0600);
    if (fd < 0) {
        bench_fail("cannot open '%s' with O_DIRECT: %s; use a --dir on a disk", path,
                   strerror(errno));
    }
    if (fallocate(fd, 0, 0, (off_t)DEVICE_FILE_BYTES) != 0 || fsync(fd) != 0) {
        bench_fail("allocate '%s': %s", path, strerror(errno));
    }
    *device = (struct device){.fd = fd,
                              .end = DEVICE_FILE_BYTES,
                              .is_growing = true,
                              .buffer = bench_memory(DEVICE_WRITE_BYTES_MAX)};
}

void device_open(struct device *device, const struct bench_options *options)
{
    device_open_new(device, options);
    device->is_growing = false;
    for (uint64_t position = 0; position < DEVICE_FILE_BYTES; position += DEVICE_WRITE_BYTES_MAX) {
        if (pwrite(device->fd, device->buffer, DEVICE_WRITE_BYTES_MAX, (off_t)position) !=
            (ssize_t)DEVICE_WRITE_BYTES_MAX) {
            bench_fail("write '%s/%s': %s", options->dir, DEVICE_NAME, strerror(errno));
        }
    }
    if (fsync(device->fd) != 0) {
        bench_fail("sync '%s/%s': %s", options->dir, DEVICE_NAME, strerror(errno));
    }
}

uint64_t device_flush_count(const struct bench_options *options)
{
    enum { FLUSHES_FIELD = 16 };
    struct stat status;
    char path[PATH_BYTES_MAX];
    char line[512] = "";

    if (stat(options->dir, &status) != 0) {
        bench_fail("stat '%s': %s", options->dir, strerror(errno));
    }
    int length = snprintf(path, sizeof path, "/sys/dev/block/%u:%u/partition", major(status.st_dev),
                          minor(status.st_dev));
    const char *name = access(path, F_OK) == 0 ? "../stat" : "stat"; /* Only a disk counts them. */
    (void)snprintf(strrchr(path, '/') + 1, sizeof path - (size_t)length, "%s", name);
    FILE *file = fopen(path, "re");
    if (!file || !fgets(line, sizeof line, file)) {
        bench_fail("cannot read '%s'; use a --dir on a disk", path);
    }
    (void)fclose(file);
    uint64_t count = 0;
    char *rest = line;
    for (int field = 0; field < FLUSHES_FIELD; field++) {
        count = strtoull(rest, &rest, 10);
    }
    return count;
}

/* Return the position for the next write of @bytes_count bytes, and advance past it. */
static uint64_t device_advance(struct device *device, size_t bytes_count)
{
    ASSERT(bytes_count <= DEVICE_WRITE_BYTES_MAX);
    ASSERT(bytes_count % BLOCK_BYTES == 0);

    bool is_at_end = device->position + bytes_count > device->end;
    if (is_at_end && device->is_growing) {
        if (fallocate(device->fd, 0, (off_t)device->end, (off_t)DEVICE_FILE_BYTES) != 0) {
            bench_fail("allocate blocks on the device: %s", strerror(errno));
        }
        device->end += DEVICE_FILE_BYTES;
    } else if (is_at_end) {
        device->position = 0;
    }
    uint64_t position = device->position;
    device->position += bytes_count;
    return position;
}

uint64_t device_write(struct device *device, size_t bytes_count)
{
    struct iovec piece = {.iov_base = device->buffer, .iov_len = bytes_count};
    off_t position = (off_t)device_advance(device, bytes_count);
    uint64_t start_ns = bench_now_ns();
    ssize_t written = pwritev2(device->fd, &piece, 1, position, RWF_DSYNC);
    uint64_t end_ns = bench_now_ns();
    if (written != (ssize_t)bytes_count) {
        bench_fail("write to the device: %s", written < 0 ? strerror(errno) : "short write");
    }
    return end_ns - start_ns;
}

void device_close(struct device *device, const struct bench_options *options)
{
    (void)close(device->fd);
    free(device->buffer);
    bench_remove(options, DEVICE_NAME);
}
