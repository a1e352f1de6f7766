/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster attach`, built on admin/attach/attach.h.
 */
#include "admin/attach/attach.h"

#include <inttypes.h>

#include "admin/format.h"
#include "cli/commands.h"

struct attach_arguments {
    struct attach_options options;
    struct args_list topics;
};

static void print_saved_offsets(const char *topic,
                                const struct attach_partition *saved,
                                bool is_json)
{
    bool has_time = saved->timestamp_ms >= 0;

    if (is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", topic);
        json_put_int(&json, "partition", saved->number);
        json_put_int(&json, "start", saved->start);
        json_put_int(&json, "end", saved->end);
        json_put_known(&json, "timestamp_ms", has_time, (uint64_t)saved->timestamp_ms);
        json_finish(&json);
    } else if (saved->start == saved->end) {
        (void)printf("%s-%d: no records were saved; the next offset is %" PRId64 "\n", topic,
                     saved->number, saved->end);
    } else {
        (void)printf("%s-%d: offsets %" PRId64 " to %" PRId64 " were saved%s%s\n", topic,
                     saved->number, saved->start, saved->end - 1,
                     has_time ? "; the last upload has timestamps up to " : "",
                     has_time ? format_time(saved->timestamp_ms).text : "");
    }
    (void)fflush(stdout);
}

static void print_saved_transactions(const char *topic, const struct attach_partition *saved)
{
    if (saved->hidden_count > 0) {
        (void)fprintf(stderr,
                      "%s-%d: leaving out %s from offset %" PRId64
                      " on, so that no transaction is recovered in part.\n",
                      topic, saved->number,
                      plural(saved->hidden_count, "committed transaction").text,
                      saved->hidden_first);
    }
    if (saved->doubt) {
        (void)fprintf(
            stderr, "warning: %s-%d: transactions, if any, may be recovered in part, because %s.\n",
            topic, saved->number, saved->doubt);
    }
}

static void print_attach_result(void *ctx, const void *report)
{
    const struct cli_session *session = ctx;
    const struct attach_result *result = report;

    if (result->kind == ATTACH_RESULT_SKIPPED) {
        (void)fprintf(stderr, "Not attaching '%s' (ID %s): %s.\n",
                      result->topic[0] ? result->topic : "?", result->as.skipped.id,
                      result->as.skipped.reason);
    } else {
        print_saved_offsets(result->topic, &result->as.partition, session->is_json);
        print_saved_transactions(result->topic, &result->as.partition);
    }
}

static void print_missing_parts(struct attach_outcome outcome)
{
    if (outcome.has_transactions && outcome.has_broken_ring) {
        (void)fputs(
            "warning: some transactions may be recovered in part, because they also wrote to a "
            "topic\n"
            "that is deleted, damaged, no longer tiered, or last uploaded by version 0.2.0.\n",
            stderr);
    }
    if (outcome.has_transactions) {
        (void)fputs("If a transaction also wrote to topics that are not tiered, or committed group "
                    "offsets,\n"
                    "the store does not have that part of it.\n",
                    stderr);
    }
}

static void print_schema_warning(const struct attach_outcome *outcome)
{
    if (outcome->schema_error.code != PYR_OK) {
        (void)fprintf(stderr,
                      "warning: a new schema may get an id that attached records have: %s.\n"
                      "Repeat this command as a superuser before you register a schema.\n",
                      outcome->schema_error.message);
    }
}

static enum pyr_err attach_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct attach_arguments *arguments = session->options;
    struct attach_options *options = &arguments->options;
    const struct reporter reporter = {.ctx = session, .on_result = print_attach_result};
    struct attach_outcome outcome;

    if (options->new_name && arguments->topics.count != 1) {
        return err_set(reterr, PYR_ERR_INVALID, "--as needs exactly one --topic");
    }
    options->store.url = session->args.operands[0];
    options->topics = (struct name_list){arguments->topics.texts, arguments->topics.count};
    TRY(cli_open_view(session, nullptr, reterr));
    TRY(attach_store(session->api, session->view, options, reporter, &outcome, reterr));
    print_missing_parts(outcome);
    print_schema_warning(&outcome);
    (void)fputs(options->is_confirmed
                    ? "These partitions are attached, and this cluster owns the store.\n"
                    : "Nothing was changed. Add --yes to attach these partitions. The cluster that "
                      "wrote them\ncan then never write to this store again.\n",
                stderr);
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct attach_arguments, name)

static const struct args_option attach_table[] = {
    {"topic", "NAME", nullptr, "attach only the topic with this name or ID; may be repeated",
     ARGS_LIST, FIELD(topics)},
    {"as", "NAME", nullptr, "attach that topic under another name", ARGS_TEXT,
     FIELD(options.new_name)},
    {"verify", nullptr, nullptr, "check that no object is missing or truncated", ARGS_FLAG,
     FIELD(options.verifies)},
    {"reuse-schema-ids", nullptr, nullptr,
     "attach even if this cluster's schemas may have the same ids as those of the records",
     ARGS_FLAG, FIELD(options.may_reuse_schema_ids)},
    {"endpoint", "URL", nullptr, "address of the S3 service", ARGS_TEXT,
     FIELD(options.store.endpoint)},
    {"region", "NAME", nullptr, "region of the bucket", ARGS_TEXT, FIELD(options.store.region)},
    {"yes", nullptr, nullptr, "attach the topics, instead of only reporting what was saved",
     ARGS_FLAG, FIELD(options.is_confirmed)},
    CONNECT_ROWS_LONG("print one JSON object per partition"),
};

const struct args_command cluster_attach_command = {
    .words = "pyralog cluster attach",
    .summary = "recover a lost cluster's tiered topics from its object store",
    .usage = LINES("pyralog cluster attach [--topic=NAME]... [--yes] URL"),
    .about =
        LINES("Recreates the topics with their offsets and settings, without downloading them.",
              "URL must be the storage.remote.url of all nodes. This cluster takes the store",
              "over, and the old cluster can no longer write to it."),
    OPTIONS(attach_table, struct attach_arguments),
    .operand = "URL",
    .examples = LINES("pyralog cluster attach s3://logs/prod",
                      "pyralog cluster attach --yes s3://logs/prod"),
    .run = attach_run,
};

#undef FIELD
