/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses the Authorization header of a request: Basic with a user and a password, or Bearer with a
 * token.
 */
#ifndef HTTP_AUTHORIZATION_H
#define HTTP_AUTHORIZATION_H

#include "security/credential.h"

enum { HTTP_SECRET_BYTES = WIRE_USER_BYTES_MAX + 1 + SECRET_BYTES_MAX };

/* A token, or a user and a password that a NUL separates. Unused bytes are zero. */
struct http_secret {
    bool is_token;
    char text[HTTP_SECRET_BYTES];
};

/** Parse the untrusted Authorization @header into the zeroed @secret. Return false if it is
 * malformed, or a part of it is too long. */
bool http_secret_parse(const char *header, struct http_secret *secret);

#endif /* HTTP_AUTHORIZATION_H */
