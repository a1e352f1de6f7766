/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/health/diagnosis.h"

#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"

/* -- Snapshots -- */

static void sleep_ms(uint32_t ms)
{
    const struct timespec pause = {ms / 1000, (long)(ms % 1000 * NS_PER_MS)};
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, nullptr);
}

static enum pyr_err poll_again(struct client *client,
                               struct diagnosis *diagnosis,
                               struct pyr_error *reterr)
{
    view_close(client, diagnosis->now);
    diagnosis->now = nullptr;
    TRY(view_open(client, nullptr, &diagnosis->now, reterr));
    diagnosis->first = 0;
    diagnosis->count = diagnosis->now->partition_count + 1;
    return PYR_OK;
}

/* Postpone the limits by the @pause_ms for which the user has asked to watch the nodes. */
static void extend_limits(struct client *client, struct readings *readings, uint32_t pause_ms)
{
    uint64_t pause_ns = (uint64_t)pause_ms * NS_PER_MS;
    if (client) {
        client_extend_limit(client, pause_ns);
    }
    for (uint32_t index = 0; index < readings->count; index++) {
        if (readings->nodes[index].limit_ns > 0) {
            readings->nodes[index].limit_ns += pause_ns;
        }
    }
}

enum pyr_err diagnosis_open(struct client *client,
                            struct diagnosis_options options,
                            struct diagnosis *diagnosis,
                            struct pyr_error *reterr)
{
    ASSERT(!client != !diagnosis->readings);

    if (client) {
        TRY(view_open(client, nullptr, &diagnosis->before, reterr));
    }
    if (client && diagnosis->before->is_filtered) {
        return err_set(
            reterr, PYR_ERR_DENIED,
            "permission denied: a diagnosis must see all topics, which takes an ACL that "
            "allows 'describe' on the cluster");
    }
    if (client && options.is_deep) {
        TRY(readings_create(&diagnosis->readings, reterr));
        readings_add_cluster(diagnosis->readings, client, diagnosis->before);
    }
    if (diagnosis->readings) {
        diagnosis->readings->seconds = options.pause_ms / 1000;
        readings_take(diagnosis->readings);
        extend_limits(client, diagnosis->readings, options.pause_ms);
    } else if (options.pause_ms > 0) {
        options.pause_ms = client_wait_ms(client, options.pause_ms);
    }
    if (!options.wait) {
        sleep_ms(options.pause_ms);
    } else if (!options.wait(options.ctx, options.pause_ms)) {
        return err_set(reterr, PYR_ERR_CLOSED, "the diagnosis was canceled");
    }
    if (diagnosis->readings) {
        readings_take(diagnosis->readings);
    }
    return client ? poll_again(client, diagnosis, reterr) : PYR_OK;
}

void diagnosis_close(struct client *client, struct diagnosis *diagnosis)
{
    view_close(client, diagnosis->before);
    view_close(client, diagnosis->now);
    readings_destroy(diagnosis->readings);
    pyr_group_free(diagnosis->group);
    free(diagnosis->findings);
    free(diagnosis->forwarders.rows);
}

/* -- Findings -- */

/* Replace the findings of @diagnosis with those that its snapshots show. */
static void check_snapshots(const struct diagnosis *diagnosis)
{
    bool fills_disk = backlog_fills_disk(diagnosis->now);
    ASSERT(diagnosis->first + diagnosis->count <= diagnosis->now->partition_count + 1);

    *diagnosis->findings = (struct findings){.count = 0};
    diagnose_lost_metadata(diagnosis);
    /* If data that awaits its upload to the object store is filling a disk, report the delayed
     * uploads first, because they are the cause of the disk problem. */
    if (fills_disk) {
        diagnose_uploads(diagnosis, true);
    }
    diagnose_nodes(diagnosis);
    if (!fills_disk) {
        diagnose_uploads(diagnosis, false);
    }
    diagnose_partitions(diagnosis);
    diagnose_requests(diagnosis);
    diagnose_durability(diagnosis);
}

/* Diagnose the cluster's snapshots. While the problems found may be transient, take a new snapshot
 * and diagnose again, for up to CONFIRM_MS. */
