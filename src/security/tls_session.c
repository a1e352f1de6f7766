/* SPDX-License-Identifier: Apache-2.0 */
#include "security/tls_session.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "base/assert.h"
#include "security/internal.h"
#include "security/pacer.h"
#include "security/tls_memory.h"

enum {
    RECORD_BYTES = SSL3_RT_MAX_PLAIN_LENGTH,
    /* The plaintext of one write to the socket, unless the session is sparing. */
    CHUNK_BYTES = 4 * RECORD_BYTES,
    /* Limits on the work of one call, so that one connection cannot stall an event loop. */
    WRITE_BYTES_MAX = 4 * CHUNK_BYTES,
    READ_RECORDS_MAX = 64,
    /* The other end may send this many key updates, and one more for each MiB of data. */
    KEY_UPDATES_MAX = 32,
    KEY_UPDATE_BYTES = 1 << 20,
};

struct tls_session {
    struct tls_context *context;
    struct tls_session_options options;
    SSL *ssl;
    char *host; /* NULL if this end has accepted the connection. */
    char *principal;
    uint8_t *output; /* Ciphertext to send, or NULL. It never moves. */
    size_t output_capacity;
    size_t output_start;
    size_t output_end;
    size_t uncounted_bytes; /* Encrypted, but not yet reported as written. */
    int64_t memory_bytes; /* What the calls on this session have allocated, less what they freed. */
    uint64_t data_bytes;
    uint64_t key_updates;
    uint64_t handshake_ns; /* The CPU time that the pacer has counted. */
    int input_error;
    bool has_input;
    bool is_drained;
    bool is_established;
    bool is_plaintext;
    bool is_sparing;
    char error[256]; /* Empty until TLS fails. */
};

/* Record the first failure of @session. */
static int fail(struct tls_session *session, const char *reason)
{
    if (session->error[0] == '\0') {
        (void)snprintf(session->error, sizeof session->error, "TLS%s failed%s%.100s: %.130s",
                       session->is_established ? "" : " handshake", session->host ? " with " : "",
                       session->host ? session->host : "", reason);
    }
    return TLS_FAILED;
}

/* -- Ciphertext -- */

static int socket_receive(void *ctx, struct bytes_mut space, size_t *ret_bytes)
{
    ssize_t bytes = recv(*(const int *)ctx, space.data, space.count, MSG_DONTWAIT);
    *ret_bytes = bytes > 0 ? (size_t)bytes : 0;
    return bytes == 0 ? ECONNRESET : bytes < 0 && errno != EAGAIN ? errno : 0;
}

static int socket_send(void *ctx, struct bytes data, size_t *ret_bytes)
{
    ssize_t bytes = send(*(const int *)ctx, data.data, data.count, MSG_NOSIGNAL | MSG_DONTWAIT);
    *ret_bytes = bytes > 0 ? (size_t)bytes : 0;
    return bytes < 0 && errno != EAGAIN ? errno : 0;
}

/* OpenSSL never sees the end of the input. It would refuse to write afterward, but a client that
 * has closed its end may still wait for responses. */
static int bio_read(BIO *bio, char *data, size_t bytes, size_t *ret_bytes)
{
    struct tls_session *session = BIO_get_data(bio);
    *ret_bytes = 0;
    if (session->input_error == 0 && session->error[0] == '\0') {
        session->input_error = session->options.receive(
            session->options.ctx, (struct bytes_mut){(uint8_t *)data, bytes}, ret_bytes);
    }
    if (*ret_bytes > 0 && !session->has_input) {
        session->has_input = true;
        session->is_plaintext = data[0] != SSL3_RT_HANDSHAKE && data[0] != SSL3_RT_ALERT;
    }
    BIO_clear_retry_flags(bio);
    if (*ret_bytes == 0 || session->is_plaintext) {
        BIO_set_retry_read(bio);
        return 0;
    }
    return 1;
}

static size_t chunk_bytes(const struct tls_session *session)
{
    return session->is_sparing ? RECORD_BYTES : CHUNK_BYTES;
}

