/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the JSON body of a request.
 *
 * The functions that read a field store the first problem in @error, whose code must initially be
 * PYR_OK. So a handler reads all of its fields, and then checks for an error once.
 */
#pragma once

#include <cjson/cJSON.h>

#include "base/parse.h"
#include "protocol/http/route.h"

/* The integers that JSON can represent exactly and that are not negative. */
#define BODY_NATURAL ((struct parse_range){0, INT64_C(1) << 53})

/** Fail if the untrusted @json has more values than a request may have. The message calls it
 * @subject. */
enum pyr_err body_check_value_count(const char *subject,
                                    struct bytes json,
                                    struct pyr_error *reterr);

/** Return about how much memory a handler needs for the values of @json, without their strings. */
size_t body_tree_bytes(struct bytes json);

/** Parse the untrusted @json, which must be one object. The caller must free it with cJSON_Delete.
 * Error messages call the text @subject. */
enum pyr_err body_parse_text(const char *subject,
                             struct bytes json,
                             cJSON **ret_object,
                             struct pyr_error *reterr);

/** Parse the body of @request, a JSON object, into its `state`, and set its `release`. */
enum pyr_err body_parse(struct http_request *request, struct pyr_error *reterr);

/** Remove the field @name from @object and return it, or NULL if it is absent or null. It stays
 * valid as long as @object. @type is a cJSON type that the field must have. */
cJSON *body_take(cJSON *object, const char *name, int type, struct pyr_error *error);

/** Take the integer @name, which must be within @range. Return -1 if it is absent. */
int64_t body_take_int(cJSON *object,
                      const char *name,
                      struct parse_range range,
                      struct pyr_error *error);

/** Take the string @name, which must be one of the @count @choices. Return its index, or -1 if it
 * is absent. */
int64_t body_take_choice(cJSON *object,
                         const char *name,
                         const char *const *choices,
                         size_t count,
                         struct pyr_error *error);

/** Take the required string @name. */
const char *body_take_text(cJSON *object, const char *name, struct pyr_error *error);

/** Decode the base64 @text in place, and store its new size. Return false if it is invalid. */
bool body_decode_base64(char *text, size_t *ret_bytes);

/** Take the string @name, and decode it if the field "@name_encoding" is "base64". The result has
 * no data if the field is absent. */
struct bytes body_take_bytes(cJSON *object, const char *name, struct pyr_error *error);

/** Check that @object is an object whose fields have all been taken. Return the code of @error. */
enum pyr_err body_finish(const cJSON *object, struct pyr_error *error);
