/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/process/resources.c and server/process/host_facts.c against fake /proc and /sys file
 * systems.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/case.h"
#include "server/process/host_facts.h"
#include "server/process/resources.h"

/* Write @text to the file @name below @root, creating its directories. */
static void put(const char *root, const char *name, const char *text)
{
    char path[1024];
    (void)snprintf(path, sizeof path, "%s/%s", root, name);
    for (char *slash = strchr(path + strlen(root) + 1, '/'); slash;
         slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

/* A systemd slice's limit also applies to its services. */
TEST(host, uses_the_lowest_limit_of_ancestor_cgroups)
{
    const char *root = case_dir();
    put(root, "proc/self/cgroup", "0::/pyralog.slice/node.service\n");
    put(root, "sys/fs/cgroup/pyralog.slice/node.service/memory.max", "67108864\n");
    put(root, "sys/fs/cgroup/pyralog.slice/memory.max", "33554432\n");
    put(root, "sys/fs/cgroup/memory.max", "max\n");
    put(root, "sys/fs/cgroup/pyralog.slice/node.service/cpu.max", "max 100000\n");

    struct host host = host_detect(root);

    CHECK_INT(host.memory_bytes, 33554432);
    CHECK_INT(host.memory_source, HOST_CGROUP);
    CHECK_TEXT(host_source_name(host.memory_source), "the control group's limit");
}

TEST(host, stays_below_memory_high)
{
    const char *root = case_dir();
    put(root, "proc/self/cgroup", "0::/pyralog.slice/node.service\n");
    put(root, "sys/fs/cgroup/pyralog.slice/node.service/memory.max", "67108864\n");
    put(root, "sys/fs/cgroup/pyralog.slice/node.service/memory.high", "max\n");
    CHECK_INT(host_detect(root).memory_bytes, 67108864);

    put(root, "sys/fs/cgroup/pyralog.slice/memory.high", "33554432\n");
    CHECK_INT(host_detect(root).memory_bytes, 33554432);
}

/* In a container, the cgroup path is the host's, but the mount root is the container's own
 * cgroup. */
TEST(host, finds_the_bound_of_a_container)
{
    const char *root = case_dir();
    put(root, "proc/self/cgroup",
        "12:cpu,cpuacct:/docker/a1b2\n4:memory:/docker/a1b2\n0::/system.slice\n");
    put(root, "sys/fs/cgroup/memory/memory.limit_in_bytes", "50331648\n");
    put(root, "sys/fs/cgroup/cpu/cpu.cfs_quota_us", "90000\n");
    put(root, "sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n");

    struct host host = host_detect(root);

    CHECK_INT(host.memory_bytes, 50331648);
    CHECK_INT(host.cores, 1);
}

/* A fractional CPU quota is rounded up. */
TEST(host, derives_cores_from_the_cpu_quota)
{
    const char *root = case_dir();
    uint32_t cores = host_detect("/nowhere").cores;
    put(root, "proc/self/cgroup", "0::/\n");
    put(root, "sys/fs/cgroup/cpu.max", "150000 100000\n");
    CHECK_INT(host_detect(root).cores, cores < 2 ? cores : 2);

    put(root, "sys/fs/cgroup/cpu.max", "20000 100000\n");
    CHECK_INT(host_detect(root).cores, 1);
}

/* Missing or unparsable files impose no limit. */
TEST(host, falls_back_to_what_the_machine_has)
{
    const char *root = case_dir();
    struct host bare = host_detect("/nowhere");
    CHECK(bare.memory_bytes > (uint64_t)16 * MIB);
    CHECK(bare.memory_source != HOST_CGROUP);
    CHECK(bare.cores >= 1);
    CHECK(bare.files_max > 0);

    put(root, "proc/self/cgroup", "0::/a\n");
    put(root, "sys/fs/cgroup/a/memory.max", "all of it\n");
    put(root, "sys/fs/cgroup/a/cpu.max", "\n");
    struct host host = host_detect(root);

    CHECK(host.memory_bytes == bare.memory_bytes);
    CHECK_INT(host.cores, bare.cores);
    CHECK(host_raise_files() >= bare.files_max);
}

TEST(host, sizes_the_segment_cache_from_the_file_limit)
{
    CHECK_INT(host_segments_open_max(&(struct host){.files_max = 0}, 16384, 1), 64);
    CHECK_INT(host_segments_open_max(&(struct host){.files_max = 1024}, 16384, 1), 64);
    CHECK_INT(host_segments_open_max(&(struct host){.files_max = 20000}, 16384, 1), 712);
    CHECK_INT(host_segments_open_max(&(struct host){.files_max = 65536}, 16384, 4), 2976);
    CHECK_INT(host_segments_open_max(&(struct host){.files_max = UINT64_MAX}, 1, 1), 65536);
}

TEST(host, file_reserves_leave_space_for_clients_beside_a_full_segment_cache)
{
    for (uint64_t files = 256; files <= 1 << 20; files *= 2) {
        for (uint32_t shards = 1; shards <= 8; shards *= 2) {
            const struct host host = {.files_max = files};
            uint32_t segments = host_segments_open_max(&host, 100, shards);
            struct host_file_reserves reserves = host_reserve_files(&host, segments, shards);
            CHECK(reserves.from_peers > segments * shards);
            CHECK(reserves.from_peers < reserves.from_http);
            CHECK(reserves.from_http < reserves.from_clients);
            CHECK(reserves.from_clients + 3 * segments * shards + MIN(100, files / 4) <= files);
        }
    }
}

TEST(host, reports_the_counters_of_the_kernel)
{
    const char *root = case_dir();
    char json[2048] = "";
    put(root, "proc/stat", "cpu  1 2 3 400 500 6 7 800 0 0\ncpu0 1 1 1 1 1 1 1 1\nctxt 99\n");
    put(root, "proc/self/cgroup", "4:memory:/other\n0::/a\n");
    put(root, "proc/self/status", "RssAnon:\t  3 kB\nVmSwap:\t  2 kB\n");
    put(root, "proc/net/route", "lan\t0000000A\t00000000\t1\nwan\t00000000\t0100000A\t3\n");
    put(root, "proc/net/snmp", "Tcp: RtoAlgorithm\nTcp: 1 200 120000 -1 4 5 6 7 8 9 1000 30 0\n");
    put(root, "sys/class/net/wan/speed", "1000\n");
    put(root, "sys/fs/cgroup/a/cpu.stat", "nr_periods 10\nnr_throttled 4\n");
    FILE *out = fmemopen(json, sizeof json, "w");
    struct json writer = json_start(out);
    host_put_facts(root, root, "", &writer);
    CHECK_INT(fclose(out), 0);

    CHECK(
        strstr(json, "idle_seconds\":4,\"machine_iowait_seconds\":5,\"machine_steal_seconds\":8,"));
    CHECK(strstr(json, "\"machine_context_switches\":99,\"machine_memory_bytes\":null,"));
    CHECK(strstr(json, "\"anonymous_bytes\":3072,\"swapped_bytes\":2048,"));
    CHECK(strstr(json, "\"quota_periods\":10,\"quota_periods_throttled\":4,"));
    CHECK(strstr(json, "\"link_bytes_per_s\":125000000,"));
    CHECK(strstr(json, "\"tcp_segments_sent\":1000,\"tcp_segments_resent\":30"));
}

TEST(host, finds_the_cpu_quota_of_cgroup_v1)
{
    const char *root = case_dir();
    char json[2048] = "";
    put(root, "proc/self/cgroup", "3:cpuset:/other\n2:cpu,cpuacct:/a\n0::/\n");
    put(root, "sys/fs/cgroup/cpu/a/cpu.stat", "nr_periods 10\nnr_throttled 4\n");
    FILE *out = fmemopen(json, sizeof json, "w");
    struct json writer = json_start(out);
    host_put_facts(root, root, "", &writer);
    CHECK_INT(fclose(out), 0);

    CHECK(strstr(json, "\"quota_periods\":10,\"quota_periods_throttled\":4,"));
}

TEST(host, warns_of_data_in_memory)
{
    const char *warning = host_file_system_warning("/dev/shm");

    CHECK(warning && strstr(warning, "tmpfs"));
    CHECK(!host_file_system_warning("/proc"));
    CHECK(!host_file_system_warning("/no/such/directory"));
}