/* Allocate the output buffer. Space to assemble the plaintext of one record follows it. */
static bool reserve_output(struct tls_session *session)
{
    if (!session->output) {
        /* A client may ask for records of 512 bytes, each with 29 bytes of overhead. */
        session->output_capacity = chunk_bytes(session) + (CHUNK_BYTES / 8);
        session->output = OPENSSL_malloc(session->output_capacity + RECORD_BYTES);
    }
    return session->output != nullptr;
}

static int bio_write(BIO *bio, const char *data, size_t bytes, size_t *ret_bytes)
{
    struct tls_session *session = BIO_get_data(bio);
    if (!reserve_output(session) || bytes > session->output_capacity - session->output_end) {
        (void)fail(session, "out of memory for outgoing TLS records");
        return 0;
    }
    memcpy(session->output + session->output_end, data, bytes);
    session->output_end += bytes;
    *ret_bytes = bytes;
    return 1;
}

static long bio_control(BIO *, int command, long, void *)
{
    return command == BIO_CTRL_FLUSH;
}

BIO_METHOD *tls_bio_method_create(void)
{
    BIO_METHOD *method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "pyralog");
    if (method) {
        (void)BIO_meth_set_read_ex(method, bio_read);
        (void)BIO_meth_set_write_ex(method, bio_write);
        (void)BIO_meth_set_ctrl(method, bio_control);
    }
    return method;
}

struct bytes tls_unsent(const struct tls_session *session)
{
    return (struct bytes){session->output ? session->output + session->output_start : nullptr,
                          session->output_end - session->output_start};
}

static void consume_output(struct tls_session *session, size_t bytes)
{
    ASSERT(bytes <= session->output_end - session->output_start);
    session->output_start += bytes;
    if (session->output_start == session->output_end) {
        OPENSSL_free(session->output);
        session->output = nullptr;
        session->output_start = 0;
        session->output_end = 0;
    }
}

void tls_mark_sent(struct tls_session *session, size_t bytes)
{
    tls_memory_begin();
    consume_output(session, bytes);
    session->memory_bytes += tls_memory_end();
}

/* Send ciphertext until none is left or the socket is full. */
static int flush(struct tls_session *session)
{
    int error = 0;
    for (size_t sent = 1; session->output_end > 0 && sent > 0 && error == 0;) {
        sent = 0;
        error = session->options.send(session->options.ctx, tls_unsent(session), &sent);
        consume_output(session, sent);
    }
    return error;
}

/* -- The handshake -- */

/* Check the node ID during the handshake, so that nothing is ever sent to the wrong node. */
static int on_verify(int is_valid, X509_STORE_CTX *check)
{
    const SSL *ssl = X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_session *session = BIO_get_data(SSL_get_rbio(ssl));
    struct pyr_error error;
    if (!is_valid) {
        int cause = X509_STORE_CTX_get_error(check);
        bool is_node_expired = cause == X509_V_ERR_CERT_HAS_EXPIRED && !SSL_is_server(ssl);
        err_fill(&error, PYR_ERR_FOREIGN, TLS_INVALID_CERTIFICATE ": %s%s",
                 X509_verify_cert_error_string(cause),
                 is_node_expired
                     ? "; replace the node's certificate, for example with 'pyralog cluster renew'"
                     : "");
    } else if (session->options.node == 0 || X509_STORE_CTX_get_error_depth(check) > 0 ||
               tls_context_check_node(session->context, X509_STORE_CTX_get0_cert(check),
                                      session->options.node, &error) == PYR_OK) {
        return 1;
    } else {
        X509_STORE_CTX_set_error(check, X509_V_ERR_CERT_REJECTED);
    }
    (void)fail(session, error.message);
    return 0;
}

