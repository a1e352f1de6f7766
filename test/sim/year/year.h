/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated year: the state and functions that its files share. See README.md.
 *
 * Functions fail the test if a request gets an unexpected response.
 */
#pragma once

#include "base/time_units.h"
#include "lib/case.h"
#include "record/iterator.h"
#include "sim/cluster/client.h"
#include "sim/cluster/member_client.h"

#define MINUTE_MS INT64_C(60000)
#define HOUR_MS   (60 * MINUTE_MS)
#define DAY_MS    (24 * HOUR_MS)

#define YEAR_DISK_BYTES ((uint64_t)(256 * MIB))

enum { YEAR_DAYS = 365, YEAR_VISITS_MAX = 6 * YEAR_DAYS };

/* The ways to count the time since the first midnight. */
enum time_scale {
    TRUE_TIME,
    KNOWN_TIME, /* Without the downtime before a boot in 1970, which no node can measure. */
    UPTIME,     /* Without any downtime. */
    TIME_SCALE_COUNT
};

/* A visit is a few seconds in which clients use the cluster. */
struct visit {
    int64_t start_ms[TIME_SCALE_COUNT];
};

struct year {
    struct cluster_sim *cluster;
    struct sim_store *store;
    int32_t nodes;
    struct prng prng;
    struct txn_client txn_client;
    struct member_client member_client;

    uint32_t visit; /* The number of the current visit. */
    struct visit visits[YEAR_VISITS_MAX];
    /* The nodes have had time for all background work that was due at this earlier visit. */
    uint32_t settled_visit;
    uint32_t failure_count;
};

extern struct year year;

/* -- requests.c -- */

struct name {
    char text[32];
};

/** Return "PREFIX-NUMBER". */
struct name year_name(const char *prefix, uint32_t number);

/** Return the true time since the first midnight. */
int64_t year_now_ms(void);

/** Run the cluster for @ms. */
void year_run(int64_t ms);

/** Print a message with the current day and time. */
void year_print(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Print a message, and make the test fail at the end of the day. */
#define YEAR_FAIL(...) (year.failure_count++, year_print("FAILED: " __VA_ARGS__))

/** Return the shard of the first node that is up. */
struct broker_shard *year_broker(void);

/** Return the topic @name, which must exist. It is valid until the cluster runs. */
const struct view_topic *year_topic(const char *name);

/** Send @request to the leader of @partition of @topic, or to the controller if @topic is NULL, and
 * retry as a client would. This sets the fields `log`, `request` and `timeout_ms`. The response is
 * valid until the next request. */
struct wire_message year_try(const char *topic, int32_t partition, struct wire_message request);

/** Like year_try(), but the request must succeed. */
struct wire_message year_ask(const char *topic, int32_t partition, struct wire_message request);

/** Send @request as a Kafka request of the kind @api, which must succeed. Store a new producer id
 * and epoch in @request. */
const struct sim_txn_response *year_ask_txn(struct sim_txn_request *request, int16_t api);

/** Send the Kafka request of a group's member, which must succeed or be given a member id. */
const struct sim_member_response *year_ask_member(struct sim_member_request request);

/** Create the topic @name. @settings are "name=value" pairs, separated by spaces. */
void year_create_topic(const char *name, const char *settings);

/** Return a request that appends one record. @value is NULL for a tombstone. The request is valid
 * until the next call. */
struct wire_message year_produce_request(const char *key,
                                         const char *value,
                                         const struct batch_identity *identity);

/** Append one record to @topic, and return its offset. */
int64_t year_produce(const char *topic, const char *key, const char *value);

/** Pass the records of @topic from @offset on to @on_record, and return the next offset. */
int64_t year_consume(const char *topic,
                     int64_t offset,
                     void (*on_record)(const struct record_view *record));

/** Return whether @topic still has a record at @offset. */
bool year_has_record(const char *topic, int64_t offset);

/** Return a new producer id. */
int64_t year_producer_id(void);

/** Apply @change to the table @topic, as a new client. */
struct wire_table_write_response year_write(const char *topic, struct wire_table_change change);

/* -- workload.c -- */

#define LEDGER "ledger" /* A topic that keeps its records forever. */

/** Create the topics and clients that last for the whole year. */
void workload_start(void);

/** Do the daily work of those clients, and check that nothing of theirs is lost. */
void workload_run(void);

/* -- expiry.c -- */

/** Create the topics for the items that expire. */
void expiry_start(void);

/** Create one item of each kind. */
void expiry_create(void);

/** Check that all young items exist, and that all old ones are gone. */
void expiry_check(void);

/** Check that some items of each kind have expired. */
void expiry_finish(void);

/* -- growth.c -- */

/** Forget all measurements. */
void growth_start(void);

/** Measure the resources that the running nodes hold. */
void growth_measure(void);

/** Measure the work of the nodes since they were started together. */
void growth_measure_restart(void);

/** Check that no mean in the @day_count days from @later_day on is much higher than in those from
 * @earlier_day on. */
void growth_check(int earlier_day, int later_day, int day_count);

/* -- health.c -- */

/** Run the diagnosis of `pyralog why`. It must find the problem @kind, or nothing at all if that
 * is NULL. */
void health_expect(const char *kind);
