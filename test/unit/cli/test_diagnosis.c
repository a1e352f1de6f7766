/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests admin/health/diagnosis.c on states that are too brief to observe on real nodes.
 */
#include <stdio.h>

#include "admin/health/diagnosis.h"
#include "lib/case.h"
#include "stats/metrics.h"

enum { NODES = 3 };

/* Return the effect of stopping node 1 on a partition with three in-sync replicas, when node
 * @reporter also reports the JSON fields @more. */
static enum stop_impact impact_with(int32_t reporter, const char *more, const char *in_sync_min)
{
    const struct wire_config_change config = {.name = bytes_of_text("min.insync.replicas"),
                                              .value = bytes_of_text(in_sync_min)};
    const struct wire_topic topic = {.configs = &config,
                                     .config_count = 1,
                                     .replication_factor = NODES,
                                     .write_quorum = 2,
                                     .read_quorum = 2};
    const struct wire_partition row = {.replica_count = NODES};
    struct view_replica replicas[NODES];
    struct snapshot_partition partition = {.topic = &topic,
                                           .row = &row,
                                           .name = "orders-0",
                                           .replicas = replicas,
                                           .all_replica_count = NODES};
    uint32_t by_name = 0;
    struct view view = {.partitions = &partition, .by_name = &by_name};
    for (int32_t index = 0; index < NODES; index++) {
        replicas[index] = (struct view_replica){.partition = &partition, .node = {index + 1}};
    }
    for (int32_t id = 1; id <= NODES; id++) {
        const struct wire_node named = {.node = {id}};
        struct view_node *node = calloc(1, sizeof *node);
        char json[256];
        char next[WIRE_NAME_BYTES_MAX] = "";
        CHECK(node != nullptr);
        node->row = &named;
        int bytes = snprintf(json, sizeof json,
                             "{\"shards\":1,\"partitions\":[{\"log\":\"orders-0\",\"role\":"
                             "\"follower\",\"end\":9%s}]}",
                             id == reporter ? more : "");
        CHECK_INT(view_merge_status(&view, node,
                                    (struct bytes){(const uint8_t *)json, (size_t)bytes}, next),
                  1);
        free(node);
    }
    const struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    return stop_impact_of(&diagnosis, &partition, (struct node_id){1});
}

/* During a joint configuration the old voters still need a quorum, so without node 1 no leader
 * could be elected to finish the change. */
TEST(stop_impact, is_unsafe_during_reconfiguration)
{
    CHECK_INT(impact_with(2, "", "1"), IMPACT_NONE);
    CHECK_INT(impact_with(2, ",\"joins\":1", "1"), IMPACT_NO_LEADER);
    CHECK_INT(impact_with(2, ",\"changes\":1", "1"), IMPACT_RECONFIGURING);
    CHECK_INT(impact_with(3, ",\"changes\":1", "1"), IMPACT_RECONFIGURING);
}

TEST(stop_impact, does_not_count_a_hung_or_full_disk)
{
    /* These fields belong to the node, so they close the list of partitions first. */
    const char *busy = "}],\"wal\":{\"waiting_ms\":20},\"rest\":[{";
    const char *hung = "}],\"wal\":{\"waiting_ms\":20000},\"rest\":[{";
    const char *full = "}],\"wal\":{\"full_ms\":1},\"rest\":[{";
    CHECK_INT(impact_with(2, busy, "1"), IMPACT_NONE);
    CHECK_INT(impact_with(2, hung, "1"), IMPACT_CATCH_UP);
    CHECK_INT(impact_with(2, full, "1"), IMPACT_CATCH_UP);
    CHECK_INT(impact_with(1, hung, "1"), IMPACT_NONE);
}

TEST(stop_impact, does_not_count_a_replica_that_awaits_a_repair)
{
    struct view_replica replicas[] = {
        {.node = {1}, .has_response = true, .status.role = REPORTED_LEADER},
        {.node = {2}, .has_response = true, .status.is_damaged = true}};
    const struct wire_partition row = {.replica_count = 2};
    struct snapshot_partition partition = {.row = &row,
                                           .leader = {1},
                                           .replicas = replicas,
                                           .all_replica_count = 2};
    struct view view = {.partitions = &partition, .by_name = (uint32_t[1]){0}};
    const struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    replicas[0].partition = replicas[1].partition = &partition;

    CHECK(!replica_is_in_sync(&diagnosis, &replicas[1]));
    replicas[0].status.is_damaged = true; /* Stopping the leader takes away no intact copy. */
    CHECK(replica_is_in_sync(&diagnosis, &replicas[1]));
}

