/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Planted bugs that a sanitizer must detect. The first argument selects one.
 *
 * A misconfigured sanitizer build would pass every test. To rule that out, tools/canary.py runs
 * each bug in the build that should report it.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Read one byte past a heap block whose length the compiler cannot know. */
static int overflow(int count)
{
    char *block = calloc((size_t)count, 1);
    int value = block ? *(volatile char *)&block[count] : 0;
    free(block);
    return value;
}

/* Overflow a signed integer. */
static int undefined(int count)
{
    volatile int large = 0x7fffffff;
    return large + count;
}

static void *write_unguarded(void *ctx)
{
    for (int round = 0; round < 1000; round++) {
        ++*(volatile int *)ctx;
    }
    return nullptr;
}

/* Write one variable from two threads without synchronization. */
static int race(int count)
{
    int number = count;
    pthread_t threads[2];
    for (int index = 0; index < 2; index++) {
        if (pthread_create(&threads[index], nullptr, write_unguarded, &number) != 0) {
            return 0;
        }
    }
    for (int index = 0; index < 2; index++) {
        (void)pthread_join(threads[index], nullptr);
    }
    return number;
}

int main(int argument_count, char **arguments)
{
    const char *bug = argument_count > 1 ? arguments[1] : "";
    int value = 0;
    if (strcmp(bug, "overflow") == 0) {
        value = overflow(argument_count * 8);
    } else if (strcmp(bug, "undefined") == 0) {
        value = undefined(argument_count);
    } else if (strcmp(bug, "race") == 0) {
        value = race(argument_count);
    } else {
        (void)fprintf(stderr, "usage: canary overflow | undefined | race\n");
        return 2;
    }
    (void)printf("the bug was not detected: %d\n", value);
    return 0;
}
