/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes security/tls_session.c, transport/tls_stream.c and server/http/tls_relay.c.
 *
 * The subject, which is one of those three, echoes what it reads from a Unix socket. The other end,
 * the remote, is plain OpenSSL, so that an input can get past the handshake. The input chooses the
 * subject, the remote's options and the names in its certificate. The rest is a script that sends
 * data, splits or corrupts the ciphertext, inserts bytes, and closes either end.
 *
 * The subject must read only what the remote has written, and only from a remote that it may trust.
 * If the script does no harm, the remote must get its whole echo.
 */
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/limits.h"
#include "fuzz/fuzz.h"
#include "io/system.h"
#include "protocol/protocol_limits.h"
#include "transport/tls_stream.h"

static uint64_t clock_ns;
static int poll_once(struct pollfd *watched, nfds_t count, int timeout_ms);

/* The relay runs on this thread, one iteration at a time, with a small table and a fake clock. */
#undef HTTP_CONNECTIONS_MAX
#define HTTP_CONNECTIONS_MAX 2
/* NOLINTNEXTLINE(readability-identifier-naming): replaces a function. */
#define kernel_thread_start(...) 0
/* NOLINTNEXTLINE(readability-identifier-naming): replaces a function. */
#define pthread_join(...) 0
/* NOLINTNEXTLINE(readability-identifier-naming): replaces a function. */
#define io_now_mono_ns(io) clock_ns
/* NOLINTNEXTLINE(readability-identifier-naming): replaces a function. */
#define poll poll_once
/* NOLINTNEXTLINE(bugprone-suspicious-include): the macros above must apply to it. */
#include "server/http/tls_relay.c"
#undef poll

#define NODE_URI(id) "pyralog://fuzz/node/" #id

enum { PLAIN_BYTES = 300 << 10, WIRE_BYTES = 512 << 10, STEPS_MAX = 64, EXTRAS_MAX = 40 };

enum subject { SESSION, STREAM_IN, STREAM_OUT, RELAY };

enum option {
    REQUIRES_CERT = 1 << 2,
    HAS_CERT = 1 << 3,
    IS_FORGED = 1 << 4,
    USES_TLS_1_2 = 1 << 5,
    HAS_SMALL_RECORDS = 1 << 6,
    HAS_SMALL_BUFFER = 1 << 7,
};

enum step {
    STEP_EXCHANGE,
    STEP_WRITE,
    STEP_DELIVER,
    STEP_RECEIVE,
    STEP_RESIZE,
    STEP_UPDATE_KEYS,
    STEP_FLIP, /* This and the following steps do harm. */
    STEP_INSERT,
    STEP_NOTIFY,
    STEP_SHUT_REMOTE,
    STEP_CLOSE_SUBJECT,
    STEP_CONNECT,
    STEP_WAIT,
    STEP_COUNT,
};

/* Shared by all inputs. The authority, the subject and the remote have the same key. */
static struct {
    struct io *io;
    EVP_PKEY *key;
    EVP_PKEY *forger;
    struct tls_context *context;
    SSL_CTX *remote;
    uint8_t plain[2 * PLAIN_BYTES]; /* Both ends send a prefix of this. */
    uint8_t wire[WIRE_BYTES];       /* Ciphertext on its way to the subject. */
    uint8_t buffer[128 << 10];
} shared;

static struct run {
    struct bytes input;
    enum subject subject;
    unsigned options;
    struct bytes name;
    bool is_node_2;
    bool is_acceptable; /* The subject may complete the handshake. */
    bool is_harmed;
    uint64_t progress; /* Counts whatever moves. */

    SSL *ssl;
    int remote_fd;
    size_t wire_bytes;
    size_t remote_sent;
    size_t remote_received;
    unsigned key_updates;