TEST(stop_impact, respects_min_insync_replicas)
{
    CHECK_INT(impact_with(2, "", "2"), IMPACT_NONE);
    CHECK_INT(impact_with(2, "", "3"), IMPACT_NO_APPENDS);
}

/* Check the findings for a full disk with @backlog_bytes that cannot be uploaded. */
static void check_full_disk(uint64_t backlog_bytes, const char *first_kind, const char *second_next)
{
    static const struct wire_node named = {.node = {1}};
    static struct view_node node = {
        .row = &named,
        .is_up = true,
        .counters = {.is_disk_low = 1, .disk_free_bytes = 1000, .storage.full_ns = 1}};
    const struct wire_topic topic = {.replication_factor = 1, .write_quorum = 1};
    const struct wire_partition row = {.replica_count = 1};
    struct view_replica replica = {.node = {1},
                                   .has_response = true,
                                   .status = {.role = REPORTED_LEADER,
                                              .is_upload_delayed = true,
                                              .backlog_bytes = backlog_bytes}};
    struct snapshot_partition partition = {.topic = &topic,
                                           .row = &row,
                                           .leader = {1},
                                           .replicas = &replica,
                                           .all_replica_count = 1};
    struct view view = {.response =
                            &(struct wire_metadata_response){.nodes = &named, .node_count = 1},
                        .nodes = &node,
                        .partitions = &partition,
                        .partition_count = 1,
                        .by_name = (uint32_t[2]){0}};
    struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    replica.partition = &partition;

    CHECK_INT(diagnose(nullptr, &diagnosis, nullptr, nullptr), PYR_OK);
    CHECK(strcmp(diagnosis.findings->rows[0].rule->kind, first_kind) == 0);
    CHECK(strstr(diagnosis.findings->rows[1].next, second_next) != nullptr);
    CHECK(strstr(diagnosis.findings->rows[1].what, "0 B") == nullptr);
    free(diagnosis.findings);
}

TEST(diagnose, starts_with_the_backlog_that_fills_a_disk)
{
    check_full_disk(5000, "upload_blocked", "Get the uploads working");
    check_full_disk(0, "disk_full", "pyralog why --deep");
}

/* Return the findings for the topic @name with one replica, in a cluster of @node_count nodes. The
 * caller must free them. */
static struct findings *diagnose_single_replica(const char *name, uint32_t node_count)
{
    static const struct wire_node rows[] = {{.node = {1}}, {.node = {2}}};
    static struct view_node nodes[] = {{.row = &rows[0], .is_up = true},
                                       {.row = &rows[1], .is_up = true}};
    const struct wire_partition row = {.replica_count = 1};
    const struct wire_topic topic = {.name = bytes_of_text(name),
                                     .replication_factor = 1,
                                     .write_quorum = 1};
    struct view_replica replica = {.node = {1},
                                   .has_response = true,
                                   .status.role = REPORTED_LEADER};
    struct snapshot_partition partition = {.topic = &topic,
                                           .row = &row,
                                           .name = "orders-0",
                                           .leader = {1},
                                           .replicas = &replica,
                                           .all_replica_count = 1};
    const struct wire_metadata_response response = {.nodes = rows, .node_count = node_count};
    struct view view = {.response = &response,
                        .nodes = nodes,
                        .partitions = &partition,
                        .partition_count = 1,
                        .by_name = (uint32_t[2]){0}};
    struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    replica.partition = &partition;

    CHECK_INT(diagnose(nullptr, &diagnosis, nullptr, nullptr), PYR_OK);
    return diagnosis.findings;
}

TEST(diagnose, warns_of_a_single_replica_in_a_larger_cluster)
{
    struct findings *larger = diagnose_single_replica("orders", 2);
    struct findings *alone = diagnose_single_replica("orders", 1);
    struct findings *internal = diagnose_single_replica("__offsets", 2);

    CHECK_INT(larger->problem_count, 0);
    CHECK_INT(larger->count, 1);
    CHECK_TEXT(larger->rows[0].what,
               "orders-0 has only one replica, although the cluster has 2 nodes.");
    CHECK_INT(alone->count, 0);
    CHECK_INT(internal->count, 0);
    free(larger);
    free(alone);
    free(internal);
}