/* A flood of key updates would keep SSL_read from returning. */
/* NOLINTNEXTLINE(readability-function-size): the parameters are OpenSSL's. */
static void on_message(int is_sent, int, int type, const void *, size_t, SSL *, void *ctx)
{
    struct tls_session *session = ctx;
    if (!is_sent && type == SSL3_RT_HANDSHAKE && session->is_established &&
        ++session->key_updates > KEY_UPDATES_MAX + session->data_bytes / KEY_UPDATE_BYTES) {
        (void)fail(session, "the other end sent too many key updates");
    }
}

static bool expect_host(struct tls_session *session, struct bytes host)
{
    X509_VERIFY_PARAM *parameters = SSL_get0_param(session->ssl);
    session->host = OPENSSL_strndup((const char *)host.data, host.count);
    X509_VERIFY_PARAM_set_hostflags(parameters, TLS_HOST_FLAGS);
    return session->host && session->host[0] != '\0' &&
           (X509_VERIFY_PARAM_set1_ip_asc(parameters, session->host) == 1 ||
            (X509_VERIFY_PARAM_set1_host(parameters, session->host, 0) == 1 &&
             SSL_set_tlsext_host_name(session->ssl, session->host) == 1));
}

/* Tell the client which CAs this node trusts, so that it can choose a certificate. A long list is
 * omitted, because the handshake must fit into the socket's send buffer. */
static void list_cas(SSL *ssl)
{
    enum { CAS_MAX = 16 };

    STACK_OF(X509) *cas = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(SSL_get_SSL_CTX(ssl)));
    for (int index = 0; index < sk_X509_num(cas) && sk_X509_num(cas) <= CAS_MAX; index++) {
        (void)SSL_add_client_CA(ssl, sk_X509_value(cas, index));
    }
    sk_X509_pop_free(cas, X509_free);
}

static struct tls_session *create_session(struct tls_context *context,
                                          const struct tls_session_options *options)
{
    struct tls_session *session = OPENSSL_malloc(sizeof *session);
    if (!session) {
        return nullptr;
    }
    *session = (struct tls_session){.context = context,
                                    .options = *options,
                                    .ssl = tls_context_new_ssl(context)};
    if (!options->receive) {
        session->options.receive = socket_receive;
        session->options.send = socket_send;
        session->options.ctx = &session->options.fd;
    }
    bool is_client = options->host.count > 0;
    bool is_ready = session->ssl && (!is_client || expect_host(session, options->host));
    BIO *bio = is_ready ? BIO_new(tls_context_bio_method(context)) : nullptr;
    if (!bio) {
        tls_close(session);
        ERR_clear_error();
        return nullptr;
    }
    BIO_set_data(bio, session);
    BIO_set_init(bio, 1);
    SSL_set_bio(session->ssl, bio, bio);
    SSL_set_msg_callback(session->ssl, on_message);
    (void)SSL_set_msg_callback_arg(session->ssl, session);
    if (is_client || options->requires_cert) {
        SSL_set_verify(session->ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, on_verify);
    } else if (options->accepts_cert) {
        SSL_set_verify(session->ssl, SSL_VERIFY_PEER, on_verify);
    }
    if (options->lists_cas) {
        list_cas(session->ssl);
    }
    if (is_client) {
        SSL_set_connect_state(session->ssl);
    } else {
        SSL_set_accept_state(session->ssl);
    }
    return session;
}

struct tls_session *tls_open(struct tls_context *context, const struct tls_session_options *options)
{
    tls_memory_begin();
    struct tls_session *session = create_session(context, options);
    int64_t bytes = tls_memory_end();
    if (session) {
        session->memory_bytes = bytes;
    }
    return session;
}

void tls_close(struct tls_session *session)
{
    if (session) {
        SSL_free(session->ssl);
        OPENSSL_free(session->host);
        OPENSSL_free(session->principal);
        OPENSSL_free(session->output);
        OPENSSL_free(session);
    }
}

