/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog produce`: appends lines of input as records.
 *
 * The lines from each read are batched by partition and sent immediately. If more input is ready,
 * reading continues with batches in flight; otherwise the command waits for acknowledgements. An
 * interactive line is therefore acknowledged before the next is read, while a large file is
 * pipelined.
 *
 * If an append fails permanently, reading stops. The command prints where the acknowledged records
 * were stored, and then the numbers of the lines that failed.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/session.h"
#include "cli/common/terminal.h"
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
    struct produce_state *produce_state;
    uint64_t line_first;
    uint64_t records;
    uint32_t partition;
    bool has_ended; /* Protected by the lock. */
};

/* Per-partition state: the open batch and the totals so far. */
struct partition_queue {
    struct client_producer *producer; /* NULL until first used. */
    struct client_batch batch; /* The batch being filled; batch.frame is NULL if there is none. */
    uint64_t line_first;       /* First input line in the open batch. */
    uint64_t records;          /* Records in the open batch. */
    uint64_t records_done;
    struct adaptive adaptive; /* Skips compression while the data compresses poorly. */
    /* The offset range of all acknowledged batches, and the lowest replica counts among them. */
    struct client_receipt receipt;
};

struct produce_state {
    struct produce_options options;
    const char *topic_name;
    struct record_header headers[ARGS_LIST_MAX]; /* Added to every record. */
    size_t extra_bytes;                          /* Per-record overhead in addition to the line. */
    enum client_acks acks;
    const char *unit;               /* What errors call one input record: "line" or "record". */
    struct bytes_mut lz4_workspace; /* Empty without --compression. */
    struct cli_session *session;
    struct client_topic *topic;
    struct partition_queue *queues; /* One for each partition. */
    uint32_t queue_count;
    uint32_t keyless_partition; /* Current partition for records without a key. */
    uint64_t line;              /* Number of the next input line. */

    pthread_mutex_t lock;
    pthread_cond_t ended;
    struct batch_sent sent[SENT_MAX]; /* Ring buffer. */
    uint64_t sent_first;
    uint64_t sent_end;

    struct input input;
    uint8_t *read; /* Input that does not form a complete line yet. */
    size_t read_bytes;
    size_t read_capacity;
};

/* -- Receipts -- */

/* Add the result of the acknowledged batch @sent (its offsets and replica counts) to its
 * partition's totals. */
static void add_receipt(struct produce_state *produce_state, const struct batch_sent *sent)
{
    const struct client_receipt *receipt = &sent->append.receipt;
    struct partition_queue *partition_queue = &produce_state->queues[sent->partition];
    struct client_receipt *sum = &partition_queue->receipt;
    if (partition_queue->records_done == 0) {
        *sum = *receipt;
    }
    sum->offset_end = receipt->offset_end;
    sum->epoch = receipt->epoch;
    if (receipt->replicas_in_memory < sum->replicas_in_memory) {
        sum->replicas_in_memory = receipt->replicas_in_memory;
    }
    if (receipt->replicas_durable < sum->replicas_durable) {
        sum->replicas_durable = receipt->replicas_durable;
    }
    partition_queue->records_done += sent->records;
    if (produce_state->options.has_receipts) {
        receipt_print(receipt, produce_state->topic_name, sent->records, produce_state->acks,
                      produce_state->session->is_json);
        (void)fflush(stdout);
    }
}

/* -- Batches -- */

static void sent_done(struct client_append *append)
{
    struct batch_sent *sent = append->ctx;
    struct produce_state *produce_state = sent->produce_state;
    (void)pthread_mutex_lock(&produce_state->lock);
    ASSERT(!sent->has_ended);
    sent->has_ended = true;
    (void)pthread_cond_signal(&produce_state->ended);
    (void)pthread_mutex_unlock(&produce_state->lock);
}

/* Wait for the oldest batch in flight. */
static enum pyr_err sent_wait(struct produce_state *produce_state, struct pyr_error *reterr)
{
    struct batch_sent *sent = &produce_state->sent[produce_state->sent_first % SENT_MAX];
    ASSERT(produce_state->sent_first < produce_state->sent_end);
    (void)pthread_mutex_lock(&produce_state->lock);
    while (!sent->has_ended) {
        (void)pthread_cond_wait(&produce_state->ended, &produce_state->lock);
    }
    (void)pthread_mutex_unlock(&produce_state->lock);
    produce_state->sent_first++;
    if (sent->append.error.code == PYR_OK) {
        add_receipt(produce_state, sent);
        return PYR_OK;
    }
    *reterr = sent->append.error;
    const char *outcome = reterr->code == PYR_ERR_TIMEOUT
                              ? "outcome unknown, may have been appended"
                              : "not appended";
    if (sent->records == 1) {
        err_wrap(reterr, "%s %" PRIu64 " of the input: %s", produce_state->unit, sent->line_first,
                 outcome);
    } else {
        err_wrap(reterr, "%ss %" PRIu64 " to %" PRIu64 " of the input: %s", produce_state->unit,
                 sent->line_first, sent->line_first + sent->records - 1, outcome);
    }
    return reterr->code;
}

/* Wait for all batches in flight. Return the first error. */
static enum pyr_err sent_drain(struct produce_state *produce_state, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    ASSERT(produce_state->sent_end - produce_state->sent_first <= SENT_MAX);
    while (produce_state->sent_first < produce_state->sent_end) {
        struct pyr_error error;
        if (sent_wait(produce_state, &error) != PYR_OK && err == PYR_OK) {
            err = error.code;
            *reterr = error;
        }
    }
    return err;
}

static enum pyr_err send_batch(struct produce_state *produce_state,
                               uint32_t number,
                               struct pyr_error *reterr)
{
    struct partition_queue *partition_queue = &produce_state->queues[number];
    ASSERT(number < produce_state->queue_count);
    if (!partition_queue->batch.frame) {
        return PYR_OK;
    }
    if (produce_state->sent_end - produce_state->sent_first == SENT_MAX) {
        TRY(sent_wait(produce_state, reterr));
    }
    struct batch_sent *sent = &produce_state->sent[produce_state->sent_end % SENT_MAX];
    *sent = (struct batch_sent){.append = {.done = sent_done, .ctx = sent},
                                .produce_state = produce_state,
                                .line_first = partition_queue->line_first,
                                .records = partition_queue->records,
                                .partition = number};
    if (produce_state->lz4_workspace.data) {
        client_batch_compress(produce_state->session->client, &partition_queue->batch,
                              &partition_queue->adaptive, produce_state->lz4_workspace);
    }
    enum pyr_err err = client_produce_start(partition_queue->producer, &partition_queue->batch,
                                            &sent->append, reterr);
    if (err == PYR_OK) {
        produce_state->sent_end++;
        produce_state->keyless_partition =
            (produce_state->keyless_partition + 1) % produce_state->queue_count;
    }
    partition_queue->records = 0;
    return err;
}

static enum pyr_err send_batches(struct produce_state *produce_state, struct pyr_error *reterr)
{
    for (uint32_t number = 0; number < produce_state->queue_count; number++) {
        TRY(send_batch(produce_state, number, reterr));
    }
    return PYR_OK;
}

/* Wait for all batches in flight. With --acks=0 a batch is done once it is queued on its
 * connection, and exiting then would discard it. A round trip on that connection empties the
 * queue. */
static enum pyr_err produce_flush(struct produce_state *produce_state, struct pyr_error *reterr)
{
    struct client *client = produce_state->session->client;
    TRY(sent_drain(produce_state, reterr));
    for (uint32_t number = 0; number < produce_state->queue_count; number++) {
        int64_t end = 0;
        if (produce_state->acks == CLIENT_ACKS_NONE && produce_state->queues[number].producer) {
            TRY(client_find_offset(client,
                                   client_topic_partition(client, produce_state->topic, number),
                                   CLIENT_POSITION_END, 0, &end, reterr));
        }
    }
    return PYR_OK;
}

/* Open a batch for partition @number with space for at least @bytes of records. */
static enum pyr_err open_batch(struct produce_state *produce_state,
                               uint32_t number,
                               size_t bytes,
                               struct pyr_error *reterr)
{
    struct partition_queue *partition_queue = &produce_state->queues[number];
    struct client *client = produce_state->session->client;
    size_t capacity =
        BATCH_HEADER_BYTES + bytes > BATCH_BYTES ? BATCH_HEADER_BYTES + bytes : (size_t)BATCH_BYTES;
    enum pyr_err err = PYR_OK;
    ASSERT(!partition_queue->batch.frame);
    if (!partition_queue->producer) {
        const struct client_producer_options options = {
            .partition = client_topic_partition(client, produce_state->topic, number),
            .acks = produce_state->acks,
            .timeout_ms = produce_state->session->timeout_ms};
        err = client_producer_open(client, &options, &partition_queue->producer, reterr);
    }
    if (err == PYR_OK) {
        err = client_batch_begin(client, capacity, &partition_queue->batch, reterr);
    }
    if (err == PYR_ERR_BUSY) { /* The client's buffers are exhausted; flush and retry. */
        err = send_batches(produce_state, reterr);
        err = err == PYR_OK ? produce_flush(produce_state, reterr) : err;
        err = err == PYR_OK ? client_batch_begin(client, capacity, &partition_queue->batch, reterr)
                            : err;
    }
    partition_queue->line_first = produce_state->line;
    return err;
}

/* -- Lines -- */

static struct record record_of(const struct produce_state *produce_state, struct bytes line)
{
    const struct produce_options *options = &produce_state->options;
    struct record record = {.timestamp = io_now_wall_ms(produce_state->session->io),
                            .value = line,
                            .headers = produce_state->headers,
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
static enum pyr_err throttle(struct produce_state *produce_state, struct pyr_error *reterr)
{
    uint64_t lines = produce_state->line - 1;
    uint64_t early_ns =
        input_throttle_ns(&produce_state->input, lines, produce_state->options.rate);
    ASSERT(produce_state->line > 0);
    if (early_ns == 0) {
        return PYR_OK;
    }
    enum pyr_err err = send_batches(produce_state, reterr);
    input_sleep(&produce_state->input, lines, early_ns);
    return err;
}

static enum pyr_err add_line(struct produce_state *produce_state,
                             struct bytes line,
                             struct pyr_error *reterr)
{
    const struct record record = record_of(produce_state, line);
    uint32_t number = produce_state->keyless_partition;
    enum pyr_err err = PYR_OK;
    if (produce_state->options.partition != PARTITION_ANY) {
        number = (uint32_t)produce_state->options.partition;
    } else if (record.key.data) {
        number =
            (uint32_t)partitioner_table_partition(client_topic_partitioner(produce_state->topic),
                                                  record.key, (int32_t)produce_state->queue_count);
    }
    ASSERT(number < produce_state->queue_count);
    struct partition_queue *partition_queue = &produce_state->queues[number];
    if (partition_queue->batch.frame &&
        builder_add(&partition_queue->batch.builder, &record, NULL) == PYR_OK) {
        partition_queue->records++;
        produce_state->line++;
        return PYR_OK;
    }
    err = send_batch(produce_state, number, reterr);
    if (err == PYR_OK) {
        err = open_batch(produce_state, number, line.count + produce_state->extra_bytes, reterr);
    }
    if (err == PYR_OK) {
        err = builder_add(&partition_queue->batch.builder, &record, reterr);
        partition_queue->records = err == PYR_OK;
        produce_state->line++;
    }
    return err;
}

/* Process the complete lines in the buffer, and at end of input also an unterminated one. Stops
 * after a signal, because the last line may be incomplete. */
static enum pyr_err add_lines(struct produce_state *produce_state,
                              bool is_end,
                              struct pyr_error *reterr)
{
    const struct args_delimiter *delimiter = &produce_state->options.delimiter;
    const uint8_t *at = produce_state->read;
    const uint8_t *end = at + produce_state->read_bytes;
    enum pyr_err err = PYR_OK;
    while (at < end && err == PYR_OK &&
           !interrupt_is_requested(&produce_state->session->interrupt)) {
        const uint8_t *stop = memmem(at, (size_t)(end - at), delimiter->data, delimiter->count);
        if (!stop && !is_end) {
            break;
        }
        err = throttle(produce_state, reterr);
        if (err == PYR_OK) {
            err = add_line(produce_state, (struct bytes){at, (size_t)((stop ? stop : end) - at)},
                           reterr);
        }
        at = stop ? stop + delimiter->count : end;
    }
    produce_state->read_bytes = (size_t)(end - at);
    ASSERT(produce_state->read_bytes <= produce_state->read_capacity);
    memmove(produce_state->read, at, produce_state->read_bytes);
    return err;
}

/* For --whole-file: at the end of a file, turn all of its bytes into one record. */
static enum pyr_err file_add_record(struct produce_state *produce_state,
                                    bool is_end,
                                    struct pyr_error *reterr)
{
    if (!is_end || interrupt_is_requested(&produce_state->session->interrupt)) {
        return PYR_OK;
    }
    const struct bytes content = {produce_state->read, produce_state->read_bytes};
    produce_state->read_bytes = 0;
    TRY(throttle(produce_state, reterr));
    return add_line(produce_state, content, reterr);
}

/* Read more input, blocking if none is available. */
static enum pyr_err lines_read(struct produce_state *produce_state,
                               bool *ret_is_end,
                               struct pyr_error *reterr)
{
    size_t capacity = produce_state->read_bytes + READ_BYTES;
    size_t count = 0;
    if (capacity > BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "%s %" PRIu64 " of the input exceeds the maximum batch size of %s",
                       produce_state->unit, produce_state->line,
                       format_bytes(BATCH_BYTES_MAX).text);
    }
    if (capacity > produce_state->read_capacity) {
        uint8_t *read = realloc(produce_state->read, 2 * capacity);
        if (!read) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an input line");
        }
        produce_state->read = read;
        produce_state->read_capacity = 2 * capacity;
    }
    enum pyr_err err =
        input_read(&produce_state->input,
                   (struct bytes_mut){produce_state->read + produce_state->read_bytes, READ_BYTES},
                   &count, reterr);
    ASSERT(count <= READ_BYTES);
    produce_state->read_bytes += count;
    *ret_is_end = count == 0;
    return err;
}

/* Add state for newly created partitions. */
static enum pyr_err grow_queues(struct produce_state *produce_state, struct pyr_error *reterr)
{
    uint32_t count = client_topic_partitions(produce_state->session->client, produce_state->topic);
    uint32_t before = produce_state->queue_count;
    ASSERT(count > 0);
    if (count <= before) {
        return PYR_OK;
    }
    struct partition_queue *queues = realloc(produce_state->queues, count * sizeof *queues);
    if (!queues) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %" PRIu32 " partitions",
                       count);
    }
    memset(queues + before, 0, (count - before) * sizeof *queues);
    produce_state->queues = queues;
    produce_state->queue_count = count;
    return PYR_OK;
}

static enum pyr_err produce_loop(struct produce_state *produce_state, struct pyr_error *reterr)
{
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    bool is_end = false;
    while (!input_is_over(&produce_state->input) && err == PYR_OK) {
        err = lines_read(produce_state, &is_end, reterr);
        if (err == PYR_OK) {
            err = produce_state->options.is_whole_file
                      ? file_add_record(produce_state, is_end, reterr)
                      : add_lines(produce_state, is_end, reterr);
        }
        if (err == PYR_OK) {
            err = send_batches(produce_state, reterr);
        }
        if (err == PYR_OK && !input_is_ready(&produce_state->input)) {
            err = sent_drain(produce_state, reterr);
        }
        if (err == PYR_OK) {
            err = grow_queues(produce_state, reterr);
        }
        input_show_progress(&produce_state->input, produce_state->line - 1);
    }
    if (produce_flush(produce_state, &error) != PYR_OK && err == PYR_OK) {
        err = error.code;
        *reterr = error;
    }
    return err;
}

/* -- Opening and closing -- */

/* Parse the --header options. */
static enum pyr_err headers_read(struct produce_state *produce_state, struct pyr_error *reterr)
{
    const struct produce_options *options = &produce_state->options;
    produce_state->extra_bytes = RECORD_EXTRA_BYTES + (options->key ? strlen(options->key) : 0);
    for (size_t index = 0; index < options->headers.count; index++) {
        const char *text = options->headers.texts[index];
        const char *equals = strchr(text, '=');
        if (!equals || equals == text) {
            return err_set(reterr, PYR_ERR_INVALID, "--header: '%s' is not NAME=VALUE", text);
        }
        produce_state->headers[index] =
            (struct record_header){.key = {(const uint8_t *)text, (size_t)(equals - text)},
                                   .value = bytes_of_text(equals + 1)};
        produce_state->extra_bytes += strlen(text) + RECORD_EXTRA_BYTES;
    }
    return PYR_OK;
}

static enum pyr_err produce_open(struct produce_state *produce_state, struct pyr_error *reterr)
{
    const struct produce_options *options = &produce_state->options;
    int64_t wanted = options->partition;
    (void)pthread_mutex_init(&produce_state->lock, NULL);
    (void)pthread_cond_init(&produce_state->ended, NULL);
    produce_state->line = 1;
    produce_state->acks = acks_values[options->acks];
    bool has_lines = !options->is_whole_file && options->delimiter.count == 1 &&
                     options->delimiter.data[0] == '\n';
    produce_state->unit = has_lines ? "line" : "record";
    if (options->compression == PYR_COMPRESSION_LZ4) {
        size_t bytes = compress_encode_workspace_bytes();
        produce_state->lz4_workspace = (struct bytes_mut){malloc(bytes), bytes};
        if (!produce_state->lz4_workspace.data) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "cannot allocate %zu bytes for LZ4", bytes);
        }
    }
    TRY(connect_open_topic(produce_state->session, produce_state->topic_name, &produce_state->topic,
                           reterr));
    TRY(grow_queues(produce_state, reterr));
    if (wanted >= (int64_t)produce_state->queue_count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--partition: topic '%s' has partitions 0 to %" PRIu32,
                       produce_state->topic_name, produce_state->queue_count - 1);
    }
    /* Start keyless records at a random partition; otherwise every short input would go to
     * partition 0. */
    produce_state->keyless_partition =
        (uint32_t)(io_random_seed(produce_state->session->io) % produce_state->queue_count);
    return PYR_OK;
}

/* Free @produce_state, even if it never connected. */
static void produce_close(struct produce_state *produce_state)
{
    ASSERT(produce_state->sent_first == produce_state->sent_end);
    for (uint32_t number = 0; produce_state->queues && number < produce_state->queue_count;
         number++) {
        struct partition_queue *partition_queue = &produce_state->queues[number];
        if (partition_queue->batch.frame) {
            client_batch_drop(&partition_queue->batch);
        }
        client_producer_close(partition_queue->producer);
    }
    client_topic_close(produce_state->session->client, produce_state->topic);
    (void)pthread_cond_destroy(&produce_state->ended);
    (void)pthread_mutex_destroy(&produce_state->lock);
    free(produce_state->queues);
    free(produce_state->read);
    free(produce_state->lz4_workspace.data);
    free(produce_state);
}

/* Produce all input to the topic in @operands, and print which offsets were written and how many
 * replicas have them. Return the exit status. */
static int produce_all(struct produce_state *produce_state,
                       const struct args_command *command,
                       const struct args_found *operands)
{
    struct pyr_error error;
    ASSERT(operands->operand_count > 0);
    enum pyr_err err = input_open(produce_state->session->io, &produce_state->session->interrupt,
                                  operands->operands + 1, operands->operand_count - 1,
                                  &produce_state->input, &error);
    if (err == PYR_OK) {
        err = produce_open(produce_state, &error);
    }
    if (err == PYR_OK) {
        err = produce_loop(produce_state, &error);
    }
    input_close(&produce_state->input);
    if (interrupt_is_requested(&produce_state->session->interrupt) && terminal_can_redraw(stderr)) {
        (void)fputc('\n', stderr); /* End the line that shows ^C. */
    }
    for (uint32_t number = 0; produce_state->queues && number < produce_state->queue_count;
         number++) {
        const struct partition_queue *partition_queue = &produce_state->queues[number];
        if (partition_queue->records_done > 0 && !produce_state->options.has_receipts) {
            receipt_print(&partition_queue->receipt, produce_state->topic_name,
                          partition_queue->records_done, produce_state->acks,
                          produce_state->session->is_json);
        }
    }
    if (err == PYR_OK && interrupt_is_requested(&produce_state->session->interrupt)) {
        (void)fflush(stdout);
        (void)err_set(&error, PYR_ERR_CLOSED, "interrupted after %s %" PRIu64 " of the input",
                      produce_state->unit, produce_state->line - 1);
        (void)args_fail(command, &error);
        return INTERRUPT_STATUS;
    }
    return err == PYR_OK ? 0 : args_fail(command, &error);
}

static enum pyr_err produce_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct produce_state *state = calloc(1, sizeof *state);
    ASSERT(state);
    state->options = *(struct produce_options *)session->options;
    state->session = session;
    state->topic_name = session->args.operands[0];
    if (headers_read(state, reterr) != PYR_OK ||
        cli_catch_interrupt(
            session,
            "pyralog: produce: stopped immediately; the outcome of the last appends is unknown\n",
            reterr) != PYR_OK ||
        cli_connect(session, reterr) != PYR_OK) {
        free(state);
        return reterr->code;
    }
    session->status = produce_all(state, session->command, &session->args);
    produce_close(state);
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct produce_options, name)

static const struct args_option produce_table[] = {
    {"partition", "N", NULL,
     "write to this partition (default: by key hash, as Kafka's clients do; records without a key "
     "go to a random partition, then to the next one after each batch)",
     ARGS_NUMBER, FIELD(partition), .short_name = 'p', .range = {0, WIRE_PARTITIONS_MAX - 1}},
    {"key", "TEXT", NULL, "use this key for every record", ARGS_TEXT, FIELD(key),
     .short_name = 'k'},
    {"key-delimiter", "TEXT", NULL,
     "split each line into key and value at this delimiter; lines without it have no key",
     ARGS_DELIMITER, FIELD(key_delimiter), .short_name = 'K'},
    {"delimiter", "TEXT", "\\n",
     "split the input into records at this delimiter; \\n, \\t, \\r, \\\\, \\0 and \\xNN are "
     "decoded, here and in --key-delimiter",
     ARGS_DELIMITER, FIELD(delimiter), .short_name = 'D'},
    {"whole-file", NULL, NULL,
     "send each file, or all of standard input, as one record instead of splitting it at "
     "--delimiter",
     ARGS_FLAG, FIELD(is_whole_file)},
    {"tombstone", NULL, NULL,
     "send empty values as null; in a compacted topic, that deletes the key", ARGS_FLAG,
     FIELD(has_tombstones), .short_name = 'Z'},
    {"acks", "ACKS", "all",
     "all or -1: wait until a write quorum has the records (on disk if the topic has "
     "--sync=always); 1: wait until the leader has them in memory, so a leader failure can lose "
     "them; 0: do not wait, so rejected or lost records go unreported",
     ARGS_CHOICE, FIELD(acks), NAMES(acks_names)},
    {"compression", "CODEC", "none",
     "none or lz4; batches that are small or compress poorly are sent uncompressed", ARGS_CHOICE,
     FIELD(compression), NAMES(compression_names), .short_name = 'z'},
    {"header", "NAME=VALUE", NULL, "add this header to every record; may be repeated", ARGS_LIST,
     FIELD(headers), .short_name = 'H'},
    {"rate", "N", NULL, "limit to N records per second (default: unlimited)", ARGS_NUMBER,
     FIELD(rate), .range = {1, 1000000000}},
    {"receipts", NULL, NULL,
     "print each batch's offsets and replica counts instead of a summary per partition", ARGS_FLAG,
     FIELD(has_receipts)},
    CONNECT_ROWS("print the results as JSON, one object per line"),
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
    .operands_min = 1,
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("echo hello | pyralog produce orders",
                      "pyralog produce -K : orders pairs.txt",
                      "echo user7: | pyralog produce -K : -Z users",
                      "pyralog produce --whole-file images *.png",
                      "pyralog produce -H source=a --rate=1000 orders *.log"),
    .initial_values = &(const struct produce_options){.partition = PARTITION_ANY},
    .run = produce_run,
};
