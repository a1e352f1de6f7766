/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog produce`: appends lines of input as records.
 *
 * The lines from each read are batched by partition and sent immediately. If more input is ready,
 * reading continues with batches in flight; otherwise the command waits for acknowledgements. An
 * interactive line is therefore acknowledged before the next is read, while a large file is
 * pipelined.
 *
 * If an append fails permanently, reading stops. The command prints the receipts so far, and then
 * the line numbers that failed.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/connect.h"
#include "cli/common/format.h"
#include "cli/data/produce_input.h"
#include "cli/data/produce_receipt.h"
#include "client/consumer/fetcher.h"
#include "client/producer/partition_producer.h"
#include "io/io.h"
#include "record/compress.h"
#include "record/partitioner.h"

enum {
    SENT_MAX = 32, /* Maximum batches in flight. */
    READ_BYTES = 1 << 17,
    BATCH_BYTES = 1 << 17, /* Batch capacity, unless one record needs more. */
    RECORD_EXTRA_BYTES = 64,
};

#define PARTITION_ANY (-1)

/* The values of --acks, as Kafka spells them. */
static const char *const acks_names[] = {"all", "-1", "1", "0"};

static const enum client_acks acks_values[] = {CLIENT_ACKS_ALL, CLIENT_ACKS_ALL, CLIENT_ACKS_LEADER,
                                               CLIENT_ACKS_NONE};

static const char *const compression_names[] =
    {[PYR_COMPRESSION_NONE] = "none", [PYR_COMPRESSION_LZ4] = "lz4"};

struct produce_options {
    struct reach_options reach;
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
};

/* A batch in flight. */
struct batch_sent {
    struct client_append append;
    struct production *production;
    uint64_t line_first;
    uint64_t records;
    uint32_t partition;
    bool has_ended; /* Protected by the lock. */
};

/* Per-partition state: the open batch and the totals so far. */
struct lane {
    struct client_producer *producer; /* NULL until first used. */
    struct client_batch batch;        /* Its frame is NULL if no batch is open. */
    uint64_t line_first;              /* First input line in the open batch. */
    uint64_t records;                 /* Records in the open batch. */
    uint64_t records_done;
    struct adaptive adaptive; /* Skips compression while it does not pay. */
    /* Combined receipt; replica counts are the minimum over all batches. */
    struct client_receipt receipt;
};

struct production {
    struct produce_options options;
    const char *topic_name;
    struct record_header headers[ARGS_LIST_MAX]; /* Added to every record. */
    size_t extra_bytes;                          /* Per-record overhead in addition to the line. */
    enum client_acks acks;
    const char *unit;               /* What errors call one input record: "line" or "record". */
    struct bytes_mut lz4_workspace; /* Empty without --compression. */
    struct interrupt interrupt;
    struct reach reach;
    struct client_topic *topic;
    struct lane *lanes; /* One for each partition. */
    uint32_t lane_count;
    uint32_t turn; /* Current partition for records without a key. */
    uint64_t line; /* Number of the next input line. */

    pthread_mutex_t lock;
    pthread_cond_t ended;
    struct batch_sent sent[SENT_MAX]; /* Ring buffer. */
    uint64_t sent_first;
    uint64_t sent_end;

    struct input input;
    uint8_t *read; /* Input that does not form a complete line yet. */
    size_t read_bytes;
    size_t read_room;
};

/* -- Receipts -- */

/* Add the receipt of @sent to its partition's totals. */
static void receipt_take(struct production *production, const struct batch_sent *sent)
{
    const struct client_receipt *receipt = &sent->append.receipt;
    struct lane *lane = &production->lanes[sent->partition];
    struct client_receipt *sum = &lane->receipt;
    if (lane->records_done == 0) {
        *sum = *receipt;
    }
    sum->offset_end = receipt->offset_end;
    sum->epoch = receipt->epoch;
    if (receipt->copies_memory < sum->copies_memory) {
        sum->copies_memory = receipt->copies_memory;
    }
    if (receipt->copies_durable < sum->copies_durable) {
        sum->copies_durable = receipt->copies_durable;
    }
    lane->records_done += sent->records;
    if (production->options.has_receipts) {
        receipt_print(receipt, production->topic_name, sent->records, production->acks,
                      production->options.reach.is_json);
        (void)fflush(stdout);
    }
}

/* -- Batches -- */

static void sent_done(struct client_append *append)
{
    struct batch_sent *sent = append->ctx;
    struct production *production = sent->production;
    (void)pthread_mutex_lock(&production->lock);
    ASSERT(!sent->has_ended);
    sent->has_ended = true;
    (void)pthread_cond_signal(&production->ended);
    (void)pthread_mutex_unlock(&production->lock);
}

/* Wait for the oldest batch in flight. */
static enum pyr_err sent_wait(struct production *production, struct pyr_error *reterr)
{
    struct batch_sent *sent = &production->sent[production->sent_first % SENT_MAX];
    ASSERT(production->sent_first < production->sent_end);
    (void)pthread_mutex_lock(&production->lock);
    while (!sent->has_ended) {
        (void)pthread_cond_wait(&production->ended, &production->lock);
    }
    (void)pthread_mutex_unlock(&production->lock);
    production->sent_first++;
    if (sent->append.error.code == PYR_OK) {
        receipt_take(production, sent);
        return PYR_OK;
    }
    *reterr = sent->append.error;
    const char *fate = reterr->code == PYR_ERR_TIMEOUT ? "outcome unknown, may have been appended"
                                                       : "not appended";
    if (sent->records == 1) {
        err_wrap(reterr, "%s %" PRIu64 " of the input: %s", production->unit, sent->line_first,
                 fate);
    } else {
        err_wrap(reterr, "%ss %" PRIu64 " to %" PRIu64 " of the input: %s", production->unit,
                 sent->line_first, sent->line_first + sent->records - 1, fate);
    }
    return reterr->code;
}

/* Wait for all batches in flight. Return the first error. */
static enum pyr_err sent_drain(struct production *production, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    ASSERT(production->sent_end - production->sent_first <= SENT_MAX);
    while (production->sent_first < production->sent_end) {
        struct pyr_error error;
        if (sent_wait(production, &error) != PYR_OK && err == PYR_OK) {
            err = error.code;
            *reterr = error;
        }
    }
    return err;
}

/* Send the open batch of partition @number, if any. */
static enum pyr_err lane_send(struct production *production,
                              uint32_t number,
                              struct pyr_error *reterr)
{
    struct lane *lane = &production->lanes[number];
    enum pyr_err err = PYR_OK;
    ASSERT(number < production->lane_count);
    if (!lane->batch.frame) {
        return PYR_OK;
    }
    if (production->sent_end - production->sent_first == SENT_MAX) {
        err = sent_wait(production, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    struct batch_sent *sent = &production->sent[production->sent_end % SENT_MAX];
    *sent = (struct batch_sent){.append = {.done = sent_done, .ctx = sent},
                                .production = production,
                                .line_first = lane->line_first,
                                .records = lane->records,
                                .partition = number};
    if (production->lz4_workspace.data) {
        client_batch_pack(production->reach.client, &lane->batch, &lane->adaptive,
                          production->lz4_workspace);
    }
    err = client_produce_start(lane->producer, &lane->batch, &sent->append, reterr);
    if (err == PYR_OK) {
        production->sent_end++;
        production->turn = (production->turn + 1) % production->lane_count;
    }
    lane->records = 0;
    return err;
}

static enum pyr_err lanes_send(struct production *production, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    for (uint32_t number = 0; number < production->lane_count && err == PYR_OK; number++) {
        err = lane_send(production, number, reterr);
    }
    return err;
}

/* Wait for all batches in flight. With --acks=0 a batch is done once it is queued on its
 * connection, and exiting then would discard it. A round trip on that connection empties the
 * queue. */
static enum pyr_err production_flush(struct production *production, struct pyr_error *reterr)
{
    struct client *client = production->reach.client;
    enum pyr_err err = sent_drain(production, reterr);
    for (uint32_t number = 0; number < production->lane_count && err == PYR_OK; number++) {
        int64_t end = 0;
        if (production->acks == CLIENT_ACKS_NONE && production->lanes[number].producer) {
            err = client_find(client, client_topic_partition(client, production->topic, number),
                              CLIENT_PLACE_END, 0, &end, reterr);
        }
    }
    return err;
}

/* Open a batch for partition @number with space for at least @bytes of records. */
static enum pyr_err lane_begin(struct production *production,
                               uint32_t number,
                               size_t bytes,
                               struct pyr_error *reterr)
{
    struct lane *lane = &production->lanes[number];
    struct client *client = production->reach.client;
    size_t room =
        BATCH_HEADER_BYTES + bytes > BATCH_BYTES ? BATCH_HEADER_BYTES + bytes : (size_t)BATCH_BYTES;
    enum pyr_err err = PYR_OK;
    ASSERT(!lane->batch.frame);
    if (!lane->producer) {
        const struct client_producer_options options = {
            .partition = client_topic_partition(client, production->topic, number),
            .acks = production->acks,
            .timeout_ms = production->reach.timeout_ms};
        err = client_producer_open(client, &options, &lane->producer, reterr);
    }
    if (err == PYR_OK) {
        err = client_batch_begin(client, room, &lane->batch, reterr);
    }
    if (err == PYR_ERR_BUSY) { /* The client's buffers are exhausted; flush and retry. */
        err = lanes_send(production, reterr);
        err = err == PYR_OK ? production_flush(production, reterr) : err;
        err = err == PYR_OK ? client_batch_begin(client, room, &lane->batch, reterr) : err;
    }
    lane->line_first = production->line;
    return err;
}

/* -- Lines -- */

static struct record record_of(const struct production *production, struct bytes line)
{
    const struct produce_options *options = &production->options;
    struct record record = {.timestamp = io_now_wall_ms(production->reach.io),
                            .value = line,
                            .headers = production->headers,
                            .header_count = options->headers.count};
    if (options->key) {
        record.key = bytes_of_text(options->key);
    }
    if (options->key_delimiter.count > 0) {
        size_t bytes = options->key_delimiter.count;
        const uint8_t *at = memmem(line.data, line.count, options->key_delimiter.data, bytes);
        if (at) {
            size_t key_bytes = (size_t)(at - line.data);
            record.key = (struct bytes){line.data, key_bytes};
            record.value = (struct bytes){at + bytes, line.count - key_bytes - bytes};
        }
    }
    if (options->has_tombstones && record.value.count == 0) {
        record.value.data = NULL;
    }
    return record;
}

/* Enforce --rate: send the open batches and sleep until the next line is due. */
static enum pyr_err line_await(struct production *production, struct pyr_error *reterr)
{
    uint64_t lines = production->line - 1;
    uint64_t early_ns = input_early_ns(&production->input, lines, production->options.rate);
    ASSERT(production->line > 0);
    if (early_ns == 0) {
        return PYR_OK;
    }
    enum pyr_err err = lanes_send(production, reterr);
    input_rest(&production->input, lines, early_ns);
    return err;
}

/* Add @line to the batch of its partition. */
static enum pyr_err line_take(struct production *production,
                              struct bytes line,
                              struct pyr_error *reterr)
{
    const struct record record = record_of(production, line);
    uint32_t number = production->turn;
    enum pyr_err err = PYR_OK;
    if (production->options.partition != PARTITION_ANY) {
        number = (uint32_t)production->options.partition;
    } else if (record.key.data) {
        number = (uint32_t)partitioner_partition(record.key, (int32_t)production->lane_count);
    }
    ASSERT(number < production->lane_count);
    struct lane *lane = &production->lanes[number];
    if (lane->batch.frame && builder_add(&lane->batch.builder, &record, NULL) == PYR_OK) {
        lane->records++;
        production->line++;
        return PYR_OK;
    }
    err = lane_send(production, number, reterr);
    if (err == PYR_OK) {
        err = lane_begin(production, number, line.count + production->extra_bytes, reterr);
    }
    if (err == PYR_OK) {
        err = builder_add(&lane->batch.builder, &record, reterr);
        lane->records = err == PYR_OK;
        production->line++;
    }
    return err;
}

/* Process the complete lines in the buffer, and at end of input also an unterminated one. Stops
 * after a signal, because the last line may be incomplete. */
static enum pyr_err lines_take(struct production *production, bool is_end, struct pyr_error *reterr)
{
    const struct args_delimiter *delimiter = &production->options.delimiter;
    const uint8_t *at = production->read;
    const uint8_t *end = at + production->read_bytes;
    enum pyr_err err = PYR_OK;
    while (at < end && err == PYR_OK && !interrupt_has_come(&production->interrupt)) {
        const uint8_t *stop = memmem(at, (size_t)(end - at), delimiter->data, delimiter->count);
        if (!stop && !is_end) {
            break;
        }
        err = line_await(production, reterr);
        if (err == PYR_OK) {
            err = line_take(production, (struct bytes){at, (size_t)((stop ? stop : end) - at)},
                            reterr);
        }
        at = stop ? stop + delimiter->count : end;
    }
    production->read_bytes = (size_t)(end - at);
    ASSERT(production->read_bytes <= production->read_room);
    memmove(production->read, at, production->read_bytes);
    return err;
}

/* For --whole-file: at the end of a file, turn all of its bytes into one record. */
static enum pyr_err file_add_record(struct production *production,
                                    bool is_end,
                                    struct pyr_error *reterr)
{
    if (!is_end || interrupt_has_come(&production->interrupt)) {
        return PYR_OK;
    }
    const struct bytes content = {production->read, production->read_bytes};
    production->read_bytes = 0;
    enum pyr_err err = line_await(production, reterr);
    return err == PYR_OK ? line_take(production, content, reterr) : err;
}

/* Read more input, blocking if none is available. */
static enum pyr_err lines_read(struct production *production,
                               bool *ret_is_end,
                               struct pyr_error *reterr)
{
    size_t room = production->read_bytes + READ_BYTES;
    size_t count = 0;
    if (room > BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "%s %" PRIu64 " of the input exceeds the maximum batch size of %s",
                       production->unit, production->line, show_bytes(BATCH_BYTES_MAX).text);
    }
    if (room > production->read_room) {
        uint8_t *read = realloc(production->read, 2 * room);
        if (!read) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an input line");
        }
        production->read = read;
        production->read_room = 2 * room;
    }
    enum pyr_err err = input_read(
        &production->input,
        (struct bytes_mut){production->read + production->read_bytes, READ_BYTES}, &count, reterr);
    ASSERT(count <= READ_BYTES);
    production->read_bytes += count;
    *ret_is_end = count == 0;
    return err;
}

/* Add state for newly created partitions. */
static enum pyr_err lanes_grow(struct production *production, struct pyr_error *reterr)
{
    uint32_t count = client_topic_partitions(production->reach.client, production->topic);
    uint32_t before = production->lane_count;
    ASSERT(count > 0);
    if (count <= before) {
        return PYR_OK;
    }
    struct lane *lanes = realloc(production->lanes, count * sizeof *lanes);
    if (!lanes) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %" PRIu32 " partitions",
                       count);
    }
    memset(lanes + before, 0, (count - before) * sizeof *lanes);
    production->lanes = lanes;
    production->lane_count = count;
    return PYR_OK;
}

static enum pyr_err production_run(struct production *production, struct pyr_error *reterr)
{
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    bool is_end = false;
    while (!input_is_over(&production->input) && err == PYR_OK) {
        err = lines_read(production, &is_end, reterr);
        if (err == PYR_OK) {
            err = production->options.is_whole_file ? file_add_record(production, is_end, reterr)
                                                    : lines_take(production, is_end, reterr);
        }
        if (err == PYR_OK) {
            err = lanes_send(production, reterr);
        }
        if (err == PYR_OK && !input_is_ready(&production->input)) {
            err = sent_drain(production, reterr);
        }
        if (err == PYR_OK) {
            err = lanes_grow(production, reterr);
        }
        input_show(&production->input, production->line - 1);
    }
    if (production_flush(production, &error) != PYR_OK && err == PYR_OK) {
        err = error.code;
        *reterr = error;
    }
    return err;
}

/* -- Opening and closing -- */

/* Parse the --header options. */
static enum pyr_err headers_read(struct production *production, struct pyr_error *reterr)
{
    const struct produce_options *options = &production->options;
    production->extra_bytes = RECORD_EXTRA_BYTES + (options->key ? strlen(options->key) : 0);
    for (size_t index = 0; index < options->headers.count; index++) {
        const char *text = options->headers.texts[index];
        const char *equals = strchr(text, '=');
        if (!equals || equals == text) {
            return err_set(reterr, PYR_ERR_INVALID, "--header: '%s' is not NAME=VALUE", text);
        }
        production->headers[index] =
            (struct record_header){.key = {(const uint8_t *)text, (size_t)(equals - text)},
                                   .value = bytes_of_text(equals + 1)};
        production->extra_bytes += strlen(text) + RECORD_EXTRA_BYTES;
    }
    ASSERT(production->extra_bytes >= RECORD_EXTRA_BYTES);
    return PYR_OK;
}

static enum pyr_err production_open(struct production *production, struct pyr_error *reterr)
{
    const struct produce_options *options = &production->options;
    int64_t wanted = options->partition;
    (void)pthread_mutex_init(&production->lock, NULL);
    (void)pthread_cond_init(&production->ended, NULL);
    production->line = 1;
    production->acks = acks_values[options->acks];
    bool has_lines = !options->is_whole_file && options->delimiter.count == 1 &&
                     options->delimiter.data[0] == '\n';
    production->unit = has_lines ? "line" : "record";
    if (options->compression == PYR_COMPRESSION_LZ4) {
        size_t bytes = compress_pack_workspace_bytes();
        production->lz4_workspace = (struct bytes_mut){malloc(bytes), bytes};
        if (!production->lz4_workspace.data) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "cannot allocate %zu bytes for LZ4", bytes);
        }
    }
    enum pyr_err err =
        reach_topic(&production->reach, production->topic_name, &production->topic, reterr);
    if (err == PYR_OK) {
        err = lanes_grow(production, reterr);
    }
    if (err == PYR_OK && wanted >= (int64_t)production->lane_count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--partition: topic '%s' has partitions 0 to %" PRIu32,
                       production->topic_name, production->lane_count - 1);
    }
    if (err == PYR_OK) { /* Otherwise every short run would write to partition 0. */
        production->turn =
            (uint32_t)(io_random_seed(production->reach.io) % production->lane_count);
    }
    return err;
}

/* Free @production, even if it never connected. */
static void production_close(struct production *production)
{
    ASSERT(production->sent_first == production->sent_end);
    for (uint32_t number = 0; production->lanes && number < production->lane_count; number++) {
        struct lane *lane = &production->lanes[number];
        if (lane->batch.frame) {
            client_batch_drop(&lane->batch);
        }
        client_producer_close(lane->producer);
    }
    client_topic_close(production->reach.client, production->topic);
    reach_close(&production->reach);
    (void)pthread_cond_destroy(&production->ended);
    (void)pthread_mutex_destroy(&production->lock);
    free(production->lanes);
    free(production->read);
    free(production->lz4_workspace.data);
    free(production);
}

/* Produce all input to the topic in @operands and print the receipts. Return the exit status. */
static int produce_all(struct production *production,
                       const struct args_command *command,
                       const struct args_found *operands)
{
    struct pyr_error error;
    ASSERT(operands->operand_count > 0);
    enum pyr_err err =
        input_open(production->reach.io, &production->interrupt, operands->operands + 1,
                   operands->operand_count - 1, &production->input, &error);
    if (err == PYR_OK) {
        err = production_open(production, &error);
    }
    if (err == PYR_OK) {
        err = production_run(production, &error);
    }
    input_close(&production->input);
    if (interrupt_has_come(&production->interrupt) && show_is_terminal(stderr)) {
        (void)fputc('\n', stderr); /* End the line that shows ^C. */
    }
    for (uint32_t number = 0; production->lanes && number < production->lane_count; number++) {
        const struct lane *lane = &production->lanes[number];
        if (lane->records_done > 0 && !production->options.has_receipts) {
            receipt_print(&lane->receipt, production->topic_name, lane->records_done,
                          production->acks, production->options.reach.is_json);
        }
    }
    if (err == PYR_OK && interrupt_has_come(&production->interrupt)) {
        (void)fflush(stdout);
        (void)err_set(&error, PYR_ERR_CLOSED, "interrupted after %s %" PRIu64 " of the input",
                      production->unit, production->line - 1);
        (void)args_fail(command, &error);
        return INTERRUPT_STATUS;
    }
    return err == PYR_OK ? 0 : args_fail(command, &error);
}

static int produce_run(const struct args_command *command, int argc, char **argv)
{
    struct production *production = calloc(1, sizeof *production);
    struct args_found found;
    struct pyr_error error;
    ASSERT(production != NULL);
    production->options.partition = PARTITION_ANY;
    int status = args_begin(command, argc, argv, &production->options, &found);
    if (status < 0 && headers_read(production, &error) != PYR_OK) {
        status = args_fail(command, &error);
    }
    if (status < 0 &&
        interrupt_begin(
            &production->interrupt,
            "pyralog: produce: stopped immediately; the outcome of the last appends is unknown\n",
            &error) != PYR_OK) {
        status = args_fail(command, &error);
    }
    if (status >= 0) {
        free(production);
        return status;
    }
    production->topic_name = found.operands[0];
    status = reach_open(command, &production->options.reach, &production->reach);
    if (status < 0) {
        status = produce_all(production, command, &found);
    }
    interrupt_end(&production->interrupt);
    production_close(production);
    return status;
}

#define FIELD(name) .field = offsetof(struct produce_options, name)

static const struct args_option produce_table[] = {
    {.name = "partition",
     .letter = 'p',
     .value = "N",
     .kind = ARGS_NUMBER,
     FIELD(partition),
     .range = {0, WIRE_PARTITIONS_MAX - 1},
     .help = "write to this partition (default: by key hash, as Kafka's clients do; records "
             "without a key go to a random partition, then to the next one after each batch)"},
    {.name = "key",
     .letter = 'k',
     .value = "TEXT",
     .kind = ARGS_TEXT,
     FIELD(key),
     .help = "use this key for every record"},
    {.name = "key-delimiter",
     .letter = 'K',
     .value = "TEXT",
     .kind = ARGS_DELIMITER,
     FIELD(key_delimiter),
     .help = "split each line into key and value at this delimiter; lines without it have no key"},
    {.name = "delimiter",
     .letter = 'D',
     .value = "TEXT",
     .fallback = "\\n",
     .kind = ARGS_DELIMITER,
     FIELD(delimiter),
     .help = "split the input into records at this delimiter; \\n, \\t, \\r, \\\\, \\0 and \\xNN "
             "are decoded, here and in --key-delimiter"},
    {.name = "whole-file",
     .kind = ARGS_FLAG,
     FIELD(is_whole_file),
     .help = "send each file, or all of standard input, as one record instead of splitting it at "
             "--delimiter"},
    {.name = "tombstone",
     .letter = 'Z',
     .kind = ARGS_FLAG,
     FIELD(has_tombstones),
     .help = "send empty values as null; in a compacted topic, that deletes the key"},
    {.name = "acks",
     .value = "ACKS",
     .fallback = "all",
     .kind = ARGS_CHOICE,
     FIELD(acks),
     .names = acks_names,
     .name_count = sizeof acks_names / sizeof *acks_names,
     .help = "all or -1: wait for the write quorum, as the topic's sync policy defines it; 1: wait "
             "until the leader has the records in memory, so a leader failure can lose them; 0: do "
             "not wait, so rejected or lost records go unreported"},
    {.name = "compression",
     .letter = 'z',
     .value = "CODEC",
     .fallback = "none",
     .kind = ARGS_CHOICE,
     FIELD(compression),
     .names = compression_names,
     .name_count = sizeof compression_names / sizeof *compression_names,
     .help = "none or lz4; batches that are small or compress poorly are sent uncompressed"},
    {.name = "header",
     .letter = 'H',
     .value = "NAME=VALUE",
     .kind = ARGS_LIST,
     FIELD(headers),
     .help = "add this header to every record; may be repeated"},
    {.name = "rate",
     .value = "N",
     .kind = ARGS_NUMBER,
     FIELD(rate),
     .range = {1, 1000000000},
     .help = "limit to N records per second (default: unlimited)"},
    {.name = "receipts",
     .kind = ARGS_FLAG,
     FIELD(has_receipts),
     .help = "print a receipt per batch instead of a summary per partition"},
    REACH_ROWS(offsetof(struct produce_options, reach),
               "print receipts as JSON, one object per line"),
};

static const char *const produce_usage[] = {"pyralog produce [options] TOPIC [FILE]...", NULL};
static const char *const produce_about[] = {
    "Appends each line of the files, or of standard input, as a record. Prints the",
    "resulting offsets and the number of replicas that hold them. If a leader fails,",
    "appends are retried on the new leader without duplicates.", NULL};
static const char *const produce_examples[] = {
    "echo hello | pyralog produce orders",
    "pyralog produce -K : orders pairs.txt",
    "echo user7: | pyralog produce -K : -Z users",
    "pyralog produce --whole-file images *.png",
    "pyralog produce -H source=a --rate=1000 orders *.log",
    NULL};

const struct args_command produce_command = {
    .words = "pyralog produce",
    .summary = "append lines to a topic",
    .usage = produce_usage,
    .about = produce_about,
    .options = produce_table,
    .option_count = sizeof produce_table / sizeof *produce_table,
    .operand = "TOPIC",
    .operands_min = 1,
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = produce_examples,
    .run = produce_run,
};
