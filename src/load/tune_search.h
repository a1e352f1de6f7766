/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The search of pyralog-load --tune. It performs no I/O: the caller measures and tells the time.
 *
 * Configurations are compared in pairs of runs in alternating order, so that drift favors neither.
 * A pair is won by a gain of at least 5%. The search changes one setting at a time, and keeps a
 * change that wins five pairs in a row. Some of many changes win by luck, so the result must then
 * win nine of ten fresh pairs against the original. This is a sign test: independent noise of any
 * distribution passes it with a probability of at most 11/1024.
 */
#pragma once

#include "config/read.h"

enum { TUNE_SEARCH_PAIRS = 5, TUNE_CONFIRM_PAIRS = 10 };

enum tune_verdict {
    TUNE_BETTER,
    TUNE_NO_GAIN,
    TUNE_WEAKER, /* Not measured, because it weakens durability. */
    TUNE_FAILED,
    TUNE_NO_TIME,
};

/* A configuration file, and the values that a node derives from it. */
struct tune_config {
    char text[CONFIG_FILE_BYTES_MAX + 1];
    struct config_loaded loaded;
};

struct tune_pair {
    int runs[2]; /* The numbers of the runs before and after the change. */
    double gain; /* A factor; above 1 is better. */
};

struct tune_comparison {
    enum tune_verdict verdict;
    int wins;
    int pair_count;
    struct tune_pair pairs[TUNE_CONFIRM_PAIRS]; /* Sorted by gain. */
};

struct tune_search {
    /* Set by the caller, who zeroes the other fields. */
    uint64_t limit_ns;
    bool may_weaken;
    bool is_table;
    const char *only; /* Try only keys that contain this text; NULL: all. */
    void *ctx;
    /** Run the workload, and advance elapsed_ns, at most to limit_ns. Return a score for which
     * higher is better, or 0 if the run failed or was cut off. */
    double (*measure)(struct tune_search *search, const struct config *config, const char *text);
    /** Report the outcome for the setting in `step`. */
    void (*tried)(struct tune_search *search, const struct tune_comparison *comparison);
    uint64_t elapsed_ns;

    char step[CONFIG_PATH_BYTES_MAX]; /* What is being measured. */
    int run_count;                    /* Completed runs. Run 0 uses the original. */
    struct tune_config original;
    struct tune_config best; /* In the end, the original unless a gain was confirmed. */
    struct tune_config candidate;
    struct tune_comparison confirmation;
    struct config_document document;
    struct config_problems problems;
};

/** Return whether a crash can lose more acknowledged records with @after than with @before. */
bool tune_is_weaker(const struct config *before, const struct config *after);

/** Improve the configuration in search->original.text. Return the verdict of the confirmation,
 * TUNE_FAILED if the original does not run, or TUNE_NO_TIME if no setting could be measured. */
enum tune_verdict tune_search_run(struct tune_search *search);

/** Return whether the search has a key that contains @text. */
bool tune_has_key(const char *text);
