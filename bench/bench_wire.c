/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What does it cost to encode and decode a message, in one thread without a network?
 *
 * The cases are the hot-path messages with a 1 KiB payload, which is not read, and a heartbeat for
 * 1,000 logs. The data stays in the CPU cache, so the results are better than a node would see.
 */
#include "base/limits.h"
#include "bench.h"
#include "wire/messages.h"

enum { ROUND_MESSAGES = 100, LOGS = 1000, FRAME_SPACE = 1 << 16 };

static void encode_and_decode(const char *name,
                              const struct bench_options *options,
                              struct wire_message *message)
{
    static uint64_t space_data[FRAME_SPACE / sizeof(uint64_t)];
    static uint8_t data[FRAME_SPACE];
    uint64_t limit_ns = (uint64_t)(options->seconds * 1e9);
    uint64_t count = 0;
    uint64_t spent_ns = 0;
    uint64_t start_ns = bench_begin();
    while (spent_ns < limit_ns) {
        for (int step = 0; step < ROUND_MESSAGES; step++) {
            struct wire_arena space = {(uint8_t *)space_data, sizeof space_data, 0};
            struct wire_message decoded;
            struct pyr_error error;
            size_t bytes = 0;
            message->correlation = count++;
            bench_must(wire_encode(message, (struct bytes_mut){data, sizeof data}, &bytes, &error),
                       &error, "encode");
            struct bytes frame = {data, bytes + message->payload.count};
            bench_must(wire_decode(frame, &space, &decoded, &error), &error, "decode");
            bench_use(decoded.correlation);
        }
        spent_ns = bench_now_ns() - start_ns;
    }
    (void)bench_end(start_ns);
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(count, spent_ns),
                                       .unit = "messages/s"});
}

static struct bytes payload_of(size_t count)
{
    static uint8_t zeros[KIB];
    return (struct bytes){zeros, count};
}

static void produce(const char *name, const struct bench_options *options)
{
    struct wire_message message = {.kind = WIRE_PRODUCE,
                                   .version = WIRE_VERSION,
                                   .payload = payload_of(KIB)};
    encode_and_decode(name, options, &message);
}

static void append(const char *name, const struct bench_options *options)
{
    struct wire_message message = {.kind = WIRE_APPEND,
                                   .version = WIRE_VERSION,
                                   .payload = payload_of(KIB)};
    encode_and_decode(name, options, &message);
}

static void heartbeat(const char *name, const struct bench_options *options)
{
    static struct wire_leadership leds[LOGS];
    struct wire_message message = {.kind = WIRE_HEARTBEAT,
                                   .version = WIRE_VERSION,
                                   .as.heartbeat = {.leds = leds, .led_count = LOGS}};
    encode_and_decode(name, options, &message);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"produce, encoded and decoded", produce},
        {"append, encoded and decoded", append},
        {"heartbeat of 1000 logs, encoded and decoded", heartbeat},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
