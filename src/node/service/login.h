/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logins, by certificate and by SASL. OP_LOGIN runs on the shard of its session.
 *
 * A failed login is answered only after a delay. While FAILURES_MAX failed logins from one address
 * are being delayed, further passwords from that address are refused without being checked, which
 * limits the rate of guesses. Tokens are too long to guess, so they are exempt.
 *
 * Hashing a PLAIN password takes about 20 ms, so it runs as a job on the thread pool. The logins
 * from one address are hashed one at a time, and the shard remembers recent results, so that many
 * clients with the same password cost one job.
 *
 * An OAuth token is verified in a job too. If its key is unknown, the login waits on a timer while
 * the server fetches the issuer's keys, so a slow issuer never occupies a job thread.
 */
#pragma once

#include "node/service/op.h"

/* Number of hash buckets that group pending and failed logins by the client's address. */
#define LOGIN_HOSTS 64
/* Number of recent checks of PLAIN passwords that a shard remembers. */
#define LOGIN_CHECKS 128

/* The pending password logins of the addresses in one hash bucket. */
struct login_bucket {
    struct op_queue failed; /* Logins whose refusal is being delayed. */
    struct op_queue plain;  /* PLAIN logins. The password of the first is being hashed. */
    uint32_t plain_count;
    uint32_t key_wait_count; /* OAUTHBEARER logins that are waiting for the issuer's keys. */
};

/** Start the OP_LOGIN operation @op, which is one round of a SASL exchange. */
void login_start(struct broker_shard *broker, struct op *op);