    int fd;
    size_t greeting_bytes; /* The subject writes these before it has read anything. */
    size_t received;
    size_t sent;
    size_t part_bytes; /* The size of the first part of each read and write. */
    bool has_ended;
    struct tls_session *session;
    struct stream stream;
    bool is_pending[WATCH_OUT + 1];
    bool is_writing;
    struct tls_relay *relay;
    struct socket_set sockets;
    struct socket_address address;
    int extras[2 * EXTRAS_MAX]; /* Both ends of further connections to the relay. */
    size_t extra_count;
    size_t connect_count;
} run;

static struct bytes take(size_t count)
{
    struct bytes taken = {run.input.data, count < run.input.count ? count : run.input.count};
    run.input = (struct bytes){taken.data + taken.count, run.input.count - taken.count};
    return taken;
}

static uint8_t take_byte(void)
{
    return run.input.count > 0 ? take(1).data[0] : 0;
}

static size_t least(size_t left, size_t right)
{
    return left < right ? left : right;
}

/* -- Certificates -- */

static X509_NAME *name_of(struct bytes text)
{
    X509_NAME *name = X509_NAME_new();
    ASSERT(text.count == 0 || X509_NAME_add_entry_by_NID(name, NID_commonName, V_ASN1_T61STRING,
                                                         text.data, (int)text.count, -1, 0));
    return name;
}

static void add_name(GENERAL_NAMES *names, int type, struct bytes text)
{
    GENERAL_NAME *name = GENERAL_NAME_new();
    ASN1_STRING *value = ASN1_IA5STRING_new();
    ASSERT(ASN1_STRING_set(value, text.data, (int)text.count));
    GENERAL_NAME_set0_value(name, type, value);
    ASSERT(sk_GENERAL_NAME_push(names, name) > 0);
}

/* Return a certificate for the host "remote". If @uri is NULL, it is that of the authority. */
static X509 *issue(struct bytes common_name, const struct bytes *uri, EVP_PKEY *signer)
{
    X509 *cert = X509_new();
    X509_NAME *subject = name_of(common_name);
    X509_NAME *issuer = name_of(bytes_of_text("the authority"));
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    ASSERT(X509_set_subject_name(cert, subject) && X509_set_issuer_name(cert, issuer) &&
           X509_set_pubkey(cert, shared.key) && X509_gmtime_adj(X509_getm_notBefore(cert), -9999) &&
           X509_gmtime_adj(X509_getm_notAfter(cert), 99999999));
    if (uri) {
        add_name(names, GEN_DNS, bytes_of_text("remote"));
        add_name(names, GEN_URI, *uri);
        ASSERT(X509_set_version(cert, X509_VERSION_3) &&
               X509_add1_ext_i2d(cert, NID_subject_alt_name, names, 0, 0));
    }
    ASSERT(X509_sign(cert, signer, EVP_sha256()) > 0);
    GENERAL_NAMES_free(names);
    X509_NAME_free(subject);
    X509_NAME_free(issuer);
    return cert;
}

/* Write @cert, or else the key, to a file in memory, and free @cert. */
static void write_pem(X509 *cert, char *path, size_t path_bytes)
{
    int fd = memfd_create("pem", MFD_CLOEXEC);
    BIO *bio = BIO_new_fd(fd, BIO_NOCLOSE);
    ASSERT(fchmod(fd, 0600) == 0);
    ASSERT(cert ? PEM_write_bio_X509(bio, cert)
                : PEM_write_bio_PrivateKey(bio, shared.key, nullptr, nullptr, 0, nullptr, nullptr));
    (void)snprintf(path, path_bytes, "/proc/self/fd/%d", fd);
    BIO_free(bio);
    X509_free(cert);
}

