/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds this process's memory and CPU limits. /proc/self/cgroup gives the path of its cgroup:
 * "0::/a/b" under v2, "4:memory:/a/b" under v1. The limits of parent cgroups apply too, so every
 * directory up to the root of the cgroup mount is checked. In a container the path may not exist;
 * the root is then the container's own cgroup.
 */
#include "server/process/resources.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sched.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/parse.h"
#include "partition/partition_limits.h"
#include "server/connection/channel_limits.h"
#include "server/server_limits.h"

enum { SMALL_FILE_BYTES = 2048, NUMBER_BYTES = 32 };

#define UNBOUNDED UINT64_MAX

/* A cgroup controller. */
struct controller {
    const char *line; /* The text that precedes this controller's path in /proc/self/cgroup. */
    const char *dir;  /* Mount point. */
    const char *file;
    const char *period_file; /* File with the CPU period; NULL for a memory controller. */
};

static const struct controller memory_v2 = {"0::", "/sys/fs/cgroup", "memory.max", nullptr};
/* Above memory.high, the kernel throttles a process so much that it stops serving. */
static const struct controller memory_high_v2 = {"0::", "/sys/fs/cgroup", "memory.high", nullptr};
static const struct controller memory_v1 = {":memory:", "/sys/fs/cgroup/memory",
                                            "memory.limit_in_bytes", nullptr};
static const struct controller cpu_v2 = {"0::", "/sys/fs/cgroup", "cpu.max", "cpu.max"};
static const struct controller cpu_v1 = {":cpu,cpuacct:", "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us",
                                         "cpu.cfs_period_us"};

static bool file_read(const char *path, struct strbuf *text)
{
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) {
        return false;
    }
    ssize_t count = read(file, text->data, text->capacity - 1);
    (void)close(file); /* Read-only, so errors do not matter. */
    text->count = count > 0 ? (size_t)count : 0;
    text->data[text->count] = '\0';
    return count > 0;
}

/* Parse field @index of @line. Return false for "max" or "-1". */
static bool number_at(const char *line, uint32_t index, uint64_t *ret_number)
{
    for (; index > 0; index--) {
        line += strcspn(line, " \n");
        line += strspn(line, " ");
    }
    char buffer[NUMBER_BYTES];
    struct strbuf word = strbuf_of(buffer, sizeof buffer);
    int64_t number = 0;
    strbuf_put_bytes(&word, (struct bytes){(const uint8_t *)line, strcspn(line, " \n")});
    struct parse_range range = {.min = 1, .max = INT64_MAX};
    if (parse_number(buffer, range, &number, nullptr) != PYR_OK) {
        return false;
    }
    *ret_number = (uint64_t)number;
    return true;
}

static uint64_t least_of(uint64_t left, uint64_t right)
{
    return MIN(left, right);
}

/* Return the memory limit (in bytes) or CPU limit (in millionths of a core) that is set on the
 * cgroup @dir itself, ignoring its parents. */
static uint64_t group_bound(const struct controller *controller, const char *dir)
{
    char path[PATH_BYTES_MAX];
    char buffer[SMALL_FILE_BYTES];
    struct strbuf name = strbuf_of(path, sizeof path);
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    uint64_t bound = 0;
    uint64_t period = 0;
    strbuf_format(&name, "%s/%s", dir, controller->file);
    if (!file_read(path, &text) || !number_at(buffer, 0, &bound)) {
        return UNBOUNDED;
    }
    if (!controller->period_file) {
        return bound;
    }
    strbuf_clear(&name);
    strbuf_format(&name, "%s/%s", dir, controller->period_file);
    if (!file_read(path, &text) || !number_at(buffer, controller == &cpu_v2 ? 1 : 0, &period)) {
        return UNBOUNDED;
    }
    return bound * 1000000 / period;
}

/* Return the lowest limit that the cgroup controller @controller sets on this process, checking the
 * process's cgroup and all its ancestors. */
static uint64_t controller_bound(const struct controller *controller, const char *root)
{
    char groups[SMALL_FILE_BYTES];
    char path[PATH_BYTES_MAX];
    struct strbuf text = strbuf_of(groups, sizeof groups);
    struct strbuf name = strbuf_of(path, sizeof path);
    strbuf_format(&name, "%s/proc/self/cgroup", root);
    if (!file_read(path, &text)) {
        return UNBOUNDED;
    }
    const char *line = strstr(groups, controller->line);
    if (!line) {
        return UNBOUNDED;
    }
    const char *group = line + strlen(controller->line);
    strbuf_clear(&name);
    strbuf_format(&name, "%s%s", root, controller->dir);
    size_t mounted_bytes = name.count;
    strbuf_put_bytes(&name, (struct bytes){(const uint8_t *)group, strcspn(group, "\n")});

    /* Walk up to and including the mount root. */
    uint64_t least = UNBOUNDED;
    for (size_t end = name.count; end >= mounted_bytes; end--) {
        if (end == mounted_bytes || path[end] == '/' || path[end] == '\0') {
            path[end] = '\0';
            least = least_of(least, group_bound(controller, path));
        }
    }
    return least;
}

static void apply_memory_limit(struct host *host, uint64_t bytes, enum host_source source)
{
    if (bytes < host->memory_bytes) {
        host->memory_bytes = bytes;
        host->memory_source = source;
    }
}

