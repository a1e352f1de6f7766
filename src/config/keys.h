/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of configuration keys, and the structs that hold their values.
 *
 * Each line of keys.def generates a struct field and a table row with the field's offset, type and
 * range. The parser, overrides and documentation generator work only from rows; only validation
 * refers to keys by name.
 *
 * Invariants:
 *   CFG-1  Every value set from a file, environment variable or option is within its key's range.
 *   CFG-2  No name is both a configuration key and a section that contains other keys, and no two
 *          keys map to the same environment variable.
 *
 * The table is constant. A struct config_target, which receives the parsed values, is not
 * thread-safe. The caller provides all memory.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/strbuf.h"
#include "config/config_limits.h"

/* Value types, with the C type of the field. */
enum config_type {
    CONFIG_TYPE_NUMBER,       /* Integer; int64_t. */
    CONFIG_TYPE_BYTES,        /* Byte count, or a string such as "64MiB"; int64_t. */
    CONFIG_TYPE_MILLISECONDS, /* Milliseconds, or a string such as "10ms"; int64_t. */
    CONFIG_TYPE_RATIO,        /* A fraction, such as 0.5; int64_t, in percent. */
    CONFIG_TYPE_FLAG,         /* Boolean; bool. */
    CONFIG_TYPE_CHOICE,       /* One of a list of words; uint32_t index. */
    CONFIG_TYPE_TEXT,         /* NUL-terminated char[CONFIG_TEXT_BYTES_MAX]. */
    CONFIG_TYPE_NODES,        /* Node list; struct config_nodes. */
    CONFIG_TYPE_LISTENERS,    /* Listener list; struct config_listeners. */
};

/* Whether a setting applies per node, per shard or per topic. */
enum config_scope {
    CONFIG_SCOPE_NODE,
    CONFIG_SCOPE_SHARD,
    CONFIG_SCOPE_TOPIC,
};

/* The source of a value, in increasing order of precedence. */
enum config_source {
    CONFIG_SOURCE_DEFAULT,
    CONFIG_SOURCE_FILE,
    CONFIG_SOURCE_ENVIRONMENT,
    CONFIG_SOURCE_COMMAND_LINE,
};

/* A node of the cluster. */
struct config_peer {
    int64_t id;
    char address[CONFIG_TEXT_BYTES_MAX]; /* Peer address; "" derives it from the node id. */
};

/* The nodes of the cluster (config/nodes.h). */
struct config_nodes {
    size_t count;
    struct config_peer nodes[CONFIG_NODES_MAX];
};

/* A named Kafka listener (config/listeners.h). */
struct config_listener {
    char name[CONFIG_TEXT_BYTES_MAX];
    char address[CONFIG_TEXT_BYTES_MAX];
    char advertised_address[CONFIG_TEXT_BYTES_MAX];
    char security_protocol[CONFIG_TEXT_BYTES_MAX];
    char mechanisms[CONFIG_TEXT_BYTES_MAX];
    char client_auth[CONFIG_TEXT_BYTES_MAX];
    char cert_file[CONFIG_TEXT_BYTES_MAX];
    char key_file[CONFIG_TEXT_BYTES_MAX];
    char ca_file[CONFIG_TEXT_BYTES_MAX];
};

struct config_listeners {
    size_t count;
    struct config_listener listeners[LISTENERS_MAX];
};

/* Inclusive bounds on a number or a string's length. */
struct config_range {
    int64_t min;
    int64_t max;
    int64_t step;       /* The value must be a multiple of this; 0 for any. */
    bool has_zero;      /* Zero is also allowed. */
    bool has_unlimited; /* Zero means no limit, and may also be written as -1, as in Kafka. */
};

/* The definition of one configuration key. */
struct config_key {
    const char *path;  /* Dotted name, such as "storage.wal.files_max". */
    const char *alias; /* Another name for the key, or NULL. */
    enum config_type type;
    enum config_scope scope;
    size_t offset; /* Offset of the field in the values struct. */
    struct config_range range;
    const char *choices;            /* "one|two" for a choice, else NULL. */
    const char *first_choice_alias; /* Another word for the first choice, or NULL. */
    int64_t default_number;
    const char *default_text; /* Default for a choice or string. */
    const char *help;         /* User-facing description. */
};

/* A table of keys. Keys of the same section must be adjacent. */
struct config_table {
    const struct config_key *keys;
    size_t count;
};

/* Where one value came from. */
struct config_origin {
    enum config_source source;
    uint32_t line; /* 1-based; 0 unless the source is a file. */
    uint32_t column;
    bool is_rejected; /* A value was given but not accepted, so the intended value is unknown. */
};

/* Where the configuration parser stores its results: the value of each configuration key, and where
 * that value came from. */
struct config_target {
    const struct config_table *table;
    void *values;
    struct config_origin *origins; /* One per key. */
    const char *file_name;         /* Name of the configuration file; "" until one is read. */
};

#define CONFIG_FIELD_NUMBER(field)       int64_t field;
#define CONFIG_FIELD_BYTES(field)        int64_t field;
#define CONFIG_FIELD_MILLISECONDS(field) int64_t field;
#define CONFIG_FIELD_RATIO(field)        int64_t field;
#define CONFIG_FIELD_FLAG(field)         bool field;
#define CONFIG_FIELD_CHOICE(field)       uint32_t field;
#define CONFIG_FIELD_TEXT(field)         char field[CONFIG_TEXT_BYTES_MAX];
#define CONFIG_FIELD_NODES(field)        struct config_nodes field;
#define CONFIG_FIELD_LISTENERS(field)    struct config_listeners field;

