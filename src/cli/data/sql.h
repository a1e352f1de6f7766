/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of `pyralog sql` that its worker for the HTTP API (protocol/http/sql.h) shares.
 */
#pragma once

#include "base/json.h"
#include "cli/commands.h"

/** Write the @count @values as the array @name to @json, which must print to standard output. */
void sql_put_array(struct json *json,
                   const char *name,
                   const struct pyr_sql_value *values,
                   size_t count);

/** Run the job on standard input, and send its outcome and result to standard output. */
[[noreturn]] void sql_worker_run(void);
