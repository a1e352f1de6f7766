/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topic of a run against a cluster, which may be served as a table.
 *
 * A new topic gets only the settings that the command line names, so that the run measures the
 * cluster as it is configured. The report shows the settings that the controller lists afterward.
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "base/strbuf.h"
#include "client/admin/topics.h"
#include "load/target.h"
#include "wire/topic_row.h"

/* Create the topic. It is not an error if another client has just created it. */
static enum pyr_err create_topic(struct pyr_client *api,
                                 const struct load_options *options,
                                 struct pyr_error *reterr)
{
    static const char *const policies[] = {[PYR_SYNC_ALWAYS] = "always",
                                           [PYR_SYNC_BATCH] = "batch",
                                           [PYR_SYNC_OS] = "os"};
    struct client_topic_change topic = {.name = options->topic,
                                        .partition_count = (uint32_t)MAX(options->partitions, 1),
                                        .may_exist = true};

    if (options->sync_text) {
        client_topic_set(&topic, TOPIC_CONFIG_SYNC, policies[options->sync]);
    }
    if (options->has_sync_interval) {
        client_topic_set_number(&topic, TOPIC_CONFIG_SYNC_INTERVAL_MS, options->sync_interval_ms);
    }
    if (options->segment_bytes > 0) {
        client_topic_set_number(&topic, TOPIC_CONFIG_SEGMENT_BYTES, options->segment_bytes);
    }
    if (options->retention_bytes > 0) {
        client_topic_set_number(&topic, TOPIC_CONFIG_RETENTION_BYTES, options->retention_bytes);
    }
    if (options->table > 0) {
        client_topic_set(&topic, TOPIC_CONFIG_TABLE, "true");
    }
    return client_topic_create(api->client, &topic, reterr);
}

static bool is_always_synced(const struct wire_topic *topic)
{
    return topic_number_of(topic, TOPIC_CONFIG_SYNC) == PYR_SYNC_ALWAYS;
}

/* Return the sync policy of @topic with its interval, such as "batch:5ms". */
static struct formatted format_sync(const struct wire_topic *topic)
{
    struct formatted sync = {""};
    struct strbuf text = strbuf_of(sync.text, sizeof sync.text);
    strbuf_put(&text, topic_sync(topic));
    if (!is_always_synced(topic)) {
        strbuf_format(&text, ":%" PRIu64 "ms",
                      topic_number_of(topic, TOPIC_CONFIG_SYNC_INTERVAL_MS));
    }
    return sync;
}

static void describe_acknowledgement(const struct wire_topic *topic,
                                     enum pyr_acks acks,
                                     struct strbuf *text)
{
    if (acks == PYR_ACKS_LEADER) {
        strbuf_put(text, "when the leader has it in memory");
        return;
    }
    if (acks == PYR_ACKS_NONE) {
        strbuf_put(text, "as soon as the record is sent, without waiting for a response");
        return;
    }
    strbuf_format(text, "when %" PRIu32 " of %" PRIu32 " replicas %s it ", topic->write_quorum,
                  topic->replication_factor, topic->write_quorum == 1 ? "has" : "have");
    if (is_always_synced(topic)) {
        strbuf_put(text, "on stable storage");
    } else {
        strbuf_format(text, "in memory, synced within %" PRIu64 " ms",
                      topic_number_of(topic, TOPIC_CONFIG_SYNC_INTERVAL_MS));
    }
}

static void describe_topic(const struct wire_topic *topic,
                           const struct load_options *options,
                           struct target_description *words)
{
    *words = (struct target_description){.replicas = topic->replication_factor,
                                         .write_quorum = topic->write_quorum,
                                         .read_quorum = topic->read_quorum};
    (void)snprintf(words->place, sizeof words->place, "topic %s of %s: %s, %s", options->topic,
                   options->cluster, plural(topic->partition_count, "partition").text,
                   plural(topic->replication_factor, "replica").text);
    (void)snprintf(words->sync, sizeof words->sync, "%s", topic_sync(topic));
    (void)snprintf(words->policy, sizeof words->policy,
                   "sync %s, write quorum %" PRIu32 " and read quorum %" PRIu32 " of %s",
                   format_sync(topic).text, topic->write_quorum, topic->read_quorum,
                   plural(topic->replication_factor, "replica").text);
    struct strbuf text = strbuf_of(words->acknowledged, sizeof words->acknowledged);
    describe_acknowledgement(topic, (enum pyr_acks)options->acks, &text);
}

/* Fail if @topic contradicts @options, so that the run would measure something else. */
static enum pyr_err check_topic(const struct wire_topic *topic,
                                const struct load_options *options,
                                struct pyr_error *reterr)
{
    /* A log workload can leave partitions out, but the keys of a table go to all of them. */
    bool leaves_partitions_out = options->partitions < topic->partition_count;
    if (options->partitions > topic->partition_count ||
        (options->table > 0 && leaves_partitions_out)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--partitions: topic '%s' has %" PRIu32
                       "; remove --partitions or use another --topic",
                       options->topic, topic->partition_count);
    }
    bool has_other_sync =
        options->sync_text && topic_number_of(topic, TOPIC_CONFIG_SYNC) != options->sync;
    bool has_other_interval =
        options->has_sync_interval &&
        topic_number_of(topic, TOPIC_CONFIG_SYNC_INTERVAL_MS) != options->sync_interval_ms;
    if (has_other_sync || has_other_interval) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--sync: topic '%s' already has the policy %s; remove --sync or use "
                       "another --topic",
                       options->topic, format_sync(topic).text);
    }
    bool has_retention = topic_number_of(topic, TOPIC_CONFIG_RETENTION_BYTES) > 0 ||
                         topic_number_of(topic, TOPIC_CONFIG_RETENTION_MS) > 0;
    if (options->retention_bytes > 0 && !has_retention) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "topic '%s' has no retention limit, so this run could fill the disks; use "
                       "another --topic, or set one with pyralog topic alter",
                       options->topic);
    }
    return PYR_OK;
}

/* Like load_topic_prepare, but return PYR_ERR_NOT_FOUND if the topic does not exist. */
static enum pyr_err read_topic(struct client *client,
                               struct load_options *options,
                               struct target_description *ret_words,
                               struct pyr_error *reterr)
{
    struct client_call call;
    enum pyr_err err =
        view_get_metadata(client, CLIENT_CONTROLLER, 0, options->topic, &call, reterr);
    if (err == PYR_OK) {
        const struct wire_topic *topic = &call.response.as.metadata_response.topics[0];
        if (options->partitions == 0) {
            options->partitions = topic->partition_count;
        }
        describe_topic(topic, options, ret_words);
        err = check_topic(topic, options, reterr);
    }
    client_call_release(client, &call);
    return err;
}

enum pyr_err load_topic_prepare(struct pyr_client *api,
                                struct load_options *options,
                                struct target_description *ret_words,
                                struct pyr_error *reterr)
{
    enum pyr_err err = read_topic(api->client, options, ret_words, reterr);
    if (err != PYR_ERR_NOT_FOUND || options->mode == LOAD_MODE_READ || options->must_exist) {
        return err;
    }
    TRY(create_topic(api, options, reterr));
    return read_topic(api->client, options, ret_words, reterr);
}
