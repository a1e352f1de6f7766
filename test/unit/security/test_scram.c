/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests security/scram.c and security/credential.c.
 */
#include <stdio.h>

#include "lib/case.h"
#include "security/scram.h"

/* The example of RFC 7677. */
#define NONCE  "rOprNGfwEbeRWgbNEkqO"
#define NONCES NONCE "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"

TEST(scram, client_reproduces_the_example_of_the_rfc)
{
    struct scram client = {.credential.type = CREDENTIAL_SHA_256,
                           .nonce = NONCE,
                           .transcript = "n=user,r=" NONCE};

    CHECK(scram_client_prove(&client, "pencil",
                             bytes_of_text("r=" NONCES ",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")));

    CHECK_TEXT(client.reply, "c=biws,r=" NONCES ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    CHECK(!scram_client_finish(&client,
                               bytes_of_text("v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")));
    CHECK(scram_client_finish(&client,
                              bytes_of_text("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")));
}

TEST(scram, client_refuses_a_weak_or_foreign_challenge)
{
    static const char *const challenges[] = {"r=" NONCES ",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=1",
                                             "r=" NONCES ",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=99999999",
                                             "r=" NONCES ",s=,i=4096",
                                             "r=" NONCE ",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
                                             "r=x" NONCES ",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
                                             ""};
    for (size_t index = 0; index < sizeof challenges / sizeof *challenges; index++) {
        struct scram client = {.credential.type = CREDENTIAL_SHA_256, .nonce = NONCE};
        CHECK(!scram_client_prove(&client, "pencil", bytes_of_text(challenges[index])));
    }
}

/* Run an exchange up to the client's proof, which is left in @client. */
static void challenge(struct scram *client, struct scram *server, const char *password)
{
    const struct credential credential = server->credential;
    *client = (struct scram){.credential.type = credential.type};
    *server = (struct scram){.credential = credential};
    CHECK(scram_client_begin(client, "a=b,c"));
    CHECK(scram_server_begin(server, bytes_of_text(client->reply)));
    CHECK_TEXT(server->user, "a=b,c");
    CHECK(scram_server_challenge(server));
    CHECK(scram_client_prove(client, password, bytes_of_text(server->reply)));
}

TEST(scram, accepts_only_a_fresh_proof_of_the_password)
{
    for (enum credential_type type = CREDENTIAL_SHA_256; type <= CREDENTIAL_SHA_512; type++) {
        static struct scram client;
        static struct scram server;
        static struct scram recorded;
        CHECK(credential_from_password(type, bytes_of_text("secret"), &server.credential));
        CHECK(credential_has_password(&server.credential, bytes_of_text("secret")));
        CHECK(!credential_has_password(&server.credential, bytes_of_text("secreT")));

        challenge(&client, &server, "secret");
        recorded = client;
        CHECK(scram_server_finish(&server, bytes_of_text(client.reply)));
        CHECK(scram_client_finish(&client, bytes_of_text(server.reply)));

        challenge(&client, &server, "secret");
        CHECK(!scram_server_finish(&server, bytes_of_text(recorded.reply)));
        challenge(&client, &server, "secreT");
        CHECK(!scram_server_finish(&server, bytes_of_text(client.reply)));
        server.credential = credential_for_unknown(type, 7, bytes_of_text("nobody"));
        challenge(&client, &server, "");
        CHECK(!scram_server_finish(&server, bytes_of_text(client.reply)));
    }
}

TEST(scram, server_refuses_malformed_beginnings)
{
    static const char *const messages[] = {"",
                                           "n,,n=a",
                                           "n,,r=x",
                                           "n,,n=,r=x",
                                           "n,a=b,n=a,r=x",
                                           "p=tls-unique,,n=a,r=x",
                                           "n,,n=a=,r=x",
                                           "n,,n=a=2D,r=x",
                                           "n,,m=more,n=a,r=x"};
    static struct scram server;
    for (size_t index = 0; index < sizeof messages / sizeof *messages; index++) {
        memset(&server, 0, sizeof server);
        CHECK(!scram_server_begin(&server, bytes_of_text(messages[index])));
    }
    memset(&server, 0, sizeof server);
    CHECK(scram_server_begin(&server, bytes_of_text("y,a=a,n=a,r=x,more=1")));
}
