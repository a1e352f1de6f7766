/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Derived defaults and cross-key validation, run after all overrides are applied.
 *
 * Quorums left at 0 become a majority, sync_on_write selects the sync policy, and missing addresses
 * get defaults. A conflict is reported against the key that has to change.
 *
 * Invariants:
 *   CFG-6  In a valid configuration, the write quorum W and the read quorum R are each between 1
 *          and the replication factor N.
 */
#pragma once

#include "config/errors.h"
#include "config/keys.h"

/** Fill in derived defaults and validate @target, which must come from config_init. */
void config_validate(struct config_target *target, struct config_problems *problems);

/** Fill in and validate the settings specific to a node: peers and listeners. Call after
 * config_validate. */
void config_validate_node(struct config_target *target, struct config_problems *problems);

/** Return whether @address is reachable only from this machine. */
bool config_is_local(const char *address);

/** Return whether @address stands for all network interfaces. A client cannot connect to it. */
bool config_is_wildcard(const char *address);

/** Return whether @address is one "host:port" without a scheme, and has a port of at least
 * @port_min. */
bool config_is_host_port(const char *address, int64_t port_min);

/** Report that the value of key @path is invalid; @what describes the allowed values. Reports
 * nothing if the error may only be a consequence of a value that was already rejected. */
void config_report_invalid(const struct config_target *target,
                           const char *path,
                           const char *what,
                           struct config_problems *problems);

/** Return the default Kafka port of a node with @client_port. The first ten nodes of a machine get
 * 9092, 9102 and so on. That series then reaches the client ports, so any other node gets the port
 * after its HTTP port. */
int64_t config_kafka_port(int64_t client_port);

/** Return whether @node listens for Kafka clients. */
bool config_has_kafka(const struct config_node *node);
