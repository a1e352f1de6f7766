/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/process/logger.c: output formats, rate limiting, and that logging never blocks. Also
 * covers server/turn_monitor.c.
 */
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "server/process/logger.h"
#include "server/server_limits.h"
#include "server/turn_monitor.h"

enum { TEXT_BYTES = 4 * 1024 * 1024, PIPE_READ = 0, PIPE_WRITE = 1 };

struct logger_case {
    struct io *io;
    struct logger *logger;
    char file[512];
    char *text; /* Contents of the log file. */
};

static void begin(struct logger_case *c, enum logger_format format, enum logger_level level)
{
    *c = (struct logger_case){.text = calloc(1, TEXT_BYTES)};
    (void)snprintf(c->file, sizeof c->file, "%s/server.log", case_dir());
    assert_int_equal(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &c->io, nullptr),
                     PYR_OK);
    struct logger_options options = {.file = c->file,
                                     .format = format,
                                     .level = level,
                                     .node = format == LOGGER_JSON ? 7 : 0};
    assert_int_equal(logger_open(c->io, &options, &c->logger, nullptr), PYR_OK);
}

static const char *read_all(struct logger_case *c, const char *path)
{
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    size_t count = fread(c->text, 1, TEXT_BYTES - 1, file);
    c->text[count] = '\0';
    (void)fclose(file);
    return c->text;
}

/* Close the logger to flush it, and return the file's contents. */
static const char *finish(struct logger_case *c)
{
    logger_close(c->logger);
    c->logger = nullptr;
    return read_all(c, c->file);
}

static void end(struct logger_case *c)
{
    logger_close(c->logger);
    io_destroy(c->io);
    free(c->text);
}

static size_t count_of(const char *text, const char *needle)
{
    size_t count = 0;
    for (const char *at = strstr(text, needle); at; at = strstr(at + 1, needle)) {
        count++;
    }
    return count;
}

TEST(turn_monitor, reports_long_turns_and_forgets_them)
{
    static struct stats_counters counters;
    struct logger_case c;
    begin(&c, LOGGER_TEXT, LOGGER_INFO);
    struct turn_monitor monitor = {.logger = c.logger, .counters = &counters, .shard = 2};

    for (uint64_t second = 1; second < 140; second++) {
        bool is_long = second <= 15;
        const struct io_turn turn = {.start_ns = second * NS_PER_S,
                                     .end_ns = second * NS_PER_S +
                                               (uint64_t)(is_long ? 900 : 1) * NS_PER_MS,
                                     .longest_phase = "running replicas",
                                     .blocking_count = second <= 2,
                                     .blocking_call = "io_remove(a)"};
        turn_monitor_begin(&monitor, &turn);
        turn_monitor_end(&monitor, &turn);
        CHECK(second > 75 || counters.turn_max_ns == 900 * NS_PER_MS);
    }

    const char *text = finish(&c);
    CHECK_INT(counters.turn_max_ns, NS_PER_MS);
    CHECK_INT(counters.blocking_calls, 2);
    CHECK_INT(count_of(text, "shard_stalled shard=2 duration_ms=900"), 2);
    CHECK_INT(count_of(text, "running replicas"), 2);
    CHECK_INT(count_of(text, "the thread was not running"), 1);
    CHECK_INT(count_of(text, "shard_blocked"), 1);
    CHECK_INT(count_of(text, "io_remove(a)"), 2);
    end(&c);
}

TEST(logger, writes_text_lines)
{
    struct logger_case c;
    begin(&c, LOGGER_TEXT, LOGGER_INFO);

    LOG(c.logger, LOGGER_INFO, "listening", LOGGER_STRING("address", "127.0.0.1:9192"),
        LOGGER_STRING("about", "all \"clients\"\n"), LOGGER_STRING("none", ""),
        LOGGER_NUMBER("count", -7), LOGGER_FLAG("is_open", true));

    const char *text = finish(&c);
    int32_t year = 0;
    CHECK(strlen(text) > 25);
    CHECK(text[4] == '-' && text[10] == 'T' && text[19] == '.' && text[23] == 'Z');
    year = (text[0] - '0') * 10 + text[1] - '0';
    CHECK_INT(year, 20);
    CHECK_TEXT(text + 24, " info    listening address=127.0.0.1:9192 about=\"all "
                          "\\\"clients\\\"\\n\" none=\"\" count=-7 is_open=true\n");
    end(&c);
}

