/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the programs can do with an SQL session beyond the public API.
 */
#pragma once

#include "schema/client/decoder.h"

/** Make @sql, which has not run a statement yet, decode with the schemas of @source. */
void sql_use_schemas(struct pyr_sql *sql, struct schema_source source);
