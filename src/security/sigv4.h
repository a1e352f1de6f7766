/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AWS Signature Version 4, for S3. The functions return false if OpenSSL fails.
 */
#pragma once

#include "base/err.h"
#include "base/strbuf.h"

enum { SIGV4_KEY_BYTES = 256 }; /* The buffer size for a key id or a secret key. */

/* Every part is in its canonical form: percent-encoded, and sorted by name. */
struct sigv4_request {
    const char *method;
    const char *path;
    const char *query;
    const char *headers; /* Lines of "name:value\n", with lowercase names. */
    const char *payload_hash;
    const char *time; /* Such as 20130524T000000Z. */
    const char *region;
    const char *key_id;
    const char *secret;
};

/** Append the value of the Authorization header to @text. */
[[nodiscard]] bool sigv4_sign(const struct sigv4_request *request, struct strbuf *text);

/** Append the value of the Content-MD5 header for @body to @text. */
[[nodiscard]] bool sigv4_put_md5(struct strbuf *text, struct bytes body);

/** Append @value, and percent-encode all but unreserved characters and those in @kept. */
void sigv4_put_encoded(struct strbuf *text, const char *value, const char *kept);
