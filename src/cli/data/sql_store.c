/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/data/sql_store.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum pyr_err sql_store_open(struct sql_store *store, const char *path, struct pyr_error *reterr)
{
    store->path = path;
    TRY(pyr_kv_list(path, &store->list, reterr));
    store->views = calloc(store->list->count + 1, sizeof(struct pyr_kv *));
    if (!store->views) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing the tables of '%s'", path);
    }
    return PYR_OK;
}

static bool is_word_character(char character)
{
    return isalnum((unsigned char)character) || character == '_';
}

/* Return whether @text has @name as a whole word. SQL ignores the case of names. */
static bool has_word(const char *text, const char *name)
{
    for (const char *at = strcasestr(text, name); at; at = strcasestr(at + 1, name)) {
        bool starts_word = at == text || !is_word_character(at[-1]);
        if (starts_word && !is_word_character(at[strlen(name)])) {
            return true;
        }
    }
    return false;
}

static enum pyr_err reload_table(struct sql_store *store,
                                 struct pyr_sql *sql,
                                 size_t index,
                                 struct pyr_error *reterr)
{
    const char *name = store->list->names[index];
    struct pyr_kv_options options = {0};
    struct pyr_kv *view = nullptr;

    options.is_ordered = true;
    /* Leave half of the machine's memory to the program that has the store open. */
    options.memory_bytes_max = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize() / 2;
    TRY(pyr_kv_open_read_only(store->path, name, &options, &view, reterr));

    enum pyr_err err = pyr_sql_add_table(sql, name, view, reterr);
    if (err != PYR_OK) {
        IGNORE_ERROR(pyr_kv_close(view, nullptr), "a view has no writes");
        return err;
    }
    IGNORE_ERROR(pyr_kv_close(store->views[index], nullptr), "a view has no writes");
    store->views[index] = view;
    return PYR_OK;
}

enum pyr_err sql_store_load(struct sql_store *store,
                            struct pyr_sql *sql,
                            const char *statement,
                            struct pyr_error *reterr)
{
    for (size_t index = 0; index < store->list->count; index++) {
        if (has_word(statement, store->list->names[index])) {
            TRY(reload_table(store, sql, index, reterr));
        }
    }
    return PYR_OK;
}

void sql_store_close(struct sql_store *store)
{
    for (size_t index = 0; store->views && index < store->list->count; index++) {
        IGNORE_ERROR(pyr_kv_close(store->views[index], nullptr), "a view has no writes");
    }
    free((void *)store->views);
    pyr_kv_list_free(store->list);
}
