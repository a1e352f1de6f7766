/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/host_facts.h"

#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "io/process.h"
#include "server/process/resources.h"

enum { LINE_BYTES = 512, STAT_SECTOR_BYTES = 512 };

/* The unit of /proc/stat (USER_HZ). */
#define TICK_SECONDS 0.01

/* A number in a file of /proc or /sys. */
struct fact {
    const char *name;
    /* '#' stands for the cgroup of the CPU controller, '*' for the interface of the default
     * route, '@' for the device of the data directory, and '&' for that of the WAL directory. */
    const char *path;
    const char *key; /* The start of the line. */
    int field;       /* The position of the number after the key, from 0. */
    double scale;
};

static const struct fact facts[] = {
    {"machine_idle_seconds", "/proc/stat", "cpu ", 3, TICK_SECONDS},
    {"machine_iowait_seconds", "/proc/stat", "cpu ", 4, TICK_SECONDS},
    {"machine_steal_seconds", "/proc/stat", "cpu ", 7, TICK_SECONDS},
    {"machine_context_switches", "/proc/stat", "ctxt ", 0, 1},
    {"machine_memory_bytes", "/proc/meminfo", "MemTotal:", 0, 1024},
    {"machine_available_bytes", "/proc/meminfo", "MemAvailable:", 0, 1024},
    {"machine_oom_kills", "/proc/vmstat", "oom_kill ", 0, 1},
    {"anonymous_bytes", "/proc/self/status", "RssAnon:", 0, 1024},
    {"swapped_bytes", "/proc/self/status", "VmSwap:", 0, 1024},
    {"quota_periods", "/sys/fs/cgroup#/cpu.stat", "nr_periods ", 0, 1},
    {"quota_periods_throttled", "/sys/fs/cgroup#/cpu.stat", "nr_throttled ", 0, 1},
    {"thermal_throttles", "/sys/devices/system/cpu/cpu0/thermal_throttle/package_throttle_count",
     "", 0, 1},
    {"disk_reads", "/sys/dev/block/@/stat", "", 0, 1},
    {"disk_read_bytes", "/sys/dev/block/@/stat", "", 2, STAT_SECTOR_BYTES},
    {"disk_writes", "/sys/dev/block/@/stat", "", 4, 1},
    {"disk_written_bytes", "/sys/dev/block/@/stat", "", 6, STAT_SECTOR_BYTES},
    {"disk_busy_seconds", "/sys/dev/block/@/stat", "", 9, 0.001},
    {"disk_request_seconds", "/sys/dev/block/@/stat", "", 10,
     0.001}, /* The sum of their latencies. */
    {"wal_disk_written_bytes", "/sys/dev/block/&/stat", "", 6, STAT_SECTOR_BYTES},
    {"wal_disk_busy_seconds", "/sys/dev/block/&/stat", "", 9, 0.001},
    {"wal_disk_request_seconds", "/sys/dev/block/&/stat", "", 10, 0.001},
    {"link_bytes_per_s", "/sys/class/net/*/speed", "", 0, 125000},
    {"link_sent_bytes", "/sys/class/net/*/statistics/tx_bytes", "", 0, 1},
    {"link_received_bytes", "/sys/class/net/*/statistics/rx_bytes", "", 0, 1},
    /* The first column is always 1, which tells the values from their headings. */
    {"tcp_segments_sent", "/proc/net/snmp", "Tcp: 1 ", 9, 1},
    {"tcp_segments_resent", "/proc/net/snmp", "Tcp: 1 ", 10, 1},
};

/* Copy the first line of the file @root@path that starts with @key, and has @part after its first
 * column, to @line, without the key and the newline. It is empty if there is no such line. */
static void line_find(const char *root,
                      const char *path,
                      const char *key,
                      const char *part,
                      char line[LINE_BYTES])
{
    char whole[PATH_BYTES_MAX];
    char text[LINE_BYTES];
    (void)snprintf(whole, sizeof whole, "%s%s", root, path);
    FILE *file = fopen(whole, "re");
    line[0] = '\0';
    if (!file) {
        return;
    }
    while (line[0] == '\0' && fgets(text, sizeof text, file)) {
        if (strncmp(text, key, strlen(key)) == 0 &&
            strncmp(text + strcspn(text, "\t"), part, strlen(part)) == 0) {
            text[strcspn(text, "\n")] = '\0';
            (void)snprintf(line, LINE_BYTES, "%s", text + strlen(key));
        }
    }
    (void)fclose(file);
}

uint64_t host_device_of(const char *path)
{
    struct stat status;

    return stat(path, &status) == 0 ? status.st_dev : 0;
}

/* Write the name of @device in /sys/dev/block to @ret_name, or "" if @device is 0. */
static void name_device(uint64_t device, char ret_name[LINE_BYTES])
{
    ret_name[0] = '\0';
    if (device != 0) {
        (void)snprintf(ret_name, LINE_BYTES, "%u:%u", major(device), minor(device));
    }
}

