# SPDX-License-Identifier: Apache-2.0
"""LD_PRELOAD shims that inject faults into a node's C library calls. Only HUNG_RING affects io_uring."""

import re
import subprocess

import harness

# A wall clock that is a year ahead.
CLOCK = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
int clock_gettime(clockid_t clock, struct timespec *time)
{
    int (*real)(clockid_t, struct timespec *) = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    time->tv_sec += clock == CLOCK_REALTIME ? 365 * 86400 : 0;
    return result;
}
"""
# A lookup of "localhost" hangs while a file named "no-dns" exists in the node's directory, and then fails. It creates "asked".
HUNG_DNS = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>
int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!host || strcmp(host, "localhost") != 0 || access("no-dns", F_OK) != 0) {
        return real(host, port, hints, found);
    }
    close(creat("asked", 0600));
    while (access("no-dns", F_OK) == 0) {
        usleep(100000);
    }
    return EAI_AGAIN;
}
"""
# Synchronous writes fail with EIO while a file named "broken" exists in the node's directory.
BROKEN = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <sys/uio.h>
#include <unistd.h>
ssize_t pwritev64v2(int fd, const struct iovec *parts, int count, off_t position, int flags)
{
    ssize_t (*real)(int, const struct iovec *, int, off_t, int) = dlsym(RTLD_NEXT, "pwritev64v2");
    if ((flags & RWF_DSYNC) && access("broken", F_OK) == 0) {
        errno = EIO;
        return -1;
    }
    return real(fd, parts, count, position, flags);
}
"""
# While a file named "slow" exists in the node's directory, the disk seems so slow that each wait for a shard times out after
# five syncs. While a file named "hung" exists, syncs never return, and the wait times out at once.
SLOW = """#define _GNU_SOURCE
#include <errno.h>
#include <semaphore.h>
#include <time.h>
#include <unistd.h>
static _Atomic int syncs, is_hung;
int fdatasync(int fd)
{
    usleep(access("slow", F_OK) == 0 ? 20000 : 0);
    while (access("hung", F_OK) == 0) {
        is_hung = 1;
        sleep(1);
    }
    syncs++;
    return 0;
}
int fsync(int fd)
{
    return fdatasync(fd);
}
int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *until)
{
    for (int first = syncs; sem_trywait(semaphore) != 0; usleep(1000)) {
        if (is_hung || (syncs >= first + 5 && access("slow", F_OK) == 0)) {
            errno = ETIMEDOUT;
            return -1;
        }
    }
    return 0;
}
"""
# If a file named "delay" in the node's directory holds "MS N", every Nth synchronous write takes MS milliseconds longer. The
# node's block devices report that time as their own, unless a file named "idle-device" exists.
DELAYED = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>
static _Atomic int writes, device_ms = 1;
FILE *fopen64(const char *path, const char *mode)
{
    FILE *(*real)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen64");
    if (strncmp(path, "/sys/dev/block/", 15) != 0 || !strstr(path, "/stat")) {
        return real(path, mode);
    }
    FILE *file = fmemopen(NULL, 128, "w+");
    fprintf(file, "0 0 0 0 0 0 0 0 0 0 %d\\n", device_ms);
    rewind(file);
    return file;
}
ssize_t pwritev64v2(int fd, const struct iovec *parts, int count, off_t position, int flags)
{
    ssize_t (*real)(int, const struct iovec *, int, off_t, int) = dlsym(RTLD_NEXT, "pwritev64v2");
    FILE *file = flags & RWF_DSYNC ? fopen("delay", "r") : NULL;
    int ms, every;
    if (file && fscanf(file, "%d %d", &ms, &every) == 2 && ++writes % every == 0) {
        usleep(ms * 1000);
        device_ms += access("idle-device", F_OK) == 0 ? 0 : ms;
    }
    if (file) {
        fclose(file);
    }
    return real(fd, parts, count, position, flags);
}
"""
# While a file named "hang" is in the node's directory, synchronous writes through io_uring do not complete.
HUNG_RING = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <liburing.h>
#include <unistd.h>
static struct __kernel_timespec hour = {.tv_sec = 3600};
static _Thread_local struct io_uring *own_ring;
static void hang_writes(struct io_uring *ring)
{
    for (unsigned index = *ring->sq.khead; index != ring->sq.sqe_tail; index++) {
        struct io_uring_sqe *sqe = &ring->sq.sqes[index & *ring->sq.kring_mask];
        if (sqe->opcode == IORING_OP_WRITE && sqe->rw_flags == RWF_DSYNC && access("hang", F_OK) == 0) {
            io_uring_prep_timeout(sqe, &hour, 0, 0);
        }
    }
}
int io_uring_queue_init_params(unsigned entries, struct io_uring *ring, struct io_uring_params *params)
{
    int (*real)(unsigned, struct io_uring *, struct io_uring_params *) = dlsym(RTLD_NEXT, "io_uring_queue_init_params");
    own_ring = ring;
    return real(entries, ring, params);
}
int io_uring_submit(struct io_uring *ring)
{
    int (*real)(struct io_uring *) = dlsym(RTLD_NEXT, "io_uring_submit");
    hang_writes(ring);
    return real(ring);
}
int io_uring_enter2(unsigned fd, unsigned count, unsigned waits, unsigned flags, sigset_t *argument, size_t bytes)
{
    int (*real)(unsigned, unsigned, unsigned, unsigned, sigset_t *, size_t) = dlsym(RTLD_NEXT, "io_uring_enter2");
    if (count > 0) {
        hang_writes(own_ring);
    }
    return real(fd, count, waits, flags, argument, bytes);
}
"""
# Watches the threads of shards 0 and 1. Shard 1 stops while a file named "stall" is in the node's directory. The file "locks" has
# three 64-bit numbers per mutex: its address, and how often each of the two threads has acquired it.
SHARDS = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#define syscall variadic_syscall
#include <unistd.h>
#undef syscall
enum { ROWS = 4099 };
static _Atomic unsigned long (*rows)[3];
static __thread int shard = -1;
__attribute__((constructor)) static void map_rows(void)
{
    int fd = open("locks", O_RDWR | O_CREAT | O_TRUNC, 0600);
    rows = ftruncate(fd, ROWS * sizeof *rows) ? NULL : mmap(NULL, ROWS * sizeof *rows, PROT_WRITE, MAP_SHARED, fd, 0);
}
static void stall(void)
{
    char name[16];
    if (shard < 0 && prctl(PR_GET_NAME, name) == 0) {
        sscanf(name, "pyr-shard-%d", &shard);
    }
    while (shard == 1 && access("stall", F_OK) == 0) {
        usleep(10000);
    }
}
int epoll_wait(int fd, struct epoll_event *events, int count, int timeout)
{
    stall();
    return epoll_pwait(fd, events, count, timeout, NULL);
}
int ppoll(void *fds, unsigned long count, const void *timeout, const void *mask)
{
    int (*real)(void *, unsigned long, const void *, const void *) = dlsym(RTLD_NEXT, "ppoll");
    stall();
    return real(fds, count, timeout, mask);
}
int io_uring_enter2(unsigned fd, unsigned count, unsigned waits, unsigned flags, void *argument, size_t bytes)
{
    static int (*_Atomic real)(unsigned, unsigned, unsigned, unsigned, void *, size_t);
    real = real ? real : dlsym(RTLD_NEXT, "io_uring_enter2");
    stall();
    return real(fd, count, waits, flags, argument, bytes);
}
long syscall(long number, long a, long b, long c, long d, long e, long f)
{
    static long (*_Atomic real)(long, ...);
    real = real ? real : dlsym(RTLD_NEXT, "syscall");
    if (number == SYS_epoll_pwait2) {
        stall();
    }
    return real(number, a, b, c, d, e, f);
}
static int count(pthread_mutex_t *mutex, int error)
{
    for (unsigned long key = (unsigned long)mutex, at = key; !error && (shard == 0 || shard == 1); at++) {
        unsigned long found = 0;
        if (atomic_compare_exchange_strong(&rows[at % ROWS][0], &found, key) || found == key) {
            rows[at % ROWS][1 + shard]++;
            break;
        }
    }
    return error;
}
#define WRAP(name) int name(pthread_mutex_t *mutex) \\
{ \\
    static int (*_Atomic real)(pthread_mutex_t *); \\
    real = real ? real : dlsym(RTLD_NEXT, #name); \\
    return count(mutex, real(mutex)); \\
}
WRAP(pthread_mutex_lock)
WRAP(pthread_mutex_trylock)
"""
# The file "calls" has three 64-bit numbers: the calls that send to a socket, those that receive from one, and those that wait for
# events or submit work to io_uring.
SOCKET_CALLS = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/syscall.h>
#define syscall variadic_syscall
#include <unistd.h>
#undef syscall
static _Atomic unsigned long *calls;
__attribute__((constructor)) static void map_calls(void)
{
    int fd = open("calls", O_RDWR | O_CREAT | O_TRUNC, 0600);
    calls = ftruncate(fd, 3 * sizeof *calls) ? NULL : mmap(NULL, 3 * sizeof *calls, PROT_WRITE, MAP_SHARED, fd, 0);
}
#define WRAP(index, name, parameters, ...) ssize_t name parameters \\
{ \\
    static ssize_t (*_Atomic real) parameters; \\
    struct stat info; \\
    real = real ? real : dlsym(RTLD_NEXT, #name); \\
    if (calls && fstat(fd, &info) == 0 && S_ISSOCK(info.st_mode)) { \\
        calls[index]++; \\
    } \\
    return real(fd, __VA_ARGS__); \\
}
WRAP(0, write, (int fd, const void *data, size_t bytes), data, bytes)
WRAP(0, writev, (int fd, const struct iovec *parts, int count), parts, count)
WRAP(0, send, (int fd, const void *data, size_t bytes, int flags), data, bytes, flags)
WRAP(0, sendmsg, (int fd, const struct msghdr *message, int flags), message, flags)
WRAP(1, read, (int fd, void *data, size_t bytes), data, bytes)
WRAP(1, readv, (int fd, const struct iovec *parts, int count), parts, count)
WRAP(1, recv, (int fd, void *data, size_t bytes, int flags), data, bytes, flags)
WRAP(1, recvmsg, (int fd, struct msghdr *message, int flags), message, flags)
long syscall(long number, long a, long b, long c, long d, long e, long f)
{
    static long (*_Atomic real)(long, ...);
    real = real ? real : dlsym(RTLD_NEXT, "syscall");
    if (number == SYS_epoll_pwait2 && calls) {
        calls[2]++;
    }
    return real(number, a, b, c, d, e, f);
}
#define WRAP_WAIT(name, parameters, ...) int name parameters \\
{ \\
    static int (*_Atomic real) parameters; \\
    real = real ? real : dlsym(RTLD_NEXT, #name); \\
    if (calls) { \\
        calls[2]++; \\
    } \\
    return real(__VA_ARGS__); \\
}
WRAP_WAIT(epoll_wait, (int fd, void *events, int count, int timeout), fd, events, count, timeout)
WRAP_WAIT(ppoll, (void *fds, unsigned long count, const void *timeout, const void *mask), fds, count, timeout, mask)
WRAP_WAIT(io_uring_submit, (void *ring), ring)
WRAP_WAIT(io_uring_enter2, (int fd, int count, int waits, int flags, void *argument, size_t bytes), fd, count, waits, flags, argument, bytes)
"""
# The node sees this many cores. Its threads still run on the real ones.
CORES = """#define _GNU_SOURCE
#include <sched.h>
int sched_getaffinity(pid_t pid, size_t bytes, cpu_set_t *cores)
{
    CPU_ZERO_S(bytes, cores);
    for (int core = 0; core < %d; core++) {
        CPU_SET_S(core, bytes, cores);
    }
    return 0;
}
"""
# The file "locks" in the node's directory has a row for each mutex: its address, its last owner, the code that first took it, and
# how often it has passed to another thread.
LOCKS = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/mman.h>
#include <unistd.h>
enum { ROWS = 1 << 16 };
static struct { _Atomic unsigned long mutex, owner, caller, handovers; } *rows;
__attribute__((constructor)) static void map_rows(void)
{
    int fd = open("locks", O_RDWR | O_CREAT | O_TRUNC, 0600);
    rows = ftruncate(fd, ROWS * sizeof *rows) ? NULL : mmap(NULL, ROWS * sizeof *rows, PROT_WRITE, MAP_SHARED, fd, 0);
}
static void count(unsigned long mutex, unsigned long caller)
{
    for (unsigned long probe = 0; rows && probe < 16; probe++) {
        unsigned long found = 0, index = ((mutex * 0x9e3779b97f4a7c15 >> 40) + probe) % ROWS;
        if (__atomic_compare_exchange_n(&rows[index].mutex, &found, mutex, 0, 0, 0) || found == mutex) {
            rows[index].caller = found ? rows[index].caller : caller;
            rows[index].handovers += found && rows[index].owner != pthread_self();
            rows[index].owner = pthread_self();
            return;
        }
    }
}
#define WRAP(name) int name(pthread_mutex_t *mutex) \\
{ \\
    static int (*_Atomic real)(pthread_mutex_t *); \\
    real = real ? real : dlsym(RTLD_NEXT, #name); \\
    int error = real(mutex); \\
    if (error == 0) { \\
        count((unsigned long)mutex, (unsigned long)__builtin_return_address(0)); \\
    } \\
    return error; \\
}
WRAP(pthread_mutex_lock)
WRAP(pthread_mutex_trylock)
"""


def give(node, source):
    """Compile the C code @source and preload it into @node from its next launch on."""
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", node.directory / "shim.so", "-ldl"], input=source, text=True, check=True)
    linked = subprocess.run(["ldd", harness.program()], capture_output=True, text=True, check=True).stdout
    first = re.findall(r"=> (\S*lib[at]san\S*)", linked)  # A sanitizer runtime must be loaded first.
    node.environment["LD_PRELOAD"] = ":".join([*first, "./shim.so"])