/* The state of a node's disk. */
struct disk {
    uint64_t fsync_ms;
    bool is_hung;
    bool is_idle;         /* The device does not account for the fsyncs. */
    uint64_t cpu_wait_ms; /* In one second. */
    uint64_t major_faults;
    uint64_t throttled_count; /* Of ten periods. */
};

/* Return the first finding about a cluster of @node_count nodes, which have the @disks. The result
 * is valid until the next call. */
static const struct finding *diagnose_disks(const struct disk *disks, uint32_t node_count)
{
    static const struct wire_node rows[NODES] = {{.node = {1}}, {.node = {2}}, {.node = {3}}};
    static struct view_node earlier[NODES];
    static struct view_node later[NODES];
    static struct finding first;
    struct view_replica replica = {.node = {1}};
    struct snapshot_partition partition = {.topic = &(struct wire_topic){.replication_factor = 1},
                                           .row = &(struct wire_partition){.replica_count = 1},
                                           .replicas = &replica,
                                           .all_replica_count = 1};
    const struct wire_metadata_response response = {.nodes = rows, .node_count = node_count};
    struct view before = {.response = &response,
                          .nodes = earlier,
                          .partitions = &partition,
                          .by_name = (uint32_t[1]){0}};
    struct view now = before;

    now.nodes = later;
    memset(later, 0, sizeof later);
    for (uint32_t index = 0; index < node_count; index++) {
        earlier[index].row = &rows[index];
        earlier[index].is_up = true;
        earlier[index].status =
            (struct reported_shard){.shards = 1, .now_ns = 1, .device_ms = 1, .quota_periods = 1};
        earlier[index].counters.cpu_wait_ns = 1;
        later[index] = earlier[index];
        later[index].status.now_ns += NS_PER_S;
        later[index].status.device_ms += disks[index].is_idle ? 1 : 100 * disks[index].fsync_ms;
        later[index].status.quota_periods += 10;
        later[index].status.quota_periods_throttled = disks[index].throttled_count;
        later[index].counters.cpu_wait_ns += disks[index].cpu_wait_ms * NS_PER_MS;
        later[index].counters.major_faults = disks[index].major_faults;
        histogram_record(&later[index].counters.flush_ns, disks[index].fsync_ms * NS_PER_MS, 100);
        if (disks[index].is_hung) {
            later[index].counters.storage.waiting_ns = VIEW_HANG_NS;
        }
    }
    struct diagnosis diagnosis = {.before = &before,
                                  .now = &now,
                                  .count = 1,
                                  .findings = findings_create(0)};
    CHECK(diagnosis.findings != nullptr);
    replica.partition = &partition;
    diagnose_nodes(&diagnosis);
    CHECK(diagnosis.findings->count > 0);
    first = diagnosis.findings->rows[0];
    free(diagnosis.findings);
    return &first;
}

TEST(diagnose, expects_no_other_node_to_replace_a_single_one)
{
    const struct disk disks[NODES] = {{.is_hung = true}};

    CHECK(strstr(diagnose_disks(disks, NODES)->next, "the others will continue") != nullptr);
    const struct finding *alone = diagnose_disks(disks, 1);
    CHECK_TEXT(alone->rule->kind, "disk_hangs");
    CHECK(strstr(alone->why, "Leadership") == nullptr);
    CHECK(strstr(alone->next, "the others") == nullptr);
}

static enum rule_id first_rule(struct disk disk)
{
    return (enum rule_id)(diagnose_disks(&disk, 1)->rule - diagnosis_rules);
}

TEST(diagnose, blames_slow_fsyncs_on_what_the_kernel_has_counted)
{
    CHECK_INT(first_rule((struct disk){.fsync_ms = 60, .cpu_wait_ms = 100}), RULE_DISK_SLOW);
    CHECK_INT(first_rule((struct disk){.fsync_ms = 60, .is_idle = true}), RULE_FSYNC_DELAYED);
    CHECK_INT(first_rule((struct disk){.fsync_ms = 60, .cpu_wait_ms = 400}), RULE_CPU_TAKEN);
    CHECK_INT(first_rule((struct disk){.fsync_ms = 60, .major_faults = 200}), RULE_MEMORY_PAGED);
    CHECK_INT(first_rule((struct disk){.is_hung = true, .cpu_wait_ms = 400}), RULE_CPU_TAKEN);
    CHECK_INT(first_rule((struct disk){.cpu_wait_ms = 400, .throttled_count = 9}),
              RULE_CPU_THROTTLED);
}

