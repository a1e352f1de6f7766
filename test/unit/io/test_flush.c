/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verifies that durable writes on the real backends reach the device as cache flushes.
 *
 * On a private loop device, N durable writes must raise the device's flush counter (field 16 of its
 * stat file) by at least N. No other test can detect a dropped RWF_DSYNC, since the data reads back
 * either way.
 */
#include <errno.h>
#include <stdio.h>
#include <sys/mount.h>
#include <unistd.h>

#include "backend.h"
#include "base/limits.h"
#include "io/full_io.h"
#include "io/io.h"
#include "lib/case.h"

enum {
    WRITES = 50,
    FILE_BLOCKS = 16,
    COMMAND_BYTES = 1024,
    FLUSHES_FIELD = 16, /* In /sys/block/<device>/stat, from 1. */
};

/* -- The device -- */

struct device {
    char name[32]; /* "loop7". */
    char dir[256];
};

/* Run `command` and return its first line of output, or an empty string on failure. */
static const char *run(const char *command)
{
    static char line[256];
    line[0] = 0;
    FILE *output = popen(command, "r");
    CHECK(output);
    if (!fgets(line, sizeof line, output)) {
        line[0] = 0;
    }
    int status = pclose(output);
    line[strcspn(line, "\n")] = 0;
    if (status != 0) {
        line[0] = 0;
    }
    return line;
}

static void device_destroy(const struct device *device)
{
    char command[COMMAND_BYTES];
    (void)umount2(device->dir, MNT_DETACH);
    (void)snprintf(command, sizeof command, "losetup -d /dev/%s 2>/dev/null && echo", device->name);
    (void)run(command);
}

/* Create a loop device with ext4. Return NULL, or the reason for failure. */
static const char *device_create(const char *dir, struct device *device)
{
    char command[COMMAND_BYTES];
    if (geteuid() != 0) {
        return "a loop device needs root";
    }
    (void)snprintf(command, sizeof command,
                   "truncate -s 64M '%s/image' && mkfs.ext4 -q '%s/image' 2>/dev/null && "
                   "losetup --find --show '%s/image' 2>/dev/null",
                   dir, dir, dir);
    const char *path = run(command);
    if (strncmp(path, "/dev/loop", 9) != 0) {
        return "no loop device can be made here";
    }
    (void)snprintf(device->name, sizeof device->name, "%s", path + strlen("/dev/"));
    (void)snprintf(device->dir, sizeof device->dir, "%s/mount", dir);
    (void)snprintf(
        command, sizeof command,
        "mkdir '%s' && mount /dev/%s '%s' 2>/dev/null && cat /sys/block/%s/queue/write_cache",
        device->dir, device->name, device->dir, device->name);
    const char *cache = run(command);
    if (strcmp(cache, "write back") != 0) {
        device_destroy(device);
        return cache[0] == 0 ? "no file system can be mounted here"
                             : "the loop device is write-through";
    }
    return nullptr;
}

static long device_flushes(const struct device *device)
{
    char command[COMMAND_BYTES];
    (void)snprintf(command, sizeof command, "awk '{print $%d}' /sys/block/%s/stat", FLUSHES_FIELD,
                   device->name);
    return strtol(run(command), nullptr, 10);
}

/* -- The writes -- */

static void ignore_completion(struct io_op *)
{
}

/* Write `WRITES` blocks, one at a time, durably, into a file that was written before. Return 0 or
 * the first error. */
static int write_durably(struct io *io, struct io_loop *loop, const char *dir, bool by_loop)
{
    struct io_file *file = nullptr;
    uint32_t flags = IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_DIRECT;
    int error = io_open(io, backend_path(dir, "a"), flags, &file);
    if (error != 0) {
        return error;
    }
    uint8_t *data = io_alloc(io, (size_t)FILE_BLOCKS * BLOCK_BYTES, BLOCK_BYTES);
    for (int index = 0; index < WRITES && error == 0; index++) {
        int64_t position = (int64_t)(index % FILE_BLOCKS) * BLOCK_BYTES;
        struct io_op op = {.kind = IO_OP_WRITE,
                           .is_durable = true,
                           .file = file,
                           .data = data,
                           .count = BLOCK_BYTES,
                           .position = position,
                           .complete = ignore_completion};
        if (by_loop) {
            io_submit(loop, &op);
            backend_drain(loop);
            error = op.error;
        } else {
            error = io_write_whole(io, file, (struct bytes){data, BLOCK_BYTES}, position, true);
        }
    }
    io_free(io, data);
    io_close(io, file);
    return error;
}

/* Fill the file, so that the measured writes change no file metadata. */
static int fill_file(struct io *io, const char *dir)
{
    struct io_file *file = nullptr;
    int error = io_open(io, backend_path(dir, "a"), IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
    if (error != 0) {
        return error;
    }
    uint8_t *data = io_alloc(io, (size_t)FILE_BLOCKS * BLOCK_BYTES, BLOCK_BYTES);
    error =
        io_write_whole(io, file, (struct bytes){data, (size_t)FILE_BLOCKS * BLOCK_BYTES}, 0, false);
    error = error != 0 ? error : io_sync(io, file);
    io_free(io, data);
    io_close(io, file);
    sync(); /* Finish the file system's own commits before counting. */
    return error;
}

/* Return the increase in the device's flush counter, or -1 on error. */
static long count_flushes(const struct device *device,
                          const struct backend_options *options,
                          bool by_loop)
{
    struct io *io = backend_create(options);
    struct io_loop *loop = backend_loop(io, options);
    int error = fill_file(io, device->dir);
    long before = device_flushes(device);
    error = error != 0 ? error : write_durably(io, loop, device->dir, by_loop);
    long after = device_flushes(device);
    io_loop_destroy(loop);
    io_destroy(io);
    return error == 0 ? after - before : -1;
}

/* IO-2 for asynchronous writes, blocking writes, and without RWF_DSYNC. */
TEST(device, counts_a_flush_for_every_durable_write)
{
    /* Skip now if the backend is unavailable. A later skip would leave the device mounted. */
    io_destroy(backend_create(&(struct backend_options){0}));

    struct device device = {{0}, {0}};
    const char *reason = device_create(case_dir(), &device);
    if (reason) {
        case_skip(reason);
    }

    long on_loop = count_flushes(&device, &(struct backend_options){0}, true);
    long helping =
        count_flushes(&device, &(struct backend_options){.helps_while_waiting = true}, true);
    long blocking = count_flushes(&device, &(struct backend_options){0}, false);
    long without = count_flushes(&device, &(struct backend_options){.without_dsync = true}, true);
    device_destroy(&device);

    CHECK(on_loop >= WRITES);
    CHECK(helping >= WRITES);
    CHECK(blocking >= WRITES);
    CHECK(without >= WRITES);
}
