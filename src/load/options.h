/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The command-line options of pyralog-load. They are read-only once the threads have started.
 */
#pragma once

#include "pyralog.h"

#include "cli/common/session.h"
#include "load/kv_mix.h"
#include "load/sizes.h"

enum load_mode : int64_t {
    LOAD_MODE_APPEND,
    LOAD_MODE_READ,
    LOAD_MODE_MIXED, /* Writers append while readers follow the log. */
    LOAD_MODE_COUNT,
};

enum load_order : int64_t {
    LOAD_ORDER_SEQUENTIAL,
    LOAD_ORDER_RANDOM,
};

/* The largest number of records per append in --suite. */
enum { LOAD_SUITE_BATCH_MAX = 1000 };

enum load_goal : int64_t { LOAD_GOAL_NONE, LOAD_GOAL_LATENCY, LOAD_GOAL_THROUGHPUT };

/* The format of a --report file. */
enum load_report_kind {
    LOAD_REPORT_HTML,
    LOAD_REPORT_JSON,
    LOAD_REPORT_CSV,
    LOAD_REPORT_UNKNOWN,
};

/* Numbers are int64_t because the option parser fills them in. 0 means "not given" unless a comment
 * says otherwise. */
struct load_options {
    const char *dir;
    const char *cluster;           /* Node addresses; NULL for an embedded store. */
    struct client_profile profile; /* With `cluster`: its address, TLS files and login. */
    const char *ack_file;
    const char *verify_against;
    const char *topic;
    const char *sync_text; /* NULL if --sync was not given. */
    const char *sizes_text;
    const char *preset;       /* A file of table options; see preset.h. */
    const char *baseline;     /* A saved result to compare this run with. */
    const char *fail_over;    /* The --fail-over argument as typed, such as "10%". */
    struct args_list reports; /* Files to write. */
    const char *compared[2];  /* The two files of --compare. */
    const char *const *words; /* The command line, including the program name. */
    bool is_compare;
    bool is_demo;
    bool is_suite;
    bool is_json;
    bool is_quiet;
    bool must_verify;
    bool must_exist; /* Do not create the store or topic. */
    bool may_weaken;
    bool use_mmap;
    bool without_cache;
    /* The key-value workload to run, as an index into load_mixes plus 1; 0 to test a log
     * instead. */
    int64_t table;
    enum load_skew skew;
    enum load_mode mode;
    enum load_order order;
    int64_t backend;     /* enum pyr_backend */
    int64_t compression; /* enum pyr_compression */
    int64_t acks;  /* An enum pyr_acks. This and the next two fields apply only to a cluster. */
    int64_t level; /* enum pyr_level */
    int64_t timeout_ns; /* The timeout of each append. */
    int64_t batch;
    int64_t threads;
    int64_t readers;
    int64_t async_max; /* Appends in flight per thread; 0: synchronous. */
    int64_t duration_ns;
    int64_t warmup_ns;
    int64_t count; /* Total records for all threads. */
    int64_t rate;  /* Records per second, over all threads. */
    int64_t keys;
    int64_t partitions; /* 0 until the topic's partition count is known. */
    int64_t seed;
    int64_t segment_bytes;
    int64_t wal_file_bytes;
    int64_t wal_files;
    int64_t shards; /* 0: keep the store's current number. */
    int64_t cache_bytes;
    int64_t retention_bytes;
    int64_t soak_after_ns;
    enum load_goal tune;
    int64_t time_limit_ns;
    const char *config;
    const char *output;
    const char *scratch;
    const char *only;
    /* Derived from the options above. */
    struct load_sizes sizes;
    int64_t record_bytes; /* The largest value size. */
    double worse_max;     /* Largest allowed regression in percent, parsed from --fail-over. */
    enum pyr_sync sync;
    uint32_t sync_interval_ms;
    bool has_sync_interval; /* --sync names the interval. */
    bool write_through;
    bool is_soak;
};

extern const struct args_command load_command;

/** If the target is a cluster, resolve options->profile (connect_resolve) and options->cluster. */
enum pyr_err load_options_resolve(struct load_options *options,
                                  struct profile_storage *storage,
                                  struct pyr_error *reterr);

/** Validate @options and fill in the derived fields. The operands in @found must outlive
 * @options. */
enum pyr_err load_options_validate(struct load_options *options,
                                   const struct args_found *found,
                                   struct pyr_error *reterr);

/** Return the name of the mode of @options. */
const char *load_mode_name(const struct load_options *options);

/** Return the report format that the extension of @path selects. */
enum load_report_kind load_report_kind(const char *path);

/** Return the library's options for the store. */
struct pyr_store_options load_store_options(const struct load_options *options);

/** Return the library's options for a log. */
struct pyr_log_options load_log_options(const struct load_options *options);

/** Return how many threads append. */
uint32_t load_writer_count(const struct load_options *options);

/** Return how many threads read. */
uint32_t load_reader_count(const struct load_options *options);

/** Connect to options->cluster with @connections per node, like connect_open. */
enum pyr_err load_connect(const struct load_options *options,
                          uint32_t connections,
                          struct pyr_client **ret_client,
                          struct pyr_error *reterr);