struct host host_detect(const char *root)
{
    struct host host = {.memory_bytes = UNBOUNDED, .cores = 1};
    long pages = sysconf(_SC_PHYS_PAGES);
    long page_bytes = sysconf(_SC_PAGESIZE);
    if (pages > 0 && page_bytes > 0) {
        apply_memory_limit(&host, (uint64_t)pages * (uint64_t)page_bytes, HOST_PHYSICAL);
    }
    apply_memory_limit(&host, controller_bound(&memory_v2, root), HOST_CGROUP);
    apply_memory_limit(&host, controller_bound(&memory_high_v2, root), HOST_CGROUP);
    apply_memory_limit(&host, controller_bound(&memory_v1, root), HOST_CGROUP);
    struct rlimit limit;
    if (getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY) {
        apply_memory_limit(&host, limit.rlim_cur, HOST_ADDRESS_SPACE);
    }

    cpu_set_t mask;
    if (sched_getaffinity(0, sizeof mask, &mask) == 0 && CPU_COUNT(&mask) > 0) {
        host.cores = (uint32_t)CPU_COUNT(&mask);
    }
    uint64_t share = least_of(controller_bound(&cpu_v2, root), controller_bound(&cpu_v1, root));
    uint64_t whole = share / 1000000 + (share % 1000000 > 0 ? 1 : 0);
    host.cores = (uint32_t)least_of(host.cores, whole);
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        host.files_max = limit.rlim_cur;
    }
    ASSERT(host.cores >= 1);
    return host;
}

uint64_t host_anonymous_bytes(void)
{
    char line[SMALL_FILE_BYTES];
    struct strbuf text = strbuf_of(line, sizeof line);
    uint64_t resident = 0;
    uint64_t shared = 0;
    bool is_known = file_read("/proc/self/statm", &text) && number_at(line, 1, &resident) &&
                    number_at(line, 2, &shared);
    return is_known ? (resident - shared) * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
}

const char *host_file_system_warning(const char *path)
{
    static const struct {
        unsigned long type;
        const char *text;
    } warnings[] = {
        {TMPFS_MAGIC, "the data is on tmpfs: it counts as memory, and is lost when the machine "
                      "restarts; set node.data_dir to a directory on a disk"},
        {OVERLAYFS_SUPER_MAGIC, "the data is in a container's own layer, and is lost when the "
                                "container is removed; mount a volume at node.data_dir"},
        {NFS_SUPER_MAGIC, "the data is on NFS, where Pyralog is not tested and fsync may not be "
                          "durable; set node.data_dir to a directory on a local or block disk"},
    };
    struct statfs status;

    if (statfs(path, &status) != 0) {
        return nullptr;
    }
    for (size_t index = 0; index < COUNT_OF(warnings); index++) {
        if (warnings[index].type == (unsigned long)status.f_type) {
            return warnings[index].text;
        }
    }
    return nullptr;
}

uint64_t host_raise_files(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return 0;
    }
    rlim_t before = limit.rlim_cur;
    limit.rlim_cur = limit.rlim_max;
    bool is_raised = setrlimit(RLIMIT_NOFILE, &limit) == 0;
    return is_raised ? limit.rlim_cur : before;
}

/* Return the descriptors that each of @shards has in any case. A quarter of that number is how many
 * segments it can keep open with them. Under a low limit, the shards share three eighths of it,
 * because clients get one half. */
static uint32_t shard_files_min(const struct host *host, uint32_t shards)
{
    uint64_t files = host->files_max > 0 ? host->files_max / 8 * 3 / shards : UINT64_MAX;
    return (uint32_t)MIN(files, SHARD_FILES_RESERVED);
}

static_assert(SHARD_FILES_RESERVED / 4 == SHARD_SEGMENT_HANDLES_MAX, "the default cache fits");

uint32_t host_segments_open_max(const struct host *host, uint64_t connections, uint32_t shards)
{
    uint64_t taken = connections + SERVER_FILES_RESERVED + (uint64_t)shards * SHARD_FILES_RESERVED;
    uint64_t files = host->files_max > taken ? (host->files_max - taken) / 2 : 0;
    /* An open segment takes two descriptors. A third, for direct I/O, comes from the other half. */
    uint64_t segments = files / shards / 2;
    segments = MIN(segments, SHARD_PARTITIONS_MAX);
    uint32_t segments_min = MAX(shard_files_min(host, shards) / 4, 1);
    return MAX((uint32_t)segments, segments_min);
}

struct host_file_reserves host_reserve_files(const struct host *host,
                                             uint32_t segments_open_max,
                                             uint32_t shards)
{
    uint32_t files_min = shard_files_min(host, shards);
    uint32_t segments_extra = segments_open_max - MIN(segments_open_max, files_min / 4);
    /* The reserve does not shrink as segments are opened. It therefore gets only the descriptor
     * per segment that is still free when the cache and the connection limit are both reached. */
    uint32_t storage = shards * (files_min + segments_extra);
    uint32_t step = (uint32_t)MIN(host->files_max / 32, SERVER_FILES_RESERVED / 8);

    return (struct host_file_reserves){storage, storage + step, storage + 2 * step};
}

const char *host_source_name(enum host_source source)
{
    static const char *const names[] = {"the physical memory", "the control group's limit",
                                        "the address space limit (ulimit -v)"};
    ASSERT(source <= HOST_ADDRESS_SPACE);
    return names[source];
}
