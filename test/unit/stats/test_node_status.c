/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the form in which a node writes its status, which clients of other versions read.
 */
#include "lib/case.h"
#include "stats/metrics.h"

TEST(node_status, keeps_the_notation_of_flags_and_histograms)
{
    static struct stats_counters counters;
    const struct reported_replica replica = {.role = REPORTED_LEADER,
                                             .epoch = 7,
                                             .leader = {2},
                                             .is_joining = true};
    char buffer[512];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    struct json json = json_to_strbuf(&text);
    histogram_record(&counters.flush_ns, 32, 1);
    histogram_record(&counters.flush_ns, 35, 2);
    histogram_record(&counters.flush_ns, 36, 4);
    counters.storage.waiting_ns = 7500000;

    json_begin_object(&json, nullptr);
    metrics_put_wire(&json, metric_replica_table, SECTION_MAIN, &replica);
    metrics_put_wire(&json, metric_shard_table, SECTION_WAL, &counters);

    CHECK(strstr(buffer, "{\"role\":\"leader\",\"epoch\":7,\"leader\":2,"));
    CHECK(strstr(buffer, "\"joins\":1,") && !strstr(buffer, "recovering"));
    CHECK(strstr(buffer, "\"buckets\":[[35,3],[39,4]]}"));
    CHECK(strstr(buffer, "\"waiting_ms\":7,\"full_ms\":0,"));
}
