/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fixture of the WAL tests.
 */
#include "unit/wal/wal_case.h"

#include <stdio.h>

#include "base/limits.h"
#include "base/time_units.h"
#include "io/full_io.h"

void wal_case_init(struct wal_case *c)
{
    memset(c, 0, sizeof *c);
    c->io = backend_create(&(struct backend_options){0});
    c->loop = backend_loop(c->io, &(struct backend_options){0});
    c->replayed = calloc(CASE_REPLAYED_MAX, sizeof c->replayed[0]);
    assert_non_null(c->replayed);
    static char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/0", backend_dir(c->io));
    c->options = (struct wal_options){
        .dir = path,
        .storage_id = {1, 2, 3},
        .shard = 7,
        .may_create = true,
        .file_bytes = CASE_FILE_BYTES,
        .files_max = 4,
        .idle_ns = 3600 * NS_PER_S,
    };
}

void wal_case_deinit(struct wal_case *c)
{
    if (c->wal) {
        wal_case_stop(c);
    }
    backend_drain(c->loop);
    io_loop_destroy(c->loop);
    io_destroy(c->io);
    free(c->replayed);
}

static void replayed_add(struct wal_case *c, const struct wal_replay_entry *got)
{
    assert_true(c->replayed_count < CASE_REPLAYED_MAX);
    struct case_replayed *row = &c->replayed[c->replayed_count++];
    *row = (struct case_replayed){
        .kind = got->entry.kind,
        .offset = got->entry.offset,
        .epoch = got->entry.epoch,
        .number = got->entry.number,
        .payload_bytes = got->entry.parts[0].count,
    };
    if (row->kind == WAL_ENTRY_SUMMARY) {
        (void)snprintf(row->text, sizeof row->text, "(%d)", (int)row->number);
    }
    size_t count = got->entry.parts[0].count;
    count = count < CASE_TEXT_BYTES_MAX - 1 ? count : CASE_TEXT_BYTES_MAX - 1;
    for (size_t index = 0; index < count && got->entry.parts[0].data[index] != '.'; index++) {
        row->text[index] = (char)got->entry.parts[0].data[index];
    }
}

/* Open the WAL and replay it to the end, leaving it open. */
static enum pyr_err wal_case_read_all(struct wal_case *c)
{
    assert_null(c->wal);
    c->replayed_count = 0;
    enum pyr_err err = wal_open(c->loop, &c->options, &c->wal, &c->error);
    if (err != PYR_OK) {
        return err;
    }
    struct bytes body = wal_checkpoint_body(c->wal);
    assert_true(body.count < sizeof c->body);
    memset(c->body, 0, sizeof c->body);
    if (body.count > 0) {
        memcpy(c->body, body.data, body.count);
    }
    const struct wal_replay_entry *got = nullptr;
    do {
        err = wal_replay_next(c->wal, &got, &c->error);
        if (err == PYR_OK && got) {
            replayed_add(c, got);
        }
    } while (err == PYR_OK && got);
    wal_replay_report(c->wal, &c->report);
    return err;
}

enum pyr_err wal_case_replay(struct wal_case *c)
{
    enum pyr_err err = wal_case_read_all(c);
    if (err == PYR_OK && wal_is_damaged(c->wal)) {
        err = err_set(&c->error, PYR_ERR_CORRUPT, "%s", c->report.damage);
    }
    wal_destroy(c->wal);
    c->wal = nullptr;
    return err;
}

enum pyr_err wal_case_open(struct wal_case *c)
{
    enum pyr_err err = wal_case_read_all(c);
    if (err == PYR_OK) {
        err = wal_start(c->wal, &c->error);
    }
    if (err != PYR_OK) {
        wal_destroy(c->wal);
        c->wal = nullptr;
    }
    return err;
}

void wal_case_renew(struct wal_case *c)
{
    CHECK_INT(wal_case_read_all(c), PYR_OK);
    CHECK(wal_is_damaged(c->wal));
    CHECK_INT(wal_renew(c->wal, bytes_of_text("renewed"), &c->error), PYR_OK);
    CHECK_INT(wal_start(c->wal, &c->error), PYR_OK);
}

void wal_case_start(struct wal_case *c)
{
    enum pyr_err err = wal_case_open(c);
    if (err != PYR_OK) {
        print_message("# open: %s\n", c->error.message);
    }
    CHECK_INT(err, PYR_OK);
}

