/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses the Authorization header of a request: Basic with a user and a password, or Bearer with a
 * token. A node that forwards a request puts "Forwarded HOST:PORT " before either.
 */
#pragma once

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

/** If @header is that of a forwarded request, store the caller's address and return the rest of
 * @header. Otherwise return @header. Call this only if the sender is a node (ACC-4). */
const char *http_forwarded_parse(const char *header, char *ret_address, size_t address_bytes);
