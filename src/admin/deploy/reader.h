/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for parsing the topics, users, ACLs and schemas that a configuration file declares. Each
 * error message names the file, line and column of the JSON value at fault.
 */
#pragma once

#include "admin/deploy/deployment.h"
#include "config/document.h"

#define WHITE_SPACE " \t\r\n"

struct deployment_reader {
    const struct deployment_sources *sources;
    struct deployment *deployment;
    struct config_problems *problems;
    const char *file_name;
    struct config_document *document; /* Holds the nodes of `root`, and their positions. */
    struct json_node *root;
};

/** Return the location of the JSON value @node for messages, such as "node.json:4:9:
 * deployment.topics[0]". */
const char *reader_place(struct deployment_reader *reader, const struct json_node *node);

/** Unless @err is PYR_OK, prefix the message in @reterr with the location of the JSON value @node.
 * Return @err. */
enum pyr_err reader_locate(struct deployment_reader *reader,
                           const struct json_node *node,
                           enum pyr_err err,
                           struct pyr_error *reterr);

/** Fail with PYR_ERR_INVALID and a printf-formatted message, prefixed with the location of the JSON
 * value @node. */
#define READER_REFUSE(reader, node, reterr, ...) \
    reader_locate(reader, node, err_set(reterr, PYR_ERR_INVALID, __VA_ARGS__), reterr)

/** Return @text as a C string that lives as long as the deployment. */
char *reader_keep(struct deployment_reader *reader, struct bytes text);

/** Return @bytes of zeroed memory that live as long as the deployment. */
void *reader_alloc(struct deployment_reader *reader, size_t bytes);

/** Fail unless @node is an object without repeated keys. If @keys is not NULL, it lists the allowed
 * keys, separated by ", ". */
enum pyr_err reader_check_object(struct deployment_reader *reader,
                                 const struct json_node *node,
                                 const char *keys,
                                 struct pyr_error *reterr);

/** Read the string field @key of @object into *@text. A missing field is an error if *@text is
 * NULL; otherwise *@text keeps its value as the default. */
enum pyr_err reader_text(struct deployment_reader *reader,
                         const struct json_node *object,
                         const char *key,
                         const char **text,
                         struct pyr_error *reterr);

/** Resolve @path relative to the directory of the file that declares the deployment. */
const char *reader_path(struct deployment_reader *reader, const char *path);

/** Read the file at @path into *@ret_text. At most @bytes_max + 1 bytes are read, so that the
 * caller can detect a file that is too large. */
enum pyr_err reader_file(struct deployment_reader *reader,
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

/** Add the topic that @item, one entry of the variable KAFKA_CREATE_TOPICS, declares to the
 * deployment. @item is modified, and the deployment keeps pointers into it. */
enum pyr_err declare_kafka_topic(struct deployment_reader *reader,
                                 char *item,
                                 struct pyr_error *reterr);
