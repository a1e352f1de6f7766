/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/options_file.h"

#include <errno.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "config/document.h"

struct options_reader {
    const struct args_command *command;
    const char *path;
    struct options_file *file;
    char text[CONFIG_FILE_BYTES_MAX + 1];
    struct config_document document;
};

static enum pyr_err parse_options_file(struct options_reader *reader, struct pyr_error *reterr)
{
    char data[PYR_ERROR_MESSAGE_MAX / 2];
    struct strbuf problem = strbuf_of(data, sizeof data);
    struct config_position position;

    FILE *file = fopen(reader->path, "re");
    if (!file) {
        err_fill_errno(reterr, errno, "--config: cannot open '%s'", reader->path);
        return err_recode(reterr, PYR_ERR_INVALID);
    }
    size_t bytes = fread(reader->text, 1, sizeof reader->text, file);
    (void)fclose(file);
    if (bytes > CONFIG_FILE_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "%s: the file has more than %d bytes", reader->path,
                       (int)CONFIG_FILE_BYTES_MAX);
    }
    if (!config_parse_document((struct bytes){(const uint8_t *)reader->text, bytes},
                               &reader->document, &position, &problem)) {
        return err_set(reterr, PYR_ERR_INVALID, "%s:%u:%u: %s", reader->path, position.line,
                       position.column, data);
    }
    if (reader->document.root->kind != JSON_OBJECT) {
        return err_set(reterr, PYR_ERR_INVALID, "%s: expected an object, {...}", reader->path);
    }
    return PYR_OK;
}

static enum pyr_err find_option_of_key(const struct args_command *command,
                                       struct bytes key,
                                       const struct args_option **ret_option,
                                       struct pyr_error *reterr)
{
    char name[64];

    (void)snprintf(name, sizeof name, "%.*s", TEXT_ARGS(key));
    for (char *at = strchr(name, '_'); at; at = strchr(at, '_')) {
        *at = '-';
    }
    for (size_t index = 0; index < command->option_count; index++) {
        if (strcmp(command->options[index].name, name) == 0 && strcmp(name, "config") != 0) {
            *ret_option = &command->options[index];
            return PYR_OK;
        }
    }
    err_fill(reterr, PYR_ERR_INVALID, "unknown key '%.*s'; the keys are the options in %s --help",
             (int)MIN(key.count, sizeof name), (const char *)key.data, command->words);
    return PYR_ERR_INVALID;
}

/* Add the word for @option with the JSON @value. */
static enum pyr_err add_option_word(struct options_reader *reader,
                                    const struct args_option *option,
                                    const struct json_node *value,
                                    struct pyr_error *reterr)
{
    struct options_file *file = reader->file;
    char **word = &file->words[file->word_count];
    const char *text = (const char *)value->text.data;
    int text_bytes = (int)value->text.count;
    int bytes = 0;

    if (file->word_count == OPTIONS_FILE_WORDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "the file has more than %d values",
                       OPTIONS_FILE_WORDS_MAX);
    }
    if (option->kind == ARGS_FLAG && value->kind != JSON_TRUE && value->kind != JSON_FALSE) {
        return err_set(reterr, PYR_ERR_INVALID, "--%s: expected true or false", option->name);
    }
    if (value->kind == JSON_FALSE && option->kind == ARGS_FLAG) {
        return PYR_OK;
    }
    if (option->kind == ARGS_FLAG) {
        bytes = asprintf(word, "--%s", option->name);
    } else if (value->kind == JSON_NUMBER) {
        bytes = asprintf(word, "--%s=%.*s", option->name, text_bytes, text);
    } else if (value->kind == JSON_STRING) {
        const char *last_slash = strrchr(reader->path, '/');
        bool is_absolute = text_bytes > 0 && text[0] == '/';
        bool is_relative = strcmp(option->value, "FILE") == 0 && !is_absolute;
        int dir_bytes = is_relative && last_slash ? (int)(last_slash + 1 - reader->path) : 0;
        bytes = asprintf(word, "--%s=%.*s%.*s", option->name, dir_bytes, reader->path, text_bytes,
                         text);
    } else {
        return err_set(reterr, PYR_ERR_INVALID, "--%s: expected %s", option->name,
                       option->kind == ARGS_LIST ? "a list of strings" : "a string");
    }
    ASSERT(bytes > 0);
    file->word_count++;
    return PYR_OK;
}

/* Parse the word that was added last on its own, so that an error can name its place. */
static enum pyr_err check_last_word(const struct options_reader *reader, struct pyr_error *reterr)
{
    const struct options_file *file = reader->file;
    struct args_found found;

    if (file->word_count == 0) {
        return PYR_OK;
    }
    const char *const words[] = {file->words[file->word_count - 1], nullptr};
    void *values = calloc(1, reader->command->values_bytes);
    ASSERT(values);
    enum pyr_err err = args_parse(reader->command, 1, words, values, &found, reterr);
    free(values);
    return err;
}

static enum pyr_err add_member_words(struct options_reader *reader,
                                     const struct json_node *member,
                                     struct pyr_error *reterr)
{
    const struct args_option *option = nullptr;

    TRY(find_option_of_key(reader->command, member->name, &option, reterr));
    if (option->kind != ARGS_LIST || member->kind != JSON_ARRAY) {
        TRY(add_option_word(reader, option, member, reterr));
        return check_last_word(reader, reterr);
    }
    JSON_FOREACH (item, member) {
        TRY(add_option_word(reader, option, item, reterr));
        TRY(check_last_word(reader, reterr));
    }
    return PYR_OK;
}

static enum pyr_err read_option_words(struct options_reader *reader, struct pyr_error *reterr)
{
    TRY(parse_options_file(reader, reterr));
    JSON_FOREACH (member, reader->document.root) {
        const struct config_position key = config_token_of(member)->key;
        TRY_WRAP(add_member_words(reader, member, reterr), reterr, "%s:%u:%u", reader->path,
                 key.line, key.column);
    }
    return PYR_OK;
}

static enum pyr_err parse_with_words(struct cli_session *session,
                                     const struct options_file *file,
                                     struct pyr_error *reterr)
{
    const struct args_command *command = session->command;
    size_t count = file->word_count;
    size_t given_count = 0;
    ASSERT(!command->initial_values);

    while (session->argv[given_count]) {
        given_count++;
    }
    const char **words = calloc(count + given_count + 1, sizeof(void *));
    ASSERT(words);
    memcpy(words, file->words, count * sizeof(void *));
    memcpy(words + count, session->argv, given_count * sizeof(void *));
    memset(session->options, 0, command->values_bytes);
    enum pyr_err err = args_parse(command, (int)(count + given_count), words, session->options,
                                  &session->args, reterr);
    free(words);
    cli_apply_common(session);
    return err;
}

enum pyr_err options_file_apply(struct cli_session *session,
                                const char *path,
                                struct options_file *file,
                                struct pyr_error *reterr)
{
    struct options_reader *reader = calloc(1, sizeof *reader);
    ASSERT(reader);

    reader->command = session->command;
    reader->path = path;
    reader->file = file;
    enum pyr_err err = read_option_words(reader, reterr);
    free(reader);
    TRY(err);
    return parse_with_words(session, file, reterr);
}

void options_file_free(struct options_file *file)
{
    for (size_t index = 0; index < file->word_count; index++) {
        free(file->words[index]);
    }
}