static bool advises_transfer(const struct disk *disks, uint32_t node_count)
{
    const struct finding *finding = diagnose_disks(disks, node_count);

    CHECK_TEXT(finding->rule->kind, "disk_slow");
    return strstr(finding->next, "cluster transfer --from=1") != nullptr;
}

TEST(diagnose, advises_a_transfer_only_if_another_disk_is_much_faster)
{
    const struct disk one_fast[NODES] = {{.fsync_ms = 120}, {.fsync_ms = 150}, {.fsync_ms = 2}};
    const struct disk all_slow[NODES] = {{.fsync_ms = 120}, {.fsync_ms = 150}, {.fsync_ms = 55}};
    const struct disk similar[NODES] = {{.fsync_ms = 55}, {.fsync_ms = 45}, {.fsync_ms = 45}};
    const struct disk hung[NODES] = {{.fsync_ms = 120}, {.is_hung = true}, {.is_hung = true}};

    CHECK(advises_transfer(one_fast, NODES));
    CHECK(!advises_transfer(one_fast, 1));
    CHECK(!advises_transfer(all_slow, NODES));
    CHECK(!advises_transfer(similar, NODES));
    CHECK(!advises_transfer(hung, NODES));
}

/* The state of a node, and of its replica of orders-0. */
struct host {
    bool is_down;
    bool is_full;
    bool is_hung;
    bool lacks_replica;
    bool is_cut_off;        /* The node has no link to any other. */
    uint32_t feature_level; /* The level that the node uses, and the highest that it supports. */
    struct reported_replica status;
};

struct scene {
    uint32_t node_count;
    uint32_t replica_count; /* The first nodes have the replicas. */
    struct host hosts[NODES];
};

static void fill_node(const struct scene *scene, uint32_t index, struct view_node *node)
{
    const struct host *host = &scene->hosts[index];

    node->is_up = !host->is_down;
    node->status.feature_level = host->feature_level;
    node->status.feature_level_max = host->feature_level;
    node->counters.storage.full_ns = host->is_full ? NS_PER_S : 0;
    node->counters.storage.waiting_ns = host->is_hung ? VIEW_HANG_NS : 0;
    for (uint32_t other = 0; node->is_up && other < scene->node_count; other++) {
        bool is_cut = host->is_cut_off || scene->hosts[other].is_cut_off;
        if (other != index) {
            node->counters.cluster.links[node->counters.cluster.link_count++] =
                (struct reported_peer){.node = {(int32_t)other + 1},
                                       .is_live = !scene->hosts[other].is_down && !is_cut};
        }
    }
}

/* Return the findings about @scene, which is the same in both snapshots. The caller must free
 * them. */
static struct findings *diagnose_scene(const struct scene *scene)
{
    static const struct wire_node rows[NODES] = {{.node = {1}}, {.node = {2}}, {.node = {3}}};
    static struct view_node nodes[NODES];
    const struct wire_topic topic = {.name = bytes_of_text("orders"),
                                     .replication_factor = scene->replica_count,
                                     .write_quorum = scene->replica_count / 2 + 1,
                                     .read_quorum = scene->replica_count / 2 + 1};
    const struct wire_partition row = {.replica_count = scene->replica_count};
    struct view_replica replicas[NODES];
    struct snapshot_partition partitions[2] = {{.topic = &topic,
                                                .row = &row,
                                                .name = "orders-0",
                                                .replicas = replicas,
                                                .all_replica_count = scene->replica_count}};
    const struct wire_metadata_response response = {.nodes = rows, .node_count = scene->node_count};
    struct view view = {.response = &response,
                        .nodes = nodes,
                        .partitions = partitions,
                        .partition_count = 1,
                        .by_name = (uint32_t[2]){0}};
    struct diagnosis diagnosis = {.before = &view,
                                  .now = &view,
                                  .count = 1,
                                  .findings = findings_create(0)};
    CHECK(diagnosis.findings != nullptr);

    memset(nodes, 0, sizeof nodes);
    for (uint32_t index = 0; index < scene->node_count; index++) {
        const struct host *host = &scene->hosts[index];
        nodes[index].row = &rows[index];
        fill_node(scene, index, &nodes[index]);
        replicas[index] = (struct view_replica){.partition = partitions,
                                                .node = rows[index].node,
                                                .is_up = !host->is_down};
        if (host->is_down || host->lacks_replica) {
            continue;
        }
        replicas[index].has_response = true;
        replicas[index].cannot_write = host->is_full || host->is_hung;
        replicas[index].status = host->status;
        if (host->status.role == REPORTED_LEADER) {
            partitions[0].leader = rows[index].node;
        }
    }
    diagnose_nodes(&diagnosis);
    diagnose_partitions(&diagnosis);
    diagnose_requests(&diagnosis);
    return diagnosis.findings;
}