/* Allowed values and defaults, for use in keys.def. */
#define CONFIG_FROM(least, most)        .range = {.min = (least), .max = (most)}
#define CONFIG_ZERO_OR(least, most)     .range = {.min = (least), .max = (most), .has_zero = true}
#define CONFIG_LIMIT                    .range = {.max = INT64_MAX, .has_unlimited = true}
#define CONFIG_STEPS(least, most, each) .range = {.min = (least), .max = (most), .step = (each)}
#define CONFIG_OF(words)                .choices = (words)
#define CONFIG_ALSO(word)               , .first_choice_alias = (word) /* Follows CONFIG_OF. */
#define CONFIG_ANY                      .choices = nullptr
#define CONFIG_IS(number)               .default_number = (int64_t)(number)
#define CONFIG_IS_TEXT(words)           .default_text = (words)
#define CONFIG_ALIAS(path)              , .alias = (path) /* Follows the default. */

/* CONFIG_<A>_<B>(declaration) expands to the declaration if the scopes A and B are the same, and
 * otherwise to nothing. Each struct below thus gets only the keys of its own scope. */
#define CONFIG_NODE_NODE(declaration) declaration
#define CONFIG_NODE_SHARD(declaration)
#define CONFIG_NODE_TOPIC(declaration)
#define CONFIG_SHARD_NODE(declaration)
#define CONFIG_SHARD_SHARD(declaration) declaration
#define CONFIG_SHARD_TOPIC(declaration)
#define CONFIG_TOPIC_NODE(declaration)
#define CONFIG_TOPIC_SHARD(declaration)
#define CONFIG_TOPIC_TOPIC(declaration) declaration

/* Per-node settings, generated from keys.def. */
struct config_node {
#define CONFIG_KEY(scope, type, field, path, allowed, initial, help) \
    CONFIG_NODE_##scope(CONFIG_FIELD_##type(field))
#include "config/keys.def"
#undef CONFIG_KEY
};

/* Per-shard settings. */
struct config_shard {
#define CONFIG_KEY(scope, type, field, path, allowed, initial, help) \
    CONFIG_SHARD_##scope(CONFIG_FIELD_##type(field))
#include "config/keys.def"
#undef CONFIG_KEY
};

/* Default topic settings, which a topic may override. */
struct config_topic {
#define CONFIG_KEY(scope, type, field, path, allowed, initial, help) \
    CONFIG_TOPIC_##scope(CONFIG_FIELD_##type(field))
#include "config/keys.def"
#undef CONFIG_KEY
};

/* The complete configuration. */
struct config {
    struct config_node node;
    struct config_shard shard;
    struct config_topic topic;

    /* Set by validation (config/validate.h). */
    bool has_node_list; /* node.cluster_nodes was given, and is not empty. */
    /* The replication factor and the quorums were not given, and follow the size of the cluster. */
    bool has_growing_quorums;
};

/* One byte per key, so that sizeof gives the number of keys. */
struct config_counter {
#define CONFIG_KEY(scope, type, field, path, allowed, initial, help) uint8_t field;
#include "config/keys.def"
#undef CONFIG_KEY
};

#define CONFIG_KEY_COUNT sizeof(struct config_counter)

/* A configuration and the origin of each value. */
struct config_loaded {
    struct config config;
    struct config_origin origins[CONFIG_KEY_COUNT];
};

/** Return the table of all keys, which describes struct config. */
const struct config_table *config_table(void);

/** Set @loaded to the defaults, and return a handle through which the configuration parser writes
 * to @loaded. @loaded must outlive the handle. */
struct config_target config_init(struct config_loaded *loaded);

/** Set every value of @target to its default. */
void config_defaults(struct config_target *target);

/** Look up the configuration key @path and store its index in @table in *@ret_index. Return false
 * if there is no such key. */
bool config_find(const struct config_table *table, struct bytes path, size_t *ret_index);

/** Return the index of the key @path, which must exist, in config_table(). */
size_t config_index(const char *path);

/** Return the value of @key in @values. The key must be a scalar: a number, a flag or a choice. */
int64_t config_number(const struct config_key *key, const void *values);

/** Return whether @path names a section, such as "storage.wal". */
bool config_is_section(const struct config_table *table, struct bytes path);

/** Record that an error was reported for the configuration key @path, or for every key in the
 * section @path. An empty path stands for all keys. */
void config_mark_rejected(struct config_target *target, struct bytes path);

/** Return whether the key @path is affected by a configuration error that was already reported. */
bool config_is_rejected(const struct config_target *target, const char *path);

/* What an error says about a removed key, in place of a suggestion of a similar one. */
#define CONFIG_REMOVED_ADVICE "version 0.4.0 removed it, so delete it"

/** Return the table of the keys that version 0.3.0 still had. Its rows have only a path. */
const struct config_table *config_removed_table(void);

/** Return whether @path is a key of config_removed_table(). */
bool config_is_removed(struct bytes path);

/** Suggest a key or section for the misspelled @path. Return false if none is close. *@ret_path
 * points into the table. */
bool config_suggest_key(const struct config_table *table,
                        struct bytes path,
                        struct bytes *ret_path);

/** Append the origin of key @index: "default", "node.json:3:7", "environment" or "--set". */
void config_put_origin(const struct config_target *target, size_t index, struct strbuf *text);