static void set_up(void)
{
    static char paths[3][32];
    const struct bytes uri = bytes_of_text(NODE_URI(1));
    const struct tls_options options = {{paths[0], paths[1], paths[2]}, "fuzz", 1};
    shared.key = EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256");
    shared.forger = EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256");
    shared.remote = SSL_CTX_new(TLS_method());
    /* Some systems prefer P-384, which would take most of the time. */
    ASSERT(SSL_CTX_set1_groups_list(shared.remote, (char[]){"X25519:P-256"}));
    write_pem(issue(bytes_of_text("the authority"), nullptr, shared.key), paths[0], sizeof *paths);
    write_pem(issue(bytes_of_text("subject"), &uri, shared.key), paths[1], sizeof *paths);
    write_pem(nullptr, paths[2], sizeof *paths);
    ASSERT(tls_context_open(&options, &shared.context, nullptr) == PYR_OK);
    ASSERT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &shared.io, nullptr) == 0);
    for (size_t index = 0; index < sizeof shared.plain; index++) {
        shared.plain[index] = (uint8_t)(index * 2654435761U >> 13);
    }
}

/* -- What all subjects do -- */

static void check_identity(const struct tls_session *session)
{
    const char *principal = tls_principal(session);
    bool has_cert =
        (run.options & HAS_CERT) && (run.subject != RELAY || run.options & REQUIRES_CERT);
    ASSERT(run.is_acceptable);
    ASSERT((tls_check_node(session, 2, nullptr) == PYR_OK) == (has_cert && run.is_node_2));
    ASSERT((principal != nullptr) == (has_cert && run.name.count > 0 && run.subject != STREAM_OUT));
    /* A name must not be cut short or pose as several, and must be safe to log. */
    ASSERT(!principal || strlen(principal) >= strlen("CN=") + run.name.count);
    for (const char *at = principal; at && *at; at++) {
        ASSERT(*at >= ' ' && *at <= '~' && (*at != ',' || at[-1] == '\\'));
    }
}

static void on_plaintext(size_t bytes)
{
    ASSERT(bytes == 0 || (run.is_acceptable && run.received + bytes <= run.remote_sent));
    ASSERT(memcmp(shared.buffer, shared.plain + run.received, bytes) == 0);
    run.received += bytes;
    run.progress += bytes;
}

static void on_sent(size_t bytes)
{
    run.sent += bytes;
    run.progress += bytes;
    ASSERT(run.sent <= run.received + run.greeting_bytes);
}

/* Split the bytes that the subject has to write into two @parts. Return their total size. */
static size_t echo_parts(struct bytes *parts)
{
    size_t bytes = run.received + run.greeting_bytes - run.sent;
    parts[0] = (struct bytes){shared.plain + run.sent, least(bytes, run.part_bytes)};
    parts[1] = (struct bytes){parts[0].data + parts[0].count, bytes - parts[0].count};
    return bytes;
}

/* -- A session on a socket, as on the native and Kafka ports -- */

static void session_step(void)
{
    struct bytes echo[2];
    size_t bytes = 0;
    int error = 0;
    if (!tls_is_drained(run.session) || poll(&(struct pollfd){run.fd, POLLIN, 0}, 1, 0) > 0) {
        const struct iovec parts[] = {{shared.buffer, run.part_bytes},
                                      {shared.buffer + run.part_bytes, run.part_bytes}};
        error = tls_read(run.session, parts, 2, &bytes);
        ASSERT(error != TLS_FAILED || strncmp(tls_error(run.session), "TLS", 3) == 0);
        ASSERT(!tls_is_plaintext(run.session) || (error == TLS_FAILED && run.is_harmed));
        on_plaintext(bytes);
    }
    if (echo_parts(echo) > 0) {
        const struct iovec parts[] = {{bytes_unconst(echo[0].data), echo[0].count},
                                      {bytes_unconst(echo[1].data), echo[1].count}};
        int write_error = tls_write(run.session, parts, 2, &bytes);
        ASSERT(error != TLS_FAILED || (write_error == TLS_FAILED && bytes == 0));
        on_sent(bytes);
    }
}

/* -- A stream, as between nodes. These replace stream.c, and keep one span of each operation. -- */

void stream_raw_read(struct stream *stream, const struct bytes_mut *spans, uint32_t span_count)
{
    ASSERT(!run.is_pending[WATCH_IN]);
    run.is_pending[WATCH_IN] = true;
    stream->read_spans[0] = span_count > 0 ? spans[0] : (struct bytes_mut){nullptr, 0};
}

