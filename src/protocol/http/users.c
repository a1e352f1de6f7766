/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/users.h"

#include "admin/users.h"
#include "base/json.h"
#include "client/api.h"
#include "protocol/http/body.h"

static enum pyr_err get_entries(struct http_request *request, struct pyr_error *reterr)
{
    struct client_call call;
    struct access_table table;
    enum pyr_err err = users_read(request->client->client, &call, &table, reterr);
    if (err == PYR_OK) {
        struct json json = json_start(request->out);
        if (strstr(request->path, "/acls")) {
            acls_list(request->out, &json, table);
        } else {
            users_put_json(&json, table);
        }
        json_finish(&json);
    }
    client_call_release(request->client->client, &call);
    return err;
}

static enum pyr_err put_password(struct http_request *request, struct pyr_error *reterr)
{
    const char *password = body_take_text(request->state, "password", reterr);
    TRY(body_finish(request->state, reterr));
    (void)fputs("{}\n", request->out);
    return users_set_password(request->client->client, request->args[0], password, reterr);
}

static enum pyr_err create_token(struct http_request *request, struct pyr_error *reterr)
{
    char token[SECRET_BYTES_MAX] = "";
    const char *name = body_take_text(request->state, "name", reterr);
    TRY(body_finish(request->state, reterr));
    enum pyr_err err =
        users_create_token(request->client->client, request->args[0], name, token, reterr);
    json_print_one(request->out, "token", token);
    secret_erase(token, sizeof token);
    request->status = 201;
    return err;
}

/* Delete the user in the path, or only its token. */
static enum pyr_err delete_user(struct http_request *request, struct pyr_error *reterr)
{
    (void)fputs("{}\n", request->out);
    return users_delete(request->client->client, request->args[0], request->args[1], reterr);
}

static enum pyr_err alter_quotas(struct http_request *request, struct pyr_error *reterr)
{
    struct wire_access entries[QUOTA_NATIVE_COUNT];
    uint32_t count = 0;
    for (size_t type = 0; type < QUOTA_NATIVE_COUNT; type++) {
        int64_t rate =
            body_take_int(request->state, quota_infos[type].json_name, BODY_NATURAL, reterr);
        entries[count] = (struct wire_access){.is_deletion = rate == 0,
                                              .user = bytes_of_text(request->args[0]),
                                              .kind = ACCESS_QUOTA,
                                              .type = (uint8_t)type,
                                              .number = (uint64_t)rate};
        if (rate >= 0) {
            count++;
        }
    }
    TRY(body_finish(request->state, reterr));
    (void)fputs("{}\n", request->out);
    return client_access_alter(request->client->client, entries, count, reterr);
}

static struct bytes take_or(cJSON *body,
                            const char *name,
                            const char *fallback,
                            struct pyr_error *error)
{
    const char *text = cJSON_GetStringValue(body_take(body, name, cJSON_String, error));
    return bytes_of_text(text ? text : fallback);
}

/* Read the ACL in @body. If a required field is absent, access_check rejects the result. */
static struct wire_access take_acl(cJSON *body, struct pyr_error *error)
{
    static const char *const permissions[] = {"allow", "deny"};
    static const char *const patterns[] = {"literal", "prefix"};
    static const char *const resources[] = {"topic", "group", "cluster", "transactional-id",
                                            "subject"};
    struct wire_access acl = {.kind = ACCESS_ACL, .user = take_or(body, "user", "", error)};
    acl.permission =
        body_take_choice(body, "permission", permissions, 2, error) == 1 ? ACL_DENY : ACL_ALLOW;
    acl.pattern =
        body_take_choice(body, "pattern", patterns, 2, error) == 1 ? ACL_PREFIXED : ACL_LITERAL;
    acl.operation =
        (uint8_t)(ACL_ALL + body_take_choice(body, "operation", acl_operation_names + ACL_ALL,
                                             ACL_OPERATION_END - ACL_ALL, error));
    int64_t resource = body_take_choice(body, "resource", resources, COUNT_OF(resources), error);
    acl.type =
        (uint8_t)(ACL_TOPIC + resource > ACL_TRANSACTIONAL_ID ? ACL_SUBJECT : ACL_TOPIC + resource);
    acl.name = take_or(body, "name", acl.type == ACL_CLUSTER ? ACCESS_CLUSTER_NAME : "", error);
    acl.host = take_or(body, "host", ACCESS_ANY, error);
    return acl;
}

static enum pyr_err create_acl(struct http_request *request, struct pyr_error *reterr)
{
    const struct wire_access acl = take_acl(request->state, reterr);
    TRY(body_finish(request->state, reterr));
    TRY(access_check_native(&acl, reterr));
    (void)fputs("{}\n", request->out);
    request->status = 201;
    return client_access_alter(request->client->client, &acl, 1, reterr);
}

static bool has_acl(struct access_table table, const struct wire_access *acl)
{
    struct access_table own = access_of_user(table, acl->user);
    bool is_found = false;
    for (uint32_t index = 0; index < own.count; index++) {
        const struct wire_access *row = &own.entries[index];
        is_found |= row->kind == ACCESS_ACL && row->type == acl->type &&
                    row->pattern == acl->pattern && row->operation == acl->operation &&
                    row->permission == acl->permission && bytes_equal(row->name, acl->name) &&
                    bytes_equal(row->host, acl->host);
    }
    return is_found;
}

/* After a typo, the caller must not believe that it has revoked a permission. */
static enum pyr_err delete_acl(struct http_request *request, struct pyr_error *reterr)
{
    struct client *client = request->client->client;
    struct client_call call = {.target = CLIENT_ANY};
    struct access_table table;
    struct wire_access acl = take_acl(request->state, reterr);
    TRY(body_finish(request->state, reterr));
    enum pyr_err err = users_read(client, &call, &table, reterr);
    if (err == PYR_OK && !has_acl(table, &acl)) {
        err =
            err_set(reterr, PYR_ERR_NOT_FOUND, "no ACL has exactly these fields; see /api/v1/acls");
    }
    client_call_release(client, &call);
    acl.is_deletion = true;
    (void)fputs("{}\n", request->out);
    TRY(err);
    return client_access_alter(client, &acl, 1, reterr);
}

/* test/cluster/test_http_api.py checks that this table and openapi.json agree. */
const struct http_route http_user_routes[] = {
    {"GET", "/api/v1/users", HTTP_JSON, get_entries, HTTP_ROUTE_NORMAL},
    {"DELETE", "/api/v1/users/{user}", HTTP_JSON, delete_user, HTTP_ROUTE_NORMAL},
    {"PUT", "/api/v1/users/{user}/password", HTTP_JSON, put_password, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/users/{user}/tokens", HTTP_JSON, create_token, HTTP_ROUTE_NORMAL},
    {"DELETE", "/api/v1/users/{user}/tokens/{token}", HTTP_JSON, delete_user, HTTP_ROUTE_NORMAL},
    {"PATCH", "/api/v1/users/{user}/quotas", HTTP_JSON, alter_quotas, HTTP_ROUTE_NORMAL},
    {"GET", "/api/v1/acls", HTTP_JSON, get_entries, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/acls", HTTP_JSON, create_acl, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/acls/delete", HTTP_JSON, delete_acl, HTTP_ROUTE_NORMAL},
    {.pattern = nullptr},
};
