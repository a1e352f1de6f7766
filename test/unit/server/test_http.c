/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the HTTP endpoints: server/http/http.c, server/http/pages.c, protocol/http/route.c,
 * transport/http_client.c, stats/report.c and console/assets.c.
 */
#include <arpa/inet.h>
#include <cjson/cJSON.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/case.h"
#include "protocol/protocol_limits.h"
#include "server/http/http.h"
#include "server/http/pages.h"
#include "transport/http_client.h"

enum { RESPONSE_BYTES = 1 << 20 };

struct http_case {
    struct io *io;
    struct stats *stats;
    struct socket_set sockets;
    struct http *http;
    struct pages *pages;
    bool is_stopping;
    const char *problem;
    char *response;
};

static void get_info(void *ctx, struct stats_node *ret_facts)
{
    static const struct stats_peer peer = {.node = 3,
                                           .is_up = true,
                                           .address = "127.0.0.1:9213",
                                           .bytes_sent = 77};
    const struct http_case *c = ctx;
    *ret_facts = (struct stats_node){
        .node = 2,
        .cluster = "west \"1\"",
        .version = "9.9",
        .client_address = "127.0.0.1:9202",
        .wal_dir = "",
        .uptime_ns = 5000000000,
        .unready_reason = c->is_stopping ? "the node is stopping" : "",
        .peer_count = 1,
        .peers = &peer,
    };
}

static const char *get_health(void *ctx)
{
    return ((const struct http_case *)ctx)->problem;
}

/* Publish one partition that this node leads, with one lagging follower. */
static void publish(const struct http_case *c)
{
    struct stats_slot *slot = stats_slot(c->stats, 0);
    struct stats_counters *numbers = stats_counters(slot);
    for (uint64_t number = 1; number <= 100; number++) {
        struct stats_response response = {.records = 10,
                                          .bytes = 1000,
                                          .latency_ns = number * 100000};
        stats_count(numbers, STATS_REQUEST_PRODUCE, &response);
    }
    numbers->wal.entries = 100;
    histogram_record(&numbers->flush_ns, 2000000, 3);
    struct stats_partition *row = stats_add_partition(c->io, stats_draft_rows(slot, 1));
    assert_non_null(row);
    (void)snprintf(row->topic, sizeof row->topic, "orders");
    row->number = 7;
    row->replica.role_name = "leader";
    row->in_sync = 2;
    row->replica.epoch = 3 * EPOCH_NODES + 2;
    row->replica.leader.value = 2;
    row->replica.committed = 990;
    row->replica.end = 1000;
    row->digest_offset = 990;
    row->digest = 0xab;
    row->follower_count = 2;
    row->followers[0] =
        (struct stats_follower){.node = 3, .is_live = true, .end = 990, .lag_ns = 1500000};
    row->followers[1] = (struct stats_follower){.node = 4, .is_live = true, .end = 1000};
    numbers->cluster.link_count = 1;
    numbers->cluster.links[0] = (struct reported_peer){{3}, true, 250000, 0};
    stats_publish_rows(slot, 1);
    stats_publish(slot, 1);
}

static void begin(struct http_case *c)
{
    *c = (struct http_case){.response = calloc(1, RESPONSE_BYTES)};
    assert_int_equal(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &c->io, nullptr),
                     PYR_OK);
    assert_int_equal(stats_create(c->io, 2, &c->stats, nullptr), PYR_OK);
    c->pages = calloc(1, sizeof *c->pages);
    *c->pages = (struct pages){.io = c->io,
                               .stats = c->stats,
                               .data_dir = ".",
                               .wal_dir = "",
                               .ctx = c,
                               .get_info = get_info,
                               .health = get_health,
                               .lock = PTHREAD_MUTEX_INITIALIZER};
    socket_set_init(&c->sockets, c->io, 0);
    struct http_options options = {.io = c->io,
                                   .sockets = &c->sockets,
                                   .address = "127.0.0.1:0",
                                   .hosts = "a",
                                   .tables = {{.routes = pages_routes, .ctx = c->pages}}};
    assert_int_equal(http_open(&options, &c->http, nullptr), PYR_OK);
}