void stream_raw_write(struct stream *stream, const struct bytes *spans, uint32_t span_count)
{
    ASSERT(!run.is_pending[WATCH_OUT]);
    run.is_pending[WATCH_OUT] = true;
    stream->write_spans[0] = span_count > 0 ? spans[0] : (struct bytes){nullptr, 0};
}

void stream_raw_complete(struct stream *stream, enum watch_direction direction)
{
    if (direction == WATCH_IN) {
        stream_raw_read(stream, nullptr, 0);
    } else {
        stream_raw_write(stream, nullptr, 0);
    }
}

int stream_raw_write_now(struct stream *stream,
                         const struct bytes *spans,
                         uint32_t span_count,
                         size_t *ret_count)
{
    ASSERT(stream == &run.stream && span_count == 1);
    ssize_t bytes = send(run.fd, spans->data, spans->count, MSG_NOSIGNAL);
    *ret_count = bytes > 0 ? (size_t)bytes : 0;
    return bytes < 0 && errno != EAGAIN ? errno : 0;
}

static void on_stream_read(void *ctx, int error, size_t bytes)
{
    const struct bytes_mut spans[] = {{shared.buffer, run.part_bytes},
                                      {shared.buffer + run.part_bytes, run.part_bytes}};
    ASSERT(!ctx && (error == 0 || bytes == 0));
    on_plaintext(bytes);
    if (error == 0) {
        tls_stream_read(run.stream.tls, spans, 2);
    } else {
        run.has_ended = true;
        tls_stream_close(run.stream.tls);
    }
}

static void on_stream_write(void *ctx, int error, size_t bytes)
{
    ASSERT(!ctx && run.is_writing && (error != 0 || bytes > 0));
    run.is_writing = false;
    run.has_ended |= error != 0;
    on_sent(error == 0 ? bytes : 0);
}

static void on_handshake_due(void *ctx)
{
    ASSERT(!ctx && run.subject == STREAM_IN && run.stream.is_handshake_due);
}

static void finish_read(struct stream *stream)
{
    struct bytes_mut space = stream->read_spans[0];
    ssize_t count = space.data ? recv(run.fd, space.data, space.count, 0) : 0;
    if (count >= 0 || errno != EAGAIN) {
        run.is_pending[WATCH_IN] = false;
        run.progress++;
        stream->on_read(stream->ctx, space.data && count <= 0 ? ECONNRESET : 0,
                        count > 0 ? (size_t)count : 0);
    }
}

static void finish_write(struct stream *stream)
{
    size_t bytes = 0;
    bool is_empty_write = !stream->write_spans[0].data;
    int error = is_empty_write ? 0 : stream_raw_write_now(stream, stream->write_spans, 1, &bytes);
    if (is_empty_write || error != 0 || bytes > 0) {
        run.is_pending[WATCH_OUT] = false;
        run.progress++;
        stream->on_write(stream->ctx, error, bytes);
    }
}

static void stream_step(void)
{
    struct stream *stream = &run.stream;
    struct bytes echo[2];
    size_t bytes = 0;
    tls_stream_continue(stream);
    if (run.is_pending[WATCH_IN]) {
        finish_read(stream);
    }
    if (run.is_pending[WATCH_OUT]) {
        finish_write(stream);
    } else if (!run.is_writing && !run.has_ended && echo_parts(echo) > 0) {
        run.has_ended = tls_stream_write_now(stream->tls, echo, 2, &bytes) != 0;
        run.is_writing = !run.has_ended && bytes == 0;
        on_sent(bytes);
        if (run.is_writing) {
            tls_stream_write(stream->tls, echo, 2);
        }
    }
}

/* -- The relay, as on the HTTP port -- */

void logger_write(struct logger *logger,
                  enum logger_level level,
                  const char *event,
                  const struct logger_field *fields)
{
    ASSERT(!logger && level == LOGGER_WARNING && event);
    for (; fields->kind != LOGGER_KIND_END; fields++) {
        ASSERT(strlen(fields->string) > 0);
    }
}

