/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of `pyralog why GROUP` that shows the records at which the group stands.
 */
#pragma once

#include "cli/data/schemas.h"

/** Print the next record of session->diagnosis.group in the partitions in which it is stuck or, if
 * there are none, in the one that lags most. Unless @json is NULL, they are its array
 * "next_records". */
void why_print_next_records(struct cli_session *session,
                            struct json *json,
                            const struct schema_options *options);
