/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/group_reset.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/parse.h"
#include "base/time_units.h"
#include "client/admin/groups.h"
#include "client/consumer/internal.h"
#include "io/io.h"

#define NO_OFFSET_WORD "none"

/* -- Planning -- */

/* Like pyr_group_read, but *@ret_group is NULL if the group does not exist. */
static enum pyr_err read_group_if_any(const struct group_reset *reset,
                                      struct pyr_group **ret_group,
                                      struct pyr_error *reterr)
{
    *ret_group = nullptr;
    enum pyr_err err = pyr_group_read(reset->client, reset->name, ret_group, reterr);
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

static int compare_group_partitions(const void *left, const void *right)
{
    const struct pyr_group_partition *one = left;
    const struct pyr_group_partition *other = right;
    int order = strcmp(one->topic, other->topic);

    if (order != 0) {
        return order;
    }
    return (one->partition > other->partition) - (one->partition < other->partition);
}

/* Return the offset that @group, which may be NULL, has in the partition @index of @reset. */
static int64_t committed_offset_of(const struct pyr_group *group,
                                   const struct group_reset *reset,
                                   uint32_t index)
{
    const struct pyr_group_partition key = {.topic = client_topic_name(reset->topic),
                                            .partition = reset->partitions[index]};
    if (!group) {
        return -1;
    }
    const struct pyr_group_partition *row = bsearch(&key, group->partitions, group->partition_count,
                                                    sizeof key, compare_group_partitions);
    return row ? row->offset : -1;
}

static bool resets_share_group(const struct group_reset *reset)
{
    return reset->before ? reset->before->type == PYR_GROUP_SHARE : reset->creates_share_group;
}

static struct client_partition *reset_partition(const struct group_reset *reset, uint32_t index)
{
    return client_topic_partition(reset->client->client, reset->topic, reset->partitions[index]);
}

enum pyr_err group_reset_begin(struct group_reset *reset,
                               uint32_t first,
                               uint32_t count,
                               struct pyr_error *reterr)
{
    reset->partitions = calloc(count, sizeof *reset->partitions);
    reset->old_offsets = calloc(count, sizeof *reset->old_offsets);
    reset->offsets = calloc(count, sizeof *reset->offsets);
    if (!reset->partitions || !reset->old_offsets || !reset->offsets) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the partition offsets");
    }
    TRY(read_group_if_any(reset, &reset->before, reterr));
    reset->count = count;
    for (uint32_t index = 0; index < count; index++) {
        reset->partitions[index] = first + index;
        reset->old_offsets[index] = committed_offset_of(reset->before, reset, index);
    }
    return PYR_OK;
}

void group_reset_end(struct group_reset *reset)
{
    pyr_group_free(reset->before);
    free(reset->partitions);
    free(reset->old_offsets);
    free(reset->offsets);
}

enum pyr_err group_reset_to(struct group_reset *reset,
                            const struct position *position,
                            struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < reset->count; index++) {
        TRY_WRAP(position_resolve_offset(reset->client->client, reset_partition(reset, index),
                                         position, false, &reset->offsets[index], reterr),
                 reterr, "%s-%" PRIu32, client_topic_name(reset->topic), reset->partitions[index]);
    }
    return PYR_OK;
}

enum pyr_err group_read_next_record(struct pyr_client *client,
                                    const struct pyr_group_partition *row,
                                    struct pyr_consumer **ret_consumer,
                                    struct pyr_batch *ret_batch,
                                    struct pyr_error *reterr)
{
    enum { FETCH_BYTES = 64 << 10 };

    uint64_t deadline_ns = client_deadline_ns(client->client, 0);
    struct pyr_consumer_options options = {0};

    options.fetch_bytes = FETCH_BYTES;
    options.records_max = 1;
    *ret_consumer = nullptr;
    *ret_batch = (struct pyr_batch){0};
    TRY(pyr_consumer_open(client, &options, ret_consumer, reterr));
    TRY(pyr_consumer_assign(*ret_consumer, row->topic, (int32_t)row->partition, row->offset, -1,
                            reterr));
    while (ret_batch->record_count == 0 && !ret_batch->is_partition_end) {
        uint64_t now_ns = MIN(io_now_mono_ns(client->io), deadline_ns);
        TRY(pyr_consumer_poll(*ret_consumer, (int64_t)((deadline_ns - now_ns) / NS_PER_MS),
                              ret_batch, reterr));
    }
    return PYR_OK;
}

