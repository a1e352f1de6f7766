/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/users.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/json.h"

enum pyr_err users_read(struct client *client,
                        struct client_call *ret_call,
                        struct access_table *ret_table,
                        struct pyr_error *reterr)
{
    const struct wire_access_response *response = &ret_call->response.as.access_response;
    enum pyr_err err = client_access_list(client, (struct wire_access_list){0}, ret_call, reterr);
    *ret_table = (struct access_table){response->rows, err ? 0 : response->row_count};
    for (uint32_t index = 0; index < ret_table->count && err == PYR_OK; index++) {
        struct wire_access entry = ret_table->entries[index];
        entry.is_deletion = true; /* Check only the fields that identify it. */
        err = access_check(&entry, reterr);
    }
    ret_table->count = err ? 0 : ret_table->count;
    return err;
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
    return err ? err : client_access_alter(client, &entry, 1, reterr);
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
    if (err == PYR_OK && !deletions) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory deleting user '%s'", user);
    } else if (err == PYR_OK && count == 0) {
        err = token_name ? err_set(reterr, PYR_ERR_NOT_FOUND, "user '%s' has no token '%s'", user,
                                   token_name)
                         : err_set(reterr, PYR_ERR_NOT_FOUND, "user '%s' not found", user);
    }
    err = err ? err : client_access_alter(client, deletions, count, reterr);
    free(deletions);
    client_call_release(client, &call);
    return err;
}

/* -- JSON -- */

static void put_credentials(FILE *out, struct access_table user, bool wants_tokens)
{
    const char *comma = "";
    (void)fprintf(out, ",\"%s\":[", wants_tokens ? "tokens" : "mechanisms");
    for (const struct wire_access *at = user.entries; at < user.entries + user.count; at++) {
        if (at->kind == ACCESS_CREDENTIAL && (at->type == CREDENTIAL_TOKEN) == wants_tokens) {
            (void)fputs(comma, out);
            json_string_to(out,
                           wants_tokens ? at->name : bytes_of_text(credential_names[at->type]));
            comma = ",";
        }
    }
    (void)fputc(']', out);
}

static void put_user(FILE *out, struct access_table user)
{
    static const char *const keys[QUOTA_TYPE_COUNT] = {"produce_bytes", "fetch_bytes", "requests"};
    const char *comma = "";
    uint32_t acl_count = 0;
    json_string_to(out, user.entries->user);
    put_credentials(out, user, false);
    put_credentials(out, user, true);
    (void)fputs(",\"quotas\":{", out);
    for (const struct wire_access *at = user.entries; at < user.entries + user.count; at++) {
        acl_count += at->kind == ACCESS_ACL;
        if (at->kind == ACCESS_QUOTA) {
            (void)fprintf(out, "%s\"%s\":%" PRIu64, comma, keys[at->type], at->number);
            comma = ",";
        }
    }
    (void)fprintf(out, "},\"acl_count\":%" PRIu32 "}", acl_count);
}

void users_put_json(FILE *out, struct access_table table)
{
    (void)fputs("{\"users\":[", out);
    for (uint32_t index = 0; index < table.count; index++) {
        struct access_table user = access_of_user(table, table.entries[index].user);
        if (user.entries == &table.entries[index]) {
            (void)fputs(index > 0 ? ",{\"name\":" : "{\"name\":", out);
            put_user(out, user);
        }
    }
    (void)fputs("]}\n", out);
}

void acls_put_json(FILE *out, struct access_table table)
{
    const char *comma = "";
    (void)fputs("{\"acls\":[", out);
    for (uint32_t index = 0; index < table.count; index++) {
        const struct wire_access *acl = &table.entries[index];
        if (acl->kind == ACCESS_ACL) {
            (void)fprintf(out, "%s{", comma);
            json_bytes_field(out, false, "user", acl->user);
            json_field_to(out, true, "permission", acl->permission == ACL_ALLOW ? "allow" : "deny");
            json_field_to(out, true, "operation", acl_operation_names[acl->operation]);
            json_field_to(out, true, "resource", acl_resource_names[acl->type]);
            json_bytes_field(out, true, "name", acl->name);
            json_field_to(out, true, "pattern", acl->pattern == ACL_LITERAL ? "literal" : "prefix");
            json_bytes_field(out, true, "host", acl->host);
            (void)fputc('}', out);
            comma = ",";
        }
    }
    (void)fputs("]}\n", out);
}
