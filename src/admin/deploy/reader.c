/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/deploy/reader.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "config/read.h"
#include "security/credential.h"

/* -- Memory. The input's size limits its use, so allocations are expected to succeed. -- */

void *reader_alloc(struct deployment_reader *reader, size_t bytes)
{
    void *memory = region_alloc(&reader->deployment->region, 1, bytes);

    ASSERT(memory);
    return memory;
}

char *reader_keep(struct deployment_reader *reader, struct bytes text)
{
    char *copy = reader_alloc(reader, text.count + 1);

    if (text.count > 0) {
        memcpy(copy, text.data, text.count);
    }
    return copy;
}

/* -- Values -- */

const char *reader_place(struct deployment_reader *reader, const struct json_node *node)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf place = strbuf_of(buffer, sizeof buffer);
    ASSERT(node);

    const struct config_position position = config_token_of(node)->key;
    strbuf_format(&place, "%s:%u:%u%s", reader->file_name, position.line, position.column,
                  node->parent ? ": " : "");
    json_put_path(&place, node);
    return reader_keep(reader, bytes_of_text(buffer));
}

enum pyr_err reader_locate(struct deployment_reader *reader,
                           const struct json_node *node,
                           enum pyr_err err,
                           struct pyr_error *reterr)
{
    if (err != PYR_OK) {
        err_wrap(reterr, "%s", reader_place(reader, node));
    }
    return err;
}

static bool is_among(const char *keys, struct bytes key)
{
    for (const char *at = keys; *at; at += strspn(at, ", ")) {
        size_t bytes = strcspn(at, ",");
        if (bytes_equal(key, (struct bytes){(const uint8_t *)at, bytes})) {
            return true;
        }
        at += bytes;
    }
    return false;
}

enum pyr_err reader_check_object(struct deployment_reader *reader,
                                 const struct json_node *node,
                                 const char *keys,
                                 struct pyr_error *reterr)
{
    if (!json_is(node, JSON_OBJECT)) {
        return READER_REFUSE(reader, node, reterr, "expected an object, {...}");
    }
    JSON_FOREACH (member, node) {
        const struct json_node *last = json_find(node, member->name);
        if (last != member) {
            return READER_REFUSE(reader, last, reterr, "duplicate key");
        }
        if (keys && !is_among(keys, member->name)) {
            return READER_REFUSE(reader, member, reterr, "unknown key; allowed: %s", keys);
        }
    }
    return PYR_OK;
}

enum pyr_err reader_text(struct deployment_reader *reader,
                         const struct json_node *object,
                         const char *key,
                         const char **text,
                         struct pyr_error *reterr)
{
    const struct json_node *member = json_get(object, key);

    if (!member) {
        return *text ? PYR_OK : READER_REFUSE(reader, object, reterr, "'%s' is missing", key);
    }
    if (json_text(member).count == 0) {
        return READER_REFUSE(reader, member, reterr, "expected a string that is not empty");
    }
    *text = reader_keep(reader, member->text);
    return PYR_OK;
}

/* -- Files -- */

const char *reader_path(struct deployment_reader *reader, const char *path)
{
    const char *slash = strrchr(reader->file_name, '/');
    if (!slash || path[0] == '/') {
        return path;
    }
    size_t bytes = strlen(reader->file_name) + strlen(path) + 1;
    char *whole = reader_alloc(reader, bytes);
    (void)snprintf(whole, bytes, "%.*s/%s", (int)(slash - reader->file_name), reader->file_name,
                   path);
    return whole;
}

enum pyr_err reader_file(struct deployment_reader *reader,
                         const char *path,
                         size_t bytes_max,
                         struct bytes *ret_text,
                         struct pyr_error *reterr)
{
    FILE *file = fopen(path, "re");
    if (!file) {
        return err_set_errno(reterr, errno, "open '%s'", path);
    }
    uint8_t *data = malloc(bytes_max + 1);
    ASSERT(data);
    size_t count = fread(data, 1, bytes_max + 1, file);
    int error = ferror(file) ? errno : 0;
    (void)fclose(file); /* Read-only, so errors do not matter. */
    *ret_text = (struct bytes){(uint8_t *)reader_keep(reader, (struct bytes){data, count}), count};
    free(data);
    return err_check_errno(reterr, error, "read '%s'", path);
}

/* -- The whole deployment -- */

static void note_problem(struct deployment_reader *reader, const struct pyr_error *error)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf message = strbuf_of(buffer, sizeof buffer);

    strbuf_put_printable(&message, bytes_of_text(error->message));
    config_problem_add(reader->problems, &message);
}

/* Read each item of @list, which may be NULL. A mistake in one item does not hide the next. */
static void read_list(struct deployment_reader *reader,
                      const struct json_node *list,
                      item_reader_fn *declare)
{
    struct pyr_error error;

    if (list && !json_is(list, JSON_ARRAY)) {
        (void)READER_REFUSE(reader, list, &error, "expected a list, [...]");
        note_problem(reader, &error);
        return;
    }
    JSON_FOREACH (item, list) {
        if (declare(reader, item, &error) != PYR_OK) {
            note_problem(reader, &error);
        }
    }
}

