/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog kv add-index` and `pyralog kv drop-index`.
 */
#include "admin/format.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "client/admin/topics.h"

struct index_options {
    const char *index;
};

/* Copy the definitions in @old to @list, except that of the index @name. *@ret_dropped points to
 * that one, in @old. */
static enum pyr_err copy_other_indexes(char *old,
                                       const char *name,
                                       struct strbuf *list,
                                       const char **ret_dropped,
                                       struct pyr_error *reterr)
{
    bool is_found = false;

    while (old && old[0]) {
        const char *item = strsep(&old, ",");
        item += strspn(item, " ");
        if (strcspn(item, ":") == strlen(name) && strncmp(item, name, strlen(name)) == 0) {
            is_found = true;
            *ret_dropped = item;
        } else {
            strbuf_format(list, "%s%s", list->count > 0 ? "," : "", item);
        }
    }
    return is_found ? PYR_OK
                    : err_set(reterr, PYR_ERR_NOT_FOUND,
                              "the table has no index named '%s'; see pyralog kv describe", name);
}

static void print_drop_undo(struct cli_session *session, const char *definition)
{
    const char *program = undo_begin(session, "the removal");

    (void)printf("%s kv add-index --index=%s %s\n", program, SHELL_WORD(definition),
                 format_operand(session->args.operands[0]).text);
}

/* Read the list of indexes, edit it, and write it back. The controller responds with
 * PYR_ERR_CONDITION if the table has been altered in between. */
static enum pyr_err try_edit_indexes(struct cli_session *session,
                                     const char *index,
                                     bool is_drop,
                                     struct pyr_error *reterr)
{
    struct client_topic_change change = {.name = session->args.operands[0]};
    char text[2 * (TABLE_INDEXES_BYTES_MAX + 1)] = "";
    struct strbuf list = strbuf_of(text, sizeof text);
    const char *dropped = "";

    client_call_release(session->client, &session->call);
    TRY(api_fetch_metadata(session->client, change.name, &session->call, reterr));
    const struct wire_topic *topic = session->call.response.as.metadata_response.topics;
    if (!topic_is_table(topic)) {
        return err_set(reterr, PYR_ERR_INVALID, "topic '%s' is not a table", change.name);
    }
    struct topic_setting old = topic_setting_of(topic, TOPIC_CONFIG_TABLE_INDEXES);
    change.version = topic->version;
    if (is_drop) {
        TRY(copy_other_indexes(old.value.text, index, &list, &dropped, reterr));
    } else {
        strbuf_format(&list, "%s%s%s", old.value.text, old.value.text[0] ? "," : "", index);
    }
    TRY(table_indexes_parse(bytes_of_text(text), &(struct table_indexes){0}, reterr));
    client_topic_set(&change, TOPIC_CONFIG_TABLE_INDEXES, text[0] ? text : nullptr);
    if (is_drop) {
        TRY(CONFIRM_CHECK(session, client_topic_alter(session->client, &change, reterr)));
        TRY(confirm_change(session, reterr,
                           "This removes the index '%s'. Scans that name it will fail.", index));
    }
    TRY(client_topic_alter(session->client, &change, reterr));
    if (session->is_json) {
        json_print_one(stdout, "indexes", text);
    } else if (text[0]) {
        (void)printf("The indexes of '%s' are now %s.\n", change.name, PRINTABLE(text));
    } else {
        (void)printf("'%s' now has no indexes.\n", change.name);
    }
    if (is_drop && !session->is_json) {
        print_drop_undo(session, dropped);
    }
    return PYR_OK;
}

static enum pyr_err edit_indexes(struct cli_session *session,
                                 bool is_drop,
                                 struct pyr_error *reterr)
{
    const char *index = ((struct index_options *)session->options)->index;
    enum pyr_err err;

    if (!index || !index[0]) {
        return err_set(reterr, PYR_ERR_INVALID, "name the index, as in --index=%s",
                       is_drop ? "city" : "city:text");
    }
    TRY(cli_connect(session, reterr));
    uint64_t deadline_ns = client_deadline_ns(session->client, 0);
    do {
        err = try_edit_indexes(session, index, is_drop, reterr);
    } while (err == PYR_ERR_CONDITION && client_deadline_ns(session->client, 1) < deadline_ns);
    return err;
}

static enum pyr_err add_index_run(struct cli_session *session, struct pyr_error *reterr)
{
    return edit_indexes(session, false, reterr);
}

static enum pyr_err drop_index_run(struct cli_session *session, struct pyr_error *reterr)
{
    return edit_indexes(session, true, reterr);
}

static const struct args_option add_index_table[] = {
    {"index", "INDEX", nullptr, "NAME:text[:FIELD], NAME:number[:FIELD] or NAME:bytes:FIRST:COUNT",
     ARGS_TEXT, .field = offsetof(struct index_options, index)},
    CONNECT_ROWS("print JSON"),
};

const struct args_command kv_add_index_command = {
    .words = "pyralog kv add-index",
    .summary = "add a secondary index to a table",
    .usage = LINES("pyralog kv add-index [options] --index=INDEX TABLE"),
    .about =
        LINES("Adds an index, which covers the existing rows too, and keeps the other indexes.",
              "Waits until the leaders of all partitions have built it."),
    OPTIONS(add_index_table, struct index_options),
    .operand = "TABLE",
    .examples = LINES("pyralog kv add-index --index=city:text users"),
    .run = add_index_run,
};

static const struct args_option drop_index_table[] = {
    {"index", "NAME", nullptr, "the name of the index", ARGS_TEXT,
     .field = offsetof(struct index_options, index)},
    CONFIRM_ROWS,
    CONNECT_ROWS("print JSON"),
};

const struct args_command kv_drop_index_command = {
    .words = "pyralog kv drop-index",
    .summary = "remove a secondary index from a table",
    .usage = LINES("pyralog kv drop-index [options] --index=NAME TABLE"),
    .about = LINES("Removes an index, and keeps the rows and the other indexes."),
    OPTIONS(drop_index_table, struct index_options),
    .operand = "TABLE",
    .examples = LINES("pyralog kv drop-index --index=city users"),
    .run = drop_index_run,
};
