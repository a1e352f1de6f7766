/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libcurl is loaded on first use. Linking it would map 17 more libraries into every process, which
 * costs each command about 4 ms at startup and each node 2 MiB, although few of them send requests.
 */
#include "transport/http_client.h"

#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>
#include <dlfcn.h>
#include <pthread.h>

#include "base/strbuf.h"
#include "security/tls_context.h"
#include "transport/address.h"

#define LIBCURL "libcurl.so.4"

/* The functions that are used, without their prefix curl_. */
#define FUNCTIONS(X) \
    X(global_sslset) \
    X(global_init)   \
    X(easy_init)     \
    X(easy_setopt)   \
    X(easy_getinfo)  \
    X(easy_strerror) \
    X(easy_cleanup)  \
    X(multi_init)    \
    X(multi_add_handle) X(multi_perform) X(multi_poll) X(multi_info_read) X(multi_cleanup)
#define DECLARE(name) typeof(curl_##name) *(name);

enum { POLL_MS = 100, STATUS_FINAL_MIN = 200, RECEIVE_BYTES = 256 << 10 };

struct libcurl {
    FUNCTIONS(DECLARE)
    bool is_loaded;
};

static struct libcurl curl;
static pthread_once_t curl_once = PTHREAD_ONCE_INIT;

struct transfer {
    struct http_call *call;
    CURL *easy;
    CURLM *multi;
    struct address address; /* Set only for TLS. */
    bool wants_body;
    size_t body_bytes;
    size_t body_bytes_max;
    struct strbuf error_body;
    char error[CURL_ERROR_SIZE];
};

#ifdef PYR_STATIC
static bool find_functions(void)
{
#define ASSIGN(name) curl.name = curl_##name;
    FUNCTIONS(ASSIGN)
    return true;
}
#else
static bool resolve(void *library, const char *name, void *ret_function)
{
    void *function = dlsym(library, name);
    memcpy(ret_function, &function, sizeof function);
    return function != nullptr;
}

static bool find_functions(void)
{
    void *library = dlopen(LIBCURL, RTLD_NOW);
    bool is_complete = library != nullptr;

#define RESOLVE(name) is_complete &= resolve(library, "curl_" #name, &curl.name);
    FUNCTIONS(RESOLVE)
    return is_complete;
}
#endif

static void load_libcurl(void)
{
    curl.is_loaded =
        find_functions() &&
        curl.global_sslset(CURLSSLBACKEND_OPENSSL, nullptr, nullptr) == CURLSSLSET_OK &&
        curl.global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
}

static CURLcode on_tls(CURL *, void *ssl_context, void *ctx)
{
    const struct transfer *transfer = ctx;
    bool is_set = tls_context_configure_client(transfer->call->tls,
                                               address_host(&transfer->address), ssl_context);
    return is_set ? CURLE_OK : CURLE_SSL_CERTPROBLEM;
}

/* After the last header, store the response's fields. End the transfer if its body is not
 * wanted. */
static size_t on_header(const char *line, size_t unit, size_t count, void *ctx)
{
    const struct transfer *transfer = ctx;
    struct http_call *call = transfer->call;
    long status = 0;
    curl_off_t retry_after_s = 0;
    const char *type = nullptr;
    (void)curl.easy_getinfo(transfer->easy, CURLINFO_RESPONSE_CODE, &status);
    if (status < STATUS_FINAL_MIN || (line[0] != '\r' && line[0] != '\n')) {
        return unit * count;
    }
    (void)curl.easy_getinfo(transfer->easy, CURLINFO_RETRY_AFTER, &retry_after_s);
    (void)curl.easy_getinfo(transfer->easy, CURLINFO_CONTENT_TYPE, &type);
    call->status = (unsigned)status;
    call->retry_after_s = (uint32_t)MAX(retry_after_s, 0);
    (void)snprintf(call->response_type, sizeof call->response_type, "%s", type ? type : "");
    return transfer->wants_body ? unit * count : 0;
}

