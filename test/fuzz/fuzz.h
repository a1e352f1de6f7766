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
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

/** Optional: mutate the @count bytes at @data, and return their new number, at most @count_max. */
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t count, size_t count_max, unsigned int seed);

/** Optional: combine the inputs @left and @right in @out, and return the size of the result. */
size_t LLVMFuzzerCustomCrossOver(const uint8_t *left,
                                 size_t left_count,
                                 const uint8_t *right,
                                 size_t right_count,
                                 uint8_t *out,
                                 size_t count_max,
                                 unsigned int seed);
