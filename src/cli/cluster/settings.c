/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog config set`, `unset` and `list`: the settings of a running cluster.
 */
#include "cli/cluster/settings.h"

#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "admin/listing.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "metadata/topics.h"
#include "wire/topic_row.h"

struct settings_options {
    struct wire_config_change changes[ARGS_OPERANDS_MAX]; /* The parsed operands. */
};

/* Return the change that @alter makes to the setting @row, or NULL. */
static const struct wire_config_change *find_change(const struct wire_cluster_setting *row,
                                                    const struct wire_config_alter *alter)
{
    for (uint32_t index = 0; index < alter->config_count; index++) {
        struct bytes name = alter->configs[index].name;
        if (bytes_equal(name, row->name) || bytes_equal(name, row->kafka_name)) {
            return &alter->configs[index];
        }
    }
    return nullptr;
}

static const char *scope_of(const struct wire_cluster_setting *row)
{
    if (memchr(row->name.data, '@', row->name.count)) {
        return "one node";
    }
    return row->is_topic_default ? "topics" : "all nodes";
}

/* -- The topics that follow a default -- */

/* A default for topics, as the controller has listed it. */
struct topic_default {
    const struct wire_cluster_setting *row;
    enum topic_config key;
    bool may_delete_records;
};

static bool is_retention_key(enum topic_config key)
{
    return key == TOPIC_CONFIG_RETENTION_MS || key == TOPIC_CONFIG_RETENTION_BYTES;
}

bool settings_key_deletes_records(enum topic_config key)
{
    return is_retention_key(key) || key == TOPIC_CONFIG_CLEANUP ||
           key == TOPIC_CONFIG_REMOTE_DELETE;
}

void settings_print_change(FILE *out, const struct wire_config_change *change, const char *old)
{
    bool is_unset = change->action == TOPIC_CONFIG_ACTION_DELETE;

    (void)fprintf(out, "%s: from %s to %s\n", format_printable(change->name).text, PRINTABLE(old),
                  is_unset ? "its default" : format_printable(change->value).text);
}

/* Return the row of @settings that holds the default for @key, or NULL. */
static const struct wire_cluster_setting *find_default(const struct wire_config_response *settings,
                                                       enum topic_config key)
{
    const char *name = topic_config_info(key)->node_key;

    for (uint32_t index = 0; name && index < settings->setting_count; index++) {
        if (bytes_equal(settings->settings[index].name, bytes_of_text(name))) {
            return &settings->settings[index];
        }
    }
    return nullptr;
}

/* Store the topic defaults among @settings in @ret_defaults, and return their number. Select those
 * that @alter has changed or, if it is NULL, those that are set or limit the retention. */
static uint32_t select_defaults(const struct wire_config_response *settings,
                                const struct wire_config_alter *alter,
                                struct topic_default ret_defaults[TOPIC_CONFIG_COUNT])
{
    uint32_t count = 0;

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct wire_cluster_setting *row = find_default(settings, key);
        if (!row) {
            continue;
        }
        int64_t number = strtoll(topic_config_text(row->value).text, nullptr, 10);
        bool is_limit = is_retention_key(key) && number > 0;
        bool is_selected = alter ? find_change(row, alter) != nullptr : row->is_set || is_limit;
        if (is_selected) {
            bool may_delete = is_limit || key == TOPIC_CONFIG_CLEANUP;
            ret_defaults[count++] = (struct topic_default){row, key, may_delete};
        }
    }
    return count;
}

static bool follows_default(const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_setting setting = topic_setting_of(topic, key);

    if (is_retention_key(key) &&
        topic_number_of(topic, TOPIC_CONFIG_CLEANUP) == TOPIC_CLEANUP_COMPACT) {
        return false;
    }
    return !setting.is_set && setting.has_effect && !topic_is_own(topic->name);
}

/* Topics that have no value of their own for a default, and are about to be listed. */
struct followers {
    struct listing listing; /* Its first row begins it. */
    uint32_t count;
    const struct wire_topic *topics[WIRE_DEFAULT_QUERIES_MAX];
    const struct topic_default *defaults[WIRE_DEFAULT_QUERIES_MAX];
};

static void print_follower(struct cli_session *session, struct followers *followers, uint32_t index)
{
    static const struct listing_column columns[] = {
        {"topic", "AFFECTED TOPIC", -24, CELL_TEXT},
        {"setting", "SETTING", -26, CELL_TEXT},
        {"value", "DEFAULT", -10, CELL_TEXT},
        {"may_delete_records", "MAY DELETE RECORDS", 0, CELL_FLAG},
        {0},
    };
    const struct topic_default *followed = followers->defaults[index];

    if (!followers->listing.out) {
        (void)fputs(session->is_json ? "" : "\n", stdout);
        followers->listing = listing_begin(stdout, cli_json(session), "affected_topics", columns);
    }
    LISTING_ROW(&followers->listing, {.bytes = followers->topics[index]->name},
                {.text = topic_config_info(followed->key)->name}, {.bytes = followed->row->value},
                {.number = followed->may_delete_records,
                 .text = followed->may_delete_records ? "yes" : "no"});
}

/* Print and remove the @followers, except those that keep their value. The controller changes the
 * topics after it has answered (metadata/inheritance.h), so their values would not tell. */
static enum pyr_err flush_followers(struct cli_session *session,
                                    struct followers *followers,
                                    struct pyr_error *reterr)
{
    struct wire_default_query questions[WIRE_DEFAULT_QUERIES_MAX];
    struct wire_message list = {
        .kind = WIRE_CONFIG_LIST,
        .as.config_list = {.questions = questions, .question_count = followers->count}};
    struct client_call call = {0};
    const struct wire_config_response *response = &call.response.as.config_response;

    for (uint32_t index = 0; index < followers->count; index++) {
        const char *name = topic_config_info(followers->defaults[index]->key)->name;
        questions[index].name = bytes_of_text(name);
        memcpy(questions[index].topic.value, followers->topics[index]->topic.value, TOPIC_ID_BYTES);
    }
    enum pyr_err err = client_run(session->client, nullptr, &list, &call, reterr);
    if (err == PYR_ERR_VERSION) { /* The list warns of deletions, so it had better be too long. */
        err = PYR_OK;
    }
    for (uint32_t index = 0; err == PYR_OK && index < followers->count; index++) {
        if (index >= response->answer_count || !response->answers[index].is_kept) {
            print_follower(session, followers, index);
        }
    }
    followers->count = 0;
    client_call_release(session->client, &call);
    return err;
}

/* Add @topic to @followers, once for each of the @count @defaults that it follows. */
static void add_follower(struct followers *followers,
                         const struct wire_topic *topic,
                         const struct topic_default *defaults,
                         uint32_t count)
{
    for (const struct topic_default *at = defaults; at < defaults + count; at++) {
        if (follows_default(topic, at->key)) {
            followers->topics[followers->count] = topic;
            followers->defaults[followers->count++] = at;
        }
    }
}

/* List the topics that follow any of the @count @defaults, or only the topic @name. */
static enum pyr_err print_followers(struct cli_session *session,
                                    const char *name,
                                    const struct topic_default *defaults,
                                    uint32_t count,
                                    struct pyr_error *reterr)
{
    struct followers followers = {0};

    if (count == 0) {
        return PYR_OK;
    }
    TRY(cli_get_metadata(session, name, reterr));
    for (uint32_t index = 0; index < session->metadata->topic_count; index++) {
        const struct wire_topic *topic = &session->metadata->topics[index];
        if (followers.count + count > WIRE_DEFAULT_QUERIES_MAX) {
            TRY(flush_followers(session, &followers, reterr));
        }
        add_follower(&followers, topic, defaults, count);
    }
    TRY(flush_followers(session, &followers, reterr));
    listing_end(&followers.listing);
    return PYR_OK;
}

/* The command has made its change by now, so it must not fail. */
static void warn_of_unlisted_topics(const struct pyr_error *error)
{
    (void)fprintf(stderr, "pyralog: warning: cannot list which topics follow which defaults: %s\n",
                  error->message);
}

void settings_print_defaults_of(struct cli_session *session, const char *name)
{
    struct wire_message list = {.kind = WIRE_CONFIG_LIST};
    struct topic_default defaults[TOPIC_CONFIG_COUNT];
    struct client_call call = {0};
    struct pyr_error error;

    enum pyr_err err = client_run(session->client, nullptr, &list, &call, &error);
    if (err == PYR_OK) {
        uint32_t count = select_defaults(&call.response.as.config_response, nullptr, defaults);
        err = print_followers(session, name, defaults, count, &error);
    }
    if (err != PYR_OK) {
        warn_of_unlisted_topics(&error);
    }
    client_call_release(session->client, &call);
}

/* -- The commands -- */

/* Print the @settings that @alter has changed, and the topics that they affect. If @alter is NULL,
 * print all settings. */
static void print_settings(struct cli_session *session,
                           const struct wire_config_response *settings,
                           const struct wire_config_alter *alter)
{
    static const struct listing_column columns[] = {
        {"name", "SETTING", -39, CELL_TEXT},   {"kafka_name", nullptr, 0, CELL_TEXT},
        {"value", "VALUE", -19, CELL_TEXT},    {"source", "SOURCE", -8, CELL_TEXT},
        {nullptr, "APPLIES TO", 0, CELL_TEXT}, {0},
    };
    const struct listing listing = listing_begin(stdout, cli_json(session), "settings", columns);

    for (uint32_t index = 0; index < settings->setting_count; index++) {
        const struct wire_cluster_setting *row = &settings->settings[index];
        if (!alter || find_change(row, alter)) {
            LISTING_ROW(&listing, {.bytes = row->name}, {.bytes = row->kafka_name},
                        {.bytes = row->value}, {.text = row->is_set ? "cluster" : "node"},
                        {.text = scope_of(row)});
        }
    }
    listing_end(&listing);
    if (alter) {
        struct topic_default defaults[TOPIC_CONFIG_COUNT];
        struct pyr_error error;
        uint32_t count = select_defaults(settings, alter, defaults);
        if (print_followers(session, nullptr, defaults, count, &error) != PYR_OK) {
            warn_of_unlisted_topics(&error);
        }
    }
}

/* Return whether @alter changes a default among @settings that decides which records are
 * deleted. */
static bool changes_deleting_default(const struct wire_config_response *settings,
                                     const struct wire_config_alter *alter)
{
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct wire_cluster_setting *row = find_default(settings, key);
        if (row && settings_key_deletes_records(key) && find_change(row, alter)) {
            return true;
        }
    }
    return false;
}

static enum pyr_err confirm_settings(struct cli_session *session,
                                     const struct wire_config_response *before,
                                     const struct wire_config_alter *alter,
                                     struct pyr_error *reterr)
{
    FILE *out = confirm_preview(session);
    bool may_delete = changes_deleting_default(before, alter);

    if (!may_delete && !session->args.common.is_dry_run) {
        return PYR_OK;
    }
    for (uint32_t index = 0; out && index < before->setting_count; index++) {
        const struct wire_cluster_setting *row = &before->settings[index];
        const struct wire_config_change *change = find_change(row, alter);
        if (change) {
            settings_print_change(out, change, topic_config_text(row->value).text);
        }
    }
    return confirm_change(session, reterr, "%s",
                          may_delete ? "This changes every topic that has no value of its "
                                       "own. " SETTINGS_DELETION_WARNING
                                     : "This deletes no records.");
}

static void print_settings_undo(struct cli_session *session,
                                const struct wire_config_response *before,
                                const struct wire_config_alter *alter)
{
    const char *program = undo_begin(session, SETTINGS_UNDO_SUBJECT);

    for (uint32_t index = 0; index < before->setting_count; index++) {
        const struct wire_cluster_setting *row = &before->settings[index];
        if (!find_change(row, alter)) {
            continue;
        }
        if (row->is_set) {
            (void)printf("%s config set %.*s=%s\n", program, (int)row->name.count,
                         (const char *)row->name.data, format_shell_word(row->value).text);
        } else {
            (void)printf("%s config unset %.*s\n", program, (int)row->name.count,
                         (const char *)row->name.data);
        }
    }
}

/* Print the settings, or those that @alter has changed unless it is NULL. */
static enum pyr_err list_settings(struct cli_session *session,
                                  const struct wire_config_alter *alter,
                                  struct pyr_error *reterr)
{
    struct wire_message list = {.kind = WIRE_CONFIG_LIST};
    struct client_call call = {0};

    enum pyr_err err = client_run(session->client, nullptr, &list, &call, reterr);
    if (err == PYR_OK) {
        print_settings(session, &call.response.as.config_response, alter);
    }
    client_call_release(session->client, &call);
    return err;
}

/* Send @request, which changes the settings that are @before, and print the result. */
static enum pyr_err alter_settings(struct cli_session *session,
                                   const struct wire_config_response *before,
                                   struct wire_message *request,
                                   struct pyr_error *reterr)
{
    const struct wire_config_alter *alter = &request->as.config_alter;
    struct wire_message check = *request;

    TRY(CONFIRM_CHECK(session, client_run(session->client, nullptr, &check, nullptr, reterr)));
    TRY(confirm_settings(session, before, alter, reterr));
    TRY(client_run(session->client, nullptr, request, nullptr, reterr));
    TRY(list_settings(session, alter, reterr));
    if (changes_deleting_default(before, alter) && !session->is_json) {
        (void)putchar('\n');
        print_settings_undo(session, before, alter);
    }
    return PYR_OK;
}

static enum pyr_err run_settings_list(struct cli_session *session, struct pyr_error *reterr)
{
    TRY(cli_connect(session, reterr));
    return list_settings(session, nullptr, reterr);
}

static enum pyr_err run_settings_alter(struct cli_session *session, struct pyr_error *reterr)
{
    struct wire_config_change *changes = ((struct settings_options *)session->options)->changes;
    struct wire_message alter = {.kind = WIRE_CONFIG_ALTER,
                                 .as.config_alter = {.configs = changes}};

    for (size_t index = 0; index < session->args.operand_count; index++) {
        const char *operand = session->args.operands[index];
        const char *equals = strchr(operand, '=');
        if (session->command == &config_unset_command) {
            changes[index] = topic_config_pair(operand, nullptr);
        } else if (equals) {
            changes[index] = topic_config_pair(operand, equals + 1);
            changes[index].name.count = (size_t)(equals - operand);
        } else {
            return err_set(reterr, PYR_ERR_INVALID, "'%s' has no value; write %s=VALUE", operand,
                           operand);
        }
        alter.as.config_alter.config_count++;
    }
    TRY(cli_connect(session, reterr));
    struct wire_message list = {.kind = WIRE_CONFIG_LIST};
    struct client_call before = {0};
    enum pyr_err err = client_run(session->client, nullptr, &list, &before, reterr);
    if (err == PYR_OK) {
        err = alter_settings(session, &before.response.as.config_response, &alter, reterr);
    }
    client_call_release(session->client, &before);
    return err;
}

static const struct args_option settings_table[] = {
    CONNECT_ROWS("print the settings as JSON"),
};

static const struct args_option settings_alter_table[] = {
    CONFIRM_ROWS,
    CONNECT_ROWS("print the settings as JSON"),
};

const struct args_command config_list_command = {
    .words = "pyralog config list",
    .summary = "show the settings of a running cluster",
    .usage = LINES("pyralog config list"),
    .about =
        LINES("Lists the settings that pyralog config set can change. If the source is 'node',",
              "each node uses its own configuration, and the controller's value is shown."),
    COMMON_OPTIONS(settings_table),
    .examples = LINES("pyralog config list"),
    .run = run_settings_list,
};

const struct args_command config_set_command = {
    .words = "pyralog config set",
    .summary = "change settings on all nodes, without a restart",
    .usage = LINES("pyralog config set SETTING=VALUE..."),
    .about = LINES("Makes all of the changes, or none. They survive restarts and override each",
                   "node's configuration. A topic default also changes the existing topics that",
                   "have no value of their own, so a lower retention limit deletes their records.",
                   "SETTING@NODE changes a setting for one node only."),
    OPTIONS(settings_alter_table, struct settings_options),
    .operand = "SETTING",
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog config set log.level=debug",
                      "pyralog config set topics.defaults.retention_ms=7d"),
    .run = run_settings_alter,
};

const struct args_command config_unset_command = {
    .words = "pyralog config unset",
    .summary = "return settings to each node's own configuration",
    .usage = LINES("pyralog config unset SETTING..."),
    .about = LINES("Removes the values that pyralog config set has stored in the cluster."),
    OPTIONS(settings_alter_table, struct settings_options),
    .operand = "SETTING",
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog config unset log.level"),
    .run = run_settings_alter,
};
