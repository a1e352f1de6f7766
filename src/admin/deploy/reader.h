/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the readers of a deployment's lists share. Each error names the place of a JSON value.
 */
#pragma once

#include "admin/deploy/deployment.h"
#include "config/json_scan.h"

#define WHITE_SPACE " \t\r\n"

struct deployment_reader {
    const struct deployment_sources *sources;
    struct deployment *deployment;
    struct config_problems *problems;
    const char *file_name;
    struct config_scan *scan; /* Has the line and column of each value. */
    struct json_node *root;
};

/** Return where @node is, such as "node.json:4:9: deployment.topics[0]". */
const char *reader_place(struct deployment_reader *reader, const struct json_node *node);

/** Put the place of @node before the message in @reterr, unless @err is PYR_OK. Return @err. */
enum pyr_err reader_locate(struct deployment_reader *reader,
                           const struct json_node *node,
                           enum pyr_err err,
                           struct pyr_error *reterr);

/** Fail with PYR_ERR_INVALID, and the place of @node before the printf-formatted message. */
#define READER_REFUSE(reader, node, reterr, ...) \
    reader_locate(reader, node, err_set(reterr, PYR_ERR_INVALID, __VA_ARGS__), reterr)

/** Return @text as a C string that lives as long as the deployment. */
char *reader_keep(struct deployment_reader *reader, struct bytes text);

/** Return @bytes of zeroed memory that live as long as the deployment. */
void *reader_alloc(struct deployment_reader *reader, size_t bytes);

/** Fail unless @node is an object without repeated keys. If @keys is not NULL, it lists the allowed
 * keys, separated by ", ". */
MUST_CHECK enum pyr_err reader_check_object(struct deployment_reader *reader,
                                            const struct json_node *node,
                                            const char *keys,
                                            struct pyr_error *reterr);

/** Read the string @key of @object, which must be there unless *@text has a default. */
MUST_CHECK enum pyr_err reader_text(struct deployment_reader *reader,
                                    const struct json_node *object,
                                    const char *key,
                                    const char **text,
                                    struct pyr_error *reterr);

/** Return @path, which is relative to the directory of the deployment's file. */
const char *reader_path(struct deployment_reader *reader, const char *path);

/** Read the file at @path, but no more than one byte beyond @bytes_max. */
MUST_CHECK enum pyr_err reader_file(struct deployment_reader *reader,
                                    const char *path,
                                    size_t bytes_max,
                                    struct bytes *ret_text,
                                    struct pyr_error *reterr);

/* Each of these checks one @item of a list, and adds it to the deployment. */
typedef enum pyr_err item_reader_fn(struct deployment_reader *reader,
                                    const struct json_node *item,
                                    struct pyr_error *reterr);
item_reader_fn declare_topic;
item_reader_fn declare_table;
item_reader_fn declare_user;
item_reader_fn declare_acl;
item_reader_fn declare_schema;

/** Add the topic @item of KAFKA_CREATE_TOPICS, which is modified and kept, to the deployment. */
MUST_CHECK enum pyr_err declare_kafka_topic(struct deployment_reader *reader,
                                            char *item,
                                            struct pyr_error *reterr);