TEST(logger, writes_json_lines)
{
    struct logger_case c;
    begin(&c, LOGGER_JSON, LOGGER_INFO);

    LOG(c.logger, LOGGER_ERROR, "sync_failed", LOGGER_STRING("file", "a b"),
        LOGGER_NUMBER("shard", 3));

    const char *text = finish(&c);
    CHECK(strncmp(text, "{\"time\":\"20", 11) == 0);
    CHECK_TEXT(text + 33,
               "\",\"level\":\"error\",\"node\":7,\"event\":\"sync_failed\",\"file\":\"a b\","
               "\"shard\":3}\n");
    end(&c);
}

/* The level can be changed at run time. */
TEST(logger, filters_by_level)
{
    struct logger_case c;
    begin(&c, LOGGER_TEXT, LOGGER_WARNING);

    LOG(c.logger, LOGGER_INFO, "quiet", LOGGER_NUMBER("a", 1));
    LOG(c.logger, LOGGER_WARNING, "loud", LOGGER_NUMBER("a", 1));
    logger_set_level(c.logger, LOGGER_DEBUG);
    LOG(c.logger, LOGGER_DEBUG, "chatty", LOGGER_NUMBER("a", 1));
    LOG(nullptr, LOGGER_ERROR, "nowhere", LOGGER_NUMBER("a", 1));

    const char *text = finish(&c);
    CHECK_INT(count_of(text, "quiet"), 0);
    CHECK_INT(count_of(text, "warning loud a=1\n"), 1);
    CHECK_INT(count_of(text, "debug   chatty a=1\n"), 1);
    end(&c);
}

/* LOG-2: an oversized value must not make the line invalid. */
TEST(logger, leaves_out_a_value_that_is_too_long)
{
    struct logger_case c;
    char words[LOGGER_LINE_BYTES_MAX * 2];
    memset(words, 'x', sizeof words - 1);
    words[sizeof words - 1] = '\0';
    begin(&c, LOGGER_JSON, LOGGER_INFO);

    LOG(c.logger, LOGGER_INFO, "long", LOGGER_STRING("words", words), LOGGER_NUMBER("a", 1));

    CHECK_TEXT(finish(&c) + 33, "\",\"level\":\"info\",\"node\":7,\"event\":\"long\",\"a\":1}\n");
    end(&c);
}

/* LOG-2: a flood of one event must neither fill the disk nor hide other events. */
TEST(logger, rate_limits_frequent_events)
{
    struct logger_case c;

    enum { COUNT = 1000 };

    begin(&c, LOGGER_TEXT, LOGGER_INFO);

    for (int number = 0; number < COUNT; number++) {
        LOG(c.logger, LOGGER_INFO, "flood", LOGGER_NUMBER("number", number));
    }
    LOG(c.logger, LOGGER_INFO, "other", LOGGER_NUMBER("a", 1));

    const char *text = finish(&c);
    size_t written = count_of(text, "flood number=");
    CHECK(written >= LOGGER_LINES_PER_SECOND);
    CHECK(written < COUNT);
    CHECK_INT(count_of(text, "other a=1"), 1);
    uint64_t suppressed = 0;
    for (const char *at = strstr(text, "lines_suppressed lines="); at;
         at = strstr(at + 1, "lines_suppressed lines=")) {
        suppressed += strtoull(strchr(at, '=') + 1, nullptr, 10);
    }
    CHECK_INT(written + suppressed, COUNT);
    end(&c);
}

/* Log many lines under different events, to avoid the rate limit. Return their number. */
static size_t write_many(struct logger *logger)
{
    static char names[100][8];
    size_t count = 0;
    for (size_t name = 0; name < 100; name++) {
        (void)snprintf(names[name], sizeof names[name], "kind%zu", name);
        for (size_t number = 0; number < LOGGER_LINES_PER_SECOND; number++) {
            LOG(logger, LOGGER_INFO, names[name], LOGGER_STRING("text", "some words for the pipe"));
            count++;
        }
    }
    return count;
}

