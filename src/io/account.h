/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Accounts: the identities that own state and pay for memory (io/budget.h).
 *
 * An account is a 64-bit number. Its leading bits give its kind, so a user cannot get the account
 * of an address or an internal one by choosing a name:
 *
 *     1    a user; the other 63 bits are from the SHA-256 of the name
 *     01   the clients without a login at one address; 62 bits are from the SHA-256 of the host
 *     00   an internal account, which is a constant below
 *
 * Logs store these numbers, so they must never change. The functions are pure.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/* The account for memory that the node holds on its own behalf. No share limits it. */
#define ACCOUNT_NODE UINT64_C(0)

/* The shared account that pays for producers whose user the log does not know. */
#define ACCOUNT_PRODUCERS UINT64_C(1)

/* The shared account that pays for users, ACLs, and topics without an owner. */
#define ACCOUNT_TOPICS UINT64_C(2)

/* Maximum size of an account's name, with its NUL. Longer names are shortened. */
#define ACCOUNT_NAME_BYTES_MAX 64

enum account_kind { ACCOUNT_KIND_INTERNAL, ACCOUNT_KIND_HOST, ACCOUNT_KIND_USER };

/* The name of an account. It is for people to read, and never identifies the account. */
struct account_name {
    char text[ACCOUNT_NAME_BYTES_MAX];
};

/** Return the account of the user @name. */
uint64_t account_of_user(struct bytes name);

/** Return the account of the clients that connect from @host and have not logged in. */
uint64_t account_of_host(struct bytes host);

/** Return the kind of @account. */
enum account_kind account_kind_of(uint64_t account);

/** Return @name as the name of an account. If it is too long, it ends with "...". */
struct account_name account_name_of(struct bytes name);

/* Returned by value, so that its text can be a printf argument. */
struct account_label {
    char text[(4 * ACCOUNT_NAME_BYTES_MAX) + 32];
};

/** Return how listings show @account: as its @name, made printable. If that is empty or was
 * shortened, the label ends with the number, such as 0x9c2f07a1d3b84e65. */
struct account_label account_label_of(uint64_t account, const char *name);

/** Like account_label_of(), for a sentence: "user 'alice'", or "address '10.0.0.7'". */
struct account_label account_describe(uint64_t account, const char *name);

/* A client that may be told who owns something. */
struct account_viewer {
    uint64_t account; /* The client's own. */
    bool sees_all;    /* The client may list the cluster's users. */
};

/** Return whether @viewer may see the name of @account. The same goes for its number, with which a
 * guess of the name can be checked. */
static inline bool account_is_visible(uint64_t account, struct account_viewer viewer)
{
    return viewer.sees_all || viewer.account == account;
}
