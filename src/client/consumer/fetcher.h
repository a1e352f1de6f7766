/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/fetcher - reads one partition from an offset on, a fetch ahead of its user.
 *
 * Part of the path:  the partition's leader -> client -> [reader] -> program
 *
 *      user:    records of run 1 ....... records of run 2 .......
 *      line:    fetch 2 ........ there   fetch 3 ........ there
 *
 * As soon as a run of batches is there, the next is asked for, and arrives while this one is worked
 * off. At the end of the log the question waits at the node for what is appended next. Records are
 * handed out where they lie in the frame that brought them, each batch after its checksum was
 * looked at; only packed batches are unpacked into memory of the reader's.
 *
 * Invariants:
 *   RDR-1  records come in the order of their offsets, each once, and none is left out without an
 *          error
 *
 * Threads: one at a time.   Memory: two answers, and room for one unpacked batch.
 */
#ifndef CONSUMER_FETCHER_H
#define CONSUMER_FETCHER_H

#include "client/client.h"
#include "record/iterator.h"

struct client_reader;

/* How new what is read has to be. */
enum client_level {
    CLIENT_LEVEL_LEADER, /* Committed, by a leader that made sure that it leads still. */
    CLIENT_LEVEL_LOCAL,  /* Known to be committed where it is asked, which may lag behind. */
    CLIENT_LEVEL_QUORUM, /* Committed, and a quorum was asked for it. */
};

struct client_reader_options {
    struct client_partition *partition;
    int64_t offset;     /* Where to begin; in the midst of a batch will do. */
    int64_t offset_end; /* Where to stop; 0: never. */
    enum client_level level;
    uint32_t lane;           /* As of a call. */
    uint32_t bytes_max;      /* Of one answer, but for a batch that is larger; 0: the default. */
    void (*news)(void *ctx); /* An answer has come: client_reader_next need not wait now. As `done`
                                of a call; it calls nothing of the reader. NULL: nobody asks. */
    void *news_ctx;
};

/* A place to find. */
enum client_place {
    CLIENT_PLACE_START,     /* Of the log. */
    CLIENT_PLACE_END,       /* Behind what is committed. */
    CLIENT_PLACE_TIME,      /* The first batch with a record that is not older. */
    CLIENT_PLACE_END_LOCAL, /* The high watermark known to any replica; needs no leader. */
};

/** Return where @place is in @partition; @timestamp_ms counts for CLIENT_PLACE_TIME. Waits; errors
 * as a call that ends. */
MUST_CHECK enum pyr_err client_find(struct client *client,
                                    struct client_partition *partition,
                                    enum client_place place,
                                    int64_t timestamp_ms,
                                    int64_t *ret_offset,
                                    struct pyr_error *reterr);

/** Find where all of the @count @partitions end, within @timeout_ms: -1 for those whose leader has
 * not said so by then. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err client_find_ends(struct client *client,
                                         struct client_partition *const *partitions,
                                         uint32_t count,
                                         uint32_t timeout_ms,
                                         int64_t *ret_ends,
                                         struct pyr_error *reterr);

/** Have @partition begin at @offset: what is below goes everywhere, for good. Waits; errors as a
 * call that ends, and PYR_ERR_OUT_OF_RANGE: it ends before that. */
MUST_CHECK enum pyr_err client_trim(struct client *client,
                                    struct client_partition *partition,
                                    int64_t offset,
                                    struct pyr_error *reterr);

/** Open a reader. Nothing is asked for yet. Gives: client_reader_close. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err client_reader_open(struct client *client,
                                           const struct client_reader_options *options,
                                           struct client_reader **ret_reader,
                                           struct pyr_error *reterr);

/** Close @reader (NULL does nothing) with all that it handed out. */
void client_reader_close(struct client_reader *reader);

/**
 * Return the next record, waiting for @timeout_ms at most. It lies in the reader's memory until the
 * next call.
 *
 * PYR_ERR_TIMEOUT: there is none yet. PYR_ERR_NOT_FOUND: there is none before the reader's
 * `offset_end`, all of which was read. PYR_ERR_OUT_OF_RANGE: the log begins behind the offset, or
 * ends before it. PYR_ERR_CORRUPT: what arrived is damaged. After any error the next call tries
 * again from the same offset.
 */
MUST_CHECK enum pyr_err client_reader_next(struct client_reader *reader,
                                           uint32_t timeout_ms,
                                           struct record_view *ret_record,
                                           struct pyr_error *reterr);

/** Return the next record of the batch that the last one was of; false: that has no more. What was
 * handed out of this batch stays where it is. */
bool client_reader_more(struct client_reader *reader, struct record_view *ret_record);

/** Return the next whole batches, for who walks or forwards them; control batches are among them.
 * Otherwise as client_reader_next, whose records in the same batch are passed over. */
MUST_CHECK enum pyr_err client_reader_batches(struct client_reader *reader,
                                              uint32_t timeout_ms,
                                              struct bytes *ret_batches,
                                              struct pyr_error *reterr);

/** Go on at @offset, which is not negative. */
void client_reader_seek(struct client_reader *reader, int64_t offset);

/** After PYR_ERR_OUT_OF_RANGE: if what @reader has read is no longer in the log, let it go on where
 * the two part, and return true. */
bool client_reader_go_back(struct client_reader *reader);

/** Go on at @place, as for client_find; if all records are older than the time, behind them. Where
 * that is will be asked for by the next call that waits. */
void client_reader_seek_place(struct client_reader *reader,
                              enum client_place place,
                              int64_t timestamp_ms);

/** See to it that it is known where @reader goes on, waiting for @timeout_ms at most.
 * PYR_ERR_TIMEOUT: not yet. Else as a call that ends; the next call asks again. */
MUST_CHECK enum pyr_err client_reader_find(struct client_reader *reader,
                                           uint32_t timeout_ms,
                                           struct pyr_error *reterr);

/** Return the offset of the next record; while a place is asked for, of the one before that. */
int64_t client_reader_offset(const struct client_reader *reader);

/** Return where the log begins, as of the last answer; -1: there was none. */
int64_t client_reader_start(const struct client_reader *reader);

/** Return the commit end of the log as of the last answer; -1: there was none. */
int64_t client_reader_committed(const struct client_reader *reader);

#endif /* CONSUMER_FETCHER_H */
