/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Getting started: open a log, append a record, and read everything back.
 *
 *     cc append.c $(pkg-config --cflags --libs pyralog) -o append
 *     ./append ./data
 *
 * Run it twice: the second run also prints the record of the first. The record survives a power
 * failure, because the receipt confirmed that it is on stable storage.
 */
#include <pyralog.h>
#include <stdio.h>

int main(int argument_count, char **arguments)
{
    const char *dir = argument_count > 1 ? arguments[1] : "./data";

    /* A log is a directory. It is created if missing, and recovered after a crash. Every error has
     * a code to act on and a message to display. */
    struct pyr_error error;
    struct pyr_log *log;
    if (pyr_log_open(dir, NULL, &log, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }

    /* The record is copied, so its memory can be reused when the call returns. */
    struct pyr_record record = {.value = "hello", .value_bytes = 5};
    struct pyr_receipt receipt;
    enum pyr_err err = pyr_log_append(log, &record, &receipt, &error);
    if (err == PYR_OK) {
        printf("offset %lld, copies on stable storage: %u\n", (long long)receipt.offset,
               receipt.replicas_durable);
    } else {
        fprintf(stderr, "%s\n", error.message);
    }

    /* A returned record is valid until the next call on the reader. With a timeout of 0, the end of
     * the log is reported as PYR_ERR_TIMEOUT. */
    struct pyr_reader *reader;
    if (pyr_reader_open(log, PYR_READ_FIRST, &reader, &error) == PYR_OK) {
        while (pyr_reader_next(reader, 0, &record, &error) == PYR_OK) {
            printf("%lld: %.*s\n", (long long)record.offset, (int)record.value_bytes,
                   (const char *)record.value);
        }
        pyr_reader_close(reader);
    }
    if (pyr_log_close(log, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
