/* SPDX-License-Identifier: Apache-2.0 */
#include "io/process.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "base/time_units.h"

static uint64_t clock_ns(clockid_t clock)
{
    struct timespec time = {0};
    (void)clock_gettime(clock, &time);
    return (uint64_t)time.tv_sec * NS_PER_S + (uint64_t)time.tv_nsec;
}

static uint64_t resident_bytes(void)
{
    char line[64];
    FILE *file = fopen("/proc/self/statm", "re");
    if (!file) {
        return 0;
    }
    /* The second field is the number of resident pages. */
    const char *pages = fgets(line, sizeof line, file) ? strchr(line, ' ') : nullptr;
    (void)fclose(file); /* Read-only, so errors do not matter. */
    return pages ? strtoull(pages, nullptr, 10) * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
}

struct process_usage process_read_usage(const char *path)
{
    struct process_usage usage = {.pid = (uint32_t)getpid(), .resident_bytes = resident_bytes()};
    struct rusage self;
    struct statvfs disk;
    if (getrusage(RUSAGE_SELF, &self) == 0) {
        usage.cpu_system_ns =
            (uint64_t)self.ru_stime.tv_sec * NS_PER_S + (uint64_t)self.ru_stime.tv_usec * NS_PER_US;
    }
    usage.cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    if (statvfs(path, &disk) == 0) {
        usage.disk_total_bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
        usage.disk_used_bytes = (uint64_t)(disk.f_blocks - disk.f_bfree) * disk.f_frsize;
        usage.disk_free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
    }
    return usage;
}

uint64_t process_volume_bytes(const char *path)
{
    /* Remove the last component, with any slashes that follow it. */
    size_t bytes = strlen(path);
    while (bytes > 0 && path[bytes - 1] == '/') {
        bytes--;
    }
    while (bytes > 0 && path[bytes - 1] != '/') {
        bytes--;
    }
    char parent[PATH_MAX];
    (void)snprintf(parent, sizeof parent, "%.*s.", (int)bytes, path);

    struct statvfs disk;
    if (statvfs(path, &disk) != 0 && statvfs(parent, &disk) != 0) {
        return 0;
    }
    return (uint64_t)disk.f_blocks * disk.f_frsize;
}

uint64_t process_thread_cpu_ns(void)
{
    return clock_ns(CLOCK_THREAD_CPUTIME_ID);
}

bool process_lacks_files(uint32_t reserved)
{
    struct rlimit limit;
    if (reserved == 0 || getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return false;
    }
    int lowest_free = eventfd(0, EFD_CLOEXEC);
    if (lowest_free < 0) {
        return errno == EMFILE || errno == ENFILE;
    }
    (void)close(lowest_free);
    return (rlim_t)lowest_free + reserved >= limit.rlim_cur;
}
