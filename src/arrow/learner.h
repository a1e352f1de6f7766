/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sink that widens a column, and adds to its children, until the value that it receives fits.
 */
#pragma once

#include "arrow/columns.h"

struct learner {
    struct sink sink;
    struct columns *columns;
    struct column *root;
    struct column *open[ARROW_DEPTH_MAX + 1]; /* The records, lists and maps that have not ended. */
    uint32_t depth;
    uint32_t text_depth; /* The number of further ones, inside a column of JSON text. */
};

/** Prepare @learner for one value of the column @root. Its sink never fails. */
void learner_init(struct learner *learner, struct columns *columns, struct column *root);