void wal_case_wait_for_stop(struct wal_case *c)
{
    wal_stop(c->wal);
    while (!wal_is_stopped(c->wal)) {
        io_loop_wait(c->loop, io_now_mono_ns(c->io) + NS_PER_S);
        (void)io_loop_dispatch(c->loop);
    }
}

void wal_case_stop(struct wal_case *c)
{
    wal_case_wait_for_stop(c);
    wal_destroy(c->wal);
    c->wal = nullptr;
}

enum pyr_err wal_case_try_append(struct wal_case *c,
                                 const char *text,
                                 size_t bytes,
                                 uint64_t *ret_position)
{
    static uint8_t dots[12 << 20];
    CHECK(bytes <= sizeof dots);
    memset(dots, '.', bytes);
    const struct bytes start = {(const uint8_t *)text, strlen(text)};
    memcpy(dots, start.data, start.count);
    struct wal_entry entry = {
        .kind = WAL_ENTRY_APPEND,
        .log = {{9}},
        .offset = (int64_t)c->number,
        .epoch = 3,
        .number = c->number,
        .parts = {{dots, MAX(bytes, start.count)}},
    };
    entry.checked_bytes = (uint32_t)entry.parts[0].count;
    struct wal_need need = {WAL_NEED_DURABLE_NOW, 0};
    enum pyr_err err = wal_append(c->wal, &entry, need, ret_position, &c->error);
    c->number += err == PYR_OK ? 1 : 0;
    return err;
}

void wal_case_poll(struct wal_case *c, uint64_t wait_ns)
{
    wal_kick(c->wal);
    io_loop_wait(c->loop, io_now_mono_ns(c->io) + wait_ns);
    (void)io_loop_dispatch(c->loop);
}

uint64_t wal_case_append(struct wal_case *c, const char *text, size_t bytes)
{
    uint64_t position = 0;
    enum pyr_err err = wal_case_try_append(c, text, bytes, &position);
    while (err == PYR_ERR_BUSY) {
        wal_case_poll(c, NS_PER_S);
        err = wal_case_try_append(c, text, bytes, &position);
    }
    CHECK_INT(err, PYR_OK);
    return position;
}

void wal_case_wait(struct wal_case *c, uint64_t position)
{
    while (wal_durable_position(c->wal) < position &&
           wal_state(c->wal, nullptr) == WAL_STATE_OPEN) {
        wal_case_poll(c, NS_PER_S);
    }
}

void wal_case_durable(struct wal_case *c, const char *text)
{
    wal_case_wait(c, wal_case_append(c, text, 0));
}

void wal_case_wait_for_spares(struct wal_case *c)
{
    struct wal_usage usage;
    wal_usage(c->wal, &usage);
    while (usage.files_ready < 3 && wal_state(c->wal, nullptr) == WAL_STATE_OPEN) {
        wal_case_poll(c, NS_PER_S);
        wal_usage(c->wal, &usage);
    }
}

void wal_case_checkpoint(struct wal_case *c, const char *body, uint64_t position)
{
    CHECK_INT(wal_checkpoint_begin(c->wal, bytes_of_text(body), position, &c->error), PYR_OK);
    while (wal_checkpoint_is_running(c->wal) && wal_state(c->wal, nullptr) == WAL_STATE_OPEN) {
        wal_case_poll(c, NS_PER_S);
    }
    CHECK_INT(wal_checkpoint_result(c->wal, &c->error), PYR_OK);
}

