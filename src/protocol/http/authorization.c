/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/authorization.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "protocol/http/body.h"

const char *http_forwarded_parse(const char *header, char *ret_address, size_t address_bytes)
{
    if (strncmp(header, "Forwarded ", strlen("Forwarded ")) != 0) {
        return header;
    }
    const char *address = header + strlen("Forwarded ");
    size_t bytes = strcspn(address, " ");
    (void)snprintf(ret_address, address_bytes, "%.*s", (int)bytes, address);
    return address + bytes + strspn(address + bytes, " ");
}

bool http_secret_parse(const char *header, struct http_secret *secret)
{
    char text[2 * HTTP_SECRET_BYTES];
    const char *value = header + strcspn(header, " ");
    size_t bytes = (size_t)snprintf(text, sizeof text, "%s", value + strspn(value, " "));
    secret->is_token = strncasecmp(header, "Bearer ", strlen("Bearer ")) == 0;
    bool is_valid = bytes < sizeof text &&
                    (secret->is_token || (strncasecmp(header, "Basic ", strlen("Basic ")) == 0 &&
                                          body_decode_base64(text, &bytes))) &&
                    bytes < HTTP_SECRET_BYTES && !memchr(text, '\0', bytes);
    memcpy(secret->text, text, is_valid ? bytes : 0);
    secret_erase(text, sizeof text);
    char *password = secret->text;
    const char *user = secret->is_token ? "" : strsep(&password, ":");
    return password && password[0] && strlen(password) < SECRET_BYTES_MAX &&
           strlen(user) <= WIRE_USER_BYTES_MAX;
}
