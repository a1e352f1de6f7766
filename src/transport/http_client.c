/* SPDX-License-Identifier: Apache-2.0 */
/*
 * nng_http_client_transact is not used, because it allocates whatever length the server announces.
 */
#include "transport/http_client.h"

#include <nng/nng.h>
#include <nng/supplemental/http/http.h>
#include <nng/supplemental/util/platform.h>
#include <stdlib.h>
#include <string.h>

#include "transport/stream.h"

enum { POLL_MS = 100, CHUNK_BYTES = 4096 };

/* The nng objects of one call. Functions that return int return an nng error number. */
struct transfer {
    struct http_call *call;
    nng_time deadline_ms;
    nng_url *url;
    nng_http_client *client;
    nng_http_conn *connection;
    nng_http_req *request;
    nng_http_res *response;
    nng_aio *aio;
    nng_mtx *lock;
    nng_cv *finished;
    bool is_finished; /* The operation of @aio has finished. */
    char chunk[CHUNK_BYTES];
};

static void on_finished(void *ctx)
{
    struct transfer *transfer = ctx;
    nng_mtx_lock(transfer->lock);
    transfer->is_finished = true;
    nng_cv_wake(transfer->finished);
    nng_mtx_unlock(transfer->lock);
}

/* Wait for the operation that was just started. nng's own timeouts can hit a later operation. */
static int transfer_wait(struct transfer *transfer)
{
    const struct http_call *call = transfer->call;
    int error = 0;
    for (bool is_finished = false; !is_finished && error == 0;) {
        nng_mtx_lock(transfer->lock);
        if (!transfer->is_finished) {
            (void)nng_cv_until(transfer->finished, nng_clock() + POLL_MS);
        }
        is_finished = transfer->is_finished;
        transfer->is_finished = false;
        nng_mtx_unlock(transfer->lock);
        if (call->is_canceled && call->is_canceled(call->ctx)) {
            error = NNG_ECANCELED;
        } else if (nng_clock() > transfer->deadline_ms) {
            error = NNG_ETIMEDOUT;
        }
    }
    if (error != 0) {
        nng_aio_cancel(transfer->aio);
    }
    nng_aio_wait(transfer->aio);
    return error != 0 ? error : nng_aio_result(transfer->aio);
}

static int transfer_prepare(struct transfer *transfer)
{
    const struct http_call *call = transfer->call;
    int error = nng_mtx_alloc(&transfer->lock);
    error = error ? error : nng_cv_alloc(&transfer->finished, transfer->lock);
    error = error ? error : nng_aio_alloc(&transfer->aio, on_finished, transfer);
    error = error ? error : nng_http_client_alloc(&transfer->client, transfer->url);
    error = error ? error : nng_http_res_alloc(&transfer->response);
    error = error ? error : nng_http_req_alloc(&transfer->request, transfer->url);
    nng_http_req *request = transfer->request;
    error = error ? error : nng_http_req_set_header(request, "Connection", "close");
    if (call->content_type) {
        error = error ? error : nng_http_req_set_method(request, "POST");
        error =
            error ? error : nng_http_req_set_header(request, "Content-Type", call->content_type);
        error = error ? error : nng_http_req_set_data(request, call->body.data, call->body.count);
    }
    return error;
}

/* Connect, send the request, and read the response headers. */
static int transfer_send(struct transfer *transfer)
{
    nng_http_client_connect(transfer->client, transfer->aio);
    int error = transfer_wait(transfer);
    if (nng_aio_result(transfer->aio) == 0) {
        transfer->connection = nng_aio_get_output(transfer->aio, 0);
    }
    if (error == 0) {
        nng_http_conn_write_req(transfer->connection, transfer->request, transfer->aio);
        error = transfer_wait(transfer);
    }
    if (error == 0) {
        nng_http_conn_read_res(transfer->connection, transfer->response, transfer->aio);
        error = transfer_wait(transfer);
    }
    return error;
}

static const char *header_of(const struct transfer *transfer, const char *name)
{
    const char *value = nng_http_res_get_header(transfer->response, name);
    return value ? value : "";
}

static int transfer_receive(struct transfer *transfer)
{
    struct http_call *call = transfer->call;
    call->status = nng_http_res_get_status(transfer->response);
    call->retry_after_s = (uint32_t)strtoul(header_of(transfer, "Retry-After"), NULL, 10);
    (void)snprintf(call->response_type, sizeof call->response_type, "%s",
                   header_of(transfer, "Content-Type"));
    size_t left = call->out ? strtoul(header_of(transfer, "Content-Length"), NULL, 10) : 0;
    int error = left > call->out_bytes_max ? NNG_EMSGSIZE : 0;
    while (left > 0 && error == 0) {
        size_t bytes = MIN(left, CHUNK_BYTES);
        const nng_iov part = {.iov_buf = transfer->chunk, .iov_len = bytes};
        (void)nng_aio_set_iov(transfer->aio, 1, &part);
        nng_http_conn_read_all(transfer->connection, transfer->aio);
        error = transfer_wait(transfer);
        if (error == 0 && fwrite(transfer->chunk, 1, bytes, call->out) != bytes) {
            error = NNG_ENOSPC;
        }
        left -= bytes;
    }
    return error;
}

static void transfer_free(struct transfer *transfer)
{
    if (transfer->connection) {
        nng_http_conn_close(transfer->connection);
    }
    if (transfer->client) {
        nng_http_client_free(transfer->client);
    }
    nng_aio_free(transfer->aio);
    if (transfer->request) {
        nng_http_req_free(transfer->request);
    }
    if (transfer->response) {
        nng_http_res_free(transfer->response);
    }
    nng_cv_free(transfer->finished);
    nng_mtx_free(transfer->lock);
    nng_url_free(transfer->url);
}

enum pyr_err http_call(struct http_call *call, struct pyr_error *reterr)
{
    if (call->tls) {
        return http_call_tls(call, reterr);
    }
    ensure_nng_initialized();
    struct transfer transfer = {.call = call, .deadline_ms = nng_clock() + call->timeout_ms};
    if (strncmp(call->url, "http://", strlen("http://")) != 0 ||
        nng_url_parse(&transfer.url, call->url) != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid URL '%s': expected http://host:port/path",
                       call->url);
    }
    int error = transfer_prepare(&transfer);
    error = error ? error : transfer_send(&transfer);
    error = error ? error : transfer_receive(&transfer);
    transfer_free(&transfer);
    enum pyr_err err = error == NNG_ETIMEDOUT   ? PYR_ERR_TIMEOUT
                       : error == NNG_ECANCELED ? PYR_ERR_CLOSED
                       : error == NNG_EMSGSIZE  ? PYR_ERR_TOO_LARGE
                                                : PYR_ERR_IO;
    return error == 0 ? PYR_OK : err_set(reterr, err, "%s: %s", call->url, nng_strerror(error));
}
