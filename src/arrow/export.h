/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies columns and batches into the structs of Arrow's C data interface.
 *
 * Each result is one allocation. The receiver may move a child out of its parent and keep it
 * longer, so the allocation counts the structs that have not been released. It comes from malloc,
 * because it may outlive the client.
 */
#pragma once

#include "arrow/abi.h"
#include "arrow/builder.h"

/** Describe the frozen @columns. Fails only without memory. */
enum pyr_err export_schema(const struct columns *columns,
                           struct ArrowSchema *ret_schema,
                           struct pyr_error *reterr);

/** Move the rows of @builder into a batch. Fails only without memory. */
enum pyr_err export_batch(struct arrow_builder *builder,
                          struct ArrowArray *ret_batch,
                          struct pyr_error *reterr);
