/* SPDX-License-Identifier: Apache-2.0 */
/*
 * NATS JetStream client: publishes with acknowledgements, and reads with a push consumer that sends
 * none.
 *
 * Reference: https://docs.nats.io/reference/reference-protocols/nats-protocol
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "peers/stream.h"

enum { WORDS_MAX = 6 };

/* A parsed control line: "MSG subject id [reply] bytes" or "HMSG subject id [reply] head bytes". */
struct message {
    bool is_message;
    size_t head;    /* Bytes of the line. */
    size_t headers; /* Bytes of the headers before the body. */
    size_t bytes;   /* Headers and body. */
    struct bytes reply;
};

/* Parse the first line of @received; return false if it is incomplete. */
static bool line_read(struct bytes received, struct message *ret_message)
{
    const uint8_t *end = received.count > 0 ? memchr(received.data, '\n', received.count) : NULL;
    if (!end) {
        return false;
    }
    struct message message = {.head = (size_t)(end - received.data) + 1};
    bool has_headers = received.data[0] == 'H';
    message.is_message = has_headers || received.data[0] == 'M';
    struct bytes words[WORDS_MAX] = {{NULL, 0}};
    size_t count = 0;
    const uint8_t *at = received.data;
    while (message.is_message && at < end && count < WORDS_MAX) {
        const uint8_t *stop = memchr(at, ' ', (size_t)(end - at));
        stop = stop ? stop : end - 1;
        words[count++] = (struct bytes){at, (size_t)(stop - at)};
        at = stop + 1;
    }
    if (message.is_message) {
        ASSERT(count >= 4);
        message.bytes = stream_number(words[count - 1]);
        message.headers = has_headers ? stream_number(words[count - 2]) : 0;
        message.reply = count == (has_headers ? 6 : 5) ? words[3] : (struct bytes){NULL, 0};
    } else if (received.data[0] == '-') {
        bench_fail("nats: %.*s", (int)message.head, (const char *)received.data);
    }
    *ret_message = message;
    return true;
}

static void greet(struct stream_link *link)
{
    (void)stream_line(link); /* INFO */
    stream_send_text(link,
                     "CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true,"
                     "\"no_responders\":true,\"protocol\":1,\"lang\":\"c\",\"version\":\"0\"}\r\n"
                     "PING\r\n");
    while (memcmp(stream_line(link).data, "PONG", 4) != 0) {
    }
    stream_send_text(link, "SUB _I.%u 1\r\n", link->number);
}

/* Consume the response to a request, and exit if it is an error. */
static void expect_response(struct stream_link *link)
{
    struct message message = {.is_message = false};
    while (!message.is_message) {
        link->used += message.head;
        while (!line_read(stream_need(link, 1), &message)) {
            (void)stream_receive(link);
        }
    }
    struct bytes whole = stream_need(link, message.head + message.bytes + 2);
    if (message.headers > 0 || memmem(whole.data, message.head + message.bytes, "\"error\"", 7)) {
        bench_fail("nats: %.*s", (int)(message.head + message.bytes), (const char *)whole.data);
    }
    link->used += message.head + message.bytes + 2;
}

static void create(struct stream_link *link)
{
    static const char body[] =
        "{\"name\":\"s\",\"subjects\":[\"s.a\"],\"storage\":\"file\",\"retention\":\"limits\","
        "\"max_msgs\":-1,\"max_bytes\":-1,\"num_replicas\":1,\"duplicate_window\":1000000000}";
    stream_send_text(link, "PUB $JS.API.STREAM.CREATE.s _I.%u %zu\r\n%s\r\n", link->number,
                     sizeof body - 1, body);
    expect_response(link);
}

static size_t put(struct stream_link *link, uint8_t *out, uint64_t first, uint32_t count)
{
    (void)first;
    char head[64];
    size_t bytes = (size_t)snprintf(head, sizeof head, "PUB s.a _I.%u %d\r\n", link->number,
                                    STREAM_VALUE_BYTES);
    uint8_t *at = out;
    ASSERT(bytes < sizeof head);
    for (uint32_t index = 0; index < count; index++) {
        memcpy(at, head, bytes);
        at += bytes;
        at = stream_put_line(at);
    }
    return (size_t)(at - out);
}

static size_t take(struct stream_link *link, struct bytes responses, uint32_t *ret_acked)
{
    struct message message;
    if (!line_read(responses, &message)) {
        return 0;
    }
    if (!message.is_message) {
        if (responses.data[1] == 'I') { /* PING */
            stream_send_text(link, "PONG\r\n");
        }
        return message.head;
    }
    size_t bytes = message.head + message.bytes + 2;
    if (bytes > responses.count) {
        return 0;
    }
    if (message.headers > 0 ||
        memmem(responses.data + message.head, message.bytes, "\"error\"", 7)) {
        bench_fail("nats: %.*s", (int)bytes, (const char *)responses.data);
    }
    *ret_acked = 1;
    return bytes;
}

/* Respond to a flow control request, whose subject is in the reply field or the
 * Nats-Consumer-Stalled header. */
static void respond_to_flow_control(const struct stream_link *link,
                                    const struct message *message,
                                    struct bytes headers)
{
    static const char stalled[] = "Nats-Consumer-Stalled: ";
    struct bytes reply = message->reply;
    const uint8_t *at = memmem(headers.data, headers.count, stalled, sizeof stalled - 1);
    if (reply.count == 0 && at) {
        at += sizeof stalled - 1;
        const uint8_t *end = memchr(at, '\r', headers.count - (size_t)(at - headers.data));
        ASSERT(end != NULL);
        reply = (struct bytes){at, (size_t)(end - at)};
    }
    if (reply.count > 0) {
        stream_send_text(link, "PUB %.*s 0\r\n\r\n", (int)reply.count, (const char *)reply.data);
    }
}

static uint64_t stream_read(struct stream_link *link, uint64_t count)
{
    static const char body[] =
        "{\"stream_name\":\"s\",\"config\":{\"deliver_subject\":\"_D\",\"ack_policy\":\"none\","
        "\"deliver_policy\":\"all\",\"replay_policy\":\"instant\",\"flow_control\":true,"
        "\"idle_heartbeat\":5000000000,\"max_deliver\":1,\"num_replicas\":1,\"mem_storage\":true}}";
    uint64_t bytes = 0;
    stream_send_text(link, "SUB _D 2\r\nPUB $JS.API.CONSUMER.CREATE.s _I.%u %zu\r\n%s\r\n",
                     link->number, sizeof body - 1, body);
    expect_response(link);
    for (uint64_t done = 0; done < count;) {
        struct message message;
        while (!line_read(stream_need(link, 1), &message)) {
            (void)stream_receive(link);
        }
        size_t whole = message.head + (message.is_message ? message.bytes + 2 : 0);
        struct bytes received = stream_need(link, whole);
        (void)line_read(received, &message); /* The buffer may have moved. */
        bool is_record = message.is_message && message.headers == 0 && received.data[4] == 's';
        if (is_record) {
            bench_use(received.data[message.head + message.bytes - 1]);
            bytes += message.bytes;
            done++;
        } else if (message.is_message && message.headers > 0) {
            respond_to_flow_control(link, &message,
                                    (struct bytes){received.data + message.head, message.headers});
        } else if (!message.is_message && received.data[1] == 'I') {
            stream_send_text(link, "PONG\r\n");
        }
        link->used += whole;
    }
    return bytes;
}

const struct stream_peer stream_nats = {.name = "nats",
                                        .handshake = greet,
                                        .create = create,
                                        .put = put,
                                        .parse_response = take,
                                        .read = stream_read};