static void end(struct http_case *c)
{
    http_close(c->http);
    socket_set_deinit(&c->sockets);
    stats_destroy(c->stats);
    io_destroy(c->io);
    free(c->pages);
    free(c->response);
}

static int connect_to(const struct http_case *c)
{
    struct sockaddr_in to = {.sin_family = AF_INET};
    const char *port = strrchr(http_address(c->http), ':') + 1;
    to.sin_port = htons((uint16_t)strtoul(port, nullptr, 10));
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int file = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(file, (const struct sockaddr *)&to, sizeof to), 0);
    return file;
}

/* Send a request, check that the status is @status, and return the body. */
static const char *http_request(struct http_case *c,
                                const char *method,
                                const char *path,
                                int status)
{
    char request[256];
    int file = connect_to(c);
    int bytes = snprintf(request, sizeof request,
                         "%s %s HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n", method, path);
    assert_int_equal(write(file, request, (size_t)bytes), bytes);
    size_t count = 0;
    for (ssize_t more = 1; more > 0; count += more > 0 ? (size_t)more : 0) {
        more = read(file, c->response + count, RESPONSE_BYTES - 1 - count);
    }
    c->response[count] = '\0';
    (void)close(file);
    char expected[16];
    (void)snprintf(expected, sizeof expected, "HTTP/1.1 %d ", status);
    CHECK(strncmp(c->response, expected, strlen(expected)) == 0);
    const char *body = strstr(c->response, "\r\n\r\n");
    assert_non_null(body);
    return body + 4;
}

static double number_at(const cJSON *object, const char *name)
{
    const cJSON *item = cJSON_GetObjectItemCaseSensitive(object, name);
    assert_true(cJSON_IsNumber(item));
    return item->valuedouble;
}

static const char *string_at(const cJSON *object, const char *name)
{
    return cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(object, name));
}

/* The console and user scripts depend on these fields. */
TEST(http, serves_status_as_json)
{
    struct http_case c;
    begin(&c);
    publish(&c);

    cJSON *status = cJSON_Parse(http_request(&c, "GET", "/status", 200));

    assert_non_null(status);
    CHECK_INT(number_at(status, "node"), 2);
    CHECK_TEXT(string_at(status, "cluster"), "west \"1\"");
    const cJSON *produce = cJSON_GetObjectItemCaseSensitive(
        cJSON_GetObjectItemCaseSensitive(status, "requests"), "produce");
    CHECK_INT(number_at(produce, "records"), 1000);
    double p50 = number_at(cJSON_GetObjectItemCaseSensitive(produce, "latency_us"), "p50");
    CHECK(p50 >= 5000 && p50 < 5050);
    const cJSON *row =
        cJSON_GetArrayItem(cJSON_GetObjectItemCaseSensitive(status, "partitions"), 0);
    CHECK_TEXT(string_at(row, "topic"), "orders");
    CHECK_TEXT(string_at(row, "role"), "leader");
    CHECK_TEXT(string_at(row, "epoch"), "3.2");
    CHECK_TEXT(string_at(row, "digest"), "00000000000000ab");
    CHECK_INT(number_at(row, "commit"), 990);
    const cJSON *follower =
        cJSON_GetArrayItem(cJSON_GetObjectItemCaseSensitive(row, "followers"), 0);
    CHECK(number_at(follower, "lag_ms") == 1.5);
    const cJSON *peer = cJSON_GetArrayItem(cJSON_GetObjectItemCaseSensitive(status, "peers"), 0);
    CHECK_INT(number_at(peer, "bytes_sent"), 77);
    CHECK_INT(number_at(peer, "round_trip_us"), 250);
    CHECK_INT(cJSON_GetArraySize(cJSON_GetObjectItemCaseSensitive(status, "shards")), 2);
    cJSON_Delete(status);
    end(&c);
}

