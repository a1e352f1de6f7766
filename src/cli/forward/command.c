/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/forward/command.h"

#include "admin/forward/forward.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/options_file.h"

#ifdef WITHOUT_RDKAFKA
enum pyr_err forward_command_run(struct cli_session *, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_UNSUPPORTED,
                   "this program was built without librdkafka; install librdkafka-dev and rebuild");
}
#endif

/* The site's name and the prefix become parts of the names of groups and topics. */
static enum pyr_err check_name_part(const char *option, const char *text, struct pyr_error *reterr)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";

    if (text && (text[strspn(text, allowed)] != '\0' || strlen(text) > FORWARD_SITE_BYTES_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--%s: use at most %d letters, digits, dots, underscores and hyphens",
                       option, FORWARD_SITE_BYTES_MAX);
    }
    return PYR_OK;
}

static enum pyr_err check_and_forward(struct cli_session *session, struct pyr_error *reterr)
{
    const struct forward_arguments *arguments = session->options;
    const char *registry = arguments->to_registry;

    if (!arguments->to) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--to is missing: give the address of the center, as in --to=kafka1:9092");
    }
    if (registry && strncmp(registry, "http://", strlen("http://")) != 0 &&
        strncmp(registry, "https://", strlen("https://")) != 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--to-registry: the URL must start with http:// or https://");
    }
    if (strncmp(arguments->to, "http", strlen("http")) == 0 && strstr(arguments->to, "://")) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "--to: give the host and port of a Kafka listener, as in kafka1:9092, not a URL");
    }
    TRY(check_name_part("site", arguments->site, reterr));
    TRY(check_name_part("prefix", arguments->prefix, reterr));
    return forward_command_run(session, reterr);
}

static enum pyr_err configure_and_forward(struct cli_session *session, struct pyr_error *reterr)
{
    const struct forward_arguments *arguments = session->options;
    struct options_file file = {0};

    enum pyr_err err =
        arguments->config ? options_file_apply(session, arguments->config, &file, reterr) : PYR_OK;
    if (err == PYR_OK) {
        err = check_and_forward(session, reterr);
    }
    options_file_free(&file);
    return err;
}

#define FIELD(name) .field = offsetof(struct forward_arguments, name)

static const struct args_option forward_table[] = {
    {"to", "ADDRESS", nullptr, "comma-separated host:port of the center's Kafka listeners",
     ARGS_TEXT, FIELD(to)},
    {"to-config", "FILE", nullptr, "librdkafka properties for the center, such as TLS and SASL",
     ARGS_TEXT, FIELD(to_config)},
    {"to-registry", "URL", nullptr,
     "register the records' schemas in this registry, as in https://USER:PASSWORD@HOST, and "
     "translate their ids",
     ARGS_TEXT, FIELD(to_registry), .variable = "PYRALOG_TO_REGISTRY"},
    {"to-registry-ca", "FILE", nullptr, "trust these CA certificates for --to-registry", ARGS_TEXT,
     FIELD(to_registry_ca)},
    {"site", "NAME", nullptr,
     "the name in each record's header pyralog.site, and of the group forward.NAME; by default it "
     "is made from the cluster's id",
     ARGS_TEXT, FIELD(site)},
    {"prefix", "TEXT", nullptr, "put this text before the names of the topics at the center",
     ARGS_TEXT, FIELD(prefix)},
    {"topic", "PATTERN", nullptr,
     "forward only the topics that match this shell pattern; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    {"exclude", "PATTERN", nullptr,
     "skip the topics that match this shell pattern; may be repeated", ARGS_LIST, FIELD(excluded)},
    {"raw", "PATTERN", nullptr,
     "do not look for schema ids in the topics, or in the subjects such as TOPIC-key, that match "
     "this shell pattern; may be repeated",
     ARGS_LIST, FIELD(raw_topics)},
    {"exactly-once", nullptr, nullptr,
     "use transactions at the center, so that its read_committed consumers see no duplicates",
     ARGS_FLAG, FIELD(is_exactly_once)},
    {"transaction-timeout", "TIME", "30s",
     "with --exactly-once: how long a site that is cut off may hold up the center's consumers, "
     "from 5s to 5m",
     ARGS_DURATION, FIELD(transaction_timeout_ns), .range = {5 * NS_PER_S, 300 * NS_PER_S}},
    {"bandwidth", "SIZE", nullptr, "send at most this many bytes per second, after compression",
     ARGS_BYTES, FIELD(bytes_per_second), .range = {100, INT64_C(1) << 40}},
    {"keep-positions", nullptr, nullptr,
     "continue where the forwarder left off, although --to or --prefix has changed", ARGS_FLAG,
     FIELD(keeps_positions)},
    {"config", "FILE", nullptr, "read options from this JSON file; those on the command line win",
     ARGS_TEXT, FIELD(config)},
    CONNECT_ROWS_STREAM("print progress and lost records as JSON objects"),
};

const struct args_command forward_command = {
    .words = "pyralog forward",
    .summary = "deliver this cluster's records to a central Kafka cluster",
    .usage = LINES("pyralog forward --to=ADDRESS [--site=NAME] [options]",
                   "pyralog forward --config=FILE"),
    .about = LINES(
        "Sends the committed records of this cluster, the site, to Apache Kafka or Pyralog, the",
        "center, until you stop the command. It follows new topics, waits out outages of either "
        "side,",
        "and continues where it left off. Each record arrives at least once, and each partition "
        "keeps",
        "its order. The backlog shows in pyralog status."),
    OPTIONS(forward_table, struct forward_arguments),
    .examples =
        LINES("pyralog forward --to=kafka1:9092 --site=plant7",
              "pyralog forward --to=kafka1:9092 --site=plant7 -t 'sensors.*' --exactly-once",
              "pyralog forward --config=/etc/pyralog/forward.json"),
    .run = configure_and_forward,
};

#undef FIELD