/* Copy the subject of the client's certificate, if any. Return false if out of memory. */
static bool store_principal(struct tls_session *session)
{
    const X509 *cert = session->host ? nullptr : SSL_get0_peer_certificate(session->ssl);
    if (!cert || X509_NAME_entry_count(X509_get_subject_name(cert)) == 0) {
        return true;
    }
    BIO *text = BIO_new(BIO_s_mem());
    if (text && X509_NAME_print_ex(text, X509_get_subject_name(cert), 0, XN_FLAG_RFC2253) > 0) {
        char *data = nullptr;
        long bytes = BIO_get_mem_data(text, &data);
        session->principal = OPENSSL_strndup(data, (size_t)bytes);
    }
    (void)BIO_free(text);
    return session->principal != nullptr;
}

/* Handle the unsuccessful @result of a handshake step or a read. */
static void note_no_progress(struct tls_session *session, int result)
{
    int kind = SSL_get_error(session->ssl, result);
    if (kind == SSL_ERROR_ZERO_RETURN) {
        session->input_error = ECONNRESET;
    } else if (kind != SSL_ERROR_WANT_READ) {
        (void)fail(session, tls_take_error());
    } else if (session->is_plaintext) {
        (void)fail(session, session->host
                                ? "the other end does not use TLS"
                                : "this port requires TLS, but the client sent plaintext");
    } else if (session->input_error != 0 && session->host && !session->is_established) {
        (void)fail(session, "the other end closed the connection; check that it uses TLS");
    }
    session->is_drained = session->input_error == 0 && session->error[0] == '\0';
}

static void continue_handshake(struct tls_session *session)
{
    const struct tls_session_options *options = &session->options;
    uint64_t before_ns = options->pacer ? options->read_cpu_ns() : 0;
    int result = SSL_do_handshake(session->ssl);
    if (options->pacer) {
        uint64_t work_ns = options->read_cpu_ns() - before_ns;
        pacer_count_handshake(options->pacer, options->address, session->handshake_ns, work_ns);
        session->handshake_ns += work_ns;
    }
    if (result != 1) {
        note_no_progress(session, result);
    }
    /* After a failure, this sends the alert. */
    if (flush(session) != 0 || session->output_end > 0) {
        (void)fail(session,
                   "cannot send the handshake: the socket is closed or its buffer is full");
    } else if (result == 1 && !store_principal(session)) {
        (void)fail(session, "out of memory for the client's name");
    } else {
        session->is_established = result == 1;
    }
}

void tls_refund(const struct tls_session *session)
{
    if (session->options.pacer) {
        pacer_refund(session->options.pacer, session->options.address, session->handshake_ns);
    }
}

/* -- Plaintext -- */

int tls_read(struct tls_session *session, const struct iovec *parts, int count, size_t *ret_bytes)
{
    size_t total = 0;
    size_t filled = 0; /* The bytes used in parts[0]. */
    bool is_stuck = false;
    session->is_drained = false;
    tls_memory_begin();
    ERR_clear_error();
    if (!session->is_established && session->error[0] == '\0') {
        continue_handshake(session);
    }
    for (int records = 0; records < READ_RECORDS_MAX && count > 0 && !is_stuck; records++) {
        size_t bytes = 0;
        is_stuck = !session->is_established || session->error[0] != '\0';
        if (!is_stuck && filled == parts->iov_len) {
            parts++;
            count--;
            filled = 0;
        } else if (!is_stuck && SSL_read_ex(session->ssl, (uint8_t *)parts->iov_base + filled,
                                            parts->iov_len - filled, &bytes) != 1) {
            note_no_progress(session, 0);
            is_stuck = true;
        }
        filled += bytes;
        total += bytes;
    }
    session->memory_bytes += tls_memory_end();
    session->data_bytes += total;
    *ret_bytes = total;
    /* The next call reports an error that follows data. */
    return total > 0 || !is_stuck      ? 0
           : session->error[0] != '\0' ? TLS_FAILED
                                       : session->input_error;
}