/* Check that @text is valid Prometheus format, with each metric's samples adjacent. */
static void check_metrics(char *text)
{
    char metric[128] = "";
    for (char *line = strtok_r(text, "\n", &text); line; line = strtok_r(nullptr, "\n", &text)) {
        if (strncmp(line, "# TYPE ", 7) == 0) {
            (void)snprintf(metric, sizeof metric, "%.*s", (int)strcspn(line + 7, " "), line + 7);
        } else if (strncmp(line, "# HELP ", 7) != 0) {
            char *value_end = nullptr;
            const char *value = strrchr(line, ' ');
            assert_non_null(value);
            (void)strtod(value + 1, &value_end);
            CHECK(value_end != value + 1 && *value_end == '\0');
            CHECK(strncmp(line, metric, strlen(metric)) == 0);
        }
    }
}

/* Grafana dashboards and alerts depend on these names. */
TEST(http, serves_prometheus_metrics)
{
    static const char *const lines[] = {
        "\nwal_append_total{shard=\"0\"} 100\n",
        "\nwal_fsync_duration_seconds_bucket{shard=\"0\",le=\"0.001\"} 0\n",
        "\nwal_fsync_duration_seconds_bucket{shard=\"0\",le=\"0.0025\"} 3\n",
        "\nwal_fsync_duration_seconds_sum{shard=\"0\"} 0.006000000\n",
        "\npyralog_writes_total{shard=\"0\"} 100\n",
        "\npyralog_write_duration_seconds_bucket{shard=\"0\",le=\"+Inf\"} 100\n",
        "\nepoch_number{topic=\"orders\",partition=\"7\"} 770\n",
        "\nisr_count{topic=\"orders\",partition=\"7\"} 2\n",
        ("\npyralog_replication_lag_seconds{topic=\"orders\",partition=\"7\",node=\"3\"} "
         "0.001500000\n"),
        "\npyralog_peer_up{node=\"3\"} 1\n",
    };
    struct http_case c;
    begin(&c);
    publish(&c);

    const char *text = http_request(&c, "GET", "/metrics", 200);

    for (size_t index = 0; index < sizeof lines / sizeof *lines; index++) {
        CHECK(strstr(text, lines[index]) != nullptr);
    }
    check_metrics(c.response + (text - c.response));
    end(&c);
}

/* /ready fails during startup and shutdown; /health fails only if a restart is needed. */
TEST(http, serves_probes)
{
    struct http_case c;
    begin(&c);

    CHECK_TEXT(http_request(&c, "GET", "/health", 200), "ok\n");
    CHECK_TEXT(http_request(&c, "GET", "/ready", 503), "the node is starting\n");
    publish(&c);
    CHECK_TEXT(http_request(&c, "GET", "/ready", 200), "ok\n");
    struct stats_slot *slot = stats_slot(c.stats, 0);
    char *reason = stats_counters(slot)->cluster.unready_reason;
    (void)snprintf(reason, STATS_WAITING_BYTES_MAX, "2 of 3 nodes are missing");
    stats_publish(slot, 2);
    CHECK_TEXT(http_request(&c, "GET", "/ready", 503), "2 of 3 nodes are missing\n");
    c.is_stopping = true;
    CHECK_TEXT(http_request(&c, "GET", "/ready", 503), "the node is stopping\n");
    CHECK_TEXT(http_request(&c, "GET", "/health", 200), "ok\n");
    c.problem = "shard 0 is stalled";
    CHECK_TEXT(http_request(&c, "GET", "/health", 503), "shard 0 is stalled\n");
    end(&c);
}

/* The console must work without internet access. */
TEST(http, serves_the_console)
{
    struct http_case c;
    begin(&c);

    const char *page = http_request(&c, "GET", "/", 200);

    CHECK(strncmp(page, "<!DOCTYPE html>", 15) == 0);
    CHECK(strstr(c.response, "Content-Security-Policy: default-src 'none'") != nullptr);
    CHECK(strstr(c.response, "unsafe-inline") == nullptr);
    CHECK(strstr(page, "https:") == nullptr);
    CHECK_TEXT(page + strlen(page) - 8, "</html>\n");
    CHECK(strstr(http_request(&c, "GET", "/console/api.js", 200), "export") != nullptr);
    CHECK(strstr(c.response, "Content-Type: text/javascript") != nullptr);
    CHECK(strstr(http_request(&c, "GET", "/console/assets.c", 404), "has no file") != nullptr);
    end(&c);
}

