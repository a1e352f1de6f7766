/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logs the offsets that a reset or the deletion of a group replaces, so that an operator can
 * restore them. The lists have the form that `pyralog group reset --to` accepts.
 */
#include <inttypes.h>

#include "group/host/coordinator.h"
#include "node/shard/metadata_view.h"

/* A line ends when one of its lists has this many bytes. */
enum { RESET_LIST_BYTES = 140, RESET_ITEM_BYTES_MAX = 32 };

/* The next log line, which has some partitions of one topic. */
struct reset_line {
    const struct groups *groups;
    const struct group_op *op;
    const struct view_topic *topic; /* NULL before the first offset. */
    struct strbuf old_offsets;
    struct strbuf new_offsets; /* Empty if the group is deleted. */
};

static void flush_reset_line(struct reset_line *line)
{
    const struct group_op *op = line->op;
    char user[ACCOUNT_NAME_BYTES_MAX + 1];
    char data[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);
    bool is_reset = line->new_offsets.count > 0;

    if (!line->topic) {
        return;
    }
    strbuf_put(&text, "group '");
    strbuf_put_printable(&text, op->group);
    strbuf_put(&text, "', topic '");
    strbuf_put_bytes(&text, line->topic->name);
    strbuf_format(&text, "': offsets %s are %s%s", line->old_offsets.data,
                  is_reset ? "reset to " : "deleted", line->new_offsets.data);
    string_copy(session_account_name(op->op.session), user, sizeof user);
    strbuf_format(&text, " by %s", account_describe(op->op.account, user).text);
    broker_log(line->groups->hosted->broker, is_reset ? "group_reset" : "group_deleted", "%s",
               data);
    strbuf_clear(&line->old_offsets);
    strbuf_clear(&line->new_offsets);
}

static void put_list_item(struct strbuf *list, int32_t partition, int64_t offset)
{
    strbuf_format(list, "%s%" PRId32 ":", list->count > 0 ? "," : "", partition);
    if (offset < 0) {
        strbuf_put(list, "none");
    } else {
        strbuf_format(list, "%" PRId64, offset);
    }
}

/* Add the stored offset @old to @line, and the offset that replaces it unless @row is NULL. */
static void add_to_reset_line(struct reset_line *line,
                              const struct wire_group_offset *old,
                              const struct wire_group_offset *row)
{
    const struct view_topic *topic =
        view_topic_by_id(service_metadata(line->groups->hosted->broker), &old->topic);
    bool is_full = MAX(line->old_offsets.count, line->new_offsets.count) >= RESET_LIST_BYTES;

    if (!topic) {
        return;
    }
    if (topic != line->topic || is_full) {
        flush_reset_line(line);
    }
    line->topic = topic;
    put_list_item(&line->old_offsets, old->partition, old->offset);
    if (row) {
        put_list_item(&line->new_offsets, row->partition, row->offset);
    }
}

void groups_log_replaced_offsets(const struct groups *groups, const struct group_op *op)
{
    const struct wire_offsets *args = &op->args.offsets;
    char old_data[RESET_LIST_BYTES + RESET_ITEM_BYTES_MAX];
    char new_data[sizeof old_data];
    struct reset_line line = {.groups = groups,
                              .op = op,
                              .old_offsets = strbuf_of(old_data, sizeof old_data),
                              .new_offsets = strbuf_of(new_data, sizeof new_data)};
    bool is_reset = op->op.kind == OP_SHARE_RESET ||
                    (op->op.kind == OP_OFFSETS_COMMIT && op->generation == WIRE_GENERATION_RESET);

    for (uint32_t index = 0; is_reset && index < args->offset_count; index++) {
        struct wire_group_offset old = args->offsets[index];
        if (!offsets_find(groups->offsets, op->group, &old)) {
            old.offset = -1;
        }
        add_to_reset_line(&line, &old, &args->offsets[index]);
    }
    if (op->op.kind == OP_GROUP_DELETE) {
        struct wire_group_offset old = {.partition = -1};
        while (offsets_next(groups->offsets, op->group, &old)) {
            add_to_reset_line(&line, &old, nullptr);
        }
    }
    flush_reset_line(&line);
}
