/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/body.h"

#include <string.h>

#include "base/json.h"

/* However short its text is, each value takes a node of cJSON, two allocations for its name and its
 * string, and perhaps an element in an array of the handler. */
enum { VALUE_BYTES = 192, VALUES_MAX = 20000 };

size_t body_tree_bytes(struct bytes json)
{
    size_t count = json.count > 0 ? json_count_values(json) : 0;

    return count <= VALUES_MAX ? count * VALUE_BYTES : 0; /* Otherwise it is never parsed. */
}

static void body_release(void *state)
{
    cJSON_Delete(state);
}

enum pyr_err body_check_value_count(const char *subject,
                                    struct bytes json,
                                    struct pyr_error *reterr)
{
    if (json_count_values(json) > VALUES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "%s has too many JSON values (maximum %d)",
                       subject, VALUES_MAX);
    }
    return PYR_OK;
}

enum pyr_err body_parse_text(const char *subject,
                             struct bytes json,
                             cJSON **ret_object,
                             struct pyr_error *reterr)
{
    const char *text = (const char *)json.data;
    size_t bytes = json.count;

    TRY(body_check_value_count(subject, json, reterr));
    for (size_t at = 0; at < bytes; at++) {
        /* cJSON would silently end the string there. */
        if (text[at] == '\0' || (bytes - at >= 6 && memcmp(text + at, "\\u0000", 6) == 0)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "%s contains a NUL character; encode such a value in base64", subject);
        }
        if (text[at] == '\\') {
            at++;
        }
    }
    const char *end = text;
    cJSON *object = cJSON_ParseWithLengthOpts(text, bytes, &end, false);
    while (object && end < text + bytes && strchr(" \t\r\n", *end)) {
        end++;
    }
    if (!cJSON_IsObject(object) || end != text + bytes) {
        cJSON_Delete(object);
        return err_set(reterr, PYR_ERR_INVALID, "%s is not one valid JSON object", subject);
    }
    *ret_object = object;
    return PYR_OK;
}

enum pyr_err body_parse(struct http_request *request, struct pyr_error *reterr)
{
    cJSON *object = nullptr;
    enum pyr_err err = body_parse_text("the body", request->body, &object, reterr);
    request->state = object;
    request->release = body_release;
    return err;
}

static void reject(struct pyr_error *error, const char *name, const char *problem)
{
    if (error->code == PYR_OK) {
        err_fill(error, PYR_ERR_INVALID, "field '%.64s': %s", name, problem);
    }
}

cJSON *body_take(cJSON *object, const char *name, int type, struct pyr_error *error)
{
    cJSON *field = cJSON_GetObjectItemCaseSensitive(object, name);
    if (!field) {
        return nullptr;
    }
    field->string[0] = '\0'; /* An empty name marks a field as taken. */
    if (!(field->type & (type | cJSON_NULL))) {
        reject(error, name,
               type == cJSON_String   ? "expected a string"
               : type == cJSON_Number ? "expected a number"
               : type == cJSON_Array  ? "expected an array"
               : type & cJSON_Object  ? "expected an object"
                                      : "expected true or false");
    }
    return field->type & type ? field : nullptr;
}

int64_t body_take_int(cJSON *object,
                      const char *name,
                      struct parse_range range,
                      struct pyr_error *error)
{
    const cJSON *field = body_take(object, name, cJSON_Number, error);
    char text[32];
    int64_t value = -1;
    struct pyr_error problem;
    (void)snprintf(text, sizeof text, "%.17g", field ? field->valuedouble : 0);
    if (field && parse_number(text, range, &value, &problem) != PYR_OK) {
        reject(error, name, problem.message);
    }
    return value;
}

int64_t body_take_choice(cJSON *object,
                         const char *name,
                         const char *const *choices,
                         size_t count,
                         struct pyr_error *error)
{
    const cJSON *field = body_take(object, name, cJSON_String, error);
    size_t index = count;
    struct pyr_error problem;
    if (field && parse_choice(field->valuestring, choices, count, &index, &problem) != PYR_OK) {
        reject(error, name, problem.message);
    }
    return index < count ? (int64_t)index : -1;
}

const char *body_take_text(cJSON *object, const char *name, struct pyr_error *error)
{
    const cJSON *field = body_take(object, name, cJSON_String, error);
    if (!field) {
        reject(error, name, "a string is required");
    }
    return field ? field->valuestring : "";
}

bool body_decode_base64(char *text, size_t *ret_bytes)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    size_t count = strspn(text, digits);
    if (count % 4 == 1 || text[count + strspn(text + count, "=")] != '\0') {
        return false;
    }
    uint32_t group = 0;
    size_t bytes = 0;
    for (size_t at = 0; at < count; at++) {
        group = (group & 0xff) << 6 | (uint32_t)(strchr(digits, text[at]) - digits);
        if (at % 4 != 0) {
            text[bytes++] = (char)(group >> (6 - 2 * (at % 4)));
        }
    }
    *ret_bytes = bytes;
    return true;
}

struct bytes body_take_bytes(cJSON *object, const char *name, struct pyr_error *error)
{
    static const char *const encodings[] = {"utf8", "base64"};
    char encoding[32];
    (void)snprintf(encoding, sizeof encoding, "%s_encoding", name);
    bool is_base64 = body_take_choice(object, encoding, encodings, 2, error) == 1;
    char *text = cJSON_GetStringValue(body_take(object, name, cJSON_String, error));
    size_t bytes = text ? strlen(text) : 0;
    if (text && is_base64 && !body_decode_base64(text, &bytes)) {
        reject(error, name, "invalid base64");
    }
    return (struct bytes){(const uint8_t *)text, bytes};
}

enum pyr_err body_finish(const cJSON *object, struct pyr_error *error)
{
    TRY(error->code);
    if (!cJSON_IsObject(object)) {
        return err_set(error, PYR_ERR_INVALID,
                       "each element of an array in the body must be an object");
    }
    for (const cJSON *field = object->child; field; field = field->next) {
        if (field->string[0] != '\0') {
            reject(error, field->string, "unknown or repeated; see /api/v1/openapi.json");
        }
    }
    return error->code;
}
