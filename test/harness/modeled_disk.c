/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves an image as a FUSE file that is as slow as a given device. modeled_disk.py runs it.
 *
 *   modeled_disk FUSE IMAGE COUNTS OPERATIONS_PER_S BYTES_PER_S LATENCY_US FLUSH_US
 *
 * The first three arguments are inherited file descriptors. COUNTS holds a struct counts.
 *
 * The device works on one request at a time, in their order of arrival. A read or write occupies it
 * for as long as the stricter of the two limits demands, and each 256 KiB count as an operation, as
 * on cloud volumes. The response follows after the latency, during which the device already works
 * on the next request. A flush occupies the device for FLUSH_US. If that is 0, the device has no
 * volatile cache, and gets no flushes. A discard is free, and releases the memory of the image.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "base/time_units.h"

enum {
    PAGE_BYTES = 4096,
    OPERATION_BYTES = 256 << 10,
    TRANSFER_BYTES_MAX = 1 << 20,
    STORE_BYTES = 32 << 10,
    PENDING_MAX = 1024,
    PRIORITY_HIGHEST = -20,
};

struct counts {
    uint64_t reads, writes, flushes, read_bytes, written_bytes, busy_ns;
};

/* A read, write or flush that waits for its response. */
struct pending {
    uint64_t due_ns, unique, position;
    uint32_t opcode, bytes;
};

struct disk {
    int fuse, image;
    struct counts *counts;
    uint64_t operations_per_s, bytes_per_s, latency_ns, flush_ns;
    uint64_t free_ns; /* When the device has worked off all requests so far. */
    uint64_t first, end;
    struct pending pending[PENDING_MAX]; /* A ring, from first to end. */
    alignas(struct fuse_in_header) uint8_t buffer[PAGE_BYTES + TRANSFER_BYTES_MAX];
    uint8_t read_data[TRANSFER_BYTES_MAX];
};

static uint64_t now_ns(void)
{
    struct timespec time;
    (void)clock_gettime(CLOCK_MONOTONIC, &time);
    return (uint64_t)((time.tv_sec * NS_PER_S) + time.tv_nsec);
}

static void respond(const struct disk *disk, uint64_t unique, int error, void *body, size_t bytes)
{
    struct fuse_out_header header = {(uint32_t)(sizeof header + bytes), -error, unique};
    const struct iovec parts[] = {{&header, sizeof header}, {body, bytes}};
    if (writev(disk->fuse, parts, 2) < 0) {
        perror("modeled_disk: cannot respond to the kernel");
    }
}

static void complete(struct disk *disk, const struct pending *request)
{
    if (request->opcode == FUSE_WRITE) {
        struct fuse_write_out written = {.size = request->bytes};
        respond(disk, request->unique, 0, &written, sizeof written);
        return;
    }
    /* A flush has no bytes. */
    ssize_t bytes = pread(disk->image, disk->read_data, request->bytes, (off_t)request->position);
    respond(disk, request->unique, bytes < 0 ? errno : 0, disk->read_data, (size_t)MAX(bytes, 0));
}

/* Complete the requests that are due, and return the time until the next one is. */
static uint64_t complete_due(struct disk *disk)
{
    for (; disk->first < disk->end; disk->first++) {
        const struct pending *oldest = &disk->pending[disk->first % PENDING_MAX];
        uint64_t time_ns = now_ns();
        if (oldest->due_ns > time_ns) {
            return oldest->due_ns - time_ns;
        }
        complete(disk, oldest);
    }
    return NS_PER_S;
}

static void enqueue(struct disk *disk, struct pending request)
{
    uint64_t operations = howmany(request.bytes, OPERATION_BYTES);
    uint64_t transfer_ns = MAX(operations * NS_PER_S / disk->operations_per_s,
                               (uint64_t)request.bytes * NS_PER_S / disk->bytes_per_s);
    bool is_flush = request.opcode == FUSE_FSYNC;
    uint64_t busy_ns = is_flush ? disk->flush_ns : transfer_ns;

    disk->counts->busy_ns += busy_ns;
    disk->free_ns = MAX(disk->free_ns, now_ns()) + busy_ns;
    request.due_ns = disk->free_ns + (is_flush ? 0 : disk->latency_ns);
    disk->pending[disk->end++ % PENDING_MAX] = request;
}

static void on_read(struct disk *disk, uint64_t unique, const struct fuse_read_in *in)
{
    disk->counts->reads++;
    disk->counts->read_bytes += in->size;
    enqueue(disk, (struct pending){0, unique, in->offset, FUSE_READ, in->size});
}

static void on_write(struct disk *disk, uint64_t unique, const struct fuse_write_in *in)
{
    disk->counts->writes++;
    disk->counts->written_bytes += in->size;
    enqueue(disk, (struct pending){0, unique, in->offset, FUSE_WRITE, in->size});
    /* Storing a large write in fresh memory can take milliseconds, which must delay no response. */
    for (uint32_t done = 0; done < in->size; done += STORE_BYTES) {
        size_t bytes = MIN(in->size - done, STORE_BYTES);
        const uint8_t *data = (const uint8_t *)(in + 1) + done;
        if (pwrite(disk->image, data, bytes, (off_t)(in->offset + done)) != (ssize_t)bytes) {
            perror("modeled_disk: cannot store a write");
            _exit(1); /* The kernel then fails all requests. */
        }
        (void)complete_due(disk);
    }
}

