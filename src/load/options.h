/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/options - what pyralog-load is asked to do.
 *
 * Threads: plain values, filled before any thread starts.
 */
#ifndef LOAD_OPTIONS_H
#define LOAD_OPTIONS_H

#include "pyralog.h"

#include "cli/common/args.h"
#include "load/sizes.h"

/* What the threads do. */
enum load_mode {
    LOAD_MODE_APPEND,
    LOAD_MODE_READ,
    LOAD_MODE_MIXED, /* Some append, some read what arrives. */
    LOAD_MODE_COUNT,
};

/* In which order records are read. */
enum load_order {
    LOAD_ORDER_SEQUENTIAL,
    LOAD_ORDER_RANDOM,
};

/* What a file of --report is. */
enum load_report_kind {
    LOAD_REPORT_HTML,
    LOAD_REPORT_JSON,
    LOAD_REPORT_CSV,
    LOAD_REPORT_UNKNOWN,
};

/* Numbers are int64_t because the table of options fills them; 0 stands for "not given" where a
 * comment does not say otherwise. */
struct load_options {
    const char *folder;
    const char *cluster; /* Addresses of nodes; instead of a folder. */
    const char *ack_file;
    const char *verify_against;
    const char *topic;
    const char *sync_text; /* NULL: nothing was typed. */
    const char *sizes_text;
    const char *preset;       /* Of a table: a file, see preset.h. */
    const char *baseline;     /* A kept result to hold this one against. */
    const char *fail_over;    /* As typed: "10%". */
    struct args_list reports; /* Files to write. */
    const char *compared[2];  /* Two kept results: nothing is loaded. */
    const char *const *words; /* What was typed, the program included. */
    int word_count;
    bool is_compare;
    bool is_demo;
    bool is_json;
    bool is_quiet;
    bool must_verify;
    bool must_exist; /* What is loaded is there already. */
    bool use_mmap;
    bool without_cache;
    int64_t table;       /* 0: a log; else one more than the mix of a table, see kv_mix.h. */
    int64_t skew;        /* enum load_skew */
    int64_t mode;        /* enum load_mode */
    int64_t order;       /* enum load_order */
    int64_t backend;     /* enum pyr_backend */
    int64_t compression; /* enum pyr_compression */
    int64_t acks;        /* enum client_acks; of a cluster, like the two that follow. */
    int64_t level;       /* enum client_level */
    int64_t timeout_ns;  /* Of one append. */
    int64_t batch;
    int64_t threads;
    int64_t readers;
    int64_t async_max; /* Appends outstanding per thread; 0: each is waited for. */
    int64_t duration_ns;
    int64_t warmup_ns;
    int64_t count; /* Records, of all threads. */
    int64_t rate;  /* Records a second, of all threads. */
    int64_t keys;
    int64_t partitions; /* 0: what the topic has, until that is known. */
    int64_t seed;
    int64_t segment_bytes;
    int64_t wal_file_bytes;
    int64_t wal_files;
    int64_t shards; /* 0: what the store has. */
    int64_t cache_bytes;
    /* From what was typed. */
    struct load_sizes sizes;
    int64_t record_bytes; /* The most that a value has. */
    double worse_max;     /* From fail_over, in percent. */
    enum pyr_sync sync;
    uint32_t sync_interval_ms;
    bool hand_over_at_once;
};

/** Return the table of pyralog-load. */
const struct args_command *load_command(void);

/** Fill in what follows from what was typed, and refuse what does not fit together. Keeps the
 * operands of @found. */
MUST_CHECK enum pyr_err load_options_settle(struct load_options *options,
                                            const struct args_found *found,
                                            struct pyr_error *reterr);

/** Return the name of the mode of @options. */
const char *load_mode_name(const struct load_options *options);

/** Return what the ending of @path says. */
enum load_report_kind load_report_kind(const char *path);

/** Return the library's options for the store. */
struct pyr_store_options load_store_options(const struct load_options *options);

/** Return the library's options for a log. */
struct pyr_log_options load_log_options(const struct load_options *options);

/** Return how many threads append. */
uint32_t load_writer_count(const struct load_options *options);

/** Return how many threads read. */
uint32_t load_reader_count(const struct load_options *options);

#endif /* LOAD_OPTIONS_H */
