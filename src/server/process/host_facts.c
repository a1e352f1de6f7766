/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/host_facts.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "base/limits.h"
#include "base/strbuf.h"

enum { LINE_BYTES = 512, STAT_SECTOR_BYTES = 512 };

/* The unit of /proc/stat (USER_HZ). */
#define TICK_SECONDS 0.01

/* A number in a file of /proc or /sys. */
struct fact {
    const char *name;
    /* '#' stands for the cgroup, '*' for the interface of the default route, '@' for the
     * device of the data directory, and '&' for that of the WAL directory. */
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

/* Write the number of the device that holds @path to @ret_device, or "" if it is unknown. */
static void find_device(const char *path, char ret_device[LINE_BYTES])
{
    struct stat status;

    ret_device[0] = '\0';
    if (stat(path, &status) == 0) {
        (void)snprintf(ret_device, LINE_BYTES, "%u:%u", major(status.st_dev), minor(status.st_dev));
    }
}

void host_put_facts(const char *root, const char *data_dir, const char *wal_dir, struct json *json)
{
    char device[LINE_BYTES];
    char wal_device[LINE_BYTES];
    find_device(data_dir, device);
    find_device(wal_dir, wal_device);
    json_put_uint(json, "wal_devices", wal_device[0] != '\0' && strcmp(wal_device, device) != 0);

    static const char marks[] = "#*@&";
    char cgroup[LINE_BYTES];
    char link[LINE_BYTES];
    const char *const values[] = {cgroup, link, device, wal_device};
    line_find(root, "/proc/self/cgroup", "0::", "", cgroup);
    line_find(root, "/proc/net/route", "", "\t00000000\t", link);
    link[strcspn(link, "\t")] = '\0';
    for (size_t index = 0; index < COUNT_OF(facts); index++) {
        const struct fact *fact = &facts[index];
        char path[2 * LINE_BYTES];
        char line[LINE_BYTES];
        struct strbuf name = strbuf_of(path, sizeof path);
        int mark = (int)strcspn(fact->path, marks);
        strbuf_format(&name, "%.*s", mark, fact->path);
        if (fact->path[mark] != '\0') {
            strbuf_put(&name, values[strchr(marks, fact->path[mark]) - marks]);
            strbuf_put(&name, fact->path + mark + 1);
        }
        line_find(root, path, fact->key, "", line);
        char *end = line;
        double value = -1;
        for (int field = 0; field <= fact->field; field++) {
            const char *start = end;
            value = strtod(start, &end);
            value = end == start ? -1 : value;
        }
        if (value >= 0) {
            (void)snprintf(line, sizeof line, "%.15g", value * fact->scale);
            json_put_raw(json, fact->name, line);
        } else { /* A virtual link reports a speed of -1. */
            json_put_null(json, fact->name);
        }
    }
}