/* LOG-1: a stalled log collector must not stop a node. */
TEST(logger, never_waits_for_a_full_pipe)
{
    struct logger_case c;
    int ends[2];
    begin(&c, LOGGER_TEXT, LOGGER_INFO);
    logger_close(c.logger);
    assert_int_equal(pipe(ends), 0);
    struct logger_options options = {.sink = ends[PIPE_WRITE], .level = LOGGER_INFO};
    assert_int_equal(logger_open(c.io, &options, &c.logger, nullptr), PYR_OK);

    size_t written = 0;
    for (int round = 0; round < 3; round++) {
        written += write_many(c.logger); /* Hangs if logging blocks. */
    }
    logger_close(c.logger); /* Hangs if closing blocks. */
    c.logger = nullptr;

    (void)close(ends[PIPE_WRITE]);
    size_t arrived = 0;
    char byte[4096];
    for (ssize_t count = read(ends[PIPE_READ], byte, sizeof byte); count > 0;
         count = read(ends[PIPE_READ], byte, sizeof byte)) {
        for (ssize_t at = 0; at < count; at++) {
            arrived += byte[at] == '\n';
        }
    }
    (void)close(ends[PIPE_READ]);
    CHECK(arrived > 0);
    CHECK(arrived < written);
    end(&c);
}

/* logrotate moves the file away, sends SIGHUP, and expects a new file. */
TEST(logger, reopens_its_file)
{
    struct logger_case c;
    char moved[600];
    begin(&c, LOGGER_TEXT, LOGGER_INFO);
    (void)snprintf(moved, sizeof moved, "%s.1", c.file);
    LOG(c.logger, LOGGER_INFO, "before", LOGGER_NUMBER("a", 1));
    while (count_of(read_all(&c, c.file), "before") == 0) {
        (void)sched_yield();
    }

    assert_int_equal(rename(c.file, moved), 0);
    logger_reopen(c.logger);
    while (access(c.file, F_OK) != 0) {
        (void)sched_yield();
    }
    LOG(c.logger, LOGGER_INFO, "after", LOGGER_NUMBER("a", 1));

    CHECK_INT(count_of(finish(&c), "after a=1"), 1);
    CHECK_INT(count_of(c.text, "before"), 0);
    CHECK_INT(count_of(read_all(&c, moved), "before a=1"), 1);
    end(&c);
}

TEST(logger, names_the_file_that_it_cannot_open)
{
    struct logger_case c;
    struct logger *logger = nullptr;
    struct pyr_error error;
    begin(&c, LOGGER_TEXT, LOGGER_INFO);

    struct logger_options options = {.file = "/nowhere/server.log"};
    CHECK_INT(logger_open(c.io, &options, &logger, &error), PYR_ERR_NOT_FOUND);

    CHECK_TEXT(error.message,
               "cannot open the log file '/nowhere/server.log': No such file or directory");
    CHECK(logger == nullptr);
    end(&c);
}

struct poster {
    struct logger *logger;
    const char *event;
    pthread_t thread;
};

static void *post(void *ctx)
{
    const struct poster *poster = ctx;
    for (size_t number = 0; number < LOGGER_LINES_PER_SECOND; number++) {
        LOG(poster->logger, LOGGER_INFO, poster->event, LOGGER_NUMBER("number", number));
    }
    return nullptr;
}

/* LOG-2: concurrent lines are not interleaved, and each thread's order is kept. */
TEST(logger, keeps_lines_of_many_threads_apart)
{
    struct logger_case c;
    struct poster posters[4] = {{.event = "first"},
                                {.event = "second"},
                                {.event = "third"},
                                {.event = "fourth"}};
    begin(&c, LOGGER_TEXT, LOGGER_INFO);

    for (size_t index = 0; index < 4; index++) {
        posters[index].logger = c.logger;
        assert_int_equal(pthread_create(&posters[index].thread, nullptr, post, &posters[index]), 0);
    }
    for (size_t index = 0; index < 4; index++) {
        assert_int_equal(pthread_join(posters[index].thread, nullptr), 0);
    }

    const char *text = finish(&c);
    CHECK_INT(count_of(text, "\n"), 4 * LOGGER_LINES_PER_SECOND);
    for (size_t index = 0; index < 4; index++) {
        const char *at = text;
        for (size_t number = 0; number < LOGGER_LINES_PER_SECOND; number++) {
            char expected[64];
            (void)snprintf(expected, sizeof expected, " info    %s number=%zu\n",
                           posters[index].event, number);
            at = strstr(at, expected);
            assert_non_null(at);
        }
    }
    end(&c);
}
