/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of this module provide to each other. The functions block, and are thread-safe.
 */
#pragma once

#include <pthread.h>
#include <sched.h>

#include "base/limits.h"
#include "objstore/objstore.h"
#include "security/sigv4.h"
#include "transport/http_client.h"

enum { LANE_THREADS_MAX = 16, AWS_NAME_BYTES = 256, AWS_TOKEN_BYTES = 8192 };

/* Each verb has a queue and threads of its own, so that one cannot starve another. */
struct store_lane {
    struct store_client *client;
    pthread_cond_t arrived;
    struct object_request *first;
    struct object_request *last;
    uint32_t request_count; /* Queued or running. */
    uint32_t thread_count;
    pthread_t threads[LANE_THREADS_MAX];
};

struct aws_keys {
    char id[SIGV4_KEY_BYTES];
    char secret[SIGV4_KEY_BYTES];
    char token[AWS_TOKEN_BYTES];
    const char *source; /* Where the keys come from, for error messages. */
};

struct store_client {
    struct object_store base;
    struct io *io;
    char url[PATH_BYTES_MAX - OBJECT_KEY_BYTES]; /* Without a trailing slash. */
    cpu_set_t cores;
    atomic_bool is_canceled;

    bool is_s3;
    char endpoint[AWS_NAME_BYTES];    /* The scheme, host and port. */
    char bucket_path[AWS_NAME_BYTES]; /* "/BUCKET", or empty if the host names the bucket. */
    char prefix[PATH_BYTES_MAX];      /* Empty, or ends in a slash. */
    char region[AWS_NAME_BYTES];

    pthread_mutex_t lock; /* Guards the next three fields. Never held during I/O. */
    struct store_lane lanes[OBJECT_VERB_COUNT];
    struct s3_connection *idle;
    bool is_closing;

    pthread_mutex_t keys_lock; /* Guards the remaining fields. */
    struct aws_keys keys;
    struct pyr_error keys_error; /* The result of the last attempt to load them. */
    uint64_t keys_loaded_ns;
    uint64_t keys_due_ns;
    bool are_keys_usable;
};

/** Return whether no part of @key is empty or starts with a dot. It may end in a slash. */
static inline bool object_key_is_valid(const char *key)
{
    return key[0] != '.' && key[0] != '/' && !strstr(key, "/.") && !strstr(key, "//");
}

/** Run @request on a directory. */
enum pyr_err directory_run(const struct store_client *client, struct object_request *request);

/** Set the S3 fields of @client from its URL, @options and the environment. */
enum pyr_err s3_configure(struct store_client *client,
                          const struct object_store_options *options,
                          struct pyr_error *reterr);

/** Run @request on a bucket. */
enum pyr_err s3_run(struct store_client *client, struct object_request *request);

/** Close the idle connections. */
void s3_close(struct store_client *client);

/** Copy the current credentials to @ret_keys, after loading them if that is due. */
enum pyr_err aws_get_keys(struct store_client *client,
                          struct aws_keys *ret_keys,
                          struct pyr_error *reterr);

/** Load the credentials again soon, because the store has rejected them. */
void aws_expire_keys(struct store_client *client);

/** Return the environment variable @name, or @fallback if it is unset or empty. */
const char *aws_variable(const char *name, const char *fallback);

/** Copy the setting @name of the current profile in AWS's shared files, if it is there. */
bool aws_profile_get(struct io *io, const char *name, char *ret_value, size_t bytes_max);

/** Copy the text after the first @tag in @xml, and return its end. Return NULL if there is no such
 * tag. The text is then empty, as it is if it does not fit. */
const char *aws_xml_get(const char *xml, const char *tag, char *ret_text, size_t bytes_max);

struct aws_error_code {
    char text[64];
};

/** Return the code in the error response of @call, such as "NoSuchKey". It is alphanumeric,
 * and empty if there is none. */
struct aws_error_code aws_error_code_of(const struct http_call *call);

/** Send @call until it ends or @client is canceled. An HTTP error is PYR_ERR_IO, and its message is
 * like "HTTP 403 AccessDenied". */
enum pyr_err aws_call(struct store_client *client,
                      struct http_call *call,
                      struct pyr_error *reterr);
