/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading a range of a topic, or a table, as Apache Arrow record batches.
 */
#ifndef PYRALOG_ARROW_H
#define PYRALOG_ARROW_H

#include <pyralog/consumer.h>
#include <pyralog/kv.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * -- Arrow --
 *
 * Unstable: the rest of this header can change in any minor release. See pyralog.h.
 *
 * A struct pyr_arrow is a fixed range of records with a fixed set of columns. Any number of readers
 * can read it, each from its start. docs/reference/arrow.md describes the columns.
 *
 * Schemas and batches use Arrow's C data interface, whose two structs come with every Arrow
 * library. They stay valid until their `release` is called, also after everything else has been
 * closed.
 *
 *     struct pyr_arrow *arrow = NULL;
 *     enum pyr_err err = pyr_arrow_open_topic(client, "orders", NULL, &arrow, &error);
 *     for (bool is_done = false; err == PYR_OK && !is_done;) {
 *         err = pyr_arrow_prepare(arrow, &is_done, &error);
 *     }
 *     puts(err == PYR_OK ? "the columns are known" : error.message);
 *     if (pyr_arrow_close(arrow, &error) != PYR_OK) {
 *         puts(error.message);
 *     }
 */
struct ArrowArray;
struct ArrowSchema;

/* The offsets from `first` up to but excluding `end`. */
struct pyr_arrow_range {
    int32_t partition; /* Or PYR_PARTITION_ALL. */
    int64_t first;     /* Or PYR_READ_FIRST. */
    int64_t end;       /* Or PYR_READ_END. The end of the partition applies if it is lower. */
    /* Set by the library: an open transaction has ended the range early. */
    bool is_held_back;
};

/* In each field, 0 selects the default. */
struct pyr_arrow_options {
    /* The parts of a topic to read, in this order; NULL for all of it. They are copied. */
    const struct pyr_arrow_range *ranges;
    size_t range_count;
    /* Read only the records of a topic whose timestamps are from the first of these up to but
     * excluding the second. By default, there is no such bound. */
    int64_t start_ms;
    int64_t end_ms;
    /* The part of a table to read; NULL for all of it. It must outlive the struct pyr_arrow. */
    const struct pyr_kv_range *keys;
    /* Maximum number of rows in a batch. Batches of large rows have fewer. Default: 65,536. */
    uint32_t batch_rows;
    bool is_raw; /* Return keys and values as bytes. */
    /* Read all records to find the columns, even if the registry has the topic's schemas. */
    bool scans_types;
    /* Return a record that cannot be decoded, or does not fit the columns, as bytes in additional
     * columns, instead of failing. */
    bool keeps_errors;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

struct pyr_arrow;
struct pyr_arrow_reader;

/**
 * Look up the offsets of a range of @topic. @options may be NULL. The caller must call
 * pyr_arrow_prepare next, and pyr_arrow_close before it closes @client.
 *
 * PYR_ERR_NOT_FOUND: the topic does not exist. PYR_ERR_INVALID: a partition does not exist.
 * PYR_ERR_OUT_OF_RANGE: a range starts past the end of its partition.
 */
PYR_API enum pyr_err pyr_arrow_open_topic(struct pyr_client *client,
                                          const char *topic,
                                          const struct pyr_arrow_options *options,
                                          struct pyr_arrow **ret_arrow,
                                          struct pyr_error *reterr);

/** Like pyr_arrow_open_topic, for the table @kv, which is called @name. Schemas come from the
 * registry of @client, which may be NULL. Each reader scans the table again, as pyr_kv_scan
 * does. */
PYR_API enum pyr_err pyr_arrow_open_table(struct pyr_kv *kv,
                                          const char *name,
                                          struct pyr_client *client,
                                          const struct pyr_arrow_options *options,
                                          struct pyr_arrow **ret_arrow,
                                          struct pyr_error *reterr);

/** Close @arrow (NULL does nothing). Returns PYR_ERR_INVALID, and leaves @arrow open, if one of its
 * readers is still open. */
PYR_API enum pyr_err pyr_arrow_close(struct pyr_arrow *arrow, struct pyr_error *reterr);

/** Do some of the work of finding the columns, which can require reading all records. Call this
 * until *@ret_is_done is true. From then on, @arrow is thread-safe. After an error, close it. */
PYR_API enum pyr_err pyr_arrow_prepare(struct pyr_arrow *arrow,
                                       bool *ret_is_done,
                                       struct pyr_error *reterr);

/** Return the ranges of @arrow, each with one partition and its actual offsets, and store their
 * number. A table has none. They are valid until @arrow is closed. */
PYR_API const struct pyr_arrow_range *pyr_arrow_ranges(const struct pyr_arrow *arrow,
                                                       size_t *ret_count);

/** Describe the columns of the prepared @arrow. The caller must release @ret_schema. */
PYR_API enum pyr_err pyr_arrow_schema(const struct pyr_arrow *arrow,
                                      struct ArrowSchema *ret_schema,
                                      struct pyr_error *reterr);

/** Open a reader at the start of the prepared @arrow. Only one thread at a time may use it. The
 * caller must close it with pyr_arrow_reader_close. */
PYR_API enum pyr_err pyr_arrow_reader_open(struct pyr_arrow *arrow,
                                           struct pyr_arrow_reader **ret_reader,
                                           struct pyr_error *reterr);

/** Close @reader (NULL does nothing). */
PYR_API void pyr_arrow_reader_close(struct pyr_arrow_reader *reader);

/**
 * Read the next batch, which the caller must release. At the end, its `release` is NULL.
 *
 * PYR_ERR_OUT_OF_RANGE: records of the range no longer exist. pyr_arrow_reader_gap describes them,
 * and the next call continues after them. Any other error ends the reader, and later calls repeat
 * it. PYR_ERR_INVALID: a record cannot be decoded, or does not fit the columns.
 */
PYR_API enum pyr_err pyr_arrow_reader_next(struct pyr_arrow_reader *reader,
                                           struct ArrowArray *ret_batch,
                                           struct pyr_error *reterr);

/** Return the gap that the last pyr_arrow_reader_next has reported, or NULL if there was none. */
PYR_API const struct pyr_batch *pyr_arrow_reader_gap(const struct pyr_arrow_reader *reader);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_ARROW_H */
