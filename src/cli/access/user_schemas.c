/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/access/user_schemas.h"

#include <inttypes.h>
#include <stdlib.h>

#include "cli/data/schemas.h"
#include "io/grow.h"
#include "metadata/topics.h"
#include "schema/codec/keys.h"

/* A version or a setting. */
struct owned_key {
    char kind[sizeof "version"]; /* "version", "config" or "mode". */
    char subject[SUBJECT_BYTES_MAX + 1];
    int32_t version; /* 0 for a setting. */
    int64_t offset;  /* Where it was created in the table's log. */
};

struct owned_keys {
    struct owned_key *items;
    size_t count;
    size_t capacity;
};

/* -- Listing -- */

/* Parse @entry, whose key is "owner/KIND/SUBJECT", with a tab and a number for a version. */
static struct owned_key parse_owned_key(const struct pyr_kv_entry *entry)
{
    struct owned_key key = {.offset = entry->version};
    char text[REGISTRY_KEY_BYTES_MAX];
    char *rest = text + strlen(OWNER_KEY_PREFIX);

    (void)snprintf(text, sizeof text, "%.*s", (int)entry->key_bytes, (const char *)entry->key);
    (void)snprintf(key.kind, sizeof key.kind, "%s", strsep(&rest, "/"));
    (void)snprintf(key.subject, sizeof key.subject, "%s", rest ? strsep(&rest, "\t") : "");
    key.version = rest ? key_number(bytes_of_text(rest)) : 0;
    return key;
}

static enum pyr_err scan_owned_keys(struct io *io,
                                    struct pyr_kv_reader *reader,
                                    uint64_t account,
                                    struct owned_keys *keys,
                                    struct pyr_error *reterr)
{
    const struct pyr_kv_range range = {.prefix = {OWNER_KEY_PREFIX, strlen(OWNER_KEY_PREFIX)}};
    struct pyr_kv_entry entry;

    TRY(pyr_kv_scan(reader, &range, reterr));
    while (pyr_kv_next(reader, &entry)) {
        if (owner_charge_get((struct bytes){entry.value, entry.value_bytes}).account != account) {
            continue;
        }
        if (!IO_RESERVE(io, &keys->items, &keys->capacity, keys->count + 1)) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing a user's schemas");
        }
        keys->items[keys->count++] = parse_owned_key(&entry);
    }
    return pyr_kv_scan_error(reader, reterr);
}

static enum pyr_err read_owned_keys(struct cli_session *session,
                                    uint64_t account,
                                    struct owned_keys *keys,
                                    struct pyr_error *reterr)
{
    struct pyr_kv *kv = nullptr;
    struct pyr_kv_reader *reader = nullptr;
    enum pyr_err err = pyr_kv_connect(session->api, REGISTRY_TOPIC, nullptr, &kv, reterr);

    if (err == PYR_OK) {
        err = pyr_kv_reader_open(kv, &reader, reterr);
    }
    if (err == PYR_OK) {
        err = scan_owned_keys(session->io, reader, account, keys, reterr);
    }
    pyr_kv_reader_close(reader);
    IGNORE_ERROR(pyr_kv_close(kv, nullptr), "a served table buffers no writes");
    return err == PYR_ERR_NOT_FOUND || err == PYR_ERR_DENIED ? PYR_OK : err;
}

static enum pyr_err list_owned_key(struct user_state *state,
                                   const struct owned_key *key,
                                   const char *activity,
                                   struct pyr_error *reterr)
{
    char name[REGISTRY_KEY_BYTES_MAX];

    if (key->version > 0) {
        (void)snprintf(name, sizeof name, "%s (version %" PRId32 ")", key->subject, key->version);
    } else {
        (void)snprintf(name, sizeof name, "%s (%s)", key->subject, key->kind);
    }
    return user_state_add(state, OWNED_SCHEMA, bytes_of_text(name), activity, reterr);
}

/* -- Deleting -- */

/* A mode goes first, because it may forbid deletions. Then the newest goes, because it may refer to
 * older ones. */
static int compare_for_deletion(const void *left_key, const void *right_key)
{
    const struct owned_key *left = left_key;
    const struct owned_key *right = right_key;
    bool is_left_mode = strcmp(left->kind, "mode") == 0;
    bool is_right_mode = strcmp(right->kind, "mode") == 0;

    if (is_left_mode != is_right_mode) {
        return is_left_mode ? -1 : 1;
    }
    return (left->offset < right->offset) - (left->offset > right->offset);
}

static enum pyr_err delete_registry_path(struct remote *remote,
                                         struct remote_path path,
                                         struct pyr_error *reterr)
{
    enum pyr_err err = remote_call(remote, "DELETE", path.text, (struct bytes){0}, nullptr, reterr);

    region_clear(&remote->region);
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

/* PYR_ERR_INVALID: another schema refers to @key, or its subject is read-only. */
static enum pyr_err delete_owned_key(struct remote *remote,
                                     const struct owned_key *key,
                                     struct pyr_error *reterr)
{
    const struct bytes subject = bytes_of_text(key->subject);

    /* With the default context in front, a subject such as ".." is not taken for part of a path. */
    if (key->version == 0) {
        const char *before = strcmp(key->kind, "mode") == 0 ? "/mode/:.:" : "/config/:.:";
        return delete_registry_path(remote, remote_path(before, subject, "%s", ""), reterr);
    }
    const struct remote_path path =
        remote_path("/subjects/:.:", subject, "/versions/%" PRId32, key->version);
    TRY(delete_registry_path(remote, path, reterr));
    return delete_registry_path(
        remote, remote_path(path.text, (struct bytes){0}, "?permanent=true"), reterr);
}

static enum pyr_err delete_owned_keys(struct cli_session *session,
                                      const struct owned_keys *keys,
                                      struct user_state *state,
                                      struct pyr_error *reterr)
{
    struct cli_schemas schemas;

    qsort(keys->items, keys->count, sizeof *keys->items, compare_for_deletion);
    cli_schemas_open(&schemas, session, &(struct schema_options){.is_raw = true});
    enum pyr_err err = remote_of_cluster(&schemas.remote, session->api, reterr);
    for (size_t index = 0; err == PYR_OK && index < keys->count; index++) {
        const struct owned_key *key = &keys->items[index];
        err = delete_owned_key(&schemas.remote, key, reterr);
        if (err == PYR_OK) {
            err = list_owned_key(state, key, "deleted", reterr);
        } else if (err == PYR_ERR_INVALID) {
            err = list_owned_key(state, key, "kept: referenced or read-only", reterr);
        } else {
            err_wrap(reterr, "cannot delete from the subject '%.64s'", key->subject);
        }
    }
    cli_schemas_close(&schemas);
    return err;
}

enum pyr_err user_schemas_add(struct cli_session *session,
                              uint64_t account,
                              enum user_schemas_action action,
                              struct user_state *state,
                              struct pyr_error *reterr)
{
    const char *activity = action == USER_SCHEMAS_KEEP ? "kept" : "exists";
    struct owned_keys keys = {0};
    enum pyr_err err = read_owned_keys(session, account, &keys, reterr);

    if (err == PYR_OK && action == USER_SCHEMAS_DELETE && keys.count > 0) {
        err = delete_owned_keys(session, &keys, state, reterr);
    } else {
        for (size_t index = 0; err == PYR_OK && index < keys.count; index++) {
            err = list_owned_key(state, &keys.items[index], activity, reterr);
        }
    }
    io_free(session->io, keys.items);
    return err;
}
