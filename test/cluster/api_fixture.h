/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A real cluster, a producer and members of a group, for test_client_api.c.
 */
#pragma once

#include "pyralog.h"

#include "server/dev_cluster.h"

enum { PARTITIONS = 4, RECORDS = 200, POLLS_MAX = 3000, POLL_MS = 50, SESSION_MS = 9000 };

struct fixture {
    struct dev_cluster *dev_cluster;
    struct pyr_client *client;
    struct pyr_producer *producer;
    int appended;
    bool is_manual;        /* Disables automatic offset commits. */
    int64_t begin;         /* Start position for a group without committed offsets. */
    int seen[2 * RECORDS]; /* Number of times each record was read. */
};

/* A consumer and the state updated by its rebalance callbacks. */
struct reader {
    struct pyr_consumer *consumer;
    int assigned;        /* Number of assigned partitions. */
    unsigned partitions; /* A bit for each of them. */
    int revocations;     /* Number of times its partitions were revoked. */
};

/** Start a cluster of @nodes with the topic "orders", and open a client and a producer. */
void fixture_open(struct fixture *fixture, int64_t nodes);

/** Close them, and stop the cluster. */
void fixture_close(struct fixture *fixture);

/** Check, without waiting, that @partition of @topic has a leader. */
void check_leader(struct fixture *fixture, const char *topic, uint32_t partition);

/** Append RECORDS numbered records, spread over all partitions. */
void append(struct fixture *fixture);

/** Open @reader as a member of the group "billing". */
void reader_open(struct reader *reader, struct fixture *fixture);

/** Poll once and count the records returned. */
void reader_poll(struct reader *reader, struct fixture *fixture);

/** Start a commit, and do not wait for it. */
void commit_in_background(struct reader *reader);

/** Return whether every appended record has been read. */
bool is_read(const struct fixture *fixture);
