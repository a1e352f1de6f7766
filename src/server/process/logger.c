/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A thread that logs a line claims a free buffer by setting the buffer's flag, fills it, and queues
 * it. The logger thread writes the line out and releases the buffer. The search for a free buffer
 * is round-robin and gives up after a few probes. A line that must be kept has a buffer from the
 * heap instead. The queue is a linked list, so queuing never fails.
 *
 * Writes are at most PIPE_BUF bytes and follow a successful poll(). They cannot block on a pipe, so
 * the thread can always be stopped.
 */
#include "server/process/logger.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/json.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "config/config_limits.h"
#include "io/system.h"
#include "server/server_limits.h"

#define PROBES_MAX   8U
#define SINK_WAIT_MS 100
#define FILE_MODE    0640
#define COUNT_BITS   32U
#define COUNT_MASK   UINT64_C(0xffffffff)

struct logger_line {
    struct logger_line *next;
    struct logger_event *event; /* NULL if the line is from the heap. */
    _Atomic bool is_taken;
    uint32_t count;
    char data[LOGGER_LINE_BYTES_MAX];
};

/* Rate limiter state of one event. */
struct logger_event {
    _Atomic(const char *) name;
    /* Upper 32 bits: the current second. Lower 32 bits: lines logged in that second. */
    _Atomic uint64_t second;
    _Atomic uint64_t suppressed;
    _Atomic uint32_t taken_count; /* The buffers that its lines occupy. */
};

struct logger {
    struct io *io;
    char file[CONFIG_TEXT_BYTES_MAX];
    enum logger_format format;
    int64_t node;
    uint32_t lines_per_second;
    _Atomic int level;
    _Atomic int level_override; /* Replaces `level`, unless it is negative. */
    struct logger_line lines[LOGGER_LINES_MAX];
    _Atomic(struct logger_line *) newest; /* The queue, in reverse order. */
    _Atomic uint32_t taken_count;
    _Atomic uint32_t heap_count;
    _Atomic uint32_t next; /* Where the search for a free buffer starts. */
    struct logger_event events[LOGGER_EVENTS_MAX];
    _Atomic uint64_t lost;
    _Atomic bool has_drops; /* Some lost or suppressed lines have not been reported yet. */
    _Atomic bool wants_reopen;
    _Atomic bool is_closing;
    sem_t wake;
    pthread_t thread;

    /* Owned by the logger thread. */
    int sink;
    uint64_t drops_ns;   /* When dropped log lines were first noticed; 0 once they are reported. */
    uint64_t give_up_ns; /* Deadline for flushing during close. */
    uint32_t gathered;
    uint32_t gathered_lines;
    char out[PIPE_BUF];
};

static_assert((LOGGER_LINES_MAX & (LOGGER_LINES_MAX - 1)) == 0, "must be a power of two");
static_assert(LOGGER_LINE_BYTES_MAX <= PIPE_BUF, "a line must fit into one atomic pipe write");

/* -- Formatting -- */

/* Return whether @words needs no quoting. */
static bool is_plain(const char *words)
{
    const char *at = words;
    while (*at > ' ' && *at < 0x7f && *at != '"' && *at != '=' && *at != '\\') {
        at++;
    }
    return *at == '\0' && at != words;
}

/* Append @field, unless it does not fit. Text lines write their values as JSON does too. */
static void put_field(const struct logger_field *field, bool is_json, struct json *json)
{
    const struct strbuf before = *json->text;
    const char *name = is_json ? field->name : nullptr;
    const char *words = field->string ? field->string : "";
    if (!is_json) {
        strbuf_format(json->text, " %s=", field->name);
    }
    if (field->kind == LOGGER_KIND_NUMBER) {
        json_put_int(json, name, field->number);
    } else if (field->kind == LOGGER_KIND_FLAG) {
        json_put_bool(json, name, field->number != 0);
    } else if (!is_json && is_plain(words)) {
        strbuf_put(json->text, words);
    } else {
        json_put_text(json, name, words);
    }
    if (json->text->is_truncated) {
        *json->text = before;
    }
}

static void line_format(const struct logger *logger,
                        enum logger_level level,
                        const char *event,
                        const struct logger_field *fields,
                        struct logger_line *line)
{
    static const char *const names[] = {"debug", "info", "warning", "error"};
    bool is_json = logger->format == LOGGER_JSON;
    struct strbuf text = strbuf_of(line->data, sizeof line->data - sizeof "}\n");
    struct json json = json_to_strbuf(&text);
    const struct formatted now = format_time(io_now_wall_ms(logger->io));
    ASSERT(level <= LOGGER_ERROR);

