/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/users.h"

#include <stdlib.h>
#include <string.h>

#include "admin/listing.h"

enum pyr_err users_read(struct client *client,
                        struct client_call *ret_call,
                        struct access_table *ret_table,
                        struct pyr_error *reterr)
{
    const struct wire_access_response *response = &ret_call->response.as.access_response;
    *ret_table = (struct access_table){0};
    TRY(client_access_list(client, (struct wire_access_list){0}, ret_call, reterr));
    for (uint32_t index = 0; index < response->row_count; index++) {
        struct wire_access entry = response->rows[index];
        /* The response has no secrets. Mark the entry as a deletion, so that access_check()
         * validates only the fields that identify it. */
        entry.is_deletion = true;
        TRY(access_check(&entry, reterr));
    }
    *ret_table = (struct access_table){response->rows, response->row_count};
    return PYR_OK;
}

static bool is_credential(const struct wire_access *entry,
                          enum credential_type type,
                          const char *name)
{
    return entry->kind == ACCESS_CREDENTIAL && entry->type == type &&
           bytes_equal(entry->name, bytes_of_text(name));
}

bool users_have_credential(struct access_table table,
                           const char *user,
                           enum credential_type type,
                           const char *name)
{
    table = access_of_user(table, bytes_of_text(user));
    bool is_found = false;
    for (uint32_t index = 0; index < table.count && !is_found; index++) {
        is_found = is_credential(&table.entries[index], type, name);
    }
    return is_found;
}

enum pyr_err users_set_password(struct client *client,
                                const char *user,
                                const char *password,
                                struct pyr_error *reterr)
{
    struct credential credentials[2];
    struct wire_access entries[2];
    if (password[0] == '\0' || strlen(password) > SECRET_BYTES_MAX - 2) {
        return err_set(reterr, PYR_ERR_INVALID, "a password must be 1 to %d bytes long",
                       SECRET_BYTES_MAX - 2);
    }
    for (size_t index = 0; index < 2; index++) {
        if (!credential_from_password(index == 0 ? CREDENTIAL_SHA_256 : CREDENTIAL_SHA_512,
                                      bytes_of_text(password), &credentials[index])) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "OpenSSL failed to hash the password");
        }
        entries[index] = credential_entry(&credentials[index], bytes_of_text(user));
    }
    return client_access_alter(client, entries, 2, reterr);
}

enum pyr_err users_create_token(struct client *client,
                                const char *user,
                                const char *name,
                                char ret_token[SECRET_BYTES_MAX],
                                struct pyr_error *reterr)
{
    struct strbuf token = strbuf_of(ret_token, SECRET_BYTES_MAX);
    struct credential credential;
    if (!secret_generate("pyr_", &token) ||
        !credential_from_token(bytes_of_text(ret_token), &credential)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "OpenSSL failed to generate a token");
    }
    struct wire_access entry = credential_entry(&credential, bytes_of_text(user));
    entry.name = bytes_of_text(name);

    struct client_call call;
    struct access_table table;
    enum pyr_err err = users_read(client, &call, &table, reterr);
    if (users_have_credential(table, user, CREDENTIAL_TOKEN, name)) {
        err = err_set(reterr, PYR_ERR_EXISTS, "user '%s' already has a token '%s'", user, name);
    }
    client_call_release(client, &call);
    TRY(err);
    return client_access_alter(client, &entry, 1, reterr);
}

enum pyr_err users_delete(struct client *client,
                          const char *user,
                          const char *token_name,
                          struct pyr_error *reterr)
{
    struct client_call call;
    struct access_table table;
    enum pyr_err err = users_read(client, &call, &table, reterr);
    table = access_of_user(table, bytes_of_text(user));
    struct wire_access *deletions = calloc((size_t)table.count + 1, sizeof *deletions);
    uint32_t count = 0;
    for (uint32_t index = 0; deletions && index < table.count; index++) {
        if (!token_name || is_credential(&table.entries[index], CREDENTIAL_TOKEN, token_name)) {
            deletions[count] = table.entries[index];
            deletions[count++].is_deletion = true;
        }
    }
    if (err != PYR_OK) {
        goto done;
    }
    if (!deletions) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory deleting user '%s'", user);
    } else if (count > 0) {
        err = client_access_alter(client, deletions, count, reterr);
    } else if (token_name) {
        err = err_set(reterr, PYR_ERR_NOT_FOUND, "user '%s' has no token '%s'", user, token_name);
    } else {
        err = err_set(reterr, PYR_ERR_NOT_FOUND, "user '%s' not found", user);
    }
