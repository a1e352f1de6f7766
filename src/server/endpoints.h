/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/endpoints - what a node says of itself: /metrics for Prometheus, /status for programs.
 *
 * Part of the path:  board -> [pages] -> http -> scrapers, the dashboard, pyralog top
 *
 * Both are made of one look at the board, and of what the server knows besides. The names that the
 * performance guides use are kept: wal_append_duration_seconds, pyralog_writes_total, epoch_number.
 *
 * Threads: one at a time.   Memory: the caller's texts, cut if they are too small.
 */
#ifndef SERVER_ENDPOINTS_H
#define SERVER_ENDPOINTS_H

#include "base/strbuf.h"
#include "stats/snapshot.h"

/* The connection to another node. */
struct pages_peer {
    uint32_t node;
    bool is_up;
    char address[CONFIG_TEXT_BYTES_MAX];
    uint64_t connects; /* How often it came to stand. */
    uint64_t frames_sent;
    uint64_t bytes_sent;
    uint64_t frames_lost;  /* With their connection. */
    uint64_t bytes_queued; /* Waiting now. */
};

/* What the server adds to the board. */
struct pages_facts {
    uint32_t node;
    const char *cluster;
    const char *version;
    const char *client_address;
    uint64_t uptime_ms;
    int64_t time_ms; /* Of the wall clock. */
    bool is_stopping;
    uint64_t memory_bytes;
    uint64_t clients;
    uint64_t bytes_received; /* By all connections. */
    uint64_t bytes_sent;
    size_t peer_count;
    struct pages_peer peers[CONFIG_NODES_MAX];
};

/* A look at all slots of a board: lasts until the next one. */
struct pages_look {
    const struct board_view *views[FOLDER_SHARDS_MAX];
    size_t count;
    struct histogram sum; /* Room to add up what the shards measured. */
};

/** Look at @board. */
void pages_look(struct board *board, struct pages_look *ret_look);

/** Return why the node cannot serve, NULL if it can. Lasts as long as @look. */
const char *pages_unready(const struct pages_look *look, const struct pages_facts *facts);

/** Put the metrics, in Prometheus' text format. */
void pages_put_metrics(const struct pages_look *look,
                       const struct pages_facts *facts,
                       struct text *text);

/** Put the status, one JSON object. Changes `sum` of @look. */
void pages_put_status(struct pages_look *look, const struct pages_facts *facts, struct text *text);

#endif /* SERVER_ENDPOINTS_H */
