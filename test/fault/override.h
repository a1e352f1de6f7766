/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Overrides fields for the duration of one check, to reach states that last only for a moment.
 *
 *      CHECK_WITH(replica->is_stopping, true, !replica_can_propose(replica));
 *      CHECK_WITH(first, 1, OVERRIDE(second, 2) && both_matter());
 */
#pragma once

#include "lib/case.h"

/** Set @field to @value until the end of the enclosing or next CHECK_WITH. The result is true. */
#define OVERRIDE(field, value) \
    (override_save(&(field), sizeof(typeof(field))), (field) = (value), true)

/** Check @condition while @field has @value, and then restore all overridden fields. */
#define CHECK_WITH(field, value, condition) \
    CHECK(override_restore(OVERRIDE(field, value) && (condition)))

/** Remember the @bytes at @field for override_restore(). */
void override_save(void *field, size_t bytes);

/** Restore all saved fields, and return @result. */
bool override_restore(bool result);