    if (is_json) {
        json_begin_object(&json, nullptr);
        json_put_text(&json, "time", now.text);
        json_put_text(&json, "level", names[level]);
        if (logger->node > 0) {
            json_put_int(&json, "node", logger->node);
        }
        json_put_text(&json, "event", event);
    } else if (logger->node > 0) {
        strbuf_format(&text, "%s %-7s node %" PRId64 ": %s", now.text, names[level], logger->node,
                      event);
    } else {
        strbuf_format(&text, "%s %-7s %s", now.text, names[level], event);
    }
    ASSERT(!text.is_truncated);
    for (const struct logger_field *field = fields; field->kind != LOGGER_KIND_END; field++) {
        put_field(field, is_json, &json);
    }
    text.capacity = sizeof line->data; /* Release the space reserved for the end of the line. */
    json_finish(&json);
    line->count = (uint32_t)text.count;
}

/* -- From any thread -- */

static void wake(struct logger *logger)
{
    int error = sem_post(&logger->wake);
    ASSERT(error == 0);
}

/* Return the rate limiter of @event. Events that find no free slot share the last one. */
static struct logger_event *event_of(struct logger *logger, const char *event)
{
    uint32_t hash = 0;
    for (const char *at = event; *at; at++) {
        hash = hash * 31 + (uint8_t)*at;
    }
    for (uint32_t step = 0; step < PROBES_MAX; step++) {
        struct logger_event *row = &logger->events[(hash + step) % (LOGGER_EVENTS_MAX - 1)];
        const char *name = nullptr;
        if (atomic_compare_exchange_strong(&row->name, &name, event) || strcmp(name, event) == 0) {
            return row;
        }
    }
    return &logger->events[LOGGER_EVENTS_MAX - 1];
}

/* Count a line of the event in @row, and return whether it exceeds the rate limit. */
static bool is_rate_limited(struct logger *logger, struct logger_event *row)
{
    uint64_t second = io_now_mono_ns(logger->io) / NS_PER_S;
    uint64_t before = atomic_load(&row->second);
    uint64_t after = 0;
    do {
        bool is_same = before >> COUNT_BITS == (second & COUNT_MASK);
        after = is_same ? before + 1 : second << COUNT_BITS | 1;
        if (is_same && (before & COUNT_MASK) >= logger->lines_per_second) {
            return true;
        }
    } while (!atomic_compare_exchange_weak(&row->second, &before, after));
    return false;
}

static struct logger_line *line_acquire(struct logger *logger, struct logger_event *row)
{
    for (uint32_t probe = 0; probe < PROBES_MAX; probe++) {
        uint32_t number = atomic_fetch_add(&logger->next, 1) % LOGGER_LINES_MAX;
        struct logger_line *line = &logger->lines[number];
        if (!atomic_exchange(&line->is_taken, true)) {
            line->event = row;
            row->taken_count++;
            logger->taken_count++;
            return line;
        }
    }
    return nullptr;
}

static void line_release(struct logger *logger, struct logger_line *line)
{
    if (!line->event) {
        io_free(logger->io, line);
        logger->heap_count--;
        return;
    }
    line->event->taken_count--;
    logger->taken_count--;
    atomic_store(&line->is_taken, false);
}

/* Note that log lines were dropped, and wake the logger thread unless that was already noted. */
static void flag_drops(struct logger *logger)
{
    if (!atomic_exchange(&logger->has_drops, true)) {
        wake(logger);
    }
}

/* Fill and queue @line. If it is NULL, count it as lost. */
static void line_queue(struct logger *logger,
                       enum logger_level level,
                       const char *event,
                       const struct logger_field *fields,
                       struct logger_line *line)
{
    if (!line) {
        (void)atomic_fetch_add(&logger->lost, 1);
        flag_drops(logger);
        return; /* LOG-1 */
    }
    line_format(logger, level, event, fields, line);
    struct logger_line *previous = atomic_load(&logger->newest);
    do {
        line->next = previous;
    } while (!atomic_compare_exchange_weak(&logger->newest, &previous, line));
    if (!previous) {
        wake(logger);
    }
}

static int level_min(const struct logger *logger)
{
    int level = logger->level_override;
    return level >= 0 ? level : logger->level;
}

void logger_write(struct logger *logger,
                  enum logger_level level,
                  const char *event,
                  const struct logger_field *fields)
{
    if (!logger || (int)level < level_min(logger)) {
        return;
    }
    struct logger_event *row = event_of(logger, event);
    uint32_t own_count = row->taken_count;
    bool has_its_share = own_count > 0 && own_count + logger->taken_count >= LOGGER_LINES_MAX;
    if (has_its_share || is_rate_limited(logger, row)) {
        (void)atomic_fetch_add(&row->suppressed, 1);
        flag_drops(logger);
        return;
    }
    line_queue(logger, level, event, fields, line_acquire(logger, row));
}