/* Encrypt the @bytes of @parts that follow the first @skip. Small parts share a record. */
static int encrypt_range(struct tls_session *session,
                         const struct iovec *parts,
                         size_t skip,
                         size_t bytes)
{
    if (!reserve_output(session)) {
        return fail(session, "out of memory for outgoing TLS records");
    }
    uint8_t *record = session->output + session->output_capacity;
    size_t used = 0;
    size_t written = 0;
    int result = 1;
    ERR_clear_error();
    while (bytes > 0 && result == 1) {
        for (; skip >= parts->iov_len; parts++) {
            skip -= parts->iov_len;
        }
        const uint8_t *data = (const uint8_t *)parts->iov_base + skip;
        size_t step = MIN(parts->iov_len - skip, bytes);
        step = MIN(step, RECORD_BYTES - used);
        skip += step;
        bytes -= step;
        if (used > 0 || (step < RECORD_BYTES && bytes > 0)) {
            memcpy(record + used, data, step);
            data = record;
        }
        used += step;
        if (used == RECORD_BYTES || bytes == 0) {
            result = SSL_write_ex(session->ssl, data, used, &written);
            used = 0;
        }
    }
    return result == 1 ? 0 : fail(session, tls_take_error());
}

int tls_write(struct tls_session *session, const struct iovec *parts, int count, size_t *ret_bytes)
{
    size_t left = 0;
    for (int index = 0; index < count; index++) {
        left += parts[index].iov_len;
    }
    left = !session->is_established ? 0 : MIN(left, WRITE_BYTES_MAX);
    *ret_bytes = 0;
    tls_memory_begin();
    int error = session->error[0] != '\0' ? TLS_FAILED : flush(session);
    while (error == 0 && left > 0 && session->output_end == 0) {
        if (session->uncounted_bytes == 0) {
            session->uncounted_bytes = MIN(left, chunk_bytes(session));
            session->data_bytes += session->uncounted_bytes;
            error = encrypt_range(session, parts, *ret_bytes, session->uncounted_bytes);
            error = error != 0 ? error : flush(session);
        } else {
            size_t bytes = MIN(left, session->uncounted_bytes);
            session->uncounted_bytes -= bytes;
            *ret_bytes += bytes;
            left -= bytes;
        }
    }
    session->memory_bytes += tls_memory_end();
    return error;
}

void tls_end_output(struct tls_session *session)
{
    if (session->is_established && session->error[0] == '\0' && session->output_end == 0 &&
        (SSL_get_shutdown(session->ssl) & SSL_SENT_SHUTDOWN) == 0) {
        (void)SSL_shutdown(session->ssl);
        (void)flush(session);
        ERR_clear_error();
    }
}

void tls_set_sparing(struct tls_session *session, bool is_sparing)
{
    if (is_sparing != session->is_sparing) {
        session->is_sparing = is_sparing;
        /* From version 3.2 on, OpenSSL ignores this, and only the output shrinks. */
        SSL_set_default_read_buffer_len(session->ssl, is_sparing ? 1 : TLS_READ_BUFFER_BYTES);
    }
}

size_t tls_session_bytes(const struct tls_session *session)
{
    /* A call may also free what OpenSSL has cached for other sessions. */
    return (size_t)MAX(session->memory_bytes, 0);
}

bool tls_is_drained(const struct tls_session *session)
{
    return session->is_drained;
}

bool tls_is_established(const struct tls_session *session)
{
    return session->is_established;
}

bool tls_is_plaintext(const struct tls_session *session)
{
    return session->is_plaintext;
}

const char *tls_error(const struct tls_session *session)
{
    return session->error;
}

const char *tls_principal(const struct tls_session *session)
{
    return session->principal;
}

bool tls_is_node(const struct tls_session *session)
{
    ASSERT(session->is_established);
    const X509 *cert = SSL_get0_peer_certificate(session->ssl);
    /* The certificate of a cluster's only node need not name it. */
    return cert && (tls_context_is_node(session->context, cert) ||
                    X509_cmp(cert, SSL_get_certificate(session->ssl)) == 0);
}

enum pyr_err tls_check_node(const struct tls_session *session,
                            int32_t node,
                            struct pyr_error *reterr)
{
    ASSERT(session->is_established);
    return tls_context_check_node(session->context, SSL_get0_peer_certificate(session->ssl), node,
                                  reterr);
}
