/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The test framework: a thin layer on top of cmocka.
 *
 * Tests include this header and no cmocka header. TEST(subject, behavior) defines a test case and
 * registers it. A test program links any number of test files with lib/case.c, which has main().
 *
 *   TEST(codec, puts_big_endian_numbers_most_significant_byte_first)
 *   {
 *       ...arrange, act, check...
 *   }
 *
 * Use the CHECK macros only on the test's main thread.
 */
#pragma once

/* cmocka requires this include order. */
/* clang-format off */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
/* clang-format on */

#include <stdlib.h>
#include <string.h>

/* One registered test. */
struct case_entry {
    const char *name;
    void (*run)(void **cmocka_state);
    bool is_slow;
    struct case_entry *next;
};

/** Register @entry with this program's runner. Called before main by TEST. */
void case_register(struct case_entry *entry);

/** Run @body(@ctx) in a forked child with stderr discarded. Return whether the child aborted. */
bool case_aborts(void (*body)(void *ctx), void *ctx);

/** Return a new directory under $TMPDIR. The directory and the string last until the test ends. */
const char *case_dir(void);

/** Delete the WAL files of the cleanly closed store @dir. That removes their copies of old records,
 * as later writes would. */
void case_forget_wal(const char *dir);

/** Return the disk space that the directory tree at @path takes, as du(1) counts it. */
uint64_t case_disk_bytes(const char *path);

/**
 * Return the number of iterations that a randomized test should run: @count scaled by
 * $PYRALOG_TEST_PERCENT (default 100), and at least 1.
 */
uint64_t case_scale(uint64_t count);

/** Return the stride for an exhaustive loop: 1 normally, 10 if $PYRALOG_TEST_PERCENT is 10. */
uint64_t case_step(void);

/**
 * Return the seed that a randomized test should use instead of @seed. That is @seed itself, unless
 * $PYRALOG_SEED asks for new seeds. tools/hunt.py repeats the tests that call this function.
 */
uint64_t case_seed(uint64_t seed);

/** Return whether case_seed() returns its argument. */
bool case_has_fixed_seeds(void);

/** End the current test and report it as skipped, with @reason. */
[[noreturn]] void case_skip(const char *reason);

#define CASE_DEFINE(name, is_slow)                                        \
    static void name(void **cmocka_state);                                \
    __attribute__((constructor)) static void name##_register(void)        \
    {                                                                     \
        static struct case_entry entry = {#name, name, is_slow, nullptr}; \
        case_register(&entry);                                            \
    }                                                                     \
    static void name([[maybe_unused]] void **cmocka_state)

#define TEST(subject, behavior) CASE_DEFINE(subject##_##behavior, false)

/* A test that the default suite leaves out. */
#define SLOW_TEST(subject, behavior) CASE_DEFINE(subject##_##behavior, true)

#define EXPECT_ABORT(body, ctx) assert_true(case_aborts(body, ctx))

/* Check a property of the fixed seeds that new seeds may lack by chance, such as that a randomized
 * test reached some situation. */
#define CHECK_REACHED(condition) assert_true(!case_has_fixed_seeds() || (condition))

#define CHECK(condition)                     assert_true(condition)
#define CHECK_INT(actual, expected)          assert_int_equal(actual, expected)
#define CHECK_TEXT(actual, expected)         assert_string_equal(actual, expected)
#define CHECK_BYTES(actual, expected, count) assert_memory_equal(actual, expected, count)