static enum pyr_err parse_text(struct deployment_reader *reader,
                               struct bytes text,
                               struct pyr_error *reterr)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf why = strbuf_of(buffer, sizeof buffer);
    struct config_position position;

    if (!config_parse_document(text, reader->document, &position, &why)) {
        return err_set(reterr, PYR_ERR_INVALID, "%s:%u:%u: %s", reader->file_name, position.line,
                       position.column, buffer);
    }
    reader->root = reader->document->root;
    return PYR_OK;
}

static enum pyr_err read_section(struct deployment_reader *reader, struct pyr_error *reterr)
{
    const char *own_file = reader->sources->config->node.deployment_file;
    struct bytes text = reader->sources->config_text;

    reader->file_name = reader->sources->config_name;
    if (text.count > 0) {
        TRY(parse_text(reader, text, reterr));
    }
    if (own_file[0]) {
        if (json_get(reader->root, CONFIG_DEPLOYMENT)) {
            return READER_REFUSE(reader, json_get(reader->root, CONFIG_DEPLOYMENT), reterr,
                                 "node.deployment_file is set too; use only one of them");
        }
        reader->file_name = own_file;
        TRY_WRAP(reader_file(reader, own_file, CONFIG_FILE_BYTES_MAX, &text, reterr), reterr,
                 "node.deployment_file");
        TRY(parse_text(reader, text, reterr));
        TRY(reader_check_object(reader, reader->root, CONFIG_DEPLOYMENT, reterr));
    }
    const struct json_node *section = json_get(reader->root, CONFIG_DEPLOYMENT);
    if (!section) {
        return PYR_OK;
    }
    TRY(reader_check_object(reader, section, "topics, tables, users, acls, schemas", reterr));
    read_list(reader, json_get(section, "topics"), declare_topic);
    read_list(reader, json_get(section, "tables"), declare_table);
    read_list(reader, json_get(section, "users"), declare_user);
    read_list(reader, json_get(section, "acls"), declare_acl);
    read_list(reader, json_get(section, "schemas"), declare_schema);
    return PYR_OK;
}

/* Return whether the first @bytes of @text are a cleanup policy, apart from white space. */
static bool is_policy_word(const char *text, size_t bytes)
{
    size_t blanks = MIN(strspn(text, WHITE_SPACE), bytes);
    struct bytes word = {(const uint8_t *)text + blanks, bytes - blanks};

    while (word.count > 0 && strchr(WHITE_SPACE, word.data[word.count - 1])) {
        word.count--;
    }
    return bytes_equal(word, bytes_of_text("compact")) ||
           bytes_equal(word, bytes_of_text("delete"));
}

/* Split the next item off *@rest, a list in the format of KAFKA_CREATE_TOPICS, like strsep. The
 * comma in a cleanup policy, as in a:1:1:compact,delete, does not end the item. */
static char *take_kafka_item(char **rest, const char *separators)
{
    char *item = *rest;
    size_t bytes = strcspn(item, separators);
    const char *colon = memrchr(item, ':', bytes);

    if (colon && item[bytes] == ',') {
        char *next = item + bytes + 1;
        bool has_policy = is_policy_word(colon + 1, (size_t)(item + bytes - (colon + 1)));
        if (has_policy && is_policy_word(next, strcspn(next, separators))) {
            *rest = next;
        }
    }
    (void)strsep(rest, separators);
    return item;
}

static void read_variable(struct deployment_reader *reader)
{
    const char *separator = reader->sources->separator;
    char *rest = reader_keep(reader, bytes_of_text(reader->sources->create_topics));
    struct pyr_error error;

    if (!separator || !separator[0]) {
        separator = ",";
    }
    while (rest) {
        char *item = take_kafka_item(&rest, separator);
        if (declare_kafka_topic(reader, item, &error) != PYR_OK) {
            note_problem(reader, &error);
        }
    }
}

enum pyr_err deployment_load(const struct deployment_sources *sources,
                             struct config_problems *problems,
                             struct deployment **ret_deployment,
                             struct pyr_error *reterr)
{
    struct io *io = nullptr;
    TRY(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX, .without_jobs = true}, &io,
                  reterr));
    struct deployment *deployment = calloc(1, sizeof *deployment);
    struct deployment_reader reader = {.sources = sources,
                                       .deployment = deployment,
                                       .problems = problems,
                                       .document = calloc(1, sizeof *reader.document)};
    struct pyr_error error;

    ASSERT(deployment && reader.document);
    deployment->region = (struct region){.io = io, .bytes_max = SIZE_MAX / 2};
    if (read_section(&reader, &error) != PYR_OK) {
        note_problem(&reader, &error);
    }
    if (sources->create_topics) {
        read_variable(&reader);
    }
    free(reader.document);

    const struct config_node *node = &sources->config->node;
    bool is_empty = !deployment->topics && !deployment->users && deployment->acls.count == 0 &&
                    !deployment->schemas;
    if (is_empty) {
        deployment_free(deployment);
        deployment = nullptr;
    } else if (node->auth_enabled && !node->admin_password_file[0]) {
        err_fill(&error, PYR_ERR_INVALID,
                 "a node applies its deployment as admin, so set auth.admin_password_file");
        note_problem(&reader, &error);
    }
    *ret_deployment = deployment;
    return PYR_OK;
}

void deployment_free(struct deployment *deployment)
{
    if (!deployment) {
        return;
    }
    for (const struct declared_user *user = deployment->users; user; user = user->next) {
        secret_erase(user->password, SECRET_BYTES_MAX);
    }
    region_clear(&deployment->region);
    io_destroy(deployment->region.io);
    free(deployment);
}
