/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's CPU profiles (pyralog/profile.h): on request over HTTP, and continuously if
 * profiling.directory or profiling.url is set. A profile covers the whole process.
 */
#pragma once

#include "protocol/http/route.h"
#include "pyralog/profile.h"
#include "server/process/logger.h"

struct config_node;

struct profiler {
    const struct config_node *config;
    struct logger *logger;
    struct pyr_profile *continuous; /* NULL if it is off. Stop it with pyr_profile_stop(). */
};

/** Start continuous profiling if the configuration asks for it. Failures are only logged. */
void profiler_start(struct profiler *profiler);

/** Serve /debug/pprof/, which lists the profiles. */
enum pyr_err profiler_get_index(struct http_request *request, struct pyr_error *reterr);

/** Serve /debug/pprof/profile. */
enum pyr_err profiler_get_cpu(struct http_request *request, struct pyr_error *reterr);

/** Serve the pages about memory, locks, file I/O and caches (profile/resources.h). */
enum pyr_err profiler_get_resources(struct http_request *request, struct pyr_error *reterr);