static enum pyr_err shift_forward(struct group_reset *reset,
                                  int64_t distance,
                                  struct pyr_error *reterr)
{
    const struct pyr_group_partition row = {.topic = client_topic_name(reset->topic),
                                            .partition = reset->partitions[0],
                                            .offset = reset->old_offsets[0]};
    struct pyr_consumer *consumer = nullptr;
    struct pyr_batch batch;

    enum pyr_err err = group_read_next_record(reset->client, &row, &consumer, &batch, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "cannot read the group's next record, so give the new offset instead");
    } else if (batch.record_count == 0) {
        err = err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                      "there is nothing to skip: the group has read all of %s-%" PRIu32, row.topic,
                      row.partition);
    } else {
        reset->offsets[0] = add_saturating(batch.records[0].offset, distance);
    }
    IGNORE_ERROR(pyr_consumer_close(consumer, nullptr), "it has nothing to commit");
    return err;
}

enum pyr_err group_reset_shift(struct group_reset *reset,
                               int64_t distance,
                               struct pyr_error *reterr)
{
    const char *topic = client_topic_name(reset->topic);

    if (distance > 0 && reset->count > 1) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "this would skip records in all %" PRIu32
                       " partitions; choose one partition, such as %s-0",
                       reset->count, topic);
    }
    for (uint32_t index = 0; index < reset->count; index++) {
        if (reset->old_offsets[index] < 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "a relative position needs a committed offset, but the group has none "
                           "in %s-%" PRIu32,
                           topic, reset->partitions[index]);
        }
    }
    if (distance > 0) {
        return shift_forward(reset, distance, reterr);
    }
    TRY(group_reset_to(reset, &(struct position){.offset = PYR_READ_FIRST}, reterr));
    for (uint32_t index = 0; index < reset->count; index++) {
        int64_t start = reset->offsets[index];
        if (reset->old_offsets[index] < start) {
            return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                           "cannot move back from offset %" PRId64 " of %s-%" PRIu32
                           ", because the records before offset %" PRId64
                           " were deleted; reset to start for the oldest remaining record",
                           reset->old_offsets[index], topic, reset->partitions[index], start);
        }
        reset->offsets[index] = MAX(start, reset->old_offsets[index] + distance);
    }
    return PYR_OK;
}

/* Parse @item, which is one PARTITION:OFFSET of an offset list. */
static bool parse_list_item(char *item, int64_t *ret_partition, int64_t *ret_offset)
{
    const struct parse_range natural = {0, INT64_MAX};
    const char *partition = strsep(&item, ":");

    if (!item || parse_number(partition, natural, ret_partition, nullptr) != PYR_OK) {
        return false;
    }
    *ret_offset = -1;
    return strcmp(item, NO_OFFSET_WORD) == 0 ||
           parse_number(item, natural, ret_offset, nullptr) == PYR_OK;
}

enum pyr_err group_reset_to_list(struct group_reset *reset,
                                 const char *list,
                                 struct pyr_error *reterr)
{
    enum { UNLISTED = -2 };

    uint32_t first = reset->partitions[0];
    uint32_t kept = 0;

    for (uint32_t index = 0; index < reset->count; index++) {
        reset->offsets[index] = UNLISTED;
    }
    for (const char *at = list; *at; at += *at == ',') {
        size_t bytes = strcspn(at, ",");
        char item[64];
        int64_t partition = 0;
        int64_t offset = 0;
        (void)snprintf(item, sizeof item, "%.*s", (int)bytes, at);
        if (!parse_list_item(item, &partition, &offset)) {
            return err_set(reterr, PYR_ERR_INVALID, "'%.*s' is not PARTITION:OFFSET", (int)bytes,
                           at);
        }
        if (partition < first || partition - first >= reset->count) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "partition %" PRId64 " does not exist, or is not the selected one",
                           partition);
        }
        if (offset < 0 && resets_share_group(reset)) {
            return err_set(reterr, PYR_ERR_INVALID, "a share group needs an offset, not none");
        }
        reset->offsets[partition - first] = offset;
        at += bytes;
    }
    for (uint32_t index = 0; index < reset->count; index++) {
        if (reset->offsets[index] != UNLISTED) {
            reset->partitions[kept] = reset->partitions[index];
            reset->old_offsets[kept] = reset->old_offsets[index];
            reset->offsets[kept++] = reset->offsets[index];
        }
    }
    reset->count = kept;
    return PYR_OK;
}

/* -- Applying -- */

static struct client_group_offsets targets_of(const struct group_reset *reset)
{
    return (struct client_group_offsets){.topic = reset->topic,
                                         .partitions = reset->partitions,
                                         .count = reset->count,
                                         .offsets = reset->offsets,
                                         .is_share = reset->creates_share_group,
                                         .is_logged = true};
}

