/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of the web console, which are compiled into the program.
 */
#pragma once

#include "protocol/http/route.h"

/** Serve the file that the route's first argument names, or index.html if it has no argument.
 * Returns PYR_ERR_NOT_FOUND if the console has no such file. */
enum pyr_err console_serve(struct http_request *request, struct pyr_error *reterr);