/* Return the last finding about @scene. The result is valid until the next call. */
static const struct finding *last_finding(const struct scene *scene)
{
    static struct finding last;
    struct findings *findings = diagnose_scene(scene);

    CHECK(findings->count > 0);
    last = findings->rows[findings->count - 1];
    free(findings);
    return &last;
}

TEST(diagnose, explains_a_write_quorum_that_lacks_disk_space)
{
    struct scene scene = {NODES,
                          NODES,
                          {{.is_full = true}, {.is_down = true}, {.status.role = REPORTED_LEADER}}};

    const struct finding *finding = last_finding(&scene);
    CHECK_TEXT(finding->what, "orders-0 can be read, but rejects appends.");
    CHECK_TEXT(finding->why, "The write quorum is 2 replicas, but the disk of node 1 is full, and "
                             "node 2 is down.");

    scene.hosts[2].status.is_refusing = true;
    finding = last_finding(&scene);
    CHECK_TEXT(finding->what, "orders-0 can be neither read nor written.");
    CHECK_TEXT(finding->next,
               "To restore the write quorum, free space on node 1, or bring node 2 back.");

    scene.hosts[2].is_hung = true;
    CHECK_TEXT(last_finding(&scene)->next, "To restore the write quorum, free space on node 1, and "
                                           "bring node 2 back, and repair the disk of node 3.");
}

TEST(diagnose, reports_only_the_full_disk_if_that_says_everything)
{
    const struct reported_replica leader = {.role = REPORTED_LEADER};
    const struct scene has_quorum = {NODES, NODES, {{.is_full = true}, {.status = leader}}};
    const struct scene alone = {1, 1, {{.is_full = true, .status = leader}}};

    CHECK_TEXT(last_finding(&has_quorum)->rule->kind, "disk_full");
    CHECK_TEXT(last_finding(&alone)->rule->kind, "disk_full");
}

TEST(diagnose, does_not_blame_the_network_for_a_node_that_is_too_old)
{
    struct scene scene = {NODES,
                          NODES,
                          {{.feature_level = 6, .status.role = REPORTED_LEADER},
                           {.is_cut_off = true},
                           {.feature_level = 6}}};
    struct findings *findings = diagnose_scene(&scene);

    CHECK_INT(findings->count, 1);
    CHECK_TEXT(findings->rows[0].what, "Node 2 is too old for the cluster's feature level 6.");
    free(findings);

    scene.hosts[0].feature_level = 5;
    scene.hosts[2].feature_level = 5;
    CHECK_TEXT(last_finding(&scene)->rule->kind, "peer_unreachable");
}

TEST(diagnose, blames_a_replica_that_its_node_cannot_create)
{
    const struct host lacking = {.lacks_replica = true};
    const struct scene scenes[] = {
        {1, 1, {lacking}},
        {NODES, NODES, {lacking, {.is_down = true}}},
    };
    const struct scene too_few = {NODES, NODES, {lacking, {.is_down = true}, {.is_down = true}}};

    for (size_t index = 0; index < COUNT_OF(scenes); index++) {
        CHECK_TEXT(last_finding(&scenes[index])->why,
                   "Node 1 is up, but its replica is not running.");
    }
    CHECK(strstr(last_finding(&too_few)->next, "Bring") != nullptr);
}

/* Check that no finding about the only replica, on @host, sends the operator to other nodes or asks
 * for the return of this one. On a single node, that holds for all findings. */
static void check_only_replica(struct host host, uint32_t node_count)
{
    static const char *const misleading[] = {
        "follower",    "other replica", "others", "other nodes", "between the nodes",
        "fall behind", "Bring",         "bring",  "empty one"};
    struct findings *findings = diagnose_scene(&(struct scene){node_count, 1, {host}});

    for (uint32_t index = 0; index < findings->count; index++) {
        const struct finding *finding = &findings->rows[index];
        struct phrase text = {""};
        if (node_count > 1 && !strstr(finding->what, "orders-0")) {
            continue;
        }
        phrase_add(&text, "%s %s", finding->why, finding->next);
        for (size_t word = 0; word < COUNT_OF(misleading); word++) {
            const char *found = strstr(text.text, misleading[word]);
            CHECK_TEXT(found ? found : "", "");
        }
    }
    bool serves = host.status.role == REPORTED_LEADER && !host.status.is_refusing &&
                  host.status.committed == host.status.end;
    CHECK(serves || findings->problem_count > 0);
    free(findings);
}

