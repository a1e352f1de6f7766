/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mutant.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

#define MUTANT_VARIABLE "PYRALOG_MUTANT"

static const char *const mutant_names[MUTANT_END] = {
    [MUTANT_NONE] = "",
#define X(name, text) [MUTANT_##name] = #name,
#include "base/mutant.def"
#undef X
};

/* Return the mutant (a deliberate bug for mutation testing) that the environment selects. Aborts on
 * an unknown name. */
static enum mutant read_mutant_from_env(void)
{
    const char *wanted = getenv(MUTANT_VARIABLE);
    if (!wanted) {
        return MUTANT_NONE;
    }
    for (int mutant = MUTANT_NONE; mutant < MUTANT_END; mutant++) {
        if (strcmp(mutant_names[mutant], wanted) == 0) {
            return (enum mutant)mutant;
        }
    }
    (void)fprintf(stderr, "pyralog: " MUTANT_VARIABLE ": '%s' is not in base/mutant.def\n", wanted);
    abort();
}

bool mutant_is_enabled(enum mutant mutant)
{
    ASSERT(mutant > MUTANT_NONE);
    ASSERT(mutant < MUTANT_END);

    /* An exception to the rule against global state. Racing threads compute the same value. */
    static _Atomic int chosen_once = -1;
    int chosen = atomic_load_explicit(&chosen_once, memory_order_relaxed);
    if (chosen < 0) {
        chosen = (int)read_mutant_from_env();
        atomic_store_explicit(&chosen_once, chosen, memory_order_relaxed);
    }
    return chosen == (int)mutant;
}
