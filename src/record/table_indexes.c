/* SPDX-License-Identifier: Apache-2.0 */
#include "record/table_indexes.h"

#include "base/parse.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-."

/* End @text at the first @separator, and return the rest, which is empty if there is none. */
static char *split_at(char *text, char separator)
{
    char *end = strchr(text, separator);
    if (!end) {
        return text + strlen(text);
    }
    *end = '\0';
    return end + 1;
}

static enum pyr_err parse_definition(char *name,
                                     struct pyr_kv_index *index,
                                     struct pyr_error *reterr)
{
    static const char *const kinds[] = {"text", "number", "bytes"};
    char *kind = split_at(name, ':');
    char *field = split_at(kind, ':');
    size_t choice = 0;
    int64_t first = 0;
    int64_t bytes = 0;

    if (name[0] == '\0' || name[strspn(name, NAME_CHARACTERS)] != '\0') {
        return err_set(reterr, PYR_ERR_INVALID,
                       "an index name must consist of letters, digits, '_', '-' and '.'");
    }
    TRY(parse_choice(kind, kinds, COUNT_OF(kinds), &choice, reterr));
    if (choice == PYR_KV_INDEX_BYTES) {
        const char *count = split_at(field, ':');
        TRY(parse_number(field, (struct parse_range){0, BATCH_BYTES_MAX}, &first, reterr));
        TRY(parse_number(count, (struct parse_range){1, KV_TEXT_BYTES_MAX}, &bytes, reterr));
    }
    *index = (struct pyr_kv_index){.name = name,
                                   .kind = (enum pyr_kv_index_kind)choice,
                                   .first = (size_t)first,
                                   .bytes = (size_t)bytes};
    if (choice != PYR_KV_INDEX_BYTES) {
        index->field = field[0] ? field : name;
    }
    return PYR_OK;
}

static bool has_index(const struct table_indexes *indexes, const char *name)
{
    for (size_t index = 0; index < indexes->count; index++) {
        if (strcmp(indexes->items[index].name, name) == 0) {
            return true;
        }
    }
    return false;
}

enum pyr_err table_indexes_parse(struct bytes text,
                                 struct table_indexes *indexes,
                                 struct pyr_error *reterr)
{
    *indexes = (struct table_indexes){0};
    if (text.count > 0 && text.count <= TABLE_INDEXES_BYTES_MAX) {
        memcpy(indexes->text, text.data, text.count);
    }
    if (strlen(indexes->text) != text.count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the index definitions exceed %d bytes or contain a NUL byte",
                       TABLE_INDEXES_BYTES_MAX);
    }
    for (char *rest = indexes->text; rest[0] != '\0'; indexes->count++) {
        char *name = rest + strspn(rest, " ");
        rest = split_at(name, ',');
        if (indexes->count == KV_FIELDS_MAX) {
            return err_set(reterr, PYR_ERR_INVALID, "a table has at most %d indexes",
                           KV_FIELDS_MAX);
        }
        TRY_WRAP(parse_definition(name, &indexes->items[indexes->count], reterr), reterr,
                 "index '%s' is not NAME:text[:FIELD], NAME:number[:FIELD] or "
                 "NAME:bytes:FIRST:COUNT",
                 name);
        if (has_index(indexes, name)) {
            return err_set(reterr, PYR_ERR_INVALID, "two indexes are named '%s'", name);
        }
    }
    return PYR_OK;
}
