/* SPDX-License-Identifier: Apache-2.0 */
/*
 * network.kafka_listeners: a JSON list of objects, also in a variable and after --set. Every field
 * of a listener is a text, and an empty one stands for the node's own setting.
 */
#pragma once

#include "base/json.h"
#include "config/keys.h"

struct json_node;

enum { LISTENER_MECHANISMS_MAX = 4 };

/* The settings of a listener, with the node's settings in place of those that it omits. */
struct listener_security {
    bool has_tls;
    bool has_sasl;
    bool requires_cert;
    bool accepts_cert;
    bool is_exposed; /* Other machines can connect without identifying themselves over TLS. */
    const char *cert_file;
    const char *key_file;
    const char *ca_file;
    const char *mechanisms[LISTENER_MECHANISMS_MAX + 1]; /* Ends with NULL. */
};

/** Return the table that describes struct config_listener. */
const struct config_table *config_listener_table(void);

/** Set @key in @values from the JSON array @list. If that is invalid, or @key has another type,
 * return false and change nothing. */
bool config_set_listeners(const struct config_key *key, void *values, const struct json_node *list);

/** Like config_set_listeners, for JSON @text. An empty text is an empty list. */
bool config_parse_listeners(const struct config_key *key, void *values, const char *text);

/** If a listener in the JSON @text has an unknown or duplicate key, append that error to @what and
 * return true. */
bool config_put_wrong_listener_key(const char *text, struct strbuf *what);

/** Write @listeners as @name, without the fields that are not set. */
void config_put_listeners(const struct config_listeners *listeners,
                          struct json *json,
                          const char *name);

/** Return the effective settings of @listener. Their strings point into the arguments. */
struct listener_security config_listener_security(const struct config_node *node,
                                                  const struct config_listener *listener);

/** Return whether the addresses @one and @other cannot both be bound. */
bool config_overlaps(const char *one, const char *other);

/** Return what is wrong with listener @index of @node, or NULL. */
const char *config_listener_problem(const struct config_node *node, size_t index);