TEST(http, rejects_unknown_methods_and_paths)
{
    struct http_case c;
    begin(&c);

    CHECK(strstr(http_request(&c, "POST", "/status", 405), "POST is not allowed for /status"));
    CHECK(strstr(http_request(&c, "GET", "/../etc/passwd", 404), "\"code\":\"not_found\""));
    CHECK_TEXT(http_request(&c, "HEAD", "/status", 200), "");
    end(&c);
}

TEST(http, is_not_blocked_by_idle_connections)
{
    struct http_case c;
    int idle[HTTP_CONNECTIONS_MAX / 2];
    begin(&c);
    for (size_t index = 0; index < sizeof idle / sizeof *idle; index++) {
        idle[index] = connect_to(&c);
    }

    CHECK_TEXT(http_request(&c, "GET", "/health", 200), "ok\n");

    for (size_t index = 0; index < sizeof idle / sizeof *idle; index++) {
        (void)close(idle[index]);
    }
    end(&c);
}

TEST(http, reports_unusable_addresses)
{
    struct http_case c;
    struct http *other = nullptr;
    struct pyr_error error;
    begin(&c);
    struct http_options options = {.io = c.io, .address = http_address(c.http)};

    CHECK_INT(http_open(&options, &other, &error), PYR_ERR_EXISTS);
    CHECK(strstr(error.message, "is in use by another program") != nullptr);
    options.address = "9194";
    CHECK_INT(http_open(&options, &other, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "invalid address '9194': expected host:port");
    options.address = "[::1]:http-nowhere";
    CHECK_INT(http_open(&options, &other, &error), PYR_ERR_INVALID);
    CHECK(other == nullptr);
    end(&c);
}

static bool is_always_canceled(void *)
{
    return true;
}

TEST(http, client_enforces_its_limits)
{
    struct http_case c;
    char url[64];
    char body[8] = "";
    CHECK_INT(setenv("http_proxy", "http://127.0.0.1:1", 1), 0); /* The client must ignore it. */
    begin(&c);
    (void)snprintf(url, sizeof url, "http://%s/health", http_address(c.http));
    struct http_call call = {.url = url,
                             .timeout_ms = 60000,
                             .out = fmemopen(body, sizeof body, "w"),
                             .out_bytes_max = 3};

    CHECK_INT(http_call(&call, nullptr), PYR_OK);
    CHECK_INT(call.status, 200);
    CHECK_TEXT(call.response_type, HTTP_TEXT);
    call.out_bytes_max = 2;
    CHECK_INT(http_call(&call, nullptr), PYR_ERR_TOO_LARGE);
    (void)fclose(call.out);
    CHECK_TEXT(body, "ok\n");
    call = (struct http_call){.url = url, .content_type = HTTP_JSON, .timeout_ms = 60000};
    call.body = bytes_of_text("{}");
    CHECK_INT(http_call(&call, nullptr), PYR_OK);
    CHECK_INT(call.status, 405);
    call.is_canceled = is_always_canceled;
    CHECK_INT(http_call(&call, nullptr), PYR_ERR_CLOSED);

    (void)snprintf(url, sizeof url, "http://%s/ready", http_address(c.http));
    call = (struct http_call){.url = url, .timeout_ms = 50};
    (void)pthread_mutex_lock(&c.pages->lock); /* The handler waits for it. */
    CHECK_INT(http_call(&call, nullptr), PYR_ERR_TIMEOUT);
    (void)pthread_mutex_unlock(&c.pages->lock);
    call.url = "ftp://a/";
    CHECK_INT(http_call(&call, nullptr), PYR_ERR_INVALID);
    end(&c);
}