enum pyr_err group_reset_check(const struct group_reset *reset, struct pyr_error *reterr)
{
    const struct client_group_offsets targets = targets_of(reset);

    return client_group_check(reset->client->client, &targets, reterr);
}

enum pyr_err group_reset_apply(const struct group_reset *reset, struct pyr_error *reterr)
{
    const struct client_group_offsets targets = targets_of(reset);
    struct pyr_group *now = nullptr;
    bool has_moved = false;

    /* A user may take minutes to confirm. If the group has members, the coordinator refuses. */
    TRY(read_group_if_any(reset, &now, reterr));
    for (uint32_t index = 0; index < reset->count && now && now->member_count == 0; index++) {
        has_moved |= committed_offset_of(now, reset, index) != reset->old_offsets[index];
    }
    pyr_group_free(now);
    if (has_moved) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the group's offsets have changed in the meantime, so nothing was reset; "
                       "stop its consumers, and try again");
    }
    return client_group_reset(reset->client->client, reset->name, &targets, reterr);
}

/* -- Output -- */

void group_reset_list(FILE *out, struct json *json, const struct group_reset *reset)
{
    static const struct listing_column columns[] = {
        {"log", "PARTITION", -32, CELL_TEXT},
        {"old_offset", "OLD OFFSET", 13, CELL_NUMBER},
        {"offset", "NEW OFFSET", 13, CELL_NUMBER},
        {"effect", " EFFECT", 0, CELL_TEXT},
        {0},
    };
    const struct listing listing = listing_begin(out, json, "changes", columns);

    for (uint32_t index = 0; index < reset->count; index++) {
        int64_t old = reset->old_offsets[index];
        int64_t offset = reset->offsets[index];
        char log[LOG_NAME_BYTES_MAX];
        char effect[96];
        struct strbuf text = strbuf_of(effect, sizeof effect);
        (void)snprintf(log, sizeof log, "%s-%" PRIu32, client_topic_name(reset->topic),
                       reset->partitions[index]);
        if (offset == old) {
            strbuf_put(&text, "no change");
        } else if (offset < 0) {
            strbuf_put(&text, "removes the offset");
        } else if (old < 0) {
            strbuf_put(&text, "sets the first offset");
        } else if (offset > old) {
            strbuf_format(&text, "skips %s", plural((uint64_t)(offset - old), "offset").text);
        } else {
            strbuf_format(&text, "repeats %s", plural((uint64_t)(old - offset), "offset").text);
        }
        LISTING_ROW(&listing, {.text = log}, {.number = old}, {.number = offset}, {.text = effect});
    }
    listing_end(&listing);
}

/* A `pyralog group reset` with an offset list that is being written. */
struct reset_command {
    FILE *out;
    const char *program;
    bool is_share;
    uint32_t count; /* The number of offsets so far. */
};

static void reset_command_add(struct reset_command *command, uint32_t partition, int64_t offset)
{
    if (command->count == 0) {
        (void)fprintf(command->out, "%s group reset %s--to=", command->program,
                      command->is_share ? "--share " : "");
    }
    (void)fprintf(command->out, "%s%" PRIu32 ":%s", command->count > 0 ? "," : "", partition,
                  offset < 0 ? NO_OFFSET_WORD : format_number(offset).text);
    command->count++;
}

static void reset_command_end(struct reset_command *command, const char *name, const char *topic)
{
    if (command->count > 0) {
        (void)fprintf(command->out, " %s%s %s\n", name[0] == '-' || topic[0] == '-' ? "-- " : "",
                      SHELL_WORD(name), topic);
    }
    command->count = 0;
}

void group_reset_put_undo(FILE *out, const char *program, const struct group_reset *reset)
{
    struct reset_command command = {out, program, resets_share_group(reset), 0};

    if (!reset->before) {
        (void)fprintf(out, "%s group delete %s\n", program, format_operand(reset->name).text);
        return;
    }
    for (uint32_t index = 0; index < reset->count; index++) {
        if (reset->old_offsets[index] >= 0 || !command.is_share) {
            reset_command_add(&command, reset->partitions[index], reset->old_offsets[index]);
        }
    }
    reset_command_end(&command, reset->name, client_topic_name(reset->topic));
}

void group_put_restore(FILE *out,
                       const char *program,
                       const char *name,
                       const struct pyr_group *group)
{
    struct reset_command command = {out, program, group->type == PYR_GROUP_SHARE, 0};

    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        if (row->offset >= 0) {
            reset_command_add(&command, row->partition, row->offset);
        }
        if (index + 1 == group->partition_count || strcmp(row[1].topic, row->topic) != 0) {
            reset_command_end(&command, name, row->topic);
        }
    }
}