TEST(diagnose, gives_advice_that_fits_an_only_replica)
{
    const struct host hosts[] = {
        {.lacks_replica = true},
        {.status = {.role = REPORTED_LEADER}},
        {.status = {.role = REPORTED_LEADER, .end = 2}},
        {.status = {.role = REPORTED_LEADER, .is_refusing = true}},
        {.status = {.role = REPORTED_FOLLOWER, .failed_elections = 1}},
        {.status = {.role = REPORTED_FOLLOWER, .is_unconfirmed = true}},
        {.status = {.role = REPORTED_FOLLOWER, .is_joining = true}},
        {.status = {.role = REPORTED_STOPPED}},
    };

    for (size_t index = 0; index < COUNT_OF(hosts); index++) {
        for (uint32_t faults = 0; faults < 4; faults++) {
            struct host host = hosts[index];
            host.is_full = (faults & 1) != 0;
            host.is_hung = (faults & 2) != 0;
            check_only_replica(host, 1);
            check_only_replica(host, NODES);
        }
    }
}

TEST(node_status, merges_the_shards_of_a_node)
{
    static const char *const pages[] = {
        "{\"shards\":2,\"pyralog_quarantine_files\":1,\"pyralog_cache_unflushed_bytes\":9,"
        "\"wal\":{\"waiting_ms\":7},"
        "\"requests\":{\"produce\":{\"records\":3,\"latency_ns\":{\"buckets\":[[15,2]]}}},"
        "\"peers\":[{\"node\":2,\"is_live\":false},{\"node\":3,\"is_live\":true}]}",
        "{\"shards\":2,\"pyralog_cache_unflushed_bytes\":4,\"wal\":{\"waiting_ms\":0},"
        "\"requests\":{\"produce\":{\"records\":4}},"
        "\"peers\":[{\"node\":2,\"is_live\":true},{\"node\":3,\"is_live\":true}]}"};
    struct view view = {.response = &(struct wire_metadata_response){0}};
    struct view_node *node = calloc(1, sizeof *node);
    char next[WIRE_NAME_BYTES_MAX] = "";
    CHECK(node != nullptr);
    node->row = &(struct wire_node){.node = {1}};

    CHECK_INT(view_merge_status(&view, node, bytes_of_text(pages[0]), next), 2);
    CHECK_INT(view_merge_status(&view, node, bytes_of_text(pages[1]), next), 2);

    CHECK_INT(node->counters.storage.quarantined, 1);
    CHECK_INT(node->counters.storage.cache_unflushed_bytes, 9);
    CHECK_INT(node->counters.storage.waiting_ns, 7 * NS_PER_MS);
    CHECK_INT(node->counters.requests[STATS_REQUEST_PRODUCE].records, 7);
    CHECK_INT(node->counters.requests[STATS_REQUEST_PRODUCE].latency_ns.count, 2);
    CHECK(!node_sees_peer(node, (struct node_id){2}));
    CHECK(node_sees_peer(node, (struct node_id){3}));
    free(node);
}

TEST(node_status, carries_the_metrics_of_every_shard)
{
    static struct stats_counters sent;
    static struct view_node node;
    static char buffer[16384];
    struct view view = {.response = &(struct wire_metadata_response){0}};
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    struct json json = json_to_strbuf(&text);
    char next[WIRE_NAME_BYTES_MAX] = "";
    sent.wal.flushes = 3;
    sent.turn_max_ns = NS_PER_S / 4;
    json_begin_object(&json, nullptr);
    json_put_int(&json, "shards", 2);
    metrics_put_wire(&json, metric_shard_table, SECTION_MAIN, &sent);
    json_finish(&json);

    CHECK_INT(view_merge_status(&view, &node, bytes_of_text(buffer), next), 2);
    CHECK_INT(view_merge_status(&view, &node, bytes_of_text(buffer), next), 2);

    CHECK_INT(node.counters.wal.flushes, 6);
    CHECK_INT(node.counters.turn_max_ns, NS_PER_S / 4);
}