/* Copy the file @name from the directory @from to @to. */
static void file_copy(struct wal_case *c, const char *from, const char *to, const char *name)
{
    char path[2 * PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", from, name);
    struct io_file *file = nullptr;
    CHECK_INT(io_open(c->io, path, IO_OPEN_READ, &file), 0);
    int64_t bytes = 0;
    CHECK_INT(io_bytes(c->io, file, &bytes), 0);
    uint8_t *data = malloc((size_t)bytes + 1);
    assert_non_null(data);
    size_t count = 0;
    CHECK_INT(io_read_whole(c->io, file, (struct bytes_mut){data, (size_t)bytes}, 0, &count), 0);
    io_close(c->io, file);
    (void)snprintf(path, sizeof path, "%s/%s", to, name);
    CHECK_INT(io_open(c->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file), 0);
    CHECK_INT(io_write_whole(c->io, file, (struct bytes){data, count}, 0, false), 0);
    io_close(c->io, file);
    free(data);
}

void wal_case_copy(struct wal_case *c, const char *from, const char *to)
{
    struct io_entries entries;
    CHECK_INT(io_create_dir(c->io, to), 0);
    CHECK_INT(io_list(c->io, from, &entries), 0);
    for (size_t index = 0; index < entries.count; index++) {
        file_copy(c, from, to, entries.rows[index].name);
    }
    io_entries_free(c->io, &entries);
}

void wal_case_kill(struct wal_case *c)
{
    static char paths[8][PATH_BYTES_MAX];
    static unsigned turn;
    char *to = paths[turn++ % 8];
    (void)snprintf(to, PATH_BYTES_MAX, "%s/killed-%u", backend_dir(c->io), turn);
    backend_drain(c->loop); /* Do not copy a file that is being created. */
    wal_case_copy(c, c->options.dir, to);
    wal_case_stop(c);
    c->options.dir = to;
}

static struct io_file *case_file(struct wal_case *c, const char *name)
{
    char path[2 * PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", c->options.dir, name);
    struct io_file *file = nullptr;
    CHECK_INT(io_open(c->io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file), 0);
    return file;
}

void wal_case_damage(struct wal_case *c, const char *name, int64_t position, struct bytes bytes)
{
    struct io_file *file = case_file(c, name);
    CHECK_INT(io_write_whole(c->io, file, bytes, position, false), 0);
    io_close(c->io, file);
}

void wal_case_read(struct wal_case *c, const char *name, int64_t position, struct bytes_mut span)
{
    struct io_file *file = case_file(c, name);
    size_t count = 0;
    CHECK_INT(io_read_whole(c->io, file, span, position, &count), 0);
    CHECK_INT(count, span.count);
    io_close(c->io, file);
}

void wal_case_flip(struct wal_case *c, const char *name, int64_t position, unsigned bit)
{
    uint8_t byte = 0;
    wal_case_read(c, name, position, (struct bytes_mut){&byte, 1});
    byte = (uint8_t)(byte ^ (1u << bit));
    wal_case_damage(c, name, position, (struct bytes){&byte, 1});
}

static struct wal_identity case_identity(const struct wal_case *c)
{
    struct wal_identity identity = {.shard = c->options.shard, .file_bytes = c->options.file_bytes};

    memcpy(identity.storage_id, c->options.storage_id, sizeof identity.storage_id);
    return identity;
}

struct wal_flush_header wal_case_read_header(struct wal_case *c, int block)
{
    const struct wal_identity identity = case_identity(c);
    const int64_t position = WAL_FILE_DATA_POSITION + ((int64_t)block * BLOCK_BYTES);
    uint8_t data[WAL_FLUSH_HEADER_BYTES];
    struct wal_flush_header header;

    wal_case_read(c, "00000000.wal", position, (struct bytes_mut){data, sizeof data});
    CHECK(wal_flush_header_decode(&identity, identity.file_bytes + (uint64_t)position, data,
                                  &header));
    return header;
}

void wal_case_write_header(struct wal_case *c, struct wal_flush_header header)
{
    const struct wal_identity identity = case_identity(c);
    uint8_t data[WAL_FLUSH_HEADER_BYTES];

    wal_flush_header_encode(&identity, &header, data);
    wal_case_damage(c, "00000000.wal", wal_file_position_of(&identity, header.position),
                    (struct bytes){data, sizeof data});
}

const char *wal_case_texts(const struct wal_case *c)
{
    static char texts[4][CASE_REPLAYED_MAX];
    static unsigned turn;
    char *text = texts[turn++ % 4];
    size_t used = 0;
    text[0] = '\0';
    for (size_t index = 0; index < c->replayed_count; index++) {
        int count = snprintf(text + used, CASE_REPLAYED_MAX - used, index ? " %s" : "%s",
                             c->replayed[index].text);
        used += count > 0 && (size_t)count < CASE_REPLAYED_MAX - used ? (size_t)count : 0;
    }
    return text;
}

void wal_case_killed_with(struct wal_case *c, int count)
{
    wal_case_init(c);
    wal_case_start(c);
    for (int index = 0; index < count; index++) {
        char text[16];
        (void)snprintf(text, sizeof text, "%d", index);
        wal_case_durable(c, text);
    }
    wal_case_kill(c);
}
