/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client profiles: JSON files that say how to reach a cluster and how to log in to it. The format
 * is described in docs/reference/client-profile.md.
 */
#pragma once

#include "client/client.h"
#include "security/credential.h"
#include "security/tls_context.h"

/* The environment variable that gives the command-line tools the path of a profile. The library
 * does not read it. */
#define PROFILE_VARIABLE "PYRALOG_PROFILE"

/* Storage for the strings that client_profile_load() reads from files. The caller should erase
 * `secret` after use. */
struct profile_storage {
    char secret[SECRET_BYTES_MAX];
    char strings[2048];
};

/* The settings with which a client reaches a cluster and logs in. A string is NULL if it is not
 * set. */
struct client_profile {
    const char *path; /* The profile's JSON file. */
    const char *addresses;
    struct tls_files tls;
    struct client_login login;
    const char *password_file;
    const char *token_file;
};

/**
 * Complete @profile, in which the caller has set its explicit options. Take the other settings from
 * the file at profile->path, if any, and then read the password file or the token file. @profile
 * may then point into @storage.
 *
 * PYR_ERR_INVALID: one of these files is missing or malformed.
 */
enum pyr_err client_profile_load(struct client_profile *profile,
                                 struct profile_storage *storage,
                                 struct pyr_error *reterr);
