/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AWS credentials, and the conventions that S3 shares with the services that issue them.
 *
 * Credentials are loaded again at a fixed interval, which also picks up a changed file. An instance
 * role offers new ones at least five minutes before the old ones expire, and those of a web
 * identity last an hour. Messages quote only the error code of a response, because the rest may
 * repeat a key id or a token.
 */
#include <cjson/cJSON.h>
#include <ctype.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/by_path.h"
#include "objstore/internal.h"

enum { RELOAD_S = 120, STS_TIMEOUT_MS = 5000, METADATA_TIMEOUT_MS = 2000 };

/* The memory for one attempt to load credentials. */
struct loader {
    struct store_client *client;
    struct aws_keys keys;
    char url[PATH_BYTES_MAX];
    char request[2 * AWS_TOKEN_BYTES]; /* A header or a form. */
    char response[2 * AWS_TOKEN_BYTES];
};

const char *aws_variable(const char *name, const char *fallback)
{
    const char *value = getenv(name);
    return value && value[0] ? value : fallback;
}

/* Copy the first word of @text, so that no line break can get into a header. */
static bool copy_word(char *ret_word, size_t bytes_max, const char *text)
{
    struct strbuf word = strbuf_of(ret_word, bytes_max);
    if (text) {
        strbuf_format(&word, "%.*s", (int)strcspn(text, " \t\r\n"), text);
    }
    return word.count > 0;
}

/* Return the start of the value of @name under the line @heading of the INI file @text, or NULL. */
static const char *find_setting(const char *text, const char *heading, const char *name)
{
    bool is_inside = false;
    for (const char *line = text; *line; line += strcspn(line, "\n")) {
        line += strspn(line, " \t\r\n");
        if (*line == '[') {
            is_inside = strncmp(line, heading, strlen(heading)) == 0;
        } else if (is_inside && strncmp(line, name, strlen(name)) == 0 &&
                   strcspn(line, " \t=") == strlen(name)) {
            return line + strlen(name) + strspn(line + strlen(name), " \t=");
        }
    }
    return nullptr;
}

bool aws_profile_get(struct io *io, const char *name, char *ret_value, size_t bytes_max)
{
    static const char *const files[][3] = {{"AWS_SHARED_CREDENTIALS_FILE", "credentials", ""},
                                           {"AWS_CONFIG_FILE", "config", "profile "}};
    const char *profile = aws_variable("AWS_PROFILE", "default");
    bool is_found = false;
    for (size_t index = 0; !is_found && index < COUNT_OF(files); index++) {
        char path[PATH_BYTES_MAX];
        char heading[AWS_NAME_BYTES];
        struct bytes_mut file = {0};
        (void)snprintf(path, sizeof path, "%s/.aws/%s", aws_variable("HOME", ""), files[index][1]);
        (void)snprintf(heading, sizeof heading, "[%s%s]",
                       strcmp(profile, "default") == 0 ? "" : files[index][2], profile);
        is_found = io_path_load(io, aws_variable(files[index][0], path), MIB, &file) == 0 &&
                   copy_word(ret_value, bytes_max, find_setting((char *)file.data, heading, name));
        io_free(io, file.data);
    }
    return is_found;
}

const char *aws_xml_get(const char *xml, const char *tag, char *ret_text, size_t bytes_max)
{
    /* Each is a character, followed by its entity. */
    static const char *const entities[] = {"&&amp;",  "<&lt;",   ">&gt;", "\"&quot;",
                                           "\"&#34;", "'&apos;", "'&#39;"};
    struct strbuf text = strbuf_of(ret_text, bytes_max);
    const char *at = strstr(xml, tag);
    for (at = at ? at + strlen(tag) : nullptr; at && *at && *at != '<';) {
        const char *from = at;
        for (size_t index = 0; *at == '&' && index < COUNT_OF(entities); index++) {
            const char *entity = entities[index] + 1;
            from = strncmp(at, entity, strlen(entity)) == 0 ? entities[index] : from;
        }
        strbuf_put_bytes(&text, (struct bytes){(const uint8_t *)from, 1});
        at += from == at ? 1 : strlen(from + 1);
    }
    if (text.is_truncated) {
        strbuf_clear(&text);
    }
    return at;
}

static bool is_canceled(void *ctx)
{
    return ((const struct store_client *)ctx)->is_canceled;
}

struct aws_error_code aws_error_code_of(const struct http_call *call)
{
    struct aws_error_code code = {0};
    size_t count = 0;

    (void)aws_xml_get(call->error_body, "<Code>", code.text, sizeof code.text);
    while (isalnum((uint8_t)code.text[count])) {
        count++;
    }
    code.text[count] = '\0';
    return code;
}

enum pyr_err aws_call(struct store_client *client, struct http_call *call, struct pyr_error *reterr)
{
    call->ca_file = aws_variable("AWS_CA_BUNDLE", "");
    call->is_canceled = is_canceled;
    call->ctx = client;
    TRY(http_call(call, reterr));
    if (call->status / 100 == 2) {
        return PYR_OK;
    }
    const struct aws_error_code code = aws_error_code_of(call);
    return err_set(reterr, PYR_ERR_IO, "HTTP %u%s%s", call->status, code.text[0] ? " " : "",
                   code.text);
}

