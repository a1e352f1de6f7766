/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sets up a node's access control from its configuration, and writes its audit log.
 */
#pragma once

#include "config/keys.h"
#include "node/service/access_ops.h"
#include "server/oauth.h"
#include "server/process/logger.h"

struct server_access {
    struct access_control control;
    struct logger *audit_file; /* NULL if the audit log is part of the server log, or off. */
    struct oauth *oauth;       /* NULL without an OAuth issuer. */
};

/** Initialize the zeroed @access. Audit events go to @logger unless log.audit_file is set. The
 * caller must close access->audit_file and access->oauth, even after an error. */
enum pyr_err server_access_open(struct server_access *access,
                                struct io *io,
                                const struct config_node *config,
                                struct logger *logger,
                                struct pyr_error *reterr);
