/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rules for diagnosing a cluster's health (rules.def), and the list of findings that they
 * produce.
 *
 * A rule has a finding's kind, severity and texts. Either it also has its condition, as thresholds
 * on a node's metrics, or a check in this directory decides when it applies.
 *
 * Threads: no shared state. Memory: heap.
 */
#pragma once

#include "base/node_id.h"

enum rule_id {

#define RULE(id, ...) RULE_##id,
#define NODE_WARNING(...)
#define MEASURED(...)
#define REMEDY(...)
#include "admin/health/rules.def"
};

enum severity {
    SEVERITY_PROBLEM,   /* The cluster is unhealthy. */
    SEVERITY_TRANSIENT, /* The cluster is unhealthy if the finding lasts for a few seconds. */
    SEVERITY_WARNING,   /* Clients are still served, so the cluster counts as healthy. */
    SEVERITY_ADVICE,    /* Tuning advice. The cluster still counts as healthy. */
};

/*
 * A number from a node's readings: the sum of the selected series, or with `is_top` the largest of
 * them. `series` lists selectors, separated by spaces. A selector is a name, optionally followed by
 * '{' and text that the labels must contain. A leading '-' subtracts the series.
 */
struct rule_operand {
    const char *series;
    /* Use the metric's change between the two samples instead of its latest value. */
    bool is_delta;
    bool is_rate; /* Use the metric's change per second between the two samples. */
    bool is_top;
};

enum rule_unit {
    UNIT_NONE, /* Marks the end of a rule's list of measures. */
    UNIT_COUNT,
    UNIT_DECIMAL,
    UNIT_PERCENT,
    UNIT_BYTES,
    UNIT_TIME,
    UNIT_LABEL,
};

struct rule_measure {
    double min;
    double max;
    enum rule_unit unit;
    /* The value is the first operand, divided by the second if that is set. */
    struct rule_operand operands[2];
};

enum { RULE_MEASURES_MAX = 7 };

struct rule {
    const char *kind; /* Machine-readable name, such as "node_down". */
    enum severity severity;
    const char *what;   /* The text that states the problem and how long it has lasted. */
    const char *why;    /* The cause and consequences, or the evidence. */
    const char *next;   /* The suggested action. */
    const char *effect; /* For tuning advice: the expected effect of the suggested action. */
    /* For tuning advice: what it is based on, which is "metrics", "config" or "host". */
    const char *source;
    bool is_node_warning;
    struct rule_measure measures[RULE_MEASURES_MAX];
};

/* Indexed by enum rule_id. The rules without an id follow, and a NULL kind ends the table. */
extern const struct rule diagnosis_rules[];

/* The maximum number of problems and warnings, and the size of each text. */
enum { FINDINGS_MAX = 64, FINDING_BYTES = 640 };

/* One result of a health check: a rule whose condition is met, with its message texts filled in. */
struct finding {
    const struct rule *rule;
    /* The node that the finding is about; 0 if it is not about one known node. */
    struct node_id node;
    const char *address; /* For tuning advice: the node's HTTP address. */
    char what[FINDING_BYTES];
    char why[FINDING_BYTES];
    char next[FINDING_BYTES];
    char effect[FINDING_BYTES];
};

struct findings {
    uint32_t count;
    uint32_t omitted;       /* Findings that did not fit in @rows. */
    uint32_t problem_count; /* Findings that make the cluster unhealthy, including omitted ones. */
    uint32_t advice_count;
    bool is_certain; /* There is a problem that waiting a few seconds would not solve. */
    struct finding rows[];
};

/* A part of a sentence. A health check builds it to fill a placeholder, such as {0}, in a rule's
 * message. */
struct phrase {
    char text[FINDING_BYTES];
};

/** Append printf-formatted text to @phrase. */
void phrase_add(struct phrase *phrase, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* The texts for {0}, {1} and so on in a rule. */
#define FINDING_VALUES(...) ((const char *const[]){__VA_ARGS__, nullptr})

/** Return an empty list of findings, with space for FINDINGS_MAX problems and for all advice about
 * @node_count nodes. Returns NULL if out of memory. The caller must free the list. */
struct findings *findings_create(uint32_t node_count);

/** Add a finding of @rule about @node. The NULL-terminated @values replace {0}, {1} and so on in
 * the rule's texts. If the list is full, the finding is only counted, and the result is NULL. That
 * never happens to tuning advice, for which space is reserved. The result is valid until the next
 * call. */
struct finding *finding_add(struct findings *findings,
                            const struct rule *rule,
                            struct node_id node,
                            const char *const *values);

/** Append the @sentence, in which {node} is the node's id, to the suggested action of @finding. */
void finding_add_remedy(struct finding *finding, const char *sentence);

/** Return whether @findings has a finding of the rule @id. */
bool findings_contain(const struct findings *findings, enum rule_id id);

/** Return whether @finding is only a warning or advice, and so does not make the cluster
 * unhealthy. */
bool finding_is_warning(const struct finding *finding);