/* A mistyped field would otherwise abort a diagnosis only when its rule applies. */
TEST(diagnosis_rules, have_texts_with_valid_fields)
{
    for (const struct rule *rule = diagnosis_rules; rule->kind; rule++) {
        const char *values[] = {"1", "1", "1", "1", "1", "1", "1", "1", "1", nullptr};
        struct findings *findings = findings_create(1);
        CHECK(findings != nullptr);
        size_t count = 0;
        while (count < RULE_MEASURES_MAX && rule->measures[count].unit != UNIT_NONE) {
            count++;
        }
        if (count > 0) {
            values[count] = nullptr; /* A measured rule has only the values of its measures. */
        }

        const struct finding *finding = finding_add(findings, rule, (struct node_id){1}, values);

        CHECK(finding->what[0] != '\0' && finding->next[0] != '\0');
        CHECK_INT(finding->effect[0] != '\0', rule->severity == SEVERITY_ADVICE);
        free(findings);
    }
}

TEST(findings, list_problems_before_warnings)
{
    const enum rule_id added[] = {RULE_GROUP_PAST_END, RULE_RECORDS_DAMAGED, RULE_REPLICA_MISSING};
    struct findings *findings = findings_create(0);
    CHECK(findings != nullptr);

    for (size_t index = 0; index < COUNT_OF(added); index++) {
        (void)finding_add(findings, &diagnosis_rules[added[index]], (struct node_id){1},
                          FINDING_VALUES("1", "1", "1", "1", "1"));
    }

    CHECK(findings->rows[0].rule == &diagnosis_rules[RULE_RECORDS_DAMAGED]);
    CHECK(findings->rows[1].rule == &diagnosis_rules[RULE_REPLICA_MISSING]);
    CHECK(findings->rows[2].rule == &diagnosis_rules[RULE_GROUP_PAST_END]);
    free(findings);
}

TEST(diagnose, reports_lost_records_once_after_a_change_of_leader)
{
    static const struct wire_node rows[] = {{.node = {1}}, {.node = {2}}};
    static struct view_node nodes[] = {{.row = &rows[0], .is_up = true, .problem_count = 1},
                                       {.row = &rows[1], .is_up = true, .problem_count = 1}};
    struct view_replica replicas[] = {{.node = {1}, .is_up = true, .has_response = true},
                                      {.node = {2}, .is_up = true, .has_response = true}};
    struct snapshot_partition partition = {.topic = &(struct wire_topic){.replication_factor = 2},
                                           .row = &(struct wire_partition){.replica_count = 2},
                                           .leader = {2},
                                           .replicas = replicas,
                                           .all_replica_count = 2};
    const struct wire_metadata_response response = {.nodes = rows, .node_count = 2};
    struct view view = {.response = &response,
                        .nodes = nodes,
                        .partitions = &partition,
                        .by_name = (uint32_t[1]){0}};
    struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    replicas[0].partition = replicas[1].partition = &partition;
    nodes[0].problems[0] = (struct view_problem){&partition, {.cause = CAUSE_LOSS}};
    nodes[1].problems[0] = nodes[0].problems[0];
    diagnosis.findings = findings_create(0);
    CHECK(diagnosis.findings != nullptr);

    diagnose_nodes(&diagnosis);

    CHECK_INT(diagnosis.findings->count, 1);
    CHECK_INT(diagnosis.findings->rows[0].node.value, 2);
    free(diagnosis.findings);
}

/* Check the advice for a follower that stays behind a leader, which @is_damaged or not. */
static void check_lag(bool is_damaged, const char *next)
{
    static const struct wire_node rows[] = {{.node = {1}}, {.node = {2}}};
    static struct view_node nodes[] = {{.row = &rows[0], .is_up = true},
                                       {.row = &rows[1], .is_up = true}};
    const struct wire_partition row = {.replica_count = 2};
    const struct wire_topic topic = {.replication_factor = 2, .write_quorum = 1, .read_quorum = 2};
    const struct reported_replica leader = {.role = REPORTED_LEADER,
                                            .end = 9,
                                            .committed = 9,
                                            .is_damaged = is_damaged};
    struct view_replica replicas[] = {
        {.node = {1}, .is_up = true, .has_response = true, .status = leader},
        {.node = {2}, .is_up = true, .has_response = true}};
    struct snapshot_partition partition = {.topic = &topic,
                                           .row = &row,
                                           .leader = {1},
                                           .replicas = replicas,
                                           .all_replica_count = 2};
    const struct wire_metadata_response response = {.nodes = rows, .node_count = 2};
    struct view view = {.response = &response,
                        .nodes = nodes,
                        .partitions = &partition,
                        .by_name = (uint32_t[1]){0}};
    struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    replicas[0].partition = replicas[1].partition = &partition;

    diagnosis.findings = findings_create(0);
    CHECK(diagnosis.findings != nullptr);
    diagnose_nodes(&diagnosis);
    CHECK_INT(diagnosis.findings->count, 1);
    CHECK(strstr(diagnosis.findings->rows[0].next, next) != nullptr);
    free(diagnosis.findings);
}

