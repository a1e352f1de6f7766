/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog consume`: prints records as lines.
 *
 * Without --follow, partitions are read one after another, each up to its end at the time it is
 * opened. With --follow, all are fetched concurrently. Order is preserved only within a partition.
 */
#include "cli/data/consume.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "io/io.h"

#define PAUSE_MS 10 /* How long to sleep when no partition has records. */

enum {
    TURN_RECORDS = 1000, /* Records to print from one partition before moving to the next. */
    NUMBER_BYTES = 16,
};

/* -- Start position -- */

bool consume_parse_time(const char *text, int64_t *ret_time_ms)
{
    static const char *const formats[] = {"%Y-%m-%dT%H:%M:%SZ", "%Y-%m-%dT%H:%M:%S%z", "%Y-%m-%d"};
    for (size_t index = 0; index < COUNT_OF(formats); index++) {
        struct tm parts = {.tm_mday = 1};
        const char *end = strptime(text, formats[index], &parts);
        if (end && *end == '\0') {
            long ahead_s = parts.tm_gmtoff; /* timegm ignores the UTC offset. */
            *ret_time_ms = ((int64_t)timegm(&parts) - ahead_s) * 1000;
            return true;
        }
    }
    return false;
}

enum pyr_err consume_resolve_offset(struct cli_session *session,
                                    struct client_partition *partition,
                                    const char *option,
                                    const char *position,
                                    int64_t *ret_offset,
                                    struct pyr_error *reterr)
{
    static const struct parse_range offsets = {0, INT64_MAX};
    int64_t ago_ns = 0;
    int64_t time_ms = 0;
    if (strcmp(position, "start") == 0 || strcmp(position, "beginning") == 0) {
        return client_find_offset(session->client, partition, CLIENT_POSITION_START, 0, ret_offset,
                                  reterr);
    }
    if (strcmp(position, "end") == 0) {
        return client_find_offset(session->client, partition, session->end, 0, ret_offset, reterr);
    }
    if (parse_number(position, offsets, ret_offset, NULL) == PYR_OK) {
        return PYR_OK;
    }
    if (parse_duration_ns(position, offsets, &ago_ns, NULL) == PYR_OK) {
        time_ms = io_now_wall_ms(session->io) - ago_ns / NS_PER_MS;
    } else if (!consume_parse_time(position, &time_ms)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s: invalid position '%s'; use start, end, an offset, an age such as 10m, "
                       "or a time such as 2026-12-22T17:00:00Z",
                       option, position);
    }
    return client_find_offset(session->client, partition, CLIENT_POSITION_TIME, time_ms, ret_offset,
                              reterr);
}

/* Find the start offset for --last. */
static enum pyr_err last_find(struct consume_state *consumption,
                              struct client_partition *partition,
                              int64_t *ret_offset,
                              struct pyr_error *reterr)
{
    struct client *client = consumption->session->client;
    int64_t start = 0;
    int64_t end = 0;
    TRY(client_find_offset(client, partition, CLIENT_POSITION_START, 0, &start, reterr));
    TRY(client_find_offset(client, partition, consumption->session->end, 0, &end, reterr));
    bool has_more = end - start > consumption->options.last;
    *ret_offset = has_more ? end - consumption->options.last : start;
    return PYR_OK;
}

enum pyr_err source_open(struct consume_state *consume_state,
                         struct client_partition *partition,
                         uint32_t number,
                         const struct client_assignment *share,
                         struct source *source,
                         struct pyr_error *reterr)
{
    struct client *client = consume_state->session->client;
    int64_t offset = share ? share->offset : -1;
    struct client_reader_options options = {.partition = partition,
                                            .offset = offset,
                                            .epoch = share ? share->epoch : 0,
                                            .level =
                                                (enum client_level)consume_state->options.level};
    enum pyr_err err = PYR_OK;
    *source = (struct source){.number = number, .partition = partition};
    if (offset < 0 && consume_state->options.last > 0) {
        err = last_find(consume_state, partition, &options.offset, reterr);
    } else if (offset < 0) {
        const char *from = consume_state->options.from ? consume_state->options.from : "start";
        err = consume_resolve_offset(consume_state->session, partition, "--from", from,
                                     &options.offset, reterr);
    }
    source->offset = err == PYR_OK ? options.offset : -1;
    if (err == PYR_OK && !consume_state->options.is_following) {
        err = client_find_offset(client, partition, consume_state->session->end, 0,
                                 &options.offset_end, reterr);
        if (err == PYR_OK && options.offset_end <= options.offset) {
            source->is_done = true;
            return options.offset_end == options.offset
                       ? PYR_OK
                       : err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                                 "--from: partition %" PRIu32 " ends at offset %" PRId64, number,
                                 options.offset_end);
        }
    }
    source->offset_end = options.offset_end;
    return err == PYR_OK ? client_reader_open(client, &options, &source->reader, reterr) : err;
}

/* -- Reading -- */

/* Skip to the log start offset after records were deleted, and report the gap. */
static enum pyr_err source_skip(struct consume_state *consumption,
                                struct source *source,
                                struct pyr_error *reterr)
{
    struct client *client = consumption->session->client;
    int64_t offset = client_reader_offset(source->reader);
    int64_t start = 0;
    struct pyr_error error;
    ASSERT(offset >= 0);
    enum pyr_err err =
        client_find_offset(client, source->partition, CLIENT_POSITION_START, 0, &start, &error);
    if (err != PYR_OK || start <= offset) {
        return PYR_ERR_OUT_OF_RANGE; /* Keep the error message from the failed read. */
    }
    gap_print(consumption, source->number, offset, start);
    const struct client_reader_options options = {
        .partition = source->partition,
        .offset = start,
        .offset_end = source->offset_end,
        .level = (enum client_level)consumption->options.level};
    client_reader_close(source->reader);
    source->reader = NULL;
    source->is_done = source->offset_end > 0 && start >= source->offset_end;
    return source->is_done ? PYR_ERR_NOT_FOUND
                           : client_reader_open(client, &options, &source->reader, reterr);
}

enum pyr_err source_print(struct consume_state *consume_state,
                          struct source *source,
                          uint32_t timeout_ms,
                          struct pyr_error *reterr)
{
    struct record_view record;
    enum pyr_err err = source->is_done ? PYR_ERR_NOT_FOUND : PYR_OK;
    for (int turn = 0; err == PYR_OK && turn < TURN_RECORDS && consume_state->left != 0; turn++) {
        err = client_reader_next(source->reader, turn == 0 ? timeout_ms : 0, &record, reterr);
        if (err == PYR_ERR_OUT_OF_RANGE) {
            err = source_skip(consume_state, source, reterr);
            continue;
        }
        if (err != PYR_OK) {
            source->is_done = err == PYR_ERR_NOT_FOUND;
            return turn > 0 && err == PYR_ERR_TIMEOUT ? PYR_OK : err;
        }
        record_print(consume_state, source->number, &record);
        consume_state->left -= consume_state->left > 0;
    }
    return err;
}

/* Print @source up to its end. */
static enum pyr_err source_drain(struct consume_state *consumption,
                                 struct source *source,
                                 struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    ASSERT(!consumption->options.is_following);
    while (err == PYR_OK && consumption->left != 0) {
        err = source_print(consumption, source, consumption->session->timeout_ms, reterr);
    }
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

enum pyr_err consume_flush_and_wait(struct pyr_error *reterr)
{
    const struct timespec pause = {.tv_nsec = PAUSE_MS * NS_PER_MS};
    if (fflush(stdout) != 0) {
        return err_set(reterr, PYR_ERR_IO, "cannot write to standard output");
    }
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
    return PYR_OK;
}

/* When consuming all partitions, start reading newly added ones from offset 0. */
static enum pyr_err sources_grow(struct consume_state *consumption, struct pyr_error *reterr)
{
    struct client *client = consumption->session->client;
    uint32_t count = client_topic_partitions(client, consumption->topic);
    if (consumption->options.partitions.count > 0 || count <= consumption->source_count) {
        return PYR_OK;
    }
    consumption->sources = realloc(consumption->sources, count * sizeof *consumption->sources);
    while (consumption->source_count < count) {
        uint32_t number = consumption->source_count++;
        struct source *source = &consumption->sources[number];
        *source = (struct source){.number = number};
        TRY(source_open(consumption, client_topic_partition(client, consumption->topic, number),
                        number, &(struct client_assignment){.offset = 0}, source, reterr));
    }
    return PYR_OK;
}

/* Print records from all sources as they arrive, until --count is reached. */
static enum pyr_err sources_follow(struct consume_state *consumption, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && consumption->left != 0) {
        bool has_any = false;
        for (uint32_t index = 0; index < consumption->source_count && err == PYR_OK; index++) {
            err = source_print(consumption, &consumption->sources[index], 0, reterr);
            has_any |= err == PYR_OK;
            err = err == PYR_ERR_TIMEOUT ? PYR_OK : err;
        }
        if (err == PYR_OK && !has_any) {
            err = consume_flush_and_wait(reterr);
        }
        if (err == PYR_OK) {
            err = sources_grow(consumption, reterr);
        }
    }
    return err;
}

/* -- Partition selection -- */

/* Mark the partitions listed in @text, such as "0,2", in @is_wanted. */
static enum pyr_err parse_partition_list(const struct consume_state *consumption,
                                         const char *text,
                                         bool *is_wanted,
                                         uint32_t count,
                                         struct pyr_error *reterr)
{
    static const struct parse_range numbers = {0, WIRE_PARTITIONS_MAX - 1};
    while (*text) {
        char word[NUMBER_BYTES];
        size_t bytes = strcspn(text, ",");
        int64_t number = 0;
        (void)snprintf(word, sizeof word, "%.*s", (int)bytes, text);
        enum pyr_err err = parse_number(word, numbers, &number, reterr);
        if (err != PYR_OK) {
            err_wrap(reterr, "--partition");
            return err;
        }
        if (number >= (int64_t)count) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--partition: topic '%s' has partitions 0 to %" PRIu32,
                           consumption->topic_name, count - 1);
        }
        is_wanted[number] = true;
        text += bytes + (text[bytes] == ',' ? 1 : 0);
    }
    return PYR_OK;
}

static enum pyr_err select_partitions(const struct consume_state *consumption,
                                      bool *is_wanted,
                                      uint32_t count,
                                      struct pyr_error *reterr)
{
    const struct args_list *texts = &consumption->options.partitions;
    memset(is_wanted, texts->count == 0, count);
    for (size_t index = 0; index < texts->count; index++) {
        TRY(parse_partition_list(consumption, texts->texts[index], is_wanted, count, reterr));
    }
    return PYR_OK;
}

static enum pyr_err partitions_consume(struct consume_state *consumption,
                                       const bool *is_wanted,
                                       uint32_t count,
                                       struct pyr_error *reterr)
{
    struct client *client = consumption->session->client;
    enum pyr_err err = PYR_OK;
    for (uint32_t number = 0; number < count && err == PYR_OK && consumption->left != 0; number++) {
        if (!is_wanted[number]) {
            continue;
        }
        struct source *source = &consumption->sources[consumption->source_count++];
        err = source_open(consumption, client_topic_partition(client, consumption->topic, number),
                          number, NULL, source, reterr);
        if (err == PYR_OK && !consumption->options.is_following) {
            err = source_drain(consumption, source, reterr);
        }
    }
    return err == PYR_OK && consumption->options.is_following ? sources_follow(consumption, reterr)
                                                              : err;
}

static enum pyr_err topic_consume(struct consume_state *consumption, struct pyr_error *reterr)
{
    struct client *client = consumption->session->client;
    TRY(connect_open_topic(consumption->session, consumption->topic_name, &consumption->topic,
                           reterr));
    uint32_t count = client_topic_partitions(client, consumption->topic);
    bool *is_wanted = calloc(count, sizeof *is_wanted);
    consumption->sources = calloc(count, sizeof *consumption->sources);
    ASSERT(is_wanted != NULL);
    enum pyr_err err = select_partitions(consumption, is_wanted, count, reterr);
    if (err == PYR_OK) {
        err = partitions_consume(consumption, is_wanted, count, reterr);
    }
    free(is_wanted);
    return err;
}

/* -- The command -- */

/* Reject options that conflict, and turn --from=-N into --last=N. */
static enum pyr_err options_check(struct consume_options *options, struct pyr_error *reterr)
{
    static const struct parse_range negative = {-INT64_MAX, -1};
    int64_t relative = 0;
    if ((options->last > 0) + (options->from != NULL) + options->is_from_beginning > 1) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "use only one of --from, --from-beginning and --last");
    }
    if (options->from && parse_number(options->from, negative, &relative, NULL) == PYR_OK) {
        options->last = -relative;
        options->from = NULL;
    }
    if (options->group && (options->partitions.count > 0 || options->last > 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--group cannot be combined with --partition or --last");
    }
    return options->format ? format_check(options->format, reterr) : PYR_OK;
}

static void consumption_close(struct consume_state *consumption)
{
    for (uint32_t index = 0; index < consumption->source_count; index++) {
        client_reader_close(consumption->sources[index].reader);
    }
    free(consumption->sources);
    client_topic_close(consumption->session->client, consumption->topic);
    if (consumption->options.group) {
        signals_close(&consumption->signals);
    }
}

static enum pyr_err consume_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct consume_options *options = session->options;
    TRY(options_check(options, reterr));
    struct consume_state consumption = {.options = *options,
                                        .session = session,
                                        .topic_name = session->args.operands[0],
                                        .left = options->count > 0 ? options->count : -1};
    if (options->group) {
        TRY(signals_open(&consumption.signals, reterr));
    }
    TRY(cli_connect(session, reterr));
    if ((enum client_level)options->level == CLIENT_LEVEL_LOCAL) {
        session->end = CLIENT_POSITION_END_LOCAL;
    }
    enum pyr_err err =
        options->group ? group_consume(&consumption, reterr) : topic_consume(&consumption, reterr);
    consumption_close(&consumption);
    return err;
}

#define FIELD(name) .field = offsetof(struct consume_options, name)

static const char *const level_names[] = {"leader", "local", "quorum"};

static const struct args_option consume_table[] = {
    {"partition", "N", NULL, "comma-separated partitions to read (default: all)", ARGS_LIST,
     FIELD(partitions), .short_name = 'p'},
    {"from", "POSITION", NULL,
     "where to start: beginning (or start), end, an offset, -N for the last N offsets of each "
     "partition, an age such as 10m, or a time such as 2026-12-22T17:00:00Z (default: beginning)",
     ARGS_TEXT, FIELD(from), .aliases = {"offset"}, .short_name = 'o'},
    {"from-beginning", NULL, NULL, "start at the oldest record, which is the default", ARGS_FLAG,
     FIELD(is_from_beginning)},
    {"last", "N", NULL, "start N offsets before the end of each partition", ARGS_NUMBER,
     FIELD(last), .range = {1, INT64_MAX}},
    {"count", "N", NULL, "stop after N records", ARGS_NUMBER, FIELD(count), .short_name = 'c',
     .range = {1, INT64_MAX}},
    {"follow", NULL, NULL, "keep waiting for new records", ARGS_FLAG, FIELD(is_following)},
    {"group", "NAME", NULL,
     "join this consumer group and resume from its committed offsets; --from applies to partitions "
     "without one",
     ARGS_TEXT, FIELD(group), .short_name = 'G'},
    {"format", "FORMAT", NULL,
     "output format: %s value, %k key, %t topic, %p partition, %o offset, %T timestamp in ms, %h "
     "headers, %S value size, %K key size, \\n newline",
     ARGS_TEXT, FIELD(format), .short_name = 'f'},
    {"key-delimiter", "TEXT", NULL, "print each record's key and this delimiter before its value",
     ARGS_DELIMITER, FIELD(key_delimiter), .short_name = 'K'},
    {"delimiter", "TEXT", "\\n",
     "print this after each record; \\n, \\t, \\r, \\\\, \\0 and \\xNN are decoded, here and in "
     "--key-delimiter",
     ARGS_DELIMITER, FIELD(delimiter), .short_name = 'D'},
    {"level", "LEVEL", "leader",
     "read consistency: leader (every acknowledged record), local (records that one replica knows "
     "are committed), or quorum (confirmed with a quorum on each read)",
     ARGS_CHOICE, FIELD(level), NAMES(level_names)},
    CONNECT_ROWS("print a JSON object for each record; a key or value that is not UTF-8 is printed "
                 "as base64, with a key_encoding or value_encoding field"),
};

const struct args_command consume_command = {
    .words = "pyralog consume",
    .summary = "print the records of a topic",
    .usage = LINES("pyralog consume [options] TOPIC"),
    .about = LINES(
        "Prints the records of a topic, one per line, up to the end or continuously with --follow.",
        "Verifies checksums, and warns if records were deleted before they could be read."),
    OPTIONS(consume_table, struct consume_options),
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = 1,
    .examples = LINES("pyralog consume orders",
                      "pyralog consume --last=10 orders",
                      "pyralog consume -p 0,2 --from=4000 --count=10 --json orders",
                      "pyralog consume --from=end --follow -f '%p:%o %k=%s\\n' orders",
                      "pyralog consume --group=billing --follow orders"),
    .run = consume_run,
};
