/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One TLS connection, over a nonblocking socket or over the caller's own functions. No call blocks.
 *
 * tls_read performs the handshake, so a client must call it first. Until the handshake is complete,
 * tls_write accepts nothing. The messages of a handshake must fit into the socket's send buffer,
 * which is empty then; a read therefore never waits for the socket to become writable.
 *
 * tls_write counts bytes as written only once the socket has accepted their ciphertext, so the
 * caller needs no separate flush. In return, it must pass the uncounted bytes again.
 *
 * Functions that return int return 0, the error of a read or write, or TLS_FAILED.
 *
 * Threads: one at a time. Memory comes from OpenSSL's allocator; an idle session has no buffers.
 */
#pragma once

#include <sys/uio.h>

#include "base/bytes.h"
#include "security/tls_context.h"

/* An error of TLS itself, which tls_error describes. It is neither an errno value nor an nng
 * error. */
#define TLS_FAILED INT32_MIN

/* The first three bytes that a TLS client sends, as a little-endian number. */
#define TLS_HELLO_PREFIX 0x010316U

struct pacer;
struct tls_session;

struct tls_session_options {
    /* The host that this end has connected to, which the other end's certificate must name: a DNS
     * name or an IP address, without brackets. Empty if this end has accepted the connection. */
    struct bytes host;
    int32_t node;       /* If not 0, the other end's certificate must name this node. */
    bool requires_cert; /* Reject a client that has no certificate. */
    bool accepts_cert;  /* Ask the client for a certificate, and verify it if there is one. */
    /* Tell the client which CAs count. Otherwise a browser would offer unrelated certificates. */
    bool lists_cas;

    /* If not NULL, the handshake's CPU time counts against @address, which must outlive the
     * session. @read_cpu_ns returns the CPU time of the calling thread. */
    struct pacer *pacer;
    const char *address;
    uint64_t (*read_cpu_ns)(void);

    /* Move ciphertext. Both store 0 in *@ret_bytes if they would block. If they are NULL, the
     * session uses the socket @fd, and reports the end of its input as ECONNRESET. */
    int (*receive)(void *ctx, struct bytes_mut space, size_t *ret_bytes);
    int (*send)(void *ctx, struct bytes data, size_t *ret_bytes);
    void *ctx;
    int fd;
};

/** Return a new session, or NULL if out of memory. The caller must call tls_close. */
struct tls_session *tls_open(struct tls_context *context,
                             const struct tls_session_options *options);

/** Free @session (NULL does nothing). Its socket stays open. */
void tls_close(struct tls_session *session);

/** Continue the handshake, and then read into @parts. *@ret_bytes is 0 after an error. */
[[nodiscard]] int tls_read(struct tls_session *session,
                           const struct iovec *parts,
                           int count,
                           size_t *ret_bytes);

/** Return whether tls_read has nothing to do until more ciphertext arrives. */
bool tls_is_drained(const struct tls_session *session);

/** Write from @parts. *@ret_bytes is 0 if the socket is full or the handshake is incomplete. */
[[nodiscard]] int tls_write(struct tls_session *session,
                            const struct iovec *parts,
                            int count,
                            size_t *ret_bytes);

/** Choose whether @session buffers as little as it can, at the cost of more system calls. */
void tls_set_sparing(struct tls_session *session, bool is_sparing);

/** Return how much memory @session has, or 0 if the process does not count it (tls_memory.h). */
size_t tls_session_bytes(const struct tls_session *session);

/** Return the ciphertext that `send` has not accepted yet. The caller may send it instead; it stays
 * valid until tls_mark_sent or tls_write. */
struct bytes tls_unsent(const struct tls_session *session);

/** Record that the caller has sent the first @bytes of tls_unsent. */
void tls_mark_sent(struct tls_session *session, size_t bytes);

/** Tell the other end that nothing more will be written, if that is possible without waiting. */
void tls_end_output(struct tls_session *session);

/** Return whether the handshake has succeeded. */
bool tls_is_established(const struct tls_session *session);

/** Take back the established @session and its handshake from its pacer, if it has one. */
void tls_refund(const struct tls_session *session);

/** Return whether the handshake has failed because the other end does not use TLS. */
bool tls_is_plaintext(const struct tls_session *session);

/** Return the reason for TLS_FAILED, or "" if there was none. It is valid as long as @session. */
const char *tls_error(const struct tls_session *session);

/** Return the subject of the client's certificate as in RFC 2253, such as "CN=alice,O=Example", or
 * NULL if there is none. It is valid as long as @session. */
const char *tls_principal(const struct tls_session *session);

/** Return whether the client of a node's established @session has the certificate of a node of the
 * same cluster. */
bool tls_is_node(const struct tls_session *session);

/** Return PYR_OK if the other end of the established @session has the certificate of @node, or else
 * PYR_ERR_FOREIGN. Thread-safe. */
enum pyr_err tls_check_node(const struct tls_session *session,
                            int32_t node,
                            struct pyr_error *reterr);
