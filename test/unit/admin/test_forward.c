/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the forwarder's window on a model of a link, and the notes that it stores with its offsets.
 *
 * Covers admin/forward/window.c and admin/forwarders.c.
 */
#include "admin/forward/window.h"
#include "admin/forwarders.h"
#include "base/time_units.h"
#include "lib/case.h"

enum { MODEL_RECORD_BYTES = 1024, MODEL_SECONDS = 120 };

struct link_model {
    uint64_t bytes_per_second;
    uint64_t round_trip_ms;
    uint64_t limit; /* The forwarder's bandwidth limit, or 0. */
};

struct link_outcome {
    uint64_t bytes_per_second;
    uint64_t latency_ms_max;
};

/* Send an endless backlog over @link, which transmits one record after another. */
static struct link_outcome run_link(struct link_model link)
{
    static uint64_t sent_ns[WINDOW_RECORDS_MAX];
    static uint64_t acked_ns[WINDOW_RECORDS_MAX];
    const uint64_t cost = WINDOW_RECORD_BYTES + MODEL_RECORD_BYTES;
    struct window window = {.target_ns = 2 * NS_PER_S, .bytes_per_second = link.limit};
    struct link_outcome outcome = {0};
    uint64_t sent = 0;
    uint64_t acked = 0;
    uint64_t free_ns = 0; /* When the link has transmitted all records so far. */

    window_reset(&window);
    for (uint64_t now_ns = 0; now_ns < MODEL_SECONDS * NS_PER_S; now_ns += 10 * NS_PER_MS) {
        for (; acked < sent && acked_ns[acked % WINDOW_RECORDS_MAX] <= now_ns; acked++) {
            uint64_t latency_ns = now_ns - sent_ns[acked % WINDOW_RECORDS_MAX];
            outcome.latency_ms_max = MAX(outcome.latency_ms_max, latency_ns / NS_PER_MS);
            window_acknowledge(&window, cost, latency_ns);
        }
        window_count_requests(&window, sent * MODEL_RECORD_BYTES, now_ns);
        for (; window_is_open(&window, now_ns); sent++) {
            free_ns =
                MAX(free_ns, now_ns) + (MODEL_RECORD_BYTES * NS_PER_S / link.bytes_per_second);
            sent_ns[sent % WINDOW_RECORDS_MAX] = now_ns;
            acked_ns[sent % WINDOW_RECORDS_MAX] = free_ns + (link.round_trip_ms * NS_PER_MS);
            window_add(&window, cost);
        }
        CHECK(window.used_bytes < WINDOW_BYTES_MAX + cost);
    }
    outcome.bytes_per_second = acked * MODEL_RECORD_BYTES / MODEL_SECONDS;
    return outcome;
}

TEST(forward_window, fills_any_link_without_long_queues)
{
    static const struct link_model links[] = {{8000, 600, 0},
                                              {125000, 300, 0},
                                              {1250000, 100, 0},
                                              {12500000, 20, 0}};

    for (size_t index = 0; index < COUNT_OF(links); index++) {
        const struct link_outcome outcome = run_link(links[index]);
        CHECK(outcome.bytes_per_second > links[index].bytes_per_second * 9 / 10);
        CHECK(outcome.latency_ms_max < 6000);
    }
}

TEST(forward_window, obeys_the_bandwidth_limit)
{
    static const uint64_t limits[] = {5000, 100000, 2000000};

    for (size_t index = 0; index < COUNT_OF(limits); index++) {
        const struct link_outcome outcome =
            run_link((struct link_model){12500000, 100, limits[index]});
        CHECK(outcome.bytes_per_second <= limits[index] * 105 / 100);
        CHECK(outcome.bytes_per_second >= limits[index] * 9 / 10);
    }
}

TEST(forward_window, stays_small_during_a_trickle)
{
    struct window window = {.target_ns = NS_PER_S};

    window_reset(&window);
    for (int count = 0; count < 100000; count++) {
        window_add(&window, WINDOW_RECORD_BYTES);
        window_acknowledge(&window, WINDOW_RECORD_BYTES, NS_PER_MS);
    }
    CHECK_INT(window.bytes, WINDOW_BYTES_MIN);
}

TEST(forward_note, fits_and_survives_with_any_text)
{
    static char data[FORWARD_NOTE_BYTES];
    struct strbuf text = strbuf_of(data, sizeof data);
    struct forward_note note = {.target_hash = UINT32_MAX,
                                .center_partition = 7,
                                .receipt = UINT64_MAX - 2,
                                .doubtful_count = 12,
                                .loss_ms = 1};
    struct forward_note parsed;

    memset(note.problem, '"', sizeof note.problem - 1);
    memset(note.outage, '\\', sizeof note.outage - 1);
    memset(note.loss, '\x01', sizeof note.loss - 1);
    forward_note_put(&text, &note);
    forward_note_parse(bytes_of_text(data), &parsed);
    CHECK(parsed.target_hash == note.target_hash && parsed.receipt == note.receipt);
    CHECK(parsed.center_partition == 7 && parsed.doubtful_count == 12);
    CHECK(strcmp(parsed.problem, note.problem) == 0);

    forward_note_parse(bytes_of_text("{\"partition\":-1,\"count\":1e300,\"problem\":4"), &parsed);
    CHECK(parsed.center_partition == 0 && parsed.doubtful_count == 0 && !parsed.problem[0]);
}
