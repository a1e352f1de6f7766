/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mutation testing: deliberate bugs that the test suite must detect.
 *
 *   if (MUTANT(ack_before_durable)) {
 *       durable_position = written_position;
 *   }
 *
 * In a normal build MUTANT() is constant false. With -Dmutants=true, the environment variable
 * PYRALOG_MUTANT enables one mutant from base/mutant.def. An unknown name aborts, so that a typo is
 * not mistaken for an undetected bug.
 *
 * Invariants:
 *   MUT-1  Without -Dmutants=true all mutants are disabled, regardless of the environment.
 *   MUT-2  With it, only the mutant named by PYRALOG_MUTANT is enabled.
 */
#pragma once

enum mutant {
    MUTANT_NONE = 0,

#define X(name, text) MUTANT_##name,
#include "base/mutant.def"
#undef X
    MUTANT_END,
};

#ifdef PYR_MUTANTS

/** Return whether @mutant, a deliberate bug for mutation testing, is enabled in this process.
 * Thread-safe. */
bool mutant_is_enabled(enum mutant mutant);

#define MUTANT(name) mutant_is_enabled(MUTANT_##name)

#else

/* Always false, but compiles only for a known name. Using sizeof avoids clang's unreachable-code
 * warning. */
#define MUTANT(name) !sizeof(char[MUTANT_##name])

#endif
