/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Assertions that are enabled in every build.
 *
 * A failed assertion means a bug, never bad input: invalid data and failed calls are returned as
 * errors. The process aborts, because continuing with a broken invariant could corrupt the log.
 * ASSERT_SLOW is for expensive checks and is enabled only in test builds.
 */
#pragma once

#include "base/macros.h"

/** Print the failed @condition and its source location, then abort. */
[[noreturn]] void assert_fail(const char *condition, const char *file, int line);

#define ASSERT(condition) ((condition) ? (void)0 : assert_fail(#condition, __FILE__, __LINE__))

#ifdef PYR_ASSERT_SLOW
#define ASSERT_SLOW(condition) ASSERT(condition)
#else
#define ASSERT_SLOW(condition) ((void)sizeof(condition))
#endif