/* Send @call to @base and @path. The body of the response becomes a string in @loader. */
static enum pyr_err fetch(struct loader *loader,
                          struct http_call *call,
                          const char *base,
                          const char *path,
                          struct pyr_error *reterr)
{
    struct strbuf url = strbuf_of(loader->url, sizeof loader->url);
    size_t count = strlen(base);
    strbuf_format(&url, "%.*s%s", (int)count - (base[count - 1] == '/' && *path == '/'), base,
                  path);
    call->url = url.data;
    call->buffer = (struct bytes_mut){(uint8_t *)loader->response, sizeof loader->response - 1};
    TRY(aws_call(loader->client, call, reterr));
    loader->response[call->buffer_count] = '\0';
    return PYR_OK;
}

/* Read the first line of the file @path into the response buffer. */
static enum pyr_err read_token(struct loader *loader, const char *path, struct pyr_error *reterr)
{
    size_t count = 0;
    const struct bytes_mut buffer = {(uint8_t *)loader->response, sizeof loader->response - 1};
    int error = io_path_read(loader->client->io, path, buffer, 0, &count);
    loader->response[strcspn(loader->response, "\r\n")] = '\0';
    return err_check_errno(reterr, error, "read '%s'", path);
}

static void set_keys(struct aws_keys *keys, const char *id, const char *secret, const char *token)
{
    (void)copy_word(keys->id, sizeof keys->id, id);
    (void)copy_word(keys->secret, sizeof keys->secret, secret);
    (void)copy_word(keys->token, sizeof keys->token, token);
}

/* Get the keys of a role as JSON, with the header that is in the request buffer. */
static enum pyr_err fetch_role(struct loader *loader,
                               const char *base,
                               const char *path,
                               struct pyr_error *reterr)
{
    struct http_call call = {.headers = {loader->request}, .timeout_ms = METADATA_TIMEOUT_MS};
    TRY(fetch(loader, &call, base, path, reterr));
    cJSON *root = cJSON_Parse(loader->response);
    set_keys(&loader->keys, cJSON_GetStringValue(cJSON_GetObjectItem(root, "AccessKeyId")),
             cJSON_GetStringValue(cJSON_GetObjectItem(root, "SecretAccessKey")),
             cJSON_GetStringValue(cJSON_GetObjectItem(root, "Token")));
    cJSON_Delete(root);
    return PYR_OK;
}

/* Copy the first word after @tag in @xml. The value goes into HTTP headers, where a line break
 * would inject another header. */
static void copy_xml_word(const char *xml, const char *tag, char *ret_word, size_t bytes_max)
{
    (void)aws_xml_get(xml, tag, ret_word, bytes_max);
    ret_word[strcspn(ret_word, " \t\r\n")] = '\0';
}