TEST(diagnose, does_not_blame_a_follower_for_records_that_its_leader_cannot_read)
{
    check_lag(false, "find its bottleneck");
    check_lag(true, "repaired or given up");
}

/* Check the advice for a partition with two replicas and @write_quorum. Node 2 has a new disk, and
 * node 1 reports @survivor. */
static void check_new_disk(uint32_t write_quorum,
                           struct reported_replica survivor,
                           const char *next)
{
    static const struct wire_node rows[] = {{.node = {1}}, {.node = {2}}};
    static struct view_node nodes[] = {{.row = &rows[0], .is_up = true},
                                       {.row = &rows[1], .is_up = true}};
    const struct wire_partition row = {.replica_count = 2};
    const struct wire_topic topic = {.name = bytes_of_text("orders"),
                                     .replication_factor = 2,
                                     .write_quorum = write_quorum,
                                     .read_quorum = 2};
    struct view_replica replicas[] = {
        {.node = {1}, .is_up = true, .has_response = true, .status = survivor},
        {.node = {2}, .is_up = true, .has_response = true, .status.is_joining = true}};
    struct snapshot_partition partition = {.topic = &topic,
                                           .row = &row,
                                           .name = "orders-0",
                                           .leader = {survivor.role == REPORTED_LEADER ? 1 : 0},
                                           .replicas = replicas,
                                           .all_replica_count = 2};
    const struct wire_metadata_response response = {.nodes = rows, .node_count = 2};
    struct view view = {.response = &response,
                        .nodes = nodes,
                        .partitions = &partition,
                        .partition_count = 1,
                        .by_name = (uint32_t[2]){0}};
    struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    replicas[0].partition = replicas[1].partition = &partition;

    diagnosis.findings = findings_create(0);
    CHECK(diagnosis.findings != nullptr);
    diagnose_partitions(&diagnosis);
    CHECK(diagnosis.findings->count > 0 &&
          strstr(diagnosis.findings->rows[0].next, next) != nullptr);
    free(diagnosis.findings);
}

TEST(diagnose, does_not_advise_starting_a_node_that_is_being_added)
{
    static const struct wire_node rows[] = {{.node = {1}}, {.node = {2}}};
    static struct view_node nodes[] = {{.row = &rows[0]}, {.row = &rows[1], .is_up = true}};
    const struct wire_partition row = {.replica_count = 2, .is_moving = true};
    const struct wire_topic topic = {.name = bytes_of_text("orders"),
                                     .replication_factor = 2,
                                     .write_quorum = 2,
                                     .read_quorum = 2};
    struct view_replica replicas[] = {
        {.node = {1}},
        {.node = {2}, .is_up = true, .has_response = true, .status.is_joining = true}};
    struct snapshot_partition partition = {.topic = &topic,
                                           .row = &row,
                                           .name = "orders-0",
                                           .replicas = replicas,
                                           .all_replica_count = 2};
    const struct wire_metadata_response response = {.nodes = rows, .node_count = 2};
    struct view view = {.response = &response,
                        .nodes = nodes,
                        .partitions = &partition,
                        .partition_count = 1,
                        .by_name = (uint32_t[2]){0}};
    struct diagnosis diagnosis = {.before = &view, .now = &view, .count = 1};
    replicas[0].partition = replicas[1].partition = &partition;

    diagnosis.findings = findings_create(0);
    CHECK(diagnosis.findings != nullptr);
    diagnose_partitions(&diagnosis);
    CHECK(diagnosis.findings->count > 0 &&
          strstr(diagnosis.findings->rows[0].next, "Start node 1 with") != nullptr);
    free(diagnosis.findings);
}

TEST(diagnose, says_whether_a_lost_disk_heals_by_itself)
{
    const struct reported_replica intact = {.is_written = true};
    const struct reported_replica crashed = {.is_written = true, .is_recovering = true};
    const struct reported_replica leader = {.role = REPORTED_LEADER, .awaits_new_disks = true};

    check_new_disk(2, intact, "elect a leader by themselves");
    check_new_disk(1, intact, "with the original disk");
    check_new_disk(2, crashed, "with the original disk");
    check_new_disk(2, leader, "Appends resume when the new replicas have a copy");
}
