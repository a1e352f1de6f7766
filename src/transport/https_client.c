/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of http_client.h that uses TLS. It does without nng, whose TLS is not OpenSSL's.
 */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/system.h"
#include "security/tls_session.h"
#include "transport/address.h"
#include "transport/http_client.h"
#include "transport/socket_address.h"

enum { POLL_MS = 100, BUFFER_BYTES = 4096, REQUEST_BYTES = 1024 };

/* One call. Functions that return int return an error for socket_error_text, or TLS_FAILED. */
struct transfer {
    struct http_call *call;
    uint64_t deadline_ns;
    int fd;
    struct tls_session *session;
    char buffer[BUFFER_BYTES + 1];
    size_t count; /* Bytes in `buffer`, which a NUL follows. */
};

static int transfer_wait(const struct transfer *transfer, short events)
{
    const struct http_call *call = transfer->call;
    struct pollfd watched = {.fd = transfer->fd, .events = events};
    do {
        if (call->is_canceled && call->is_canceled(call->ctx)) {
            return ECANCELED;
        }
        if (kernel_now_mono_ns(NULL) > transfer->deadline_ns) {
            return ETIMEDOUT;
        }
    } while (poll(&watched, 1, POLL_MS) <= 0);
    return 0;
}

static int transfer_connect(struct transfer *transfer, const char *url)
{
    struct socket_addresses found = {.count = 0};
    int error = socket_addresses_resolve(url, &found);
    for (uint32_t i = 0; i < found.count && transfer->fd < 0; i++) {
        const struct socket_address *to = &found.addresses[i];
        socklen_t bytes = sizeof error;
        transfer->fd = socket_create(to);
        if (transfer->fd < 0) {
            return errno;
        }
        error = connect(transfer->fd, (const struct sockaddr *)&to->storage, to->bytes) ? errno : 0;
        if (error == EINPROGRESS && (error = transfer_wait(transfer, POLLOUT)) == 0) {
            (void)getsockopt(transfer->fd, SOL_SOCKET, SO_ERROR, &error, &bytes);
        }
        if (error != 0) {
            (void)close(transfer->fd);
            transfer->fd = -1;
        }
    }
    return error;
}

/* Wait for input if necessary, and append what has arrived to the buffer. */
static int transfer_read(struct transfer *transfer)
{
    const struct iovec space = {transfer->buffer + transfer->count, BUFFER_BYTES - transfer->count};
    size_t bytes = 0;
    int error = space.iov_len == 0                  ? EMSGSIZE
                : tls_is_drained(transfer->session) ? transfer_wait(transfer, POLLIN)
                                                    : 0;
    error = error ? error : tls_read(transfer->session, &space, 1, &bytes);
    transfer->count += bytes;
    transfer->buffer[transfer->count] = '\0';
    return error;
}

static int transfer_send(struct transfer *transfer, const char *address, const char *path)
{
    char request[REQUEST_BYTES + HTTP_AUTHORIZATION_BYTES];
    const char *login = transfer->call->authorization ? transfer->call->authorization : "";
    int count = snprintf(request, sizeof request,
                         "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close%s%s\r\n\r\n", path,
                         address, login[0] ? "\r\nAuthorization: " : "", login);
    int error = (size_t)count < sizeof request ? 0 : EMSGSIZE;
    while (error == 0 && !tls_is_established(transfer->session)) {
        error = transfer_read(transfer);
    }
    for (size_t sent = 0, bytes = 0; error == 0 && sent < (size_t)count; sent += bytes) {
        const struct iovec rest = {request + sent, (size_t)count - sent};
        error = transfer_wait(transfer, POLLOUT);
        error = error ? error : tls_write(transfer->session, &rest, 1, &bytes);
    }
    return error;
}

/* Return the value of a header in the buffer, or "". @name starts with CRLF. */
static const char *header_of(const struct transfer *transfer, const char *name)
{
    const char *line = strcasestr(transfer->buffer, name);
    return line ? line + strlen(name) : "";
}

static int transfer_receive(struct transfer *transfer)
{
    struct http_call *call = transfer->call;
    char *end = NULL;
    int error = 0;
    while (error == 0 && !(end = strstr(transfer->buffer, "\r\n\r\n"))) {
        error = transfer_read(transfer);
    }
    if (error != 0 || strncmp(transfer->buffer, "HTTP/1.1 ", strlen("HTTP/1.1 ")) != 0) {
        return error != 0 ? error : EPROTO;
    }
    *end = '\0';
    const char *type = header_of(transfer, "\r\nContent-Type: ");
    (void)snprintf(call->response_type, sizeof call->response_type, "%.*s",
                   (int)strcspn(type, "\r\n"), type);
    call->status = (unsigned)strtoul(transfer->buffer + strlen("HTTP/1.1 "), NULL, 10);
    call->retry_after_s = (uint32_t)strtoul(header_of(transfer, "\r\nRetry-After: "), NULL, 10);
    size_t left = call->out ? strtoul(header_of(transfer, "\r\nContent-Length: "), NULL, 10) : 0;
    size_t start = (size_t)(end - transfer->buffer) + strlen("\r\n\r\n");
    for (error = left > call->out_bytes_max ? EMSGSIZE : 0; left > 0 && error == 0; start = 0) {
        size_t bytes = MIN(transfer->count - start, left);
        error = fwrite(transfer->buffer + start, 1, bytes, call->out) == bytes ? 0 : ENOSPC;
        left -= bytes;
        transfer->count = 0;
        error = error != 0 || left == 0 ? error : transfer_read(transfer);
    }
    return error;
}

static enum pyr_err transfer_fail(const struct transfer *transfer,
                                  int error,
                                  struct pyr_error *reterr)
{
    enum pyr_err err = error == ETIMEDOUT   ? PYR_ERR_TIMEOUT
                       : error == ECANCELED ? PYR_ERR_CLOSED
                       : error == EMSGSIZE  ? PYR_ERR_TOO_LARGE
                                            : PYR_ERR_IO;
    return err_set(reterr, err, "%s: %s", transfer->call->url,
                   error == TLS_FAILED ? tls_error(transfer->session) : socket_error_text(error));
}

enum pyr_err http_call_tls(struct http_call *call, struct pyr_error *reterr)
{
    struct transfer transfer = {.call = call,
                                .deadline_ns =
                                    kernel_now_mono_ns(NULL) + call->timeout_ms * NS_PER_MS,
                                .fd = -1};
    char text[TRANSPORT_ADDRESS_BYTES_MAX];
    struct address address;
    ASSERT(!call->content_type && strncmp(call->url, "https://", strlen("https://")) == 0);
    const char *start = call->url + strlen("https://");
    const char *path = start + strcspn(start, "/");
    (void)snprintf(text, sizeof text, "%.*s", (int)(path - start), start);
    if (address_parse(text, &address, reterr) != PYR_OK) {
        return PYR_ERR_INVALID;
    }
    int error = transfer_connect(&transfer, address.urls[0]);
    if (error != 0 && address.url_count > 1 && transfer_connect(&transfer, address.urls[1]) == 0) {
        error = 0;
    }
    if (error == 0) {
        const struct tls_session_options options = {.host = address_host(&address),
                                                    .fd = transfer.fd};
        transfer.session = tls_open(call->tls, &options);
        error = transfer.session ? transfer_send(&transfer, text, path) : ENOMEM;
        error = error ? error : transfer_receive(&transfer);
        (void)close(transfer.fd);
    }
    enum pyr_err err = error == 0 ? PYR_OK : transfer_fail(&transfer, error, reterr);
    tls_close(transfer.session);
    return err;
}
