/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Both sides of SCRAM (RFC 5802), in which the password never crosses the connection:
 *
 *     client                                          server
 *     scram_client_begin   n,,n=USER,r=NONCE  ----->  scram_server_begin
 *     scram_client_prove   <--  r=NONCES,s=SALT,i=N   scram_server_challenge
 *                          c=biws,r=NONCES,p=PROOF -> scram_server_finish
 *     scram_client_finish  <--  v=SIGNATURE
 *
 * As in Kafka, there is no channel binding, and names and passwords are not normalized. Every
 * @message is untrusted. A function returns false if the exchange has failed, and otherwise leaves
 * the next message, if there is one, in `reply`.
 *
 * Threads: one at a time for each exchange.
 */
#pragma once

#include "security/credential.h"

enum { SCRAM_TEXT_BYTES = 1024, SCRAM_NONCE_BYTES = 256 };

/* One exchange. Zero it first. The private fields hold no secret of the client. */
struct scram {
    struct credential credential;       /* The caller sets it; a client sets only its type. */
    char user[WIRE_USER_BYTES_MAX + 1]; /* Set by scram_server_begin. */
    char reply[SCRAM_TEXT_BYTES];

    /* Private. */
    char header[SCRAM_TEXT_BYTES / 2]; /* The start of the first message, in Base64. */
    char nonce[SCRAM_NONCE_BYTES];
    char transcript[3 * SCRAM_TEXT_BYTES]; /* The messages so far, which both sides sign. */
};

/** Read the client's first @message. The caller then sets the credential of scram->user. */
[[nodiscard]] bool scram_server_begin(struct scram *scram, struct bytes message);

/** Produce the server's first message. */
[[nodiscard]] bool scram_server_challenge(struct scram *scram);

/** Verify the client's final @message. If this succeeds, the client knows the password. */
[[nodiscard]] bool scram_server_finish(struct scram *scram, struct bytes message);

/** Append the @count bytes at @data to @text in base64. */
void scram_put_base64(struct strbuf *text, const uint8_t *data, size_t count);

/** Produce the first message of @user. */
[[nodiscard]] bool scram_client_begin(struct scram *scram, const char *user);

/** Answer the server's first @message. This hashes @password, which takes a few milliseconds. */
[[nodiscard]] bool scram_client_prove(struct scram *scram,
                                      const char *password,
                                      struct bytes message);

/** Verify the server's final @message. If this succeeds, the server has the user's credential. */
[[nodiscard]] bool scram_client_finish(struct scram *scram, struct bytes message);
