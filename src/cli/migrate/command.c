/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/migrate/command.h"

#include "cli/commands.h"
#include "record/compress.h"

static const char *const codecs[] = {"none", "gzip", "snappy", "lz4", "zstd"};

#ifdef WITHOUT_RDKAFKA
enum pyr_err migrate_run(struct cli_session *, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_UNSUPPORTED,
                   "this program was built without librdkafka; install librdkafka-dev and rebuild");
}
#endif

static enum pyr_err check_and_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct migrate_arguments *options = session->options;
    if (options->promotes ? options->from || options->cuts_over : !options->from) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "give either --from=ADDRESS, with or without --cutover, or --promote");
    }
    if (options->pauses && !options->cuts_over) {
        return err_set(reterr, PYR_ERR_INVALID, "--pause needs --cutover");
    }
    if (!compress_is_built_in((enum batch_codec)options->codec)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--compression: %s is not built in; use lz4 or gzip",
                       codecs[options->codec]);
    }
    return migrate_run(session, reterr);
}

#define FIELD(name) .field = offsetof(struct migrate_arguments, name)

static const struct args_option migrate_table[] = {
    {"from", "ADDRESS", nullptr, "comma-separated host:port of the source's Kafka listeners",
     ARGS_TEXT, FIELD(from)},
    {"from-config", "FILE", nullptr, "librdkafka properties for the source, such as TLS and SASL",
     ARGS_TEXT, FIELD(from_config)},
    {"from-registry", "URL", nullptr,
     "also copy this schema registry, as in https://USER:PASSWORD@HOST, and keep its ids",
     ARGS_TEXT, FIELD(from_registry), .variable = "PYRALOG_FROM_REGISTRY"},
    {"from-registry-ca", "FILE", nullptr, "trust these CA certificates for --from-registry",
     ARGS_TEXT, FIELD(from_registry_ca)},
    {"reuse-schema-ids", nullptr, nullptr,
     "let the source's schemas take the ids of schemas that this cluster has deleted permanently",
     ARGS_FLAG, FIELD(may_reuse_schema_ids)},
    {"topic", "PATTERN", nullptr,
     "copy only the topics that match this shell pattern, and no ACLs; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    {"exclude", "PATTERN", nullptr,
     "skip the topics that match this shell pattern; may be repeated", ARGS_LIST, FIELD(excluded)},
    {"replicas", "N", nullptr,
     "replication factor of new copies; by default as in the source, but at most the number of "
     "nodes",
     ARGS_NUMBER, FIELD(replicas), .range = {1, REPLICATION_FACTOR_MAX}},
    {"compression", "CODEC", "none", "compress the copied records", ARGS_CHOICE, FIELD(codec),
     NAMES(codecs)},
    {"cutover", nullptr, nullptr,
     "copy the rest, compare the checksums of both sides, and open the copies to producers; stop "
     "the source's clients first",
     ARGS_FLAG, FIELD(cuts_over)},
    {"pause", nullptr, nullptr,
     "shorten the downtime of --cutover: compare the existing records while the clients still run, "
     "and then wait for Enter",
     ARGS_FLAG, FIELD(pauses)},
    {"promote", nullptr, nullptr, "open the copies to producers as they are, if the source is lost",
     ARGS_FLAG, FIELD(promotes)},
    CONNECT_ROWS_STREAM("print progress and results as JSON objects"),
};

const struct args_command migrate_command = {
    .words = "pyralog migrate",
    .summary = "copy a Kafka or Pyralog cluster, with the same offsets",
    .usage = LINES("pyralog migrate --from=ADDRESS [--cutover] [options]",
                   "pyralog migrate --promote [options]"),
    .about = LINES(
        "Copies the committed records, topic settings, group offsets and ACLs of a running "
        "cluster,",
        "and follows it until you stop the command. Run it again to resume. It never writes to the",
        "source. The copies refuse other producers until --cutover or --promote."),
    OPTIONS(migrate_table, struct migrate_arguments),
    .examples =
        LINES("pyralog migrate --from=kafka1:9092", "pyralog migrate --from=kafka1:9092 --cutover"),
    .run = check_and_run,
};

#undef FIELD
