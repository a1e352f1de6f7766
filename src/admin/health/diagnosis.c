/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/health/diagnosis.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/time_units.h"

/* The kinds of finding that are not a problem at once. */
static const struct {
    const char *kind;
    bool is_warning; /* If false, the problem may be transient. */
} mild_kinds[] = {
    {"disk_low", true},
    {"cache_full", true},
    {"disk_slow", true},
    {"clients_throttled", true},
    {"dead_letters_blocked", true},
    {"group_past_end", true},
    {"group_topics_ignored", true},
    {"share_group_blocked", true},
    {"listener_missing", true},
    {"link_slow", true},
    {"single_replica", true},
    {"transaction_open", true},
    {"upload_delayed", true},
    {"appends_stalled", false},
    {"disk_hangs", false},
    {"no_appends", false},
    {"no_leader", false},
    {"peer_unreachable", false},
    {"removal_blocked", false}, /* An internal topic shrinks by itself. */
    {"replica_lagging", false},
    {"replica_missing", false},
    {"replica_unconfirmed", false},
    {"shard_unresponsive", false},
};

/* -- Snapshots -- */

static enum pyr_err poll_again(struct client *client,
                               uint32_t pause_ms,
                               struct diagnosis *diagnosis,
                               struct pyr_error *reterr)
{
    const struct timespec pause = {pause_ms / 1000, (long)(pause_ms % 1000 * NS_PER_MS)};
    view_close(client, diagnosis->now);
    diagnosis->now = NULL;
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
    TRY(view_open(client, NULL, &diagnosis->now, reterr));
    diagnosis->first = 0;
    diagnosis->count = diagnosis->now->partition_count + 1;
    return PYR_OK;
}

enum pyr_err diagnosis_open(struct client *client,
                            uint32_t pause_ms,
                            struct diagnosis *ret_diagnosis,
                            struct pyr_error *reterr)
{
    struct diagnosis diagnosis = {.first = 0};
    TRY(view_open(client, NULL, &diagnosis.before, reterr));
    if (diagnosis.before->is_filtered) {
        diagnosis_close(client, &diagnosis);
        return err_set(
            reterr, PYR_ERR_DENIED,
            "permission denied: a diagnosis must see all topics, which takes an ACL that "
            "allows 'describe' on the cluster");
    }
    enum pyr_err err = poll_again(client, pause_ms, &diagnosis, reterr);
    if (err != PYR_OK) {
        diagnosis_close(client, &diagnosis);
        return err;
    }
    *ret_diagnosis = diagnosis;
    return PYR_OK;
}

void diagnosis_close(struct client *client, struct diagnosis *diagnosis)
{
    view_close(client, diagnosis->before);
    view_close(client, diagnosis->now);
    free(diagnosis->findings);
}

void finding_say(char *text, const char *format, ...)
{
    size_t bytes = strlen(text);
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text + bytes, FINDING_BYTES - bytes, format, arguments);
    va_end(arguments);
}

struct finding *finding_add(struct findings *findings, const char *kind)
{
    bool is_mild = false;
    bool is_warning = false;
    for (size_t index = 0; index < COUNT_OF(mild_kinds); index++) {
        if (strcmp(kind, mild_kinds[index].kind) == 0) {
            is_mild = true;
            is_warning = mild_kinds[index].is_warning;
        }
    }
    /* Warnings must not crowd out problems. */
    bool has_space = findings->count < (is_warning ? FINDINGS_MAX / 4 : FINDINGS_MAX);
    struct finding *finding = &findings->discarded;
    if (has_space) {
        finding = &findings->rows[findings->count++];
    }
    *finding = (struct finding){.kind = kind, .is_warning = is_warning};
    findings->omitted += !has_space;
    findings->problem_count += !is_warning;
    findings->is_certain |= !is_mild;
    return finding;
}

static bool has_finding(const struct findings *findings, const char *kind)
{
    for (uint32_t index = 0; index < findings->count; index++) {
        if (strcmp(findings->rows[index].kind, kind) == 0) {
            return true;
        }
    }
    return false;
}

enum pyr_err diagnose(struct client *client,
                      struct diagnosis *diagnosis,
                      const char *name,
                      struct pyr_error *reterr)
{
    struct findings *findings = malloc(sizeof *findings);
    if (!findings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the findings of a diagnosis");
    }
    diagnosis->findings = findings;
    for (bool was_missing = false;;) {
        if (name) {
            TRY(view_scope(diagnosis->now, name, &diagnosis->first, &diagnosis->count, reterr));
        }
        diagnosis_collect(diagnosis, findings);
        bool is_final =
            findings->problem_count == 0 || findings->is_certain ||
            diagnosis->now->time_ns - diagnosis->before->time_ns >= CONFIRM_MS * NS_PER_MS;
        /* A replica also seems to be missing if its topic is deleted during the snapshot. */
        bool is_missing = has_finding(findings, "replica_missing");
        if (is_final && (!is_missing || was_missing)) {
            diagnose_transactions(client, diagnosis);
            return PYR_OK;
        }
        was_missing = is_missing;
        TRY(poll_again(client, CONFIRM_PAUSE_MS, diagnosis, reterr));
    }
}
