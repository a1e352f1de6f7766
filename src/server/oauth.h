/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of the OAuth issuer, with which a node verifies OAUTHBEARER logins.
 *
 * A thread fetches the keys at startup, periodically, and when a token names an unknown key. After
 * a failure, the previous keys stay in use. Such a token is refused for good only once a fetch that
 * began after its login has succeeded, so that a client never gives up because a key is new.
 */
#pragma once

#include "config/keys.h"
#include "security/jwt.h"
#include "server/process/logger.h"

struct oauth;

/** Start fetching the keys that @config names. The caller must call oauth_close. */
enum pyr_err oauth_open(struct io *io,
                        const struct config_node *config,
                        struct logger *logger,
                        struct oauth **ret_oauth,
                        struct pyr_error *reterr);

/** Stop the thread and free @oauth (NULL does nothing). */
void oauth_close(struct oauth *oauth);

/** Return whether @oauth is not NULL and has no keys yet. Thread-safe, and never waits. */
bool oauth_lacks_keys(const struct oauth *oauth);

/** The `verify_token` of struct access_control; @ctx is a struct oauth. Thread-safe, and never
 * waits for the issuer. */
struct jwt_verdict oauth_verify(void *ctx, struct bytes token, uint64_t since_ns, char *ret_user);