static enum pyr_err load_web_identity(struct loader *loader, struct pyr_error *reterr)
{
    char sts[2 * AWS_NAME_BYTES];
    struct aws_keys *keys = &loader->keys;
    struct strbuf form = strbuf_of(loader->request, sizeof loader->request);
    TRY(read_token(loader, aws_variable("AWS_WEB_IDENTITY_TOKEN_FILE", ""), reterr));
    strbuf_put(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    sigv4_put_encoded(&form, aws_variable("AWS_ROLE_ARN", ""), "");
    strbuf_put(&form, "&RoleSessionName=");
    sigv4_put_encoded(&form, aws_variable("AWS_ROLE_SESSION_NAME", "pyralog"), "");
    strbuf_put(&form, "&WebIdentityToken=");
    sigv4_put_encoded(&form, loader->response, "");
    (void)snprintf(sts, sizeof sts, "https://sts.%s.amazonaws.com", loader->client->region);
    struct http_call call = {.content_type = "application/x-www-form-urlencoded",
                             .body = bytes_of_text(form.data),
                             .timeout_ms = STS_TIMEOUT_MS};
    TRY(fetch(loader, &call, aws_variable("AWS_ENDPOINT_URL_STS", sts), "/", reterr));
    copy_xml_word(loader->response, "<AccessKeyId>", keys->id, sizeof keys->id);
    copy_xml_word(loader->response, "<SecretAccessKey>", keys->secret, sizeof keys->secret);
    copy_xml_word(loader->response, "<SessionToken>", keys->token, sizeof keys->token);
    return PYR_OK;
}

static enum pyr_err load_container(struct loader *loader,
                                   const char *base,
                                   const char *path,
                                   struct pyr_error *reterr)
{
    const char *file = aws_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", nullptr);
    struct strbuf header = strbuf_of(loader->request, sizeof loader->request);
    TRY(file ? read_token(loader, file, reterr) : PYR_OK);
    strbuf_format(&header, "Authorization: %s",
                  file ? loader->response : aws_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN", ""));
    return fetch_role(loader, base, path, reterr);
}

static enum pyr_err load_instance_role(struct loader *loader, struct pyr_error *reterr)
{
    const char *base = aws_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://169.254.169.254");
    char path[AWS_NAME_BYTES] = "/latest/meta-data/iam/security-credentials/";
    struct strbuf header = strbuf_of(loader->request, sizeof loader->request);
    struct http_call call = {.method = "PUT",
                             .content_type = "",
                             .headers = {"X-aws-ec2-metadata-token-ttl-seconds: 60"},
                             .timeout_ms = METADATA_TIMEOUT_MS};
    if (strcasecmp(aws_variable("AWS_EC2_METADATA_DISABLED", ""), "true") == 0) {
        return err_set(reterr, PYR_ERR_DENIED, "AWS_EC2_METADATA_DISABLED is set");
    }
    TRY(fetch(loader, &call, base, "/latest/api/token", reterr));
    strbuf_format(&header, "X-aws-ec2-metadata-token: %.*s", (int)strcspn(loader->response, "\r\n"),
                  loader->response);
    call = (struct http_call){.headers = {header.data}, .timeout_ms = METADATA_TIMEOUT_MS};
    TRY(fetch(loader, &call, base, path, reterr));
    (void)copy_word(path + strlen(path), sizeof path - strlen(path), loader->response);
    return fetch_role(loader, base, path, reterr);
}

/* Use the first source that is configured. If it fails, a later one must not stand in for it. */
static enum pyr_err load_first_source(struct loader *loader, struct pyr_error *reterr)
{
    struct io *io = loader->client->io;
    struct aws_keys *keys = &loader->keys;
    const char *path = aws_variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "");
    const char *base = *path ? "http://169.254.170.2"
                             : aws_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI", nullptr);
    if (aws_variable("AWS_ACCESS_KEY_ID", nullptr)) {
        keys->source = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        set_keys(keys, getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY"),
                 getenv("AWS_SESSION_TOKEN"));
        return PYR_OK;
    }
    if (aws_variable("AWS_WEB_IDENTITY_TOKEN_FILE", nullptr)) {
        keys->source = "the web identity";
        return load_web_identity(loader, reterr);
    }
    if (aws_profile_get(io, "aws_access_key_id", keys->id, sizeof keys->id) ||
        aws_variable("AWS_PROFILE", nullptr)) {
        keys->source = "the static keys of the AWS profile";
        (void)aws_profile_get(io, "aws_secret_access_key", keys->secret, sizeof keys->secret);
        (void)aws_profile_get(io, "aws_session_token", keys->token, sizeof keys->token);
        return PYR_OK;
    }
    keys->source = base ? "the container's role" : "the instance role";
    if (base) {
        return load_container(loader, base, path, reterr);
    }
    TRY_WRAP(load_instance_role(loader, reterr), reterr,
             "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or attach a role");
    return PYR_OK;
}

static enum pyr_err load_keys(struct store_client *client, struct pyr_error *reterr)
{
    struct loader *loader = io_alloc(client->io, sizeof *loader, alignof(struct loader));
    if (!loader) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory loading credentials");
    }
    loader->client = client;
    enum pyr_err err = load_first_source(loader, reterr);
    if (err == PYR_OK && (!loader->keys.id[0] || !loader->keys.secret[0])) {
        err = err_set(reterr, PYR_ERR_DENIED, "the key id or the secret key is missing");
    }
    if (err == PYR_OK) {
        client->keys = loader->keys;
    } else {
        err_wrap(reterr, "no credentials from %s", loader->keys.source);
    }
    io_free(client->io, loader);
    return err;
}

enum pyr_err aws_get_keys(struct store_client *client,
                          struct aws_keys *ret_keys,
                          struct pyr_error *reterr)
{
    (void)pthread_mutex_lock(&client->keys_lock);
    if (io_now_mono_ns(client->io) >= client->keys_due_ns) {
        client->keys_error.code = load_keys(client, &client->keys_error);
        /* If loading fails, the old keys serve until the store rejects them. */
        client->are_keys_usable |= client->keys_error.code == PYR_OK;
        client->keys_loaded_ns = io_now_mono_ns(client->io);
        client->keys_due_ns =
            client->keys_loaded_ns + (client->are_keys_usable ? RELOAD_S * NS_PER_S : NS_PER_S);
    }
    enum pyr_err err = PYR_OK;
    if (client->are_keys_usable || client->keys_error.code == PYR_OK) {
        *ret_keys = client->keys;
    } else {
        err = err_set(reterr, PYR_ERR_DENIED, "%s", client->keys_error.message);
    }
    (void)pthread_mutex_unlock(&client->keys_lock);
    return err;
}

void aws_expire_keys(struct store_client *client)
{
    (void)pthread_mutex_lock(&client->keys_lock);
    client->are_keys_usable = false;
    client->keys_due_ns = client->keys_loaded_ns + NS_PER_S;
    (void)pthread_mutex_unlock(&client->keys_lock);
}
