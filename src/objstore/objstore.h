/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens a real object store (io/object_store.h): an S3 bucket, or a directory.
 *
 * Requests block threads that belong to the store and are started on demand, so a store that hangs
 * never delays a shard or its disk jobs.
 */
#pragma once

#include "io/object_store.h"

struct object_store_options {
    const char *url;      /* s3://BUCKET/PREFIX, or the path of a directory. */
    const char *endpoint; /* If NULL or empty: AWS_ENDPOINT_URL, or else Amazon's. */
    const char *region;   /* If NULL or empty: AWS_REGION, the profile's, or else us-east-1. */
};

/** Check and copy @options, without contacting the store. A directory is not created: while it is
 * missing, requests fail with PYR_ERR_IO. Free the result with object_store_close(). */
enum pyr_err object_store_open(struct io *io,
                               const struct object_store_options *options,
                               struct object_store **ret_store,
                               struct pyr_error *reterr);

/** Free @store, which may be NULL. No request may be in flight. */
void object_store_close(struct object_store *store);

/** For commands: run @request and wait for it, without calling its done(). Thread-safe. IO and
 * TIMEOUT are retried a few times, so an exclusive PUT may get EXISTS from its own first try. */
enum pyr_err object_store_call(struct object_store *store,
                               struct object_request *request,
                               struct pyr_error *reterr);

/** Try each kind of request on a temporary object under probe/, and return the first problem.
 * Thread-safe. Blocks for up to 8 seconds, plus the time to load credentials. */
enum pyr_err object_store_probe(struct object_store *store, struct pyr_error *reterr);