void logger_write_unlimited(struct logger *logger,
                            enum logger_level level,
                            const char *event,
                            const struct logger_field *fields)
{
    if (!logger || (int)level < level_min(logger)) {
        return;
    }
    struct logger_line *line = io_alloc(logger->io, sizeof *line, alignof(struct logger_line));
    logger->heap_count += line != nullptr;
    line_queue(logger, level, event, fields,
               line ? line : line_acquire(logger, event_of(logger, event)));
}

uint32_t logger_backlog(const struct logger *logger)
{
    return logger ? atomic_load(&logger->heap_count) : 0;
}

void logger_reopen(struct logger *logger)
{
    atomic_store(&logger->wants_reopen, true);
    wake(logger);
}

void logger_override_level(struct logger *logger, int level)
{
    if (logger) {
        logger->level_override = level;
    }
}

void logger_set_level(struct logger *logger, enum logger_level level)
{
    ASSERT(level <= LOGGER_ERROR);
    atomic_store(&logger->level, (int)level);
}

/* -- Logger thread -- */

/* Return whether the logger is closing and has run out of time to write the remaining lines. */
static bool is_given_up(struct logger *logger)
{
    if (!atomic_load(&logger->is_closing)) {
        return false;
    }
    uint64_t now_ns = io_now_mono_ns(logger->io);
    logger->give_up_ns = logger->give_up_ns ? logger->give_up_ns : now_ns + NS_PER_S;
    return now_ns >= logger->give_up_ns;
}

/* Wait until the sink is writable. Return false on error or timeout. */
static bool sink_wait(struct logger *logger)
{
    struct pollfd sink = {.fd = logger->sink, .events = POLLOUT};
    while (poll(&sink, 1, is_given_up(logger) ? 0 : SINK_WAIT_MS) <= 0) {
        if (is_given_up(logger)) {
            return false;
        }
    }
    return (sink.revents & POLLOUT) != 0;
}

/* Write the buffered lines. Lines that fail are counted as lost. */
static void out_flush(struct logger *logger)
{
    uint32_t written = 0;
    while (written < logger->gathered && sink_wait(logger)) {
        ssize_t count = write(logger->sink, logger->out + written, logger->gathered - written);
        if (count < 0 && errno != EINTR && errno != EAGAIN) {
            break;
        }
        written += count > 0 ? (uint32_t)count : 0;
    }
    if (written < logger->gathered) {
        (void)atomic_fetch_add(&logger->lost, logger->gathered_lines);
    }
    logger->gathered = 0;
    logger->gathered_lines = 0;
}

static void out_add(struct logger *logger, const struct logger_line *line)
{
    ASSERT(line->count <= sizeof line->data);
    if (logger->gathered + line->count > sizeof logger->out) {
        out_flush(logger);
    }
    memcpy(logger->out + logger->gathered, line->data, line->count);
    logger->gathered += line->count;
    logger->gathered_lines++;
}

/* Add a warning from the logger itself. */
static void out_warn(struct logger *logger,
                     const char *event,
                     const char *about,
                     uint64_t line_count)
{
    struct logger_line line;
    line_format(logger, LOGGER_WARNING, event,
                (const struct logger_field[]){LOGGER_NUMBER("lines", line_count),
                                              LOGGER_STRING("about", about),
                                              {.kind = LOGGER_KIND_END}},
                &line);
    out_add(logger, &line);
}

/* Report dropped lines a second after the first drop, and at close (LOG-2). */
static void report_drops(struct logger *logger, bool is_last)
{
    if (!atomic_load(&logger->has_drops)) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(logger->io);
    logger->drops_ns = logger->drops_ns ? logger->drops_ns : now_ns;
    if (!is_last && now_ns < logger->drops_ns + NS_PER_S) {
        return;
    }
    logger->drops_ns = 0;
    atomic_store(&logger->has_drops, false);
    uint64_t lost = atomic_exchange(&logger->lost, 0);
    if (lost > 0) {
        out_warn(logger, "lines_lost", "the log output was too slow or failed", lost);
    }
    for (size_t index = 0; index < LOGGER_EVENTS_MAX; index++) {
        struct logger_event *row = &logger->events[index];
        uint64_t suppressed = atomic_exchange(&row->suppressed, 0);
        if (suppressed > 0) {
            const char *name = atomic_load(&row->name);
            out_warn(logger, "lines_suppressed", name ? name : "others", suppressed);
        }
    }
}