bool client_memory_exceeds_joint_share(struct io *io, uint64_t bytes)
{
    return bytes > budget_limit(io);
}

static int poll_once(struct pollfd *watched, nfds_t count, int timeout_ms)
{
    int ready = poll(watched, count, 0);
    run.relay->is_stopping = true;
    run.progress += ready > 0 || timeout_ms == 0;
    return ready;
}

static void on_relayed(void *ctx, int fd, const struct socket_address *remote)
{
    ASSERT(!ctx && remote->storage.ss_family == AF_UNIX);
    *(run.fd < 0 ? &run.fd : &run.extras[run.extra_count++]) = fd;
}

static int relay_connect(void)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    ASSERT(connect(fd, (struct sockaddr *)&run.address.storage, run.address.bytes) == 0);
    run.relay->is_stopping = false;
    (void)relay_run(run.relay);
    return fd;
}

static void relay_start(void)
{
    socket_set_init(&run.sockets, shared.io, 0);
    const struct tls_relay_options options = {.io = shared.io,
                                              .sockets = &run.sockets,
                                              .tls = shared.context,
                                              .requires_cert = (run.options & REQUIRES_CERT) != 0,
                                              .handshake_rate = 1,
                                              .listener =
                                                  socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0),
                                              .on_accept = on_relayed};
    struct sockaddr *name = (struct sockaddr *)&run.address.storage;
    name->sa_family = AF_UNIX;
    run.address.bytes = sizeof run.address.storage;
    /* Without a path, the kernel picks an unused abstract name. */
    ASSERT(bind(options.listener, name, sizeof name->sa_family) == 0 &&
           listen(options.listener, EXTRAS_MAX) == 0 &&
           getsockname(options.listener, name, &run.address.bytes) == 0);
    ASSERT(tls_relay_open(&options, &run.relay) == 0);
    run.fd = -1;
    run.remote_fd = relay_connect();
    ASSERT(run.fd >= 0);
}

static void relay_step(void)
{
    struct bytes echo[2];
    run.relay->is_stopping = false;
    (void)relay_run(run.relay);
    ssize_t bytes = recv(run.fd, shared.buffer, 2 * run.part_bytes, 0);
    on_plaintext(bytes > 0 ? (size_t)bytes : 0);
    size_t count = echo_parts(echo);
    bytes = count > 0 ? send(run.fd, echo[0].data, count, MSG_NOSIGNAL) : 0;
    on_sent(bytes > 0 ? (size_t)bytes : 0);
}

/* -- The subject -- */

static void subject_start(void)
{
    struct tls_session_options options = {.requires_cert = (run.options & REQUIRES_CERT) != 0,
                                          .accepts_cert = true};
    int pair[2];
    if (run.subject == RELAY) {
        relay_start();
        return;
    }
    ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair) == 0);
    run.fd = options.fd = pair[0];
    run.remote_fd = pair[1];
    run.greeting_bytes = 100;
    if (run.subject == SESSION) {
        run.session = tls_open(shared.context, &options);
        return;
    }
    if (run.subject == STREAM_OUT) {
        options = (struct tls_session_options){.host = bytes_of_text("remote"), .node = 2};
    }
    run.stream = (struct stream){.on_read = on_stream_read, .on_write = on_stream_write};
    ASSERT(tls_stream_open(&run.stream, shared.io, shared.context, options, on_handshake_due));
    on_stream_read(nullptr, 0, 0);
}

static void subject_step(void)
{
    (run.session ? session_step : run.relay ? relay_step : stream_step)();
}

static void subject_close(void)
{
    if (run.session) {
        tls_end_output(run.session);
    }
    (void)shutdown(run.fd, SHUT_RDWR);
    if (run.stream.tls) {
        tls_stream_close(run.stream.tls);
    }
}

