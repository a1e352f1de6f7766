/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog produce`: appends lines of input as records.
 *
 * While more input is ready, the producer fills and pipelines batches. Otherwise the command
 * flushes it, so an interactive line is acknowledged before the next is read.
 *
 * If an append fails permanently, reading stops. The command prints where the acknowledged records
 * were stored, and then the numbers of the lines that failed.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"
#include "cli/data/produce_input.h"
#include "cli/data/schemas.h"
#include "client/producer/bulk.h"
#include "protocol/http/records.h"
#include "record/adaptive_compress.h"

enum {
    BATCHES_MAX = 32, /* Batches in flight. */
    BATCH_BYTES = 1 << 17,
    LINGER_MS = 500,
    CALL_RECORDS = 64, /* Records for one call of producer_start_many. */
};

/* The values of --acks, as Kafka spells them. */
static const char *const acks_names[] = {"all", "-1", "1", "0"};

static const enum pyr_acks acks_values[] = {PYR_ACKS_ALL, PYR_ACKS_ALL, PYR_ACKS_LEADER,
                                            PYR_ACKS_NONE};

struct produce_options {
    const char *key;
    struct args_delimiter key_delimiter;
    struct args_delimiter delimiter;
    struct args_list headers;
    int64_t partition;
    int64_t rate;
    int64_t acks; /* Index into acks_values. */
    int64_t compression;
    bool has_receipts;
    bool is_whole_file;
    bool has_tombstones;
    const char *schema_names[FIELD_KIND_COUNT];
    const char *messages[FIELD_KIND_COUNT];
    struct schema_options schemas;
};

/* The receipt of one batch, or the offset range and the lowest replica counts of several. */
struct delivery_tally {
    struct pyr_receipt receipt;
    uint64_t records;
};

struct produce {
    const struct cli_session *session;
    const struct produce_options *options;
    struct pyr_record shared; /* The key and the headers that every record gets. */
    struct pyr_header headers[ARGS_LIST_MAX];
    struct pyr_producer *producer;
    struct input input;
    struct cli_schemas schemas;

    pthread_mutex_t lock; /* Guards the fields below, which on_delivery sets. */
    struct delivery_tally totals[WIRE_PARTITIONS_MAX]; /* By partition. */
    struct delivery_tally
        *unprinted; /* For --receipts: I/O threads must not block on the output. */
    size_t unprinted_count;
    struct producer_delivery failure; /* The failed batch with the earliest line. */
};

/* -- Results -- */

static void count_delivery(struct delivery_tally *total, const struct producer_delivery *delivery)
{
    const struct pyr_receipt *receipt = &delivery->receipt;
    struct pyr_receipt *sum = &total->receipt;
    if (total->records == 0) {
        *sum = *receipt;
    }
    sum->offset = MIN(sum->offset, receipt->offset);
    sum->offset_end = MAX(sum->offset_end, receipt->offset_end);
    sum->epoch = MAX(sum->epoch, receipt->epoch);
    sum->replicas_in_memory = MIN(sum->replicas_in_memory, receipt->replicas_in_memory);
    sum->replicas_durable = MIN(sum->replicas_durable, receipt->replicas_durable);
    total->records += delivery->record_count;
}

static void tally_print(const struct cli_session *session, const struct delivery_tally *tally)
{
    const struct pyr_receipt *receipt = &tally->receipt;
    const char *topic = session->args.operands[0];
    if (session->is_json) {
        records_put_receipt(stdout, topic, receipt, (int64_t)tally->records);
        return;
    }
    (void)printf("%s-%" PRIu32 ": %s", topic, receipt->partition,
                 plural(tally->records, "record").text);
    if (receipt->offset < 0) {
        (void)printf(" sent, not acknowledged\n");
        return;
    }
    if (tally->records == 1) {
        (void)printf(", offset %" PRId64, receipt->offset);
    } else {
        (void)printf(", offsets %" PRId64 " to %" PRId64, receipt->offset, receipt->offset_end - 1);
    }
    (void)printf("; replicas on stable storage: %" PRIu32 ", in memory: %" PRIu32 "\n",
                 receipt->replicas_durable, receipt->replicas_in_memory);
}

static bool on_delivery(void *ctx, const struct producer_delivery *delivery)
{
    struct produce *produce = ctx;
    bool is_appended = delivery->error.code == PYR_OK;
    (void)pthread_mutex_lock(&produce->lock);
    if (is_appended) {
        count_delivery(&produce->totals[delivery->receipt.partition], delivery);
    } else if (delivery->record_first < produce->failure.record_first) {
        produce->failure = *delivery;
    }
    if (is_appended && produce->options->has_receipts) {
        struct delivery_tally *list =
            realloc(produce->unprinted, (produce->unprinted_count + 1) * sizeof *list);
        ASSERT(list);
        list[produce->unprinted_count++] =
            (struct delivery_tally){delivery->receipt, delivery->record_count};
        produce->unprinted = list;
    }
    (void)pthread_mutex_unlock(&produce->lock);
    return is_appended;
}

/* Print the new receipts, after a flush if @flushes. Return the error of a failed batch. */
static enum pyr_err collect_results(struct produce *produce, bool flushes, struct pyr_error *reterr)
{
    if (flushes) {
        IGNORE_ERROR(pyr_producer_flush(produce->producer, -1, nullptr),
                     "on_delivery gets the errors");
    }
    (void)pthread_mutex_lock(&produce->lock);
    const struct producer_delivery failure = produce->failure;
    struct delivery_tally *list = produce->unprinted;
    size_t count = produce->unprinted_count;
    produce->unprinted = nullptr;
    produce->unprinted_count = 0;
    (void)pthread_mutex_unlock(&produce->lock);

    for (size_t index = 0; index < count; index++) {
        tally_print(produce->session, &list[index]);
        (void)fflush(stdout);
    }
    free(list);
    enum pyr_err err = failure.error.code;
    if (err == PYR_OK) {
        return PYR_OK;
    }
    const char *outcome =
        err == PYR_ERR_OUTCOME_UNKNOWN ? "outcome unknown, may have been appended" : "not appended";
    if (failure.record_count == 1) {
        return err_set(reterr, err, "%s %" PRIu64 " of the input: %s: %s", produce->input.unit,
                       failure.record_first, outcome, failure.error.message);
    }
    bool is_contiguous = failure.record_first + failure.record_count - 1 == failure.record_last;
    return err_set(reterr, err, "%s%ss %" PRIu64 " to %" PRIu64 " of the input: %s: %s",
                   is_contiguous ? "" : "some of the ", produce->input.unit, failure.record_first,
                   failure.record_last, outcome, failure.error.message);
}

/* Wait for all batches, and print the total of each partition. */
static enum pyr_err finish(struct produce *produce, struct pyr_error *reterr)
{
    struct client *client = produce->session->client;
    enum pyr_err err = collect_results(produce, true, reterr);
    for (uint32_t number = 0; number < pyr_producer_partitions(produce->producer); number++) {
        const struct delivery_tally *total = &produce->totals[number];
        int64_t end = 0;
        if (total->records > 0 && !produce->options->has_receipts) {
            tally_print(produce->session, total);
        }
        /* With --acks=0 a batch is done once it is queued on its connection, and exiting then would
         * discard it. A round trip on that connection empties the queue. */
        if (total->receipt.offset < 0 && err == PYR_OK) {
            err = client_find_offset(
                client, client_topic_partition(client, produce->session->topic, number),
                CLIENT_POSITION_END, 0, &end, reterr);
        }
    }
    return err;
}

/* -- Lines -- */

static void parse_line(const struct produce *produce, struct bytes line, struct pyr_record *record)
{
    const struct args_delimiter *delimiter = &produce->options->key_delimiter;
    const uint8_t *at = delimiter->count > 0
                            ? memmem(line.data, line.count, delimiter->data, delimiter->count)
                            : nullptr;
    *record = produce->shared;
    if (at) {
        record->key = line.data;
        record->key_bytes = (size_t)(at - line.data);
        line = (struct bytes){at + delimiter->count,
                              line.count - record->key_bytes - delimiter->count};
    }
    record->value = produce->options->has_tombstones && line.count == 0 ? nullptr : line.data;
    record->value_bytes = line.count;
}

static enum pyr_err encode_record(struct produce *produce,
                                  struct pyr_record *record,
                                  struct pyr_error *reterr)
{
    struct bytes key = {record->key, record->key_bytes};
    struct bytes value = {record->value, record->value_bytes};

    if (decoder_encode(produce->schemas.decoder, FIELD_KEY, &key, reterr) != PYR_OK ||
        decoder_encode(produce->schemas.decoder, FIELD_VALUE, &value, reterr) != PYR_OK) {
        err_wrap(reterr, "stopped at %s %" PRIu64, produce->input.unit, produce->input.lines);
        return reterr->code;
    }
    record->key = key.data;
    record->key_bytes = key.count;
    record->value = value.data;
    record->value_bytes = value.count;
    return PYR_OK;
}

/* Start appending the complete lines that have been read. */
static enum pyr_err start_lines(struct produce *produce, struct pyr_error *reterr)
{
    const struct produce_options *options = produce->options;
    struct input *input = &produce->input;
    struct pyr_record records[CALL_RECORDS];
    size_t count_max = options->rate > 0 ? 1 : CALL_RECORDS;
    for (;;) {
        size_t count = 0;
        enum pyr_err err = PYR_OK;
        if (input->rest.count > 0 && input_throttle_ns(input, options->rate) > 0) {
            TRY(collect_results(produce, true, reterr));
            input_sleep(input, input_throttle_ns(input, options->rate));
        }
        for (struct bytes line; err == PYR_OK && count < count_max && input_next(input, &line);) {
            parse_line(produce, line, &records[count]);
            err =
                produce->schemas.decoder ? encode_record(produce, &records[count], reterr) : PYR_OK;
            count += err == PYR_OK;
        }
        if (count > 0) { /* The lines before an invalid one are appended. */
            TRY(producer_start_many(produce->producer, (int32_t)options->partition, records, count,
                                    reterr));
        }
        if (count == 0 || err != PYR_OK) {
            return err;
        }
        if (produce->schemas.decoder) {
            region_clear(&produce->schemas.decoder->encoded);
        }
    }
}

static enum pyr_err produce_input(struct produce *produce, struct pyr_error *reterr)
{
    TRY(input_open(&produce->input, reterr));
    while (!input_is_over(&produce->input)) {
        TRY(input_read(&produce->input, reterr));
        TRY(start_lines(produce, reterr));
        TRY(collect_results(produce, !input_is_ready(&produce->input), reterr));
    }
    return PYR_OK;
}

/* -- The command -- */

/* Apply --key and --header to produce->shared. */
static enum pyr_err parse_shared(struct produce *produce, struct pyr_error *reterr)
{
    const struct produce_options *options = produce->options;
    produce->shared = (struct pyr_record){.key = options->key,
                                          .key_bytes = options->key ? strlen(options->key) : 0,
                                          .headers = produce->headers,
                                          .header_count = options->headers.count};
    for (size_t index = 0; index < options->headers.count; index++) {
        const char *text = options->headers.texts[index];
        const char *equals = strchr(text, '=');
        if (!equals || equals == text) {
            return err_set(reterr, PYR_ERR_INVALID, "--header: '%s' is not NAME=VALUE", text);
        }
        produce->headers[index] =
            (struct pyr_header){text, (size_t)(equals - text), equals + 1, strlen(equals + 1)};
    }
    return PYR_OK;
}

static enum pyr_err open_producer(struct produce *produce, struct pyr_error *reterr)
{
    const struct produce_options *given = produce->options;
    const char *name = client_topic_name(produce->session->topic);
    uint32_t partitions =
        client_topic_partitions(produce->session->client, produce->session->topic);
    struct pyr_producer_options options = {0};
    if (given->partition >= partitions) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--partition: topic '%s' has partitions 0 to %" PRIu32, name,
                       partitions - 1);
    }
    options.acks = acks_values[given->acks];
    options.compression = (enum pyr_compression)given->compression;
    options.linger_ms = LINGER_MS;
    options.batch_bytes = BATCH_BYTES;
    options.batch_records = UINT32_MAX;
    options.batches_max = BATCHES_MAX;
    /* Records wait against --timeout, so buffer no more than an open batch for each partition. */
    uint64_t open_batches = given->key_delimiter.count > 0 ? partitions : 1;
    options.memory_bytes_max = (BATCHES_MAX + open_batches) * BATCH_BYTES;
    return pyr_producer_open(produce->session->api, name, &options, &produce->producer, reterr);
}

static enum pyr_err choose_schemas(struct cli_session *session,
                                   struct produce *produce,
                                   struct pyr_error *reterr)
{
    const struct produce_options *options = produce->options;

    for (enum field_kind kind = 0; kind < FIELD_KIND_COUNT; kind++) {
        const char *side = kind == FIELD_KEY ? "key" : "value";
        if (!options->schema_names[kind] && options->messages[kind]) {
            return err_set(reterr, PYR_ERR_INVALID, "--%s-message needs --%s-schema", side, side);
        }
        if (!options->schema_names[kind]) {
            continue;
        }
        if (!produce->schemas.decoder) {
            cli_schemas_open(&produce->schemas, session, &options->schemas);
        }
        TRY_WRAP(decoder_choose(produce->schemas.decoder, kind, options->schema_names[kind],
                                session->args.operands[0], options->messages[kind], reterr),
                 reterr, "--%s-schema", side);
    }
    return PYR_OK;
}

static enum pyr_err produce_topic(struct cli_session *session,
                                  struct produce *produce,
                                  struct pyr_error *reterr)
{
    struct pyr_error error;
    TRY(parse_shared(produce, reterr));
    TRY(cli_connect(session, reterr));
    TRY(cli_open_topic(session, session->args.operands[0], reterr));
    TRY(choose_schemas(session, produce, reterr));
    TRY(open_producer(produce, reterr));
    producer_observe(produce->producer, on_delivery, produce);
    enum pyr_err err = produce_input(produce, &error);
    input_close(&produce->input);
    bool is_interrupted = interrupt_is_requested(&session->interrupt);
    if (is_interrupted && terminal_can_redraw(stderr)) {
        (void)fputc('\n', stderr); /* End the line that shows ^C. */
    }
    TRY(finish(produce, reterr));
    if (err != PYR_OK) {
        *reterr = error;
    } else if (is_interrupted) {
        err_fill(&error, PYR_ERR_CLOSED, "interrupted after %s %" PRIu64 " of the input",
                 produce->input.unit, produce->input.lines);
        (void)args_fail(session->command, &error);
        session->status = INTERRUPT_STATUS;
    }
    return err;
}

static enum pyr_err produce_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct produce_options *options = session->options;
    TRY(cli_catch_interrupt(
        session,
        "pyralog: produce: stopped immediately; the outcome of the last appends is unknown\n",
        reterr));
    struct produce *produce = calloc(1, sizeof *produce);
    ASSERT(produce);
    produce->session = session;
    produce->options = options;
    produce->input =
        (struct input){.session = session,
                       .delimiter = {options->delimiter.data,
                                     options->is_whole_file ? 0 : options->delimiter.count},
                       .line_bytes_max = BATCH_BYTES_MAX - INPUT_READ_BYTES};
    produce->failure.record_first = UINT64_MAX;
    (void)pthread_mutex_init(&produce->lock, nullptr);

    enum pyr_err err = produce_topic(session, produce, reterr);
    IGNORE_ERROR(pyr_producer_close(produce->producer, nullptr), "on_delivery gets the errors");
    cli_schemas_close(&produce->schemas);
    (void)pthread_mutex_destroy(&produce->lock);
    free(produce);
    return err;
}

#define FIELD(name) .field = offsetof(struct produce_options, name)

static const struct args_option produce_table[] = {
    {"partition", "N", nullptr,
     "write to this partition (default: by key hash, as Kafka's clients do; records without a key "
     "go to a random partition, then to the next one after each batch)",
     ARGS_NUMBER, FIELD(partition), .short_name = 'p', .range = {0, WIRE_PARTITIONS_MAX - 1}},
    {"key", "TEXT", nullptr, "use this key for every record", ARGS_TEXT, FIELD(key),
     .short_name = 'k'},
    {"key-delimiter", "TEXT", nullptr,
     "split each line into key and value at this delimiter; lines without it have no key",
     ARGS_DELIMITER, FIELD(key_delimiter), .short_name = 'K'},
    {"delimiter", "TEXT", "\\n",
     "split the input into records at this delimiter; \\n, \\t, \\r, \\\\, \\0 and \\xNN are "
     "decoded, here and in --key-delimiter",
     ARGS_DELIMITER, FIELD(delimiter), .short_name = 'D'},
    {"whole-file", nullptr, nullptr,
     "send each file, or all of standard input, as one record instead of splitting it at "
     "--delimiter",
     ARGS_FLAG, FIELD(is_whole_file)},
    {"tombstone", nullptr, nullptr,
     "send empty values as null; in a compacted topic, that deletes the key", ARGS_FLAG,
     FIELD(has_tombstones), .short_name = 'Z'},
    {"acks", "ACKS", "all",
     "all or -1: wait until a write quorum has the records (on disk if the topic has "
     "--sync=always); 1: wait until the leader has them in memory, so a leader failure can lose "
     "them; 0: do not wait, so rejected or lost records go unreported",
     ARGS_CHOICE, FIELD(acks), NAMES(acks_names)},
    {"compression", "CODEC", "none",
     "none, lz4, or auto, which chooses LZ4 or zstd from the data; "
     "batches that are small or compress poorly are sent uncompressed",
     ARGS_CHOICE, FIELD(compression), NAMES(adaptive_setting_names), .short_name = 'z'},
    {"header", "NAME=VALUE", nullptr, "add this header to every record; may be repeated", ARGS_LIST,
     FIELD(headers), .short_name = 'H'},
    {"rate", "N", nullptr, "limit to N records per second (default: unlimited)", ARGS_NUMBER,
     FIELD(rate), .range = {1, 1000000000}},
    {"receipts", nullptr, nullptr,
     "print each batch's offsets and replica counts instead of a summary per partition", ARGS_FLAG,
     FIELD(has_receipts)},
    {"value-schema", "SCHEMA", nullptr,
     "encode JSON values with this schema: latest (of the subject TOPIC-value), another subject, "
     "or an id",
     ARGS_TEXT, FIELD(schema_names[FIELD_VALUE])},
    {"key-schema", "SCHEMA", nullptr,
     "encode JSON keys with this schema; latest is that of TOPIC-key", ARGS_TEXT,
     FIELD(schema_names[FIELD_KEY])},
    {"value-message", "NAME", nullptr,
     "the Protobuf message of the values (default: the schema's first)", ARGS_TEXT,
     FIELD(messages[FIELD_VALUE])},
    {"key-message", "NAME", nullptr, "the Protobuf message of the keys", ARGS_TEXT,
     FIELD(messages[FIELD_KEY])},
    REGISTRY_ROWS(offsetof(struct produce_options, schemas)),
    CONNECT_ROWS_STREAM("print the results as JSON, one object per line"),
};

const struct args_command produce_command = {
    .words = "pyralog produce",
    .summary = "append lines to a topic",
    .usage = LINES("pyralog produce [options] TOPIC [FILE]..."),
    .about =
        LINES("Appends each line of the files, or of standard input, as a record. Prints the",
              "resulting offsets and the number of replicas that hold them. If a leader fails,",
              "appends are retried on the new leader without duplicates."),
    OPTIONS(produce_table, struct produce_options),
    .operand = "TOPIC",
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("echo hello | pyralog produce orders",
                      "pyralog produce -K : orders pairs.txt",
                      "echo user7: | pyralog produce -K : -Z users",
                      "pyralog produce --value-schema=latest payments payments.jsonl",
                      "pyralog produce --whole-file images *.png",
                      "pyralog produce -H source=a --rate=1000 orders *.log"),
    .initial_values = &(const struct produce_options){.partition = PYR_PARTITION_ANY},
    .run = produce_run,
};

#undef FIELD
