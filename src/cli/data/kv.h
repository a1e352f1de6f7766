/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state that the `pyralog kv` commands share. They use only the public table API.
 */
#ifndef DATA_KV_H
#define DATA_KV_H

#include "cli/common/connect.h"
#include "cli/common/interrupt.h"

/* The options of all kv commands; each command accepts some of them. */
struct kv_cli_options {
    struct connect_options reach;
    int64_t level;
    int64_t ttl_ns;
    int64_t if_version; /* -1 if the option is not given. */
    int64_t min_version;
    int64_t amount;
    int64_t limit;
    const char *prefix;
    const char *first;
    const char *end;
    const char *index;
    const char *from;
    const char *key_field;
    bool if_absent;
    bool is_counter;
    bool is_backward;
    bool is_keys_only;
};

/* A running kv command. */
struct kv_cli {
    struct kv_cli_options options;
    const char *name;            /* The table. */
    const char *const *operands; /* The operands after the table's name. */
    size_t operand_count;
    struct interrupt interrupt;
    struct pyr_client *client;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
};

/** Print the entries in the range that the options of @cli select. */
MUST_CHECK enum pyr_err kv_cli_scan(struct kv_cli *cli, struct pyr_error *reterr);

/** Print the changes in the range that the options of @cli select, until a signal or the limit. */
MUST_CHECK enum pyr_err kv_cli_watch(struct kv_cli *cli, struct pyr_error *reterr);

/** Write the JSON lines of the files that the operands of @cli name to its table. */
MUST_CHECK enum pyr_err kv_cli_import(struct kv_cli *cli, struct pyr_error *reterr);

/** Print the value of @entry, as a number if @cli asks for counters, and then a newline. */
MUST_CHECK enum pyr_err kv_cli_print_value(const struct kv_cli *cli,
                                           const struct pyr_kv_entry *entry,
                                           struct pyr_error *reterr);

#endif /* DATA_KV_H */