static enum pyr_err confirm_findings(struct client *client,
                                     struct diagnosis *diagnosis,
                                     const char *name,
                                     struct pyr_error *reterr)
{
    const struct findings *findings = diagnosis->findings;

    for (bool was_missing = false;;) {
        if (name) {
            TRY(view_scope(diagnosis->now, name, &diagnosis->first, &diagnosis->count, reterr));
        }
        check_snapshots(diagnosis);
        bool is_final =
            findings->problem_count == 0 || findings->is_certain ||
            diagnosis->now->time_ns - diagnosis->before->time_ns >= CONFIRM_MS * NS_PER_MS;
        /* Confirm a missing replica with another snapshot, because a replica also seems to be
         * missing if its topic is deleted during a snapshot. */
        bool is_missing = findings_contain(findings, RULE_REPLICA_MISSING);
        if (is_final && (!is_missing || was_missing)) {
            return PYR_OK;
        }
        /* In a hurried snapshot, a healthy node could seem to be down. */
        if (client_wait_ms(client, VIEW_NODE_MS) < VIEW_NODE_MS) {
            return PYR_OK;
        }
        was_missing = is_missing;
        sleep_ms(CONFIRM_PAUSE_MS);
        TRY(poll_again(client, diagnosis, reterr));
    }
}

enum pyr_err diagnose(struct client *client,
                      struct diagnosis *diagnosis,
                      const char *name,
                      struct pyr_error *reterr)
{
    diagnosis->findings = findings_create(diagnosis->readings ? diagnosis->readings->count : 0);
    if (!diagnosis->findings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the findings of a diagnosis");
    }
    if (diagnosis->now) {
        TRY(confirm_findings(client, diagnosis, name, reterr));
        diagnose_transactions(client, diagnosis);
    }
    if (diagnosis->readings) {
        readings_advise(diagnosis->readings, diagnosis->findings);
        diagnose_remedies(diagnosis);
    }
    return PYR_OK;
}

/* -- JSON -- */

static void put_finding(struct json *json, const struct finding *finding, bool is_deep)
{
    json_begin_object(json, nullptr);
    json_put_text(json, "kind", finding->rule->kind);
    json_put_text(json, "what", finding->what);
    json_put_text(json, "why", finding->why);
    json_put_text(json, "next", finding->next);
    json_put_bool(json, "is_warning", finding_is_warning(finding));
    if (is_deep) {
        json_put_int(json, "node", finding->node.value);
        json_put_text(json, "address", finding->address ? finding->address : "");
        json_put_text(json, "source", finding->rule->source ? finding->rule->source : "status");
        json_put_text(json, "effect", finding->effect);
        /* The JSON output of `pyralog doctor` uses these field names, and scripts depend on
         * them. */
        json_put_text(json, "title", finding->what);
        json_put_text(json, "evidence", finding->why);
        json_put_text(json, "change", finding->next);
    }
    json_end(json);
}

void diagnosis_put_findings(struct json *json, const struct diagnosis *diagnosis)
{
    const struct findings *findings = diagnosis->findings;

    if (diagnosis->now || findings->problem_count > 0) {
        json_put_bool(json, "is_healthy", findings->problem_count == 0);
    } else {
        json_put_null(json, "is_healthy");
    }
    json_begin_array(json, "findings");
    for (uint32_t index = 0; index < findings->count; index++) {
        put_finding(json, &findings->rows[index], diagnosis->readings != nullptr);
    }
    json_end(json);
    json_put_uint(json, "omitted", findings->omitted);
}

void diagnosis_put_json(struct json *json, const struct diagnosis *diagnosis)
{
    const struct append_latency stats = diagnosis_latency(diagnosis);

    diagnosis_put_findings(json, diagnosis);
    json_put_uint(json, "appends", stats.appends);
    json_put_known(json, "append_ns_p50", stats.appends > 0, stats.p50_ns);
    json_put_known(json, "append_ns_p99", stats.appends > 0, stats.p99_ns);
    json_put_known(json, "flush_ns_p50", stats.disk_ns > 0, stats.disk_ns);
    if (diagnosis->readings) {
        json_put_uint(json, "seconds", diagnosis->readings->seconds);
        json_put_uint(json, "nodes", diagnosis->readings->count);
    }
}
