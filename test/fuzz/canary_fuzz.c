/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A fuzz target with a deliberate bug, used to check that the fuzzer works.
 */
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    if (count > 3 && data[0] == 'p' && data[1] == 'y' && data[2] == 'r') {
        (void)fprintf(stderr, "the canary is found\n");
        abort();
    }
    return 0;
}
