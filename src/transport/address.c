/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/address.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/parse.h"

#define IPC    "ipc://"
#define INPROC "inproc://"

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Return whether @host is nonempty and has only letters, digits, and characters from @others. */
static bool host_is_plain(const char *host, const char *others)
{
    for (const char *at = host; *at; at++) {
        bool is_alphanumeric =
            (*at >= 'a' && *at <= 'z') || (*at >= 'A' && *at <= 'Z') || (*at >= '0' && *at <= '9');
        if (!is_alphanumeric && !strchr(others, *at)) {
            return false;
        }
    }
    return *host != 0;
}

static void url_add(struct address *address, const char *scheme, const char *rest)
{
    ASSERT(address->url_count < ADDRESS_URLS_MAX);

    char *url = address->urls[address->url_count++];
    int count = snprintf(url, sizeof address->urls[0], "%s%s", scheme, rest);
    ASSERT(count > 0 && (size_t)count < sizeof address->urls[0]);
}

/* Parse "host:port", whose last colon is at @colon. */
static enum pyr_err address_parse_host_port(struct address *address,
                                            const char *colon,
                                            struct pyr_error *reterr)
{
    char host[TRANSPORT_ADDRESS_BYTES_MAX];
    uint8_t number[sizeof(struct in6_addr)];
    int64_t port = 0;

    TRY_WRAP(
        parse_number(colon + 1, (struct parse_range){.min = 0, .max = UINT16_MAX}, &port, reterr),
        reterr, "the port of '%s'", address->text);
    address->host_bytes = (uint32_t)(colon - address->text);
    memcpy(host, address->text, address->host_bytes);
    host[address->host_bytes] = 0;

    if (host[0] == '[' && host[address->host_bytes - 1] == ']') {
        host[address->host_bytes - 1] = 0;
        if (inet_pton(AF_INET6, host + 1, number) == 1) {
            url_add(address, "tcp6://", address->text);
            return PYR_OK;
        }
    } else if (inet_pton(AF_INET, host, number) == 1) {
        url_add(address, "tcp4://", address->text);
        return PYR_OK;
    } else if (host_is_plain(host, "-._")) {
        url_add(address, "tcp4://", address->text);
        url_add(address, "tcp6://", address->text);
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "the host of '%s' is neither a name nor a number such as 127.0.0.1 or [::1]",
                   address->text);
}

enum pyr_err address_parse(const char *text, struct address *ret_address, struct pyr_error *reterr)
{
    struct address address = {.url_count = 0};
    size_t count = strlen(text);

    if (count >= sizeof address.text) {
        return err_set(reterr, PYR_ERR_INVALID, "address is too long: %zu characters (maximum %zu)",
                       count, sizeof address.text - 1);
    }
    memcpy(address.text, text, count + 1);

    const char *colon = strrchr(address.text, ':');
    if (starts_with(text, IPC) && text[strlen(IPC)] == '/') {
        url_add(&address, "", text);
    } else if (starts_with(text, INPROC) && host_is_plain(text + strlen(INPROC), "-._")) {
        /* Include the PID, so that two processes can use the same inproc:// name. */
        char scheme[64];
        (void)snprintf(scheme, sizeof scheme, "abstract://pyralog-%ld-", (long)getpid());
        url_add(&address, scheme, text + strlen(INPROC));
    } else if (starts_with(text, IPC) || starts_with(text, INPROC)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid address '%s': use ipc:///absolute/path, or inproc://NAME (letters, "
                       "digits, -, . or _)",
                       text);
    } else if (!colon) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' has no port: write it as host:port", text);
    } else {
        TRY(address_parse_host_port(&address, colon, reterr));
    }
    *ret_address = address;
    return PYR_OK;
}

struct bytes address_host(const struct address *address)
{
    size_t bracket = address->text[0] == '[' ? 1 : 0;
    return address->host_bytes == 0 ? bytes_of_text("localhost")
                                    : (struct bytes){(const uint8_t *)address->text + bracket,
                                                     address->host_bytes - 2 * bracket};
}

void address_set_port(struct address *address, uint16_t port)
{
    ASSERT(address->host_bytes > 0);

    size_t space = sizeof address->text - address->host_bytes;
    int count = snprintf(address->text + address->host_bytes, space, ":%u", port);
    ASSERT(count > 0 && (size_t)count < space);
}