/* What the marks in the path of a fact stand for. */
struct places {
    const char *root;
    char cgroup[LINE_BYTES];
    char link[LINE_BYTES];
    char device[LINE_BYTES];
    char wal_device[LINE_BYTES];
};

/* Write the directory of the CPU controller's cgroup, below /sys/fs/cgroup, to @places. */
static void find_cgroup(struct places *places)
{
    char path[PATH_BYTES_MAX];
    char line[LINE_BYTES];
    const char *group = nullptr;
    (void)snprintf(path, sizeof path, "%s/proc/self/cgroup", places->root);
    FILE *file = fopen(path, "re");

    while (file && !group && fgets(line, sizeof line, file)) {
        line[strcspn(line, "\n")] = '\0';
        if (strstr(line, ":cpu:/") || strstr(line, ":cpu,cpuacct:/")) {
            group = strchr(line, '/');
        }
    }
    if (file) {
        (void)fclose(file);
    }
    if (!group) {
        line_find(places->root, "/proc/self/cgroup", "0::", "", places->cgroup);
        return;
    }
    /* This is version 1, under which a container has its own group at the root of the mount. */
    struct strbuf name = strbuf_of(places->cgroup, sizeof places->cgroup);
    (void)snprintf(path, sizeof path, "%s/sys/fs/cgroup/cpu%s", places->root, group);
    strbuf_format(&name, "/cpu%s", access(path, F_OK) == 0 ? group : "");
}

/* Return the value of @fact, or a negative number if the host does not offer it. */
static double read_fact(const struct places *places, const struct fact *fact)
{
    static const char marks[] = "#*@&";
    const char *const values[] = {places->cgroup, places->link, places->device, places->wal_device};
    char path[2 * LINE_BYTES];
    char line[LINE_BYTES];
    struct strbuf name = strbuf_of(path, sizeof path);
    int mark = (int)strcspn(fact->path, marks);

    strbuf_format(&name, "%.*s", mark, fact->path);
    if (fact->path[mark] != '\0') {
        strbuf_put(&name, values[strchr(marks, fact->path[mark]) - marks]);
        strbuf_put(&name, fact->path + mark + 1);
    }
    line_find(places->root, path, fact->key, "", line);
    char *end = line;
    double value = -1;
    for (int field = 0; field <= fact->field; field++) {
        const char *start = end;
        value = strtod(start, &end);
        if (end == start) {
            value = -1;
        }
    }
    return value * fact->scale;
}

/* Return the fact @name, which must be in the table, or 0 if the host does not offer it. */
static double read_named_fact(const struct places *places, const char *name)
{
    const struct fact *fact = facts;

    while (strcmp(fact->name, name) != 0) {
        fact++;
        ASSERT(fact < facts + COUNT_OF(facts));
    }
    double value = read_fact(places, fact);
    return MAX(value, 0);
}

void host_put_facts(const char *root, const char *data_dir, const char *wal_dir, struct json *json)
{
    struct places places = {.root = root};
    name_device(host_device_of(data_dir), places.device);
    name_device(host_device_of(wal_dir), places.wal_device);
    find_cgroup(&places);
    line_find(root, "/proc/net/route", "", "\t00000000\t", places.link);
    places.link[strcspn(places.link, "\t")] = '\0';

    json_put_uint(json, "wal_devices",
                  places.wal_device[0] != '\0' && strcmp(places.wal_device, places.device) != 0);
    for (const struct fact *fact = facts; fact < facts + COUNT_OF(facts); fact++) {
        char text[LINE_BYTES];
        double value = read_fact(&places, fact);
        if (value >= 0) {
            (void)snprintf(text, sizeof text, "%.15g", value);
            json_put_raw(json, fact->name, text);
        } else { /* A virtual link reports a speed of -1. */
            json_put_null(json, fact->name);
        }
    }
}

void host_count_thread(struct stats_counters *counters)
{
    static const struct fact wait_ns = {.path = "/proc/thread-self/schedstat",
                                        .key = "",
                                        .field = 1,
                                        .scale = 1};
    static const struct places places = {.root = ""};
    double value = read_fact(&places, &wait_ns);
    struct rusage usage;

    counters->cpu_ns = process_thread_cpu_ns();
    if (value >= 0) {
        counters->cpu_wait_ns = (uint64_t)value;
    }
    if (getrusage(RUSAGE_THREAD, &usage) == 0) {
        counters->major_faults = (uint64_t)usage.ru_majflt;
    }
}

void host_describe(uint64_t wal_device,
                   struct reported_shard *status,
                   struct stats_counters *counters)
{
    host_count_thread(counters);
    if (status->shard > 0) {
        return;
    }
    struct places places = {.root = ""};
    find_cgroup(&places);
    name_device(wal_device, places.wal_device);
    status->anonymous_bytes = host_anonymous_bytes();
    status->device_ms = (uint64_t)(read_named_fact(&places, "wal_disk_request_seconds") * MS_PER_S);
    status->quota_periods = (uint64_t)read_named_fact(&places, "quota_periods");
    status->quota_periods_throttled = (uint64_t)read_named_fact(&places, "quota_periods_throttled");
}