static size_t on_body(const char *data, size_t unit, size_t count, void *ctx)
{
    struct transfer *transfer = ctx;
    struct http_call *call = transfer->call;
    size_t bytes = unit * count;
    if (call->buffer.data && call->status / 100 != 2) {
        strbuf_put_bytes(&transfer->error_body, (struct bytes){(const uint8_t *)data, bytes});
        return bytes;
    }
    transfer->body_bytes += bytes;
    if (!transfer->wants_body || transfer->body_bytes > transfer->body_bytes_max) {
        return 0;
    }
    if (!call->buffer.data) {
        return fwrite(data, unit, count, call->out);
    }
    memcpy(call->buffer.data + call->buffer_count, data, bytes);
    call->buffer_count += bytes;
    return bytes;
}

static bool set_options(struct transfer *transfer, struct curl_slist *headers)
{
    const struct http_call *call = transfer->call;
#define SET(option, value) (curl.easy_setopt(transfer->easy, CURLOPT_##option, value) == CURLE_OK)
    if (call->content_type &&
        !(SET(POSTFIELDSIZE, (long)call->body.count) &&
          SET(POSTFIELDS, call->body.data ? (const char *)call->body.data : ""))) {
        return false;
    }
    if (call->tls && !(SET(CAINFO, nullptr) && SET(CAPATH, nullptr) &&
                       SET(SSL_CTX_FUNCTION, on_tls) && SET(SSL_CTX_DATA, transfer))) {
        return false;
    }
    if (call->ca_file && call->ca_file[0] &&
        !(SET(CAINFO, call->ca_file) && SET(CAPATH, nullptr))) {
        return false;
    }
    if (call->buffer.count > RECEIVE_BYTES) {
        (void)SET(BUFFERSIZE, (long)RECEIVE_BYTES);
    }
    return SET(CUSTOMREQUEST, call->method) && SET(CONNECTTIMEOUT, (long)call->stall_s) &&
           SET(LOW_SPEED_TIME, (long)call->stall_s) &&
           SET(LOW_SPEED_LIMIT, (long)(call->stall_s > 0)) && SET(URL, call->url) &&
           SET(PATH_AS_IS, 1L) && SET(PROXY, "") && SET(NOSIGNAL, 1L) &&
           SET(HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1) && SET(HTTPHEADER, headers) &&
           SET(TIMEOUT_MS, (long)MAX(call->timeout_ms, 1)) && SET(ERRORBUFFER, transfer->error) &&
           SET(HEADERFUNCTION, on_header) && SET(HEADERDATA, transfer) &&
           SET(WRITEFUNCTION, on_body) && SET(WRITEDATA, transfer);
#undef SET
}

/* Uses the multi interface, because curl_easy_perform checks for cancellation only once a
 * second. */
static CURLcode perform(struct transfer *transfer)
{
    const struct http_call *call = transfer->call;
    char type[128];
    char login[sizeof "Authorization: " + HTTP_AUTHORIZATION_BYTES];
    /* libcurl omits a header that has no value. */
    struct curl_slist headers[3 + HTTP_CALL_HEADERS_MAX] = {{type, &headers[1]},
                                                            {login, &headers[2]},
                                                            {bytes_unconst("Expect:"), nullptr}};
    for (size_t index = 0; index < HTTP_CALL_HEADERS_MAX && call->headers[index]; index++) {
        headers[2 + index].next = &headers[3 + index];
        headers[3 + index].data = bytes_unconst(call->headers[index]);
    }
    (void)snprintf(type, sizeof type, "Content-Type: %s",
                   call->content_type ? call->content_type : "");
    (void)snprintf(login, sizeof login, "Authorization: %s",
                   call->tls && call->authorization ? call->authorization : "");
    if (!transfer->easy || !transfer->multi || !set_options(transfer, headers) ||
        curl.multi_add_handle(transfer->multi, transfer->easy) != CURLM_OK) {
        return CURLE_FAILED_INIT;
    }
    while (!call->is_canceled || !call->is_canceled(call->ctx)) {
        int count = 0;
        if (curl.multi_poll(transfer->multi, nullptr, 0, POLL_MS, nullptr) != CURLM_OK ||
            curl.multi_perform(transfer->multi, &count) != CURLM_OK) {
            return CURLE_OUT_OF_MEMORY;
        }
        const CURLMsg *done = curl.multi_info_read(transfer->multi, &count);
        if (done) {
            return done->data.result;
        }
    }
    return CURLE_ABORTED_BY_CALLBACK;
}

