/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Redis and Valkey client: XADD to one stream, and XRANGE from it.
 *
 * Reference: https://redis.io/docs/latest/develop/reference/protocol-spec/
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "peers/stream.h"

enum { ENTRIES = 10000, ID_BYTES = 64 };

#define HEAD "*5\r\n$4\r\nXADD\r\n$1\r\ns\r\n$1\r\n*\r\n$1\r\nv\r\n$100\r\n"

static void greet(struct stream_link *link)
{
    ASSERT(link->fd >= 0); /* No handshake is needed. */
}

static size_t put(struct stream_link *link, uint8_t *out, uint64_t first, uint32_t count)
{
    (void)first;
    uint8_t *at = out;
    ASSERT(link->fd >= 0);
    for (uint32_t index = 0; index < count; index++) {
        memcpy(at, HEAD, sizeof HEAD - 1);
        at += sizeof HEAD - 1;
        at = stream_put_line(at);
    }
    return (size_t)(at - out);
}

/* The response to XADD is "$15\r\n<id>\r\n". */
static size_t take(struct stream_link *link, struct bytes responses, uint32_t *ret_acked)
{
    const uint8_t *end =
        responses.count > 0 ? memchr(responses.data, '\n', responses.count) : responses.data;
    if (!end || responses.count == 0) {
        return 0;
    }
    size_t head = (size_t)(end - responses.data) + 1;
    if (responses.data[0] != '$') {
        bench_fail("redis, connection %u: %.*s", link->number, (int)head,
                   (const char *)responses.data);
    }
    size_t bytes = head + stream_number((struct bytes){responses.data + 1, head - 1}) + 2;
    if (bytes > responses.count) {
        return 0;
    }
    *ret_acked = 1;
    return bytes;
}

/* Consume "<mark><number>\r\n" and return the number. */
static uint64_t expect(struct stream_link *link, char mark)
{
    struct bytes line = stream_line(link);
    if (line.count < 2 || line.data[0] != (uint8_t)mark) {
        bench_fail("redis: '%c' expected, not '%.*s'", mark, (int)line.count,
                   (const char *)line.data);
    }
    return stream_number((struct bytes){line.data + 1, line.count - 1});
}

/* Consume one entry (*2 $<id> *2 $v $<value>) and return its value's size. Write the next XRANGE
 * start to @next. */
static uint64_t entry_take(struct stream_link *link, char *next)
{
    (void)expect(link, '*');
    (void)expect(link, '$');
    struct bytes id = stream_line(link);
    ASSERT(id.count + 2 < ID_BYTES);
    (void)snprintf(next, ID_BYTES, "(%.*s", (int)id.count, (const char *)id.data);
    (void)expect(link, '*');
    (void)expect(link, '$');
    (void)stream_line(link);
    size_t value = expect(link, '$');
    bench_use(stream_need(link, value + 2).data[value - 1]);
    link->used += value + 2;
    return value;
}

static uint64_t stream_read(struct stream_link *link, uint64_t count)
{
    char from[ID_BYTES] = "-";
    uint64_t bytes = 0;
    for (uint64_t done = 0; done < count;) {
        stream_send_text(
            link,
            "*6\r\n$6\r\nXRANGE\r\n$1\r\ns\r\n$%zu\r\n%s\r\n$1\r\n+\r\n$5\r\nCOUNT\r\n$5\r\n%d"
            "\r\n",
            strlen(from), from, ENTRIES);
        uint64_t entries = expect(link, '*');
        for (uint64_t entry = 0; entry < entries; entry++) {
            bytes += entry_take(link, from);
        }
        done += entries;
        if (entries == 0) {
            bench_fail("redis: the stream ends after %" PRIu64 " records", done);
        }
    }
    return bytes;
}

const struct stream_peer stream_redis = {.name = "redis",
                                         .handshake = greet,
                                         .put = put,
                                         .parse_response = take,
                                         .read = stream_read};