done:
    free(deletions);
    client_call_release(client, &call);
    return err;
}

/* -- JSON -- */

static void put_credentials(struct json *json, struct access_table user, bool wants_tokens)
{
    json_begin_array(json, wants_tokens ? "tokens" : "mechanisms");
    for (const struct wire_access *at = user.entries; at < user.entries + user.count; at++) {
        if (at->kind == ACCESS_CREDENTIAL && (at->type == CREDENTIAL_TOKEN) == wants_tokens) {
            json_put_string(json, nullptr,
                            wants_tokens ? at->name : bytes_of_text(credential_names[at->type]));
        }
    }
    json_end(json);
}

static void put_quota(struct json *json, const struct wire_access *quota)
{
    const struct quota_info *info = &quota_infos[quota->type];
    char text[32];

    if (info->scale == 1) {
        json_put_uint(json, info->json_name, quota->number);
    } else {
        (void)snprintf(text, sizeof text, "%.15g", access_quota_value(quota));
        json_put_raw(json, info->json_name, text);
    }
}

static void put_user(struct json *json, struct access_table user)
{
    uint32_t acl_count = 0;
    json_begin_object(json, nullptr);
    json_put_string(json, "name", user.entries->user);
    put_credentials(json, user, false);
    put_credentials(json, user, true);
    json_begin_object(json, "quotas");
    for (const struct wire_access *at = user.entries; at < user.entries + user.count; at++) {
        if (at->kind == ACCESS_ACL) {
            acl_count++;
        }
        if (at->kind == ACCESS_QUOTA && !access_is_client_quota(at)) {
            put_quota(json, at);
        }
    }
    json_end(json);
    json_put_uint(json, "acl_count", acl_count);
    json_end(json);
}

void users_put_json(struct json *json, struct access_table table)
{
    json_begin_array(json, "users");
    for (uint32_t index = 0; index < table.count; index++) {
        struct access_table user = access_of_user(table, table.entries[index].user);
        if (user.entries == &table.entries[index] && table.entries[index].user.count > 0) {
            put_user(json, user);
        }
    }
    json_end(json);
    json_begin_array(json, "client_quotas");
    for (uint32_t index = 0; index < table.count; index++) {
        const struct wire_access *quota = &table.entries[index];
        if (quota->kind == ACCESS_QUOTA && quota->name.count > 0) {
            json_begin_object(json, nullptr);
            json_put_string(json, "user", quota->user);
            json_put_string(json, access_is_client_quota(quota) ? "client_id" : "address",
                            quota->name);
            put_quota(json, quota);
            json_end(json);
        }
    }
    json_end(json);
}

void acls_list(FILE *out, struct json *json, struct access_table table)
{
    static const struct listing_column columns[] = {
        {"user", "USER", -20, CELL_BINARY},         {"permission", "PERMISSION", -10, CELL_TEXT},
        {"operation", "OPERATION", -16, CELL_TEXT}, {"resource", "RESOURCE", -8, CELL_TEXT},
        {"pattern", "PATTERN", -7, CELL_TEXT},      {"name", "NAME", -24, CELL_BINARY},
        {"host", "HOST", 0, CELL_BINARY},           {0},
    };
    const struct listing listing = listing_begin(out, json, "acls", columns);
    for (uint32_t index = 0; index < table.count; index++) {
        const struct wire_access *acl = &table.entries[index];
        if (acl->kind != ACCESS_ACL) {
            continue;
        }
        LISTING_ROW(&listing, {.bytes = acl->user},
                    {.text = acl->permission == ACL_ALLOW ? "allow" : "deny"},
                    {.text = acl_operation_names[acl->operation]},
                    {.text = acl_resource_names[acl->type]},
                    {.text = acl->pattern == ACL_LITERAL ? "literal" : "prefix"},
                    {.bytes = acl->name}, {.bytes = acl->host});
    }
    listing_end(&listing);
}
