/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The entry point of a fuzz target.
 *
 * Each target is built with libFuzzer (-Dfuzz=true, clang only), and in every build with replay.c,
 * which runs the corpus and seeded mutations of it as part of the normal test suite.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

/** Run the target on @data. Returns 0, or aborts if a check fails. */
/* NOLINTNEXTLINE(readability-identifier-naming): libFuzzer's name. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);
