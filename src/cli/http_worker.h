/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog http-worker`, which only a node starts. See protocol/http/worker.h.
 */
#pragma once

#include "protocol/http/worker.h"

/** Read a job from standard input. The caller must free its data, which ends with an extra NUL. */
enum pyr_err http_worker_read_job(struct worker_header *ret_header,
                                  struct bytes *ret_job,
                                  struct pyr_error *reterr);

/** Run a job of the kind @name, and exit. */
[[noreturn]] void http_worker_run(const char *name);