static enum pyr_err check_result(const struct transfer *transfer,
                                 CURLcode result,
                                 struct pyr_error *reterr)
{
    const struct http_call *call = transfer->call;
    long errnum = 0;
    if (call->status != 0 && (result == CURLE_OK || !transfer->wants_body)) {
        return PYR_OK;
    }
    if (transfer->body_bytes > transfer->body_bytes_max) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "the response exceeds %zu bytes",
                       transfer->body_bytes_max);
    }
    const char *reason = transfer->error[0] ? transfer->error : curl.easy_strerror(result);
    (void)curl.easy_getinfo(transfer->easy, CURLINFO_OS_ERRNO, &errnum);
    if (result == CURLE_COULDNT_CONNECT && errnum != 0) {
        reason = strerror((int)errnum);
    } else if (result == CURLE_OK) {
        reason = "the response headers are incomplete";
    }
    enum pyr_err err = result == CURLE_OPERATION_TIMEDOUT    ? PYR_ERR_TIMEOUT
                       : result == CURLE_ABORTED_BY_CALLBACK ? PYR_ERR_CLOSED
                       : result == CURLE_URL_MALFORMAT       ? PYR_ERR_INVALID
                                                             : PYR_ERR_IO;
    return err_set(reterr, err, "%s", reason);
}

enum pyr_err http_call(struct http_call *call, struct pyr_error *reterr)
{
    struct transfer transfer = {.call = call,
                                .wants_body = call->out || call->buffer.data,
                                .body_bytes_max =
                                    call->out ? call->out_bytes_max : call->buffer.count,
                                .error_body = strbuf_of(call->error_body, sizeof call->error_body)};
    bool is_https = call->tls || (call->ca_file && strncmp(call->url, "https", 5) == 0);
    const char *prefix = is_https ? "https://" : "http://";
    if (strncmp(call->url, prefix, strlen(prefix)) != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid URL '%s': expected %shost:port/path",
                       call->url, prefix);
    }
    if (call->tls) {
        char address[TRANSPORT_ADDRESS_BYTES_MAX];
        const char *start = call->url + strlen(prefix);
        size_t count = strcspn(start, "/");
        bool has_port = memchr(start, ':', count) && start[count - 1] != ']';
        (void)snprintf(address, sizeof address, "%.*s%s", (int)count, start,
                       has_port ? "" : ":443");
        TRY(address_parse(address, &transfer.address, reterr));
    }
    (void)pthread_once(&curl_once, load_libcurl);
    if (!curl.is_loaded) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "%s: cannot load " LIBCURL "; install libcurl with OpenSSL support",
                       call->url);
    }
    call->status = 0;
    call->buffer_count = 0;
    transfer.easy = curl.easy_init();
    transfer.multi = call->connection && *call->connection ? *call->connection : curl.multi_init();
    CURLcode result = perform(&transfer);
    call->is_untrusted =
        result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE;
    enum pyr_err err = check_result(&transfer, result, reterr);
    curl.easy_cleanup(transfer.easy); /* This also removes it from the multi handle. */
    if (call->connection) {
        *call->connection = transfer.multi;
    } else {
        http_disconnect(transfer.multi);
    }
    if (err != PYR_OK && !call->hides_url) {
        err_wrap(reterr, "%s", call->url);
    }
    return err;
}

void http_disconnect(void *connection)
{
    if (connection) {
        (void)curl.multi_cleanup(connection);
    }
}
