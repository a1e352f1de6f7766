/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints a historical view of a served table, for test_table_watch.py. That test also covers
 * client/table/held.c.
 *
 *     table_view ADDRESS TABLE VERSION
 *
 * Without VERSION, it prints the results of pyr_kv_pin and pyr_kv_versions for a table that has one
 * partition.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "pyralog.h"

static void print_pin(struct pyr_kv *kv)
{
    struct pyr_kv_reader *reader = nullptr;
    int64_t version = 0;

    if (pyr_kv_reader_open(kv, &reader, nullptr) == PYR_OK &&
        pyr_kv_versions(reader, &version, nullptr) == PYR_OK) {
        (void)printf("%" PRId64 " %" PRId64 "\n", pyr_kv_pin(reader), version);
    }
    pyr_kv_reader_close(reader);
}

int main(int argc, char **argv)
{
    struct pyr_error error = {.message = "usage: table_view ADDRESS TABLE VERSION"};
    struct pyr_client *client = nullptr;
    struct pyr_kv *kv = nullptr;
    struct pyr_kv *view = nullptr;
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry entry;
    struct pyr_kv_options options = {0};

    options.is_ordered = true;
    bool is_connected = argc >= 3 && pyr_client_open(argv[1], nullptr, &client, &error) == PYR_OK &&
                        pyr_kv_connect(client, argv[2], nullptr, &kv, &error) == PYR_OK;
    bool is_open = is_connected && argc == 4 &&
                   pyr_kv_open_as_of(kv, 0, strtoll(argv[3], nullptr, 10), &options, &view,
                                     &error) == PYR_OK &&
                   pyr_kv_reader_open(view, &reader, &error) == PYR_OK &&
                   pyr_kv_scan(reader, nullptr, &error) == PYR_OK;
    while (is_open && pyr_kv_next(reader, &entry)) {
        (void)printf("%.*s@%" PRId64 " ", (int)entry.key_bytes, (const char *)entry.key,
                     entry.version);
    }
    if (is_connected && argc == 3) {
        print_pin(kv);
    } else {
        (void)puts(is_open ? "" : error.message);
    }
    pyr_kv_reader_close(reader);
    if (pyr_kv_close(view, nullptr) != PYR_OK || pyr_kv_close(kv, nullptr) != PYR_OK) {
        return 1;
    }
    if (pyr_client_close(client, &error) != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return 0;
}