static void subject_end(void)
{
    const struct tls_session *session = run.session ? run.session : tls_stream_session(&run.stream);
    session = run.relay && run.relay->count > 0 ? run.relay->connections[0]->session : session;
    if (session && tls_is_established(session)) {
        check_identity(session);
    }
    subject_close();
    if (run.stream.tls) {
        for (int steps = 0;
             run.stream.is_handshake_due || run.is_pending[WATCH_IN] || run.is_pending[WATCH_OUT];
             steps++) {
            ASSERT(steps < 2 * PLAIN_BYTES);
            stream_step();
        }
        ASSERT(!run.is_writing); /* Every write has had its callback. */
        tls_stream_end(run.stream.tls);
    }
    tls_close(run.session);
    tls_relay_close(run.relay);
    while (run.extra_count > 0) {
        (void)close(run.extras[--run.extra_count]);
    }
    (void)close(run.fd);
}

/* -- The remote -- */

static void remote_start(struct bytes uri)
{
    run.ssl = SSL_new(shared.remote);
    SSL_set_bio(run.ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    (run.subject == STREAM_OUT ? SSL_set_accept_state : SSL_set_connect_state)(run.ssl);
    if (run.options & HAS_CERT) {
        X509 *cert = issue(run.name, &uri, run.options & IS_FORGED ? shared.forger : shared.key);
        ASSERT(SSL_use_cert_and_key(run.ssl, cert, shared.key, nullptr, 1));
        X509_free(cert);
    }
    if (run.options & USES_TLS_1_2) {
        ASSERT(SSL_set_max_proto_version(run.ssl, TLS1_2_VERSION));
    }
    if (run.options & HAS_SMALL_RECORDS) {
        ASSERT(SSL_set_tlsext_max_fragment_length(run.ssl, TLSEXT_max_fragment_length_512));
    }
    if (run.options & HAS_SMALL_BUFFER) {
        int fd = run.relay ? run.relay->connections[0]->client_fd : run.fd;
        ASSERT(setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &(int){8192}, sizeof(int)) == 0);
    }
}

/* Read what the subject has sent, and continue the handshake. */
static void remote_receive(void)
{
    size_t bytes = 0;
    ssize_t count = recv(run.remote_fd, shared.buffer, sizeof shared.buffer, 0);
    if (count > 0) {
        ASSERT(BIO_write(SSL_get_rbio(run.ssl), shared.buffer, (int)count) == count);
        run.progress++;
    }
    while (SSL_read_ex(run.ssl, shared.buffer, sizeof shared.buffer, &bytes) == 1) {
        ASSERT(run.is_acceptable);
        ASSERT(memcmp(shared.buffer, shared.plain + run.remote_received, bytes) == 0);
        run.remote_received += bytes;
        ASSERT(run.remote_received <= run.received + run.greeting_bytes);
    }
    ERR_clear_error();
}

/* Move the remote's output to `wire`, and send up to @bytes of that to the subject. */
static void deliver(size_t bytes)
{
    int added = BIO_read(SSL_get_wbio(run.ssl), shared.wire + run.wire_bytes,
                         (int)(WIRE_BYTES - run.wire_bytes));
    run.wire_bytes += added > 0 ? (size_t)added : 0;
    ssize_t count = send(run.remote_fd, shared.wire, least(bytes, run.wire_bytes), MSG_NOSIGNAL);
    if (count > 0) {
        run.wire_bytes -= (size_t)count;
        memmove(shared.wire, shared.wire + count, run.wire_bytes);
        run.progress++;
    }
}

/* Let both ends run until nothing moves, but for at most @rounds. */
static void exchange(size_t rounds)
{
    for (uint64_t before = UINT64_MAX; before != run.progress && rounds > 0; rounds--) {
        before = run.progress;
        remote_receive();
        deliver(WIRE_BYTES);
        subject_step();
        remote_receive();
    }
}

/* -- The script -- */

static void write_plaintext(size_t bytes)
{
    bytes = least(bytes, PLAIN_BYTES - run.remote_sent);
    if (bytes > 0 && SSL_is_init_finished(run.ssl)) {
        /* Even a write that fails may have produced some records. */
        (void)SSL_write(run.ssl, shared.plain + run.remote_sent, (int)bytes);
        run.remote_sent += bytes;
    }
}

