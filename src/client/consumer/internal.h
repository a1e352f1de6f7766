/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/internal - the struct of a consumer, and what its files say to each other.
 *
 *      consumer.c      opening and closing, which partitions
 *      poll.c          what they have
 *      consumer_group.c    partitions that a group gives and takes
 */
#ifndef CONSUMER_INTERNAL_H
#define CONSUMER_INTERNAL_H

#include <pthread.h>

#include "client/api.h"
#include "client/consumer/fetcher.h"
#include "client/consumer/group_member.h"

struct membership;

/* Where to begin to read. */
struct place {
    int64_t offset; /* Or PYR_READ_FIRST or PYR_READ_END. */
    bool is_time;   /* Then this counts: */
    int64_t timestamp_ms;
};

/* One partition that is read. */
struct source {
    struct client_topic *topic;
    uint32_t number;
    struct place place; /* Where it begins. */
    bool is_begun;      /* It is known where that is, and to the group if it is to keep it. */
    bool is_paused;
    const struct client_share *share; /* By which a group gave it; NULL: the program did. */
    int64_t offset_shown; /* Behind the last record that was handed out; -1: none was. */
    int64_t offset_done;  /* Behind the last that was worked off, as far as is known; -1: none. */
    int64_t offset_asked; /* What a commit is to keep of it; -1: nothing. */
    int64_t offset_kept;  /* What was committed last; -1: nothing by this member. */
    bool is_end_told;     /* That there is no more, since it last had something. */
    struct client_reader *reader;
};

struct pyr_consumer {
    struct pyr_client *client;
    struct pyr_consumer_options options;
    struct source *sources;
    uint32_t source_count;
    uint32_t source_room;
    uint32_t turn;                 /* Which is looked at first. */
    struct membership *membership; /* In a group; NULL: in none. */
    bool is_end_reported;          /* The last batch had is_end set. */

    /* What the last poll handed out. */
    struct pyr_record *records; /* Made by the first poll. */
    struct pyr_header *headers;
    size_t header_room;

    pthread_mutex_t lock; /* Guards the rest. */
    pthread_cond_t has_news;
    uint64_t news; /* Counts answers and wakes. */
    bool is_woken;
};

/** Find @place in @partition. Errors as client_find. */
MUST_CHECK enum pyr_err place_offset(struct client *client,
                                     struct client_partition *partition,
                                     const struct place *place,
                                     int64_t *ret_offset,
                                     struct pyr_error *reterr);

/** Count an answer that came for one of the readers of the consumer @ctx. Any thread. */
void news_come(void *ctx);

/** Add partition @number of the topic @name, which is not read yet and will be from @place on.
 * Gives the source until source_remove. PYR_ERR_NOT_FOUND, PYR_ERR_NO_MEMORY, or as a call that
 * ends. */
MUST_CHECK enum pyr_err source_add(struct pyr_consumer *consumer,
                                   const char *name,
                                   uint32_t number,
                                   const struct place *place,
                                   struct pyr_error *reterr);

/** Give @source the reader that it has not yet. Where that begins is asked for by its first call.
 * PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err source_begin(struct pyr_consumer *consumer,
                                     struct source *source,
                                     struct pyr_error *reterr);

/** Remove the sources that a group shares (@is_shared), or those of @partition, or all, of the
 * topic
 * @name. */
void sources_remove(struct pyr_consumer *consumer,
                    const char *name,
                    int32_t partition,
                    bool is_shared);

/* -- Groups -- */

/**
 * See that @consumer has what its group gives it, and keep how far it has read when that is due.
 *
 * PYR_ERR_TIMEOUT: the group is sharing out. Else as a call that ends, also one before that was to
 * keep it.
 */
MUST_CHECK enum pyr_err consumer_group_step(struct pyr_consumer *consumer,
                                            uint64_t deadline_ns,
                                            struct pyr_error *reterr);

/** Have the group keep that @source, whose reader has read nothing yet, begins where it does.
 * PYR_ERR_TIMEOUT: that is under way; look again after news. Why it cannot be kept the group's next
 * step says. */
MUST_CHECK enum pyr_err consumer_group_mark(struct pyr_consumer *consumer, struct source *source);

/** Leave the group of @consumer, if it is in one. */
void consumer_group_close(struct pyr_consumer *consumer);

#endif /* CONSUMER_INTERNAL_H */
