/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of a secure cluster, as `pyralog cluster init` and `pyralog dev --secure` write them:
 *
 *      ca.crt  ca.key  admin.password
 *      profile.json  kafka.properties  kcat.conf       for clients
 *      nodeN/                                          everything that node N needs
 *
 * Only files that are missing are written, except in a renewal. The same call therefore completes
 * an interrupted run, and adds a node. Only the owner can read the files.
 *
 * Threads: blocks the calling thread.
 */
#pragma once

#include "base/err.h"
#include "base/strbuf.h"

enum { SETUP_TEXT_BYTES_MAX = 200, SETUP_DAYS = 825 };

/* The cluster whose files are written. No string may need escaping in JSON. */
struct setup {
    const char *dir; /* The output directory, which must exist. */
    const char *name;
    const char *const *hosts; /* The host names of nodes 1, 2 and so on. */
    size_t host_count;
    const char *alt_name; /* A further DNS name of each node, in which %n is its id; may be NULL. */
    int64_t port; /* The client port of the first node on each machine, as in `pyralog dev`. */
    int64_t days; /* How long a node's certificate is valid. */
    /* Paths on a node's machine, in which %n is the node id. Needed only for SETUP_CONFIGS. */
    const char *config_dir;
    const char *data_dir;
};

enum setup_part {
    SETUP_AUTHORITY = 1 << 0, /* The CA and the admin password, which all other parts need. */
    SETUP_CERTIFICATES = 1 << 1,
    SETUP_CONFIGS = 1 << 2,
    SETUP_CLIENTS = 1 << 3,
    /* With SETUP_CERTIFICATES: replace the nodes' certificates, and also that of the CA if it would
     * expire before them. The keys stay, so old and new certificates work together. */
    SETUP_RENEWAL = 1 << 4,
};

enum setup_port { SETUP_PORT_CLIENTS, SETUP_PORT_PEERS, SETUP_PORT_HTTP, SETUP_PORT_KAFKA };

/* A short string. Functions return it by value, so that its `text` can be a printf argument. */
struct setup_text {
    char text[4 * SETUP_TEXT_BYTES_MAX];
};

/** Durably write the certificates and configuration files that @parts selects and that do not exist
 * yet. @parts is a bit set of enum setup_part. */
enum pyr_err setup_write(const struct setup *setup, uint32_t parts, struct pyr_error *reterr);

/** Return host:port of node @index (zero-based). */
struct setup_text setup_address(const struct setup *setup, size_t index, enum setup_port port);

/** Return @pattern with each %n replaced by @id. */
struct setup_text setup_path(const char *pattern, size_t id);

/** Return whether @host is a loopback address or localhost. */
bool setup_is_local(const char *host);

/** Return how many nodes before node @index (zero-based) run on the same machine. */
size_t setup_place(const struct setup *setup, size_t index);