static void update_keys(unsigned count)
{
    for (; count > 0 && SSL_key_update(run.ssl, (int)(count % 2)) == 1; count--) {
        (void)SSL_do_handshake(run.ssl);
        run.is_harmed |= ++run.key_updates > 32;
    }
}

static void do_harm(enum step step, size_t number)
{
    run.is_harmed = true;
    deliver(0);
    if (step == STEP_FLIP && run.wire_bytes > 0) {
        shared.wire[(number << 8 | take_byte()) % run.wire_bytes] ^= take_byte();
    } else if (step == STEP_INSERT) {
        struct bytes raw = take(least(number, WIRE_BYTES - run.wire_bytes));
        memcpy(shared.wire + run.wire_bytes, raw.data, raw.count);
        run.wire_bytes += raw.count;
    } else if (step == STEP_NOTIFY) {
        (void)SSL_shutdown(run.ssl);
    } else if (step == STEP_SHUT_REMOTE) {
        (void)shutdown(run.remote_fd, (int)(number % 3));
    } else if (step == STEP_CLOSE_SUBJECT) {
        subject_close();
    } else if (step == STEP_WAIT) {
        clock_ns += number * 100 * NS_PER_MS;
    }
    for (; step == STEP_CONNECT && run.relay && number > 0 && run.connect_count < EXTRAS_MAX;
         number--) {
        int fd = relay_connect();
        run.extras[run.extra_count++] = fd;
        run.connect_count++;
    }
}

static void do_step(enum step step, size_t number)
{
    if (step == STEP_EXCHANGE) {
        exchange(number);
    } else if (step == STEP_WRITE) {
        write_plaintext(number * number);
    } else if (step == STEP_DELIVER) {
        deliver(number < 128 ? number : (number - 127) * 1024);
        subject_step();
    } else if (step == STEP_RECEIVE) {
        remote_receive();
    } else if (step == STEP_RESIZE) {
        run.part_bytes = number * number + 1;
    } else if (step == STEP_UPDATE_KEYS) {
        update_keys(number % 64);
    } else {
        do_harm(step, number);
    }
    ERR_clear_error();
}

static bool is_acceptable(void)
{
    bool is_valid = (run.options & (HAS_CERT | IS_FORGED)) == HAS_CERT;
    if (run.subject == STREAM_OUT) {
        return is_valid && run.is_node_2;
    }
    return is_valid ||
           (!(run.options & REQUIRES_CERT) && (!(run.options & HAS_CERT) || run.subject == RELAY));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    if (!shared.io) {
        set_up();
    }
    clock_ns = NS_PER_S;
    run = (struct run){.input = {count > 0 ? data : shared.plain, count}, .part_bytes = 4096};
    run.options = take_byte();
    run.subject = (enum subject)(run.options & 3);
    run.name = take(take_byte() % 64);
    struct bytes uri = take(take_byte() % 64);
    run.is_node_2 = bytes_equal(uri, bytes_of_text(NODE_URI(2)));
    run.is_acceptable = is_acceptable();
    subject_start();
    remote_start(uri);

    for (int steps = 0; steps < STEPS_MAX && run.input.count > 0; steps++) {
        enum step step = (enum step)(take_byte() % STEP_COUNT);
        do_step(step, take_byte());
    }
    run.part_bytes = 16384;
    exchange(run.is_harmed ? 100 : SIZE_MAX);
    /* OpenSSL takes a certificate with the name of its issuer to be self-signed. */
    if (run.is_acceptable && !run.is_harmed && run.name.count < strlen("the authority")) {
        ASSERT(SSL_is_init_finished(run.ssl) && run.received == run.remote_sent);
        ASSERT(run.remote_received == run.remote_sent + run.greeting_bytes);
    }
    subject_end();
    SSL_free(run.ssl);
    (void)close(run.remote_fd);
    return 0;
}
