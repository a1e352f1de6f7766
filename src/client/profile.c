/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads client profiles. A profile contains only JSON objects and strings, so this file has its own
 * small parser. Applications that link libpyralog thus need no JSON library.
 */
#include "client/profile.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { FILE_BYTES_MAX = 4096 };

/* The JSON keys of a client profile. The order matters: KEY_PASSWORD_FILE and all later keys hold
 * file paths, and KEY_CA and all later keys are nested in the JSON object "tls". */
enum key {
    KEY_SERVERS,
    KEY_USER,
    KEY_MECHANISM,
    KEY_PASSWORD_FILE,
    KEY_TOKEN_FILE,
    KEY_CA,
    KEY_CERT,
    KEY_KEY,
    KEY_COUNT
};

static const char *const key_names[KEY_COUNT] = {"servers",       "user",       "mechanism",
                                                 "password_file", "token_file", "ca_file",
                                                 "cert_file",     "key_file"};

struct parser {
    char *at; /* The current position in the file's text, whose strings are decoded in place. */
    const char *values[KEY_COUNT];
};

/* Skip white space. Then skip @wanted, if it comes next, and return whether it did. */
static bool take(struct parser *parser, char wanted)
{
    parser->at += strspn(parser->at, " \t\r\n");
    bool is_next = *parser->at == wanted;
    if (is_next && wanted != '\0') {
        parser->at++;
    }
    return is_next;
}

/* Parse the next JSON string in place, and return it. Return NULL if there is none, if it is empty,
 * or if it has an escape other than \", \\ and \/. */
static const char *take_string(struct parser *parser)
{
    char *string = take(parser, '"') ? parser->at : nullptr;
    char *end = string;
    while (string && *parser->at != '"') {
        bool is_escape = *parser->at == '\\';
        if (is_escape) {
            parser->at++;
        }
        if ((uint8_t)*parser->at < ' ' || (is_escape && !strchr("\"\\/", *parser->at))) {
            return nullptr;
        }
        *end++ = *parser->at++;
    }
    if (end == string) {
        return nullptr;
    }
    *end = '\0';
    parser->at++;
    return string;
}

static enum pyr_err parse_value(struct parser *parser,
                                const char *name,
                                bool is_in_tls,
                                struct pyr_error *reterr)
{
    size_t key_first = is_in_tls ? KEY_CA : 0;
    size_t key_end = is_in_tls ? KEY_COUNT : KEY_CA;

    for (size_t key = key_first; key < key_end; key++) {
        if (strcmp(name, key_names[key]) != 0) {
            continue;
        }
        bool is_repeated = parser->values[key] != nullptr;
        parser->values[key] = take_string(parser);
        if (is_repeated || !parser->values[key]) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "'%s' must appear once, as a non-empty string "
                           "with no escapes other than \\\" and \\\\",
                           name);
        }
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID, "unknown key '%s'; expected %s", name,
                   is_in_tls ? "ca_file, cert_file or key_file"
                             : "servers, tls, user, password_file, token_file or mechanism");
}

static enum pyr_err parse_profile(struct parser *parser, struct pyr_error *reterr)
{
    const char *start = parser->at;
    int depth = take(parser, '{') ? 1 : -1;
    for (bool is_first = true; depth > 0;) {
        if (take(parser, '}')) {
            depth--;
            is_first = false;
            continue;
        }
        bool has_member = is_first || take(parser, ',');
        const char *name = has_member ? take_string(parser) : nullptr;
        if (!name || !take(parser, ':')) {
            break;
        }
        is_first = depth == 1 && strcmp(name, "tls") == 0;
        if (is_first) {
            depth = take(parser, '{') ? 2 : -1;
        } else if (parse_value(parser, name, depth == 2, reterr) != PYR_OK) {
            return PYR_ERR_INVALID;
        }
    }
    if (depth == 0 && take(parser, '\0')) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "syntax error at byte %td: expected a JSON object of strings, in which "
                   "only 'tls' is an object",
                   parser->at - start);
}

static enum pyr_err read_text(const char *path,
                              char ret_text[FILE_BYTES_MAX],
                              struct pyr_error *reterr)
{
    FILE *file = fopen(path, "re");
    size_t count = file ? fread(ret_text, 1, FILE_BYTES_MAX, file) : 0;
    int error = !file || ferror(file) ? errno : 0;
    if (file) {
        (void)fclose(file);
    }
    ret_text[count % FILE_BYTES_MAX] = '\0';
    if (error != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "%s", strerror(error));
    }
    if (strlen(ret_text) != count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the file is too large (the limit is 4 KiB), or is not text");
    }
    return PYR_OK;
}

/* Fill in the fields of @profile that the caller left NULL with the @values from the profile's
 * file, which are indexed by enum key. */
static enum pyr_err merge(struct client_profile *profile,
                          struct profile_storage *storage,
                          const char **values,
                          struct pyr_error *reterr)
{
    struct client_login *login = &profile->login;
    const char **fields[KEY_COUNT] = {
        &profile->addresses,  &login->user,     &login->mechanism,  &profile->password_file,
        &profile->token_file, &profile->tls.ca, &profile->tls.cert, &profile->tls.key};
    bool has_token = login->token || profile->token_file;
    bool has_password = login->password || profile->password_file;
    bool is_same_user =
        !login->user || (values[KEY_USER] && strcmp(login->user, values[KEY_USER]) == 0);

    /* Ignore the file's password or token if the caller has given its own, or a different user. */
    if (has_token || has_password || !is_same_user) {
        values[KEY_PASSWORD_FILE] = nullptr;
        values[KEY_TOKEN_FILE] = nullptr;
    }
    if (has_token) {
        values[KEY_USER] = nullptr;
    }

    const char *slash = strrchr(profile->path, '/');
    size_t used = 0;
    for (size_t key = 0; key < KEY_COUNT; key++) {
        if (values[key] && !*fields[key]) {
            bool is_relative = slash && key >= KEY_PASSWORD_FILE && values[key][0] != '/';
            int dir_bytes = is_relative ? (int)(slash + 1 - profile->path) : 0;
            *fields[key] = storage->strings + used;
            used += 1 + (size_t)snprintf(storage->strings + used, sizeof storage->strings - used,
                                         "%.*s%s", dir_bytes, profile->path, values[key]);
        }
        if (used >= sizeof storage->strings) {
            return err_set(reterr, PYR_ERR_INVALID, "profile addresses and paths exceed %zu bytes",
                           sizeof storage->strings);
        }
    }
    return PYR_OK;
}

enum pyr_err client_profile_load(struct client_profile *profile,
                                 struct profile_storage *storage,
                                 struct pyr_error *reterr)
{
    if (profile->path) {
        char text[FILE_BYTES_MAX];
        struct parser parser = {.at = text};
        if (read_text(profile->path, text, reterr) != PYR_OK ||
            parse_profile(&parser, reterr) != PYR_OK ||
            merge(profile, storage, parser.values, reterr) != PYR_OK) {
            err_wrap(reterr, "cannot use the profile '%s'", profile->path);
            return PYR_ERR_INVALID;
        }
    }
    if (profile->token_file && (profile->password_file || profile->login.user)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "to log in, give either a user and a password, or a token");
    }
    const char *secret_file = profile->token_file ? profile->token_file : profile->password_file;
    if (!secret_file) {
        return PYR_OK;
    }
    *(profile->token_file ? &profile->login.token : &profile->login.password) = storage->secret;
    return secret_read_file(secret_file, storage->secret, reterr);
}
