/* SPDX-License-Identifier: Apache-2.0 */
#include "settings/load_config.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "config/override.h"
#include "config/read.h"
#include "config/validate.h"
#include "metadata/cluster_config.h"
#include "settings/kafka_variables.h"

static enum pyr_err file_parse(struct settings *settings,
                               struct config_document *document,
                               struct pyr_error *reterr)
{
    FILE *file = fopen(settings->file_name, "re");
    if (!file) {
        return err_set_errno(reterr, errno, "open the configuration '%s'", settings->file_name);
    }
    errno = 0;
    settings->file_bytes = fread(settings->file_text, 1, sizeof settings->file_text, file);
    int error = ferror(file) ? errno : 0;
    (void)fclose(file); /* Read-only, so errors do not matter. */
    TRY(err_check_errno(reterr, error, "read the configuration '%s'", settings->file_name));
    config_read(&settings->target, settings->file_name,
                (struct bytes){settings->file_text, settings->file_bytes}, document,
                &settings->problems);
    return PYR_OK;
}

static enum pyr_err file_load(const struct settings_sources *sources,
                              struct settings *settings,
                              struct pyr_error *reterr)
{
    struct strbuf name = strbuf_of(settings->file_name, sizeof settings->file_name);
    if (!sources->file) {
        return PYR_OK;
    }
    strbuf_put(&name, sources->file);
    if (name.is_truncated || name.count == 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "invalid configuration file path '%s'",
                       sources->file);
    }
    struct config_document *document = calloc(1, sizeof *document);
    if (!document) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory loading the configuration");
    }
    enum pyr_err err = file_parse(settings, document, reterr);
    free(document);
    return err;
}

enum pyr_err settings_load(const struct settings_sources *sources,
                           struct settings **ret_settings,
                           struct pyr_error *reterr)
{
    struct settings *settings = calloc(1, sizeof *settings);
    if (!settings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory loading the configuration");
    }
    settings->target = config_init(&settings->loaded);
    for (const char *const *at = sources->defaults; at && *at; at++) {
        config_override(&settings->target, *at, &settings->problems);
    }
    enum pyr_err err = file_load(sources, settings, reterr);
    if (err != PYR_OK) {
        settings_free(settings);
        return err;
    }
    if (sources->has_kafka_variables) {
        struct strbuf ignored =
            strbuf_of(settings->ignored_variables, sizeof settings->ignored_variables);
        kafka_variables_apply(&settings->target, sources->environment, &settings->problems,
                              &ignored);
    }
    if (sources->environment) {
        config_apply_environment(&settings->target, sources->environment, &settings->problems);
    }
    for (size_t index = 0; index < sources->assignment_count; index++) {
        config_override(&settings->target, sources->assignments[index], &settings->problems);
    }
    config_validate(&settings->target, &settings->problems);
    config_validate_node(&settings->target, &settings->problems);
    *ret_settings = settings;
    return config_problems_result(&settings->problems, reterr);
}

static struct quorum_rules settings_quorums(const struct config *config)
{
    return (struct quorum_rules){.voter_count = (int32_t)config->topic.replication_factor,
                                 .write_quorum = (int32_t)config->topic.write_quorum,
                                 .read_quorum = (int32_t)config->topic.read_quorum,
                                 .unclean_election = config->topic.unclean_election};
}

struct topic_defaults settings_topic_defaults(const struct config *config)
{
    struct topic_defaults defaults = {.rules = settings_quorums(config)};

    if (config->has_growing_quorums) {
        defaults.rules.voter_count = 0;
    }
    const struct cluster_config values = cluster_config_of_node(config);
    return cluster_config_topic_defaults(&values, defaults);
}

void settings_describe(const struct config *config, struct settings_notes *ret_notes)
{
    const struct config_topic *topic = &config->topic;
    struct strbuf text = strbuf_of(ret_notes->acknowledgement, PYR_ERROR_MESSAGE_MAX);
    strbuf_format(&text, "by default, a write is acknowledged when it is %s on %" PRId64 " of %s",
                  topic->sync == PYR_SYNC_ALWAYS ? "fsynced" : "in memory", topic->write_quorum,
                  plural((uint64_t)topic->replication_factor, "replica").text);
    if (topic->sync != PYR_SYNC_ALWAYS) {
        strbuf_format(&text,
                      "; it is fsynced within %" PRId64
                      " ms; until then, consumers do not see it and a crash can lose it",
                      topic->sync_interval_ms);
    }
    const struct quorum_rules rules = settings_quorums(config);
    text = strbuf_of(ret_notes->warnings[0], PYR_ERROR_MESSAGE_MAX);
    ret_notes->warning_count = quorum_put_warning(&rules, &text) ? 1 : 0;
    size_t nodes = config->node.cluster_nodes.count;
    if (topic->replication_factor > (int64_t)nodes) {
        text = strbuf_of(ret_notes->warnings[ret_notes->warning_count++], PYR_ERROR_MESSAGE_MAX);
        strbuf_format(&text,
                      "replication_factor is %" PRId64
                      ", but node.cluster_nodes has only %s; until "
                      "nodes are added, a new topic is refused unless it asks for fewer replicas",
                      topic->replication_factor, plural(nodes, "node").text);
    }
}

void settings_free(struct settings *settings)
{
    free(settings);
}