static int sink_open(const char *file)
{
    return open(file, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, FILE_MODE);
}

static void sink_reopen(struct logger *logger)
{
    if (!atomic_exchange(&logger->wants_reopen, false) || logger->file[0] == '\0') {
        return;
    }
    out_flush(logger);
    int sink = sink_open(logger->file);
    if (sink < 0) {
        out_warn(logger, "log_not_reopened", strerror(errno), 0);
        return;
    }
    ASSERT(logger->sink > STDERR_FILENO);
    (void)close(logger->sink); /* There is nowhere to report an error. */
    logger->sink = sink;
}

static void sleep_until_woken(struct logger *logger)
{
    ASSERT(logger->gathered == 0);
    if (!atomic_load(&logger->has_drops)) {
        (void)sem_wait(&logger->wake); /* Spurious wakeups are harmless. */
    } else {
        uint64_t until_ns = logger->drops_ns + NS_PER_S;
        struct timespec until = {.tv_sec = (time_t)(until_ns / NS_PER_S),
                                 .tv_nsec = (long)(until_ns % NS_PER_S)};
        (void)sem_clockwait(&logger->wake, CLOCK_MONOTONIC, &until);
    }
}

/* Empty the queue, and return its lines, oldest first. */
static struct logger_line *queue_take(struct logger *logger)
{
    struct logger_line *oldest = nullptr;
    for (struct logger_line *line = atomic_exchange(&logger->newest, nullptr); line;) {
        struct logger_line *older = line->next;
        line->next = oldest;
        oldest = line;
        line = older;
    }
    return oldest;
}

static void *logger_run(void *ctx)
{
    struct logger *logger = ctx;

    for (bool is_last = false; !is_last;) {
        /* Read the flag first, so that all lines logged before the close are drained below. */
        is_last = atomic_load(&logger->is_closing);
        sink_reopen(logger);
        for (struct logger_line *line = queue_take(logger); line;) {
            struct logger_line *next = line->next;
            out_add(logger, line);
            line_release(logger, line);
            line = next;
        }
        if (logger->gathered > 0 && atomic_load(&logger->lost) > 0) {
            atomic_store(&logger->has_drops, true);
        }
        report_drops(logger, is_last);
        out_flush(logger);
        if (!is_last) {
            sleep_until_woken(logger);
        }
    }
    return nullptr;
}

/* -- Opening and closing -- */

/* Free @logger. Its thread must not be running. */
static void logger_free(struct logger *logger)
{
    if (logger->file[0] != '\0' && logger->sink >= 0) {
        (void)close(logger->sink); /* There is nowhere to report an error. */
    }
    io_free(logger->io, logger);
}

enum pyr_err logger_open(struct io *io,
                         const struct logger_options *options,
                         struct logger **ret_logger,
                         struct pyr_error *reterr)
{
    struct logger *logger = io_alloc(io, sizeof *logger, alignof(struct logger));
    if (!logger) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the log buffers");
    }
    logger->io = io;
    logger->format = options->format;
    logger->node = options->node;
    logger->lines_per_second =
        options->lines_per_second > 0 ? options->lines_per_second : LOGGER_LINES_PER_SECOND;
    logger->sink = options->sink > 0 ? options->sink : STDERR_FILENO;
    atomic_init(&logger->level_override, -1);
    atomic_init(&logger->level, (int)options->level);
    if (options->file && options->file[0] != '\0') {
        struct strbuf file = strbuf_of(logger->file, sizeof logger->file);
        strbuf_put(&file, options->file);
        ASSERT(!file.is_truncated);
        logger->sink = sink_open(logger->file);
        if (logger->sink < 0) {
            enum pyr_err err =
                err_set_errno(reterr, errno, "cannot open the log file '%s'", logger->file);
            logger_free(logger);
            return err;
        }
    }
    int error = sem_init(&logger->wake, 0, 0);
    ASSERT(error == 0);
    error = kernel_thread_start(&logger->thread, "pyr-log", logger_run, logger);
    if (error != 0) {
        logger_free(logger);
        return err_set_errno(reterr, error, "start the logger thread");
    }
    *ret_logger = logger;
    return PYR_OK;
}

void logger_close(struct logger *logger)
{
    if (!logger) {
        return;
    }
    atomic_store(&logger->is_closing, true);
    wake(logger);
    int error = pthread_join(logger->thread, nullptr);
    ASSERT(error == 0);
    (void)sem_destroy(&logger->wake);
    logger_free(logger);
}
