/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conversion factors between units of time.
 *
 * They are signed, so a product or quotient keeps the signedness of its 64-bit operand.
 */
#pragma once

#include <stdint.h>

#define NS_PER_US INT64_C(1000)
#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  INT64_C(1000000000)
#define MS_PER_S  INT64_C(1000)