static void on_flush(struct disk *disk, uint64_t unique)
{
    if (disk->flush_ns == 0) {
        respond(disk, unique, ENOSYS, nullptr, 0); /* The kernel then sends no more flushes. */
        return;
    }
    disk->counts->flushes++;
    enqueue(disk, (struct pending){.unique = unique, .opcode = FUSE_FSYNC});
}

static void on_discard(const struct disk *disk, uint64_t unique, const struct fuse_fallocate_in *in)
{
    int result = fallocate(disk->image, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                           (off_t)in->offset, (off_t)in->length);
    respond(disk, unique, result == 0 ? 0 : errno, nullptr, 0);
}

/* Respond to a request that does not reach the device. */
static void on_file_request(const struct disk *disk, const struct fuse_in_header *request)
{
    if (request->opcode == FUSE_INIT) {
        struct fuse_init_out init = {.major = FUSE_KERNEL_VERSION,
                                     .minor = FUSE_KERNEL_MINOR_VERSION,
                                     .flags = FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
                                     .max_background = PENDING_MAX,
                                     .congestion_threshold = PENDING_MAX,
                                     .max_write = TRANSFER_BYTES_MAX,
                                     .max_pages = TRANSFER_BYTES_MAX / PAGE_BYTES};
        respond(disk, request->unique, 0, &init, sizeof init);
    } else if (request->opcode == FUSE_GETATTR || request->opcode == FUSE_SETATTR) {
        struct fuse_attr_out file = {.attr_valid = UINT32_MAX,
                                     .attr = {.ino = FUSE_ROOT_ID,
                                              .size = (uint64_t)lseek(disk->image, 0, SEEK_END),
                                              .mode = S_IFREG | S_IRUSR | S_IWUSR,
                                              .nlink = 1}};
        respond(disk, request->unique, 0, &file, sizeof file);
    } else if (request->opcode == FUSE_OPEN) {
        struct fuse_open_out opened = {0};
        respond(disk, request->unique, 0, &opened, sizeof opened);
    } else if (request->opcode == FUSE_STATFS) {
        struct fuse_statfs_out status = {.st = {.bsize = PAGE_BYTES}}; /* The unit of a discard. */
        respond(disk, request->unique, 0, &status, sizeof status);
    } else if (request->opcode != FUSE_INTERRUPT) {
        respond(disk, request->unique, ENOSYS, nullptr, 0);
    }
}

static void on_request(struct disk *disk)
{
    const struct fuse_in_header *request = (const void *)disk->buffer;
    const void *body = request + 1;

    switch (request->opcode) {
    case FUSE_READ:
        on_read(disk, request->unique, body);
        break;
    case FUSE_WRITE:
        on_write(disk, request->unique, body);
        break;
    case FUSE_FSYNC:
        on_flush(disk, request->unique);
        break;
    case FUSE_FALLOCATE:
        on_discard(disk, request->unique, body);
        break;
    default:
        on_file_request(disk, request);
    }
}

/* Complete the requests that are due, and wait for the next one or for a new request. Return
 * whether a new request has arrived. */
static bool await_request(struct disk *disk)
{
    uint64_t wait_ns = complete_due(disk);
    struct pollfd fuse = {.fd = disk->fuse, .events = POLLIN};
    const struct timespec wait = {(time_t)(wait_ns / NS_PER_S), (long)(wait_ns % NS_PER_S)};
    bool has_space = disk->end - disk->first < PENDING_MAX;
    return ppoll(&fuse, has_space ? 1 : 0, &wait, nullptr) > 0;
}

static uint64_t number_of(const char *text)
{
    return strtoull(text, nullptr, 10);
}

int main(int argument_count, char **arguments)
{
    static struct disk disk;
    if (argument_count != 8) {
        (void)fputs("modeled_disk: start this program through modeled_disk.py\n", stderr);
        return 2;
    }
    disk.fuse = (int)number_of(arguments[1]);
    disk.image = (int)number_of(arguments[2]);
    disk.counts = mmap(nullptr, sizeof *disk.counts, PROT_READ | PROT_WRITE, MAP_SHARED,
                       (int)number_of(arguments[3]), 0);
    disk.operations_per_s = number_of(arguments[4]);
    disk.bytes_per_s = number_of(arguments[5]);
    disk.latency_ns = number_of(arguments[6]) * NS_PER_US;
    disk.flush_ns = number_of(arguments[7]) * NS_PER_US;
    if (disk.counts == MAP_FAILED) {
        perror("modeled_disk: cannot map the counts");
        return 1;
    }
    /* A real device does not wait for a core, for a late timer, or for writes to itself. */
    (void)setpriority(PRIO_PROCESS, 0, PRIORITY_HIGHEST);
    (void)prctl(PR_SET_TIMERSLACK, 1, 0, 0, 0);
    (void)prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
    for (;;) {
        if (!await_request(&disk)) {
            continue;
        }
        if (read(disk.fuse, disk.buffer, sizeof disk.buffer) > 0) {
            on_request(&disk);
        } else if (errno == ENODEV || errno == ECONNABORTED) {
            return 0; /* The last use of the mount has ended. */
        }
    }
}
