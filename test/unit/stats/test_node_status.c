/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a node writes its status in the form that clients of version 0.1.0 read.
 */
#include "lib/case.h"
#include "stats/node_status.h"

TEST(node_status, keeps_the_notation_of_flags_and_histograms)
{
    static struct histogram times;
    const struct reported_replica replica = {.role = REPORTED_LEADER,
                                             .epoch = 7,
                                             .leader = {2},
                                             .is_joining = true};
    char buffer[512];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    struct json json = json_to_strbuf(&text);
    histogram_record(&times, 32, 1);
    histogram_record(&times, 35, 2);
    histogram_record(&times, 36, 4);

    json_begin_object(&json, NULL);
    reported_put(&json, reported_replica_fields, &replica);
    reported_put_histogram(&json, "flush_ns", &times);

    CHECK(strstr(buffer, "{\"role\":\"leader\",\"epoch\":7,\"leader\":2,"));
    CHECK(strstr(buffer, "\"joins\":1,") && !strstr(buffer, "recovering"));
    CHECK(strstr(buffer, "\"buckets\":[[35,3],[39,4]]}"));
}
