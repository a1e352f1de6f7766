/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A C99 program that uses zeroed options. It writes a table for in_cpp.cc to read.
 *
 *     in_c DIRECTORY
 */
#include <pyralog.h>
#include <stdio.h>

#if PYR_VERSION_NUMBER < 500
#error "the headers are too old"
#endif

int main(int argc, char **argv)
{
    const struct pyr_store_options store_options = {0};
    const struct pyr_kv_options kv_options = {0};
    struct pyr_error error = {0};
    struct pyr_store *store = NULL;
    struct pyr_kv *kv = NULL;

    if (argc != 2 || pyr_store_open(argv[1], &store_options, &store, &error) != PYR_OK ||
        pyr_kv_open(store, "users", &kv_options, &kv, &error) != PYR_OK ||
        pyr_kv_put(kv, "ada", 3, "1815", 4, &error) != PYR_OK ||
        pyr_kv_close(kv, &error) != PYR_OK || pyr_store_close(store, &error) != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    printf("%d.%d.%d\n", PYR_VERSION_MAJOR, PYR_VERSION_MINOR, PYR_VERSION_PATCH);
    return 0;
}
