/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The I/O environment on a real kernel: the state that the posix and io_uring backends share.
 *
 * Both use the same blocking calls (io/file_posix.h) and job pool (io/job_pool.h). They differ only
 * in how asynchronous operations reach the disk.
 */
#pragma once

#include <pthread.h>

#include "io/mutex.h"
#include "io/ops.h"

struct kernel {
    struct io base;
    struct io_ops ops;
    bool without_direct;             /* Refuse direct I/O, as asked by the options. */
    atomic_bool without_dsync;       /* RWF_DSYNC is disabled by an option or unsupported. */
    _Atomic uint64_t file_bytes_max; /* RLIMIT_FSIZE when a file was last opened or grown. */
    uint32_t block_bytes;            /* Block size override; 0 queries the device. */
    pthread_mutex_t probe_lock;      /* Guards the two below. */
    uint64_t probe_device;           /* The device queried last; 0 if none. */
    uint32_t probe_block_bytes;      /* Physical block size of probe_device. */
    /* The directory of kernel_anchor_dir(), or -1, and its path without a final slash. */
    int anchor_fd;
    char anchor_path[PATH_BYTES_MAX];
};

/* A path as the *at() system calls take it. */
struct kernel_path {
    int dir_fd;
    const char *name;
};

/** Return the monotonic clock. */
uint64_t kernel_now_mono_ns(struct io *io);

/** Return the wall clock. */
int64_t kernel_now_wall_ms(struct io *io);

/** Return how many blocking or background syncs have succeeded, on all threads. */
static inline uint64_t kernel_sync_count(struct io *io)
{
    return usage_sum(io, &io->usage.shared.syncs);
}

/** Return the struct kernel (the real, non-simulated I/O environment) that contains @io. */
static inline struct kernel *kernel_of(struct io *io)
{
    return container_of(io, struct kernel, base);
}

/** Open the directory @path, and from now on resolve every path that starts with @path from that
 * descriptor. Such paths then keep their meaning if the process calls chdir(), or if the directory
 * or one of its parents is renamed. Call this at most once, before other threads use @io. Return 0
 * or an errno value. */
[[nodiscard]] int kernel_anchor_dir(struct io *io, const char *path);

/** Return how to reach @path, which the result points into. */
struct kernel_path kernel_resolve(struct io *io, const char *path);

/** Make every other running thread of this process execute a full memory barrier before this call
 * returns. Returns false if the kernel does not allow that. */
[[nodiscard]] bool kernel_barrier_all_threads(void);

/** Start a thread named @name that runs @run(@ctx). The thread blocks all signals but SIGPROF, so
 * that it never receives one meant for the application. Return 0 or an errno value. */
[[nodiscard]] int kernel_thread_start(pthread_t *ret_thread,
                                      const char *name,
                                      void *(*run)(void *ctx),
                                      void *ctx);

/** Request a short scheduler time slice (@is_short) or the default one, for the calling thread and
 * threads that it starts. A waking thread with a shorter slice preempts one with a longer slice;
 * CPU shares do not change. This has no effect before Linux 6.12 or under a non-default scheduling
 * policy. */
void kernel_set_time_slice(bool is_short);

/* The event loop operations of the POSIX and io_uring backends. io_create() adds the others. */
extern const struct io_ops posix_ops;
extern const struct io_ops uring_ops;

/** Return 0 if io_uring is usable on this host, or else an errno value. */
[[nodiscard]] int uring_probe(void);

/** Sleep until @until_ns, or until a signal arrives. */
void kernel_sleep_until(uint64_t until_ns);

struct loop_watch;

struct epoll_event;

/** Like epoll_wait, but until the time @until_ns. Needs Linux 5.11. */
int kernel_epoll_wait_until(int fd, struct epoll_event *events, int count_max, uint64_t until_ns);

/** Sleep until @until_ns, or until the eventfd @wake_fd or one of the IO_WATCHES_MAX @watches is
 * readable. Set `is_quiet` in those that are not. */
void kernel_sleep_watching(int wake_fd, struct loop_watch *watches, uint64_t until_ns);
