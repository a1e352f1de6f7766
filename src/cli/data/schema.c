/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The `pyralog schema` commands. They use the registry's REST API, so they work with any registry.
 */
#include <errno.h>
#include <inttypes.h>

#include "admin/listing.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "cli/data/schemas.h"
#include "schema/parse/check.h"

struct schema_command_options {
    int64_t version;
    int64_t id;
    const char *type;
    const char *compatibility;
    const char *mode;
    struct args_list references;
    bool normalizes;
    bool with_deleted;
    bool is_permanent;
    bool resets;
    struct schema_options registry;
};

struct schema_cli {
    struct cli_session *session;
    const struct schema_command_options *options;
    struct remote *remote;
    struct bytes subject; /* The first operand; empty if there is none. */
    struct outbuf text;
};

typedef enum pyr_err schema_action(struct schema_cli *cli, struct pyr_error *reterr);

/* With --json, print @response as the registry sent it, and return true. */
static bool print_as_json(struct schema_cli *cli, const struct json_node *response)
{
    if (cli->session->is_json) {
        outbuf_clear(&cli->text);
        json_tree_put(&cli->text, response);
        (void)printf("%.*s\n", (int)cli->text.count, (const char *)outbuf_bytes(&cli->text).data);
    }
    return cli->session->is_json;
}

static struct remote_path path_of_version(const struct schema_cli *cli,
                                          const char *before,
                                          const char *query)
{
    return cli->options->version > 0
               ? remote_path(before, cli->subject, "/versions/%" PRId64 "%s", cli->options->version,
                             query)
               : remote_path(before, cli->subject, "/versions/latest%s", query);
}

/* -- Reading -- */

/* Print the versions in the array @schemas, or only those of @subject unless that is empty. */
static void print_versions(struct cli_session *session,
                           const struct json_node *schemas,
                           struct bytes subject)
{
    static const struct listing_column columns[] = {{"subject", "SUBJECT", -36, CELL_TEXT},
                                                    {"version", "VERSION", 7, CELL_NUMBER},
                                                    {"id", "ID", 6, CELL_NUMBER},
                                                    {"type", " TYPE", -9, CELL_TEXT},
                                                    {"is_deleted", " STATE", -8, CELL_FLAG},
                                                    {0}};
    const struct listing listing = listing_begin(stdout, cli_json(session), "versions", columns);

    JSON_FOREACH (schema, schemas) {
        const struct bytes name = json_text(json_get(schema, "subject"));
        const struct bytes type = json_text(json_get(schema, "schemaType"));
        bool is_deleted = json_is(json_get(schema, "deleted"), JSON_TRUE);
        if (subject.count == 0 || bytes_equal(name, subject)) {
            LISTING_ROW(&listing, {.bytes = name}, {.number = json_get_int(schema, "version", -1)},
                        {.number = json_get_int(schema, "id", -1)},
                        {.bytes = type.data ? type : bytes_of_text("AVRO")},
                        {.number = is_deleted, .text = is_deleted ? "deleted" : "live"});
        }
    }
    listing_end(&listing);
}

static enum pyr_err list_subjects(struct schema_cli *cli, struct pyr_error *reterr)
{
    const char *deleted = cli->options->with_deleted ? "true" : "false";
    bool is_one = cli->subject.count > 0;
    struct json_node *schemas = nullptr;

    if (is_one) { /* This fails for an unknown subject. */
        TRY(remote_get(
            cli->remote,
            remote_path("/subjects/", cli->subject, "/versions?deleted=%s", deleted).text, nullptr,
            reterr));
    }
    TRY(remote_get(cli->remote,
                   remote_path("/schemas?subjectPrefix=", cli->subject, "&deleted=%s&latestOnly=%s",
                               deleted, is_one ? "false" : "true")
                       .text,
                   &schemas, reterr));
    if (!json_first(schemas) && !cli->session->is_json) {
        (void)puts("no subjects; add one with 'pyralog schema register'");
    } else {
        print_versions(cli->session, schemas, cli->subject);
    }
    return PYR_OK;
}

/* Print the compact JSON @text with one member on each line. */
static void print_indented(struct bytes text)
{
    int depth = 0;
    bool is_quoted = false;

    for (size_t at = 0; at < text.count; at++) {
        uint8_t byte = text.data[at];
        uint8_t next = at + 1 < text.count ? text.data[at + 1] : 0;
        (void)putchar(byte);
        if (is_quoted && byte == '\\') {
            (void)putchar(next);
            at++;
            continue;
        }
        is_quoted ^= byte == '"';
        bool opens = byte == '{' || byte == '[';
        bool closes = next == '}' || next == ']';
        depth += is_quoted ? 0 : opens - closes;
        if (!is_quoted && (byte == ',' || opens != closes)) {
            (void)printf("\n%*s", 2 * MAX(depth, 0), "");
        } else if (!is_quoted && byte == ':') {
            (void)putchar(' ');
        }
    }
    (void)putchar('\n');
}

static enum pyr_err get_schema(struct schema_cli *cli, struct pyr_error *reterr)
{
    const struct schema_command_options *options = cli->options;
    struct json_node *schema = nullptr;
    struct json_node *tree = nullptr;

    if ((cli->subject.count > 0) == (options->id > 0) ||
        (options->id > 0 && options->version > 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "give either a SUBJECT, with or without --version, or --id");
    }
    const struct remote_path path =
        options->id > 0
            ? remote_path("/schemas/ids/", cli->subject, "%" PRId64, options->id)
            : path_of_version(cli, "/subjects/", options->version > 0 ? "?deleted=true" : "");
    TRY(remote_get(cli->remote, path.text, &schema, reterr));
    if (print_as_json(cli, schema)) {
        return PYR_OK;
    }
    const struct bytes text = json_text(json_get(schema, "schema"));
    if (json_tree_parse(text, &cli->remote->region, &tree, nullptr) == PYR_OK) {
        json_tree_put(&cli->text, tree);
        print_indented(outbuf_bytes(&cli->text));
    } else if (text.data) {
        (void)fwrite(text.data, 1, text.count, stdout);
    }
    return PYR_OK;
}

/* -- Registering and checking -- */

static enum pyr_err read_schema_file(struct schema_cli *cli,
                                     const char *path,
                                     struct bytes *ret_text,
                                     struct pyr_error *reterr)
{
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    uint8_t *data = region_alloc(&cli->remote->region, SCHEMA_TEXT_BYTES_MAX + 1, 1);

    if (!file) {
        return err_set_errno(reterr, errno, "cannot open '%s'", path);
    }
    size_t count = data ? fread(data, 1, SCHEMA_TEXT_BYTES_MAX + 1, file) : 0;
    int error = !data ? ENOMEM : ferror(file) ? errno : 0;
    (void)fclose(file);
    *ret_text = (struct bytes){data, count};
    if (count > SCHEMA_TEXT_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "'%s' exceeds %d bytes; split the schema with references", path,
                       SCHEMA_TEXT_BYTES_MAX);
    }
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "cannot read '%s'", path);
}

static enum pyr_err choose_format(const struct schema_cli *cli,
                                  const char *path,
                                  enum schema_format *ret_format,
                                  struct pyr_error *reterr)
{
    static const char *const types[SCHEMA_FORMAT_COUNT] = {[SCHEMA_AVRO] = "avro",
                                                           [SCHEMA_PROTOBUF] = "protobuf",
                                                           [SCHEMA_JSON] = "json"};
    static const char *const extensions[SCHEMA_FORMAT_COUNT] = {[SCHEMA_AVRO] = ".avsc",
                                                                [SCHEMA_PROTOBUF] = ".proto",
                                                                [SCHEMA_JSON] = ".json"};
    const char *extension = strrchr(path, '.');

    for (*ret_format = 0; *ret_format < SCHEMA_FORMAT_COUNT; ++*ret_format) {
        if (cli->options->type ? strcasecmp(cli->options->type, types[*ret_format]) == 0
                               : extension && strcmp(extension, extensions[*ret_format]) == 0) {
            return PYR_OK;
        }
    }
    *ret_format = SCHEMA_AVRO;
    return err_set(
        reterr, PYR_ERR_INVALID,
        "give --type=avro, protobuf or json, or a file that ends in .avsc, .proto or .json");
}

/* Append the reference @text, which is NAME=SUBJECT or NAME=SUBJECT:VERSION. */
static enum pyr_err put_reference_option(struct outbuf *out,
                                         const char *text,
                                         struct pyr_error *reterr)
{
    const char *equals = strrchr(text, '=');
    const char *colon = equals ? strrchr(equals, ':') : nullptr;
    int64_t version = -1;

    if (!equals || (colon && parse_number(colon + 1, (struct parse_range){1, INT32_MAX}, &version,
                                          nullptr) != PYR_OK)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--reference: '%s' is not NAME=SUBJECT or NAME=SUBJECT:VERSION", text);
    }
    outbuf_put_text(out, "{\"name\":");
    outbuf_put_string(out, (struct bytes){(const uint8_t *)text, (size_t)(equals - text)});
    outbuf_put_text(out, ",\"subject\":");
    outbuf_put_string(out,
                      (struct bytes){(const uint8_t *)equals + 1,
                                     colon ? (size_t)(colon - equals - 1) : strlen(equals + 1)});
    outbuf_format(out, ",\"version\":%" PRId64 "}", version);
    return PYR_OK;
}

/* Send the schema in the file that the second operand names to @path. */
static enum pyr_err post_schema(struct schema_cli *cli,
                                struct remote_path path,
                                struct json_node **ret_response,
                                struct pyr_error *reterr)
{
    const struct args_list *references = &cli->options->references;
    const char *file = cli->session->args.operands[1];
    enum schema_format format = SCHEMA_AVRO;
    struct bytes text = {0};

    TRY(choose_format(cli, file, &format, reterr));
    TRY(read_schema_file(cli, file, &text, reterr));
    outbuf_format(&cli->text, "{\"schemaType\":\"%s\",\"schema\":", schema_format_names[format]);
    outbuf_put_string(&cli->text, text);
    outbuf_put_text(&cli->text, ",\"references\":[");
    for (size_t index = 0; index < references->count; index++) {
        outbuf_put_text(&cli->text, index > 0 ? "," : "");
        TRY(put_reference_option(&cli->text, references->texts[index], reterr));
    }
    outbuf_put_text(&cli->text, "]}");
    return remote_call(cli->remote, "POST", path.text, outbuf_bytes(&cli->text), ret_response,
                       reterr);
}

static enum pyr_err register_schema(struct schema_cli *cli, struct pyr_error *reterr)
{
    struct json_node *response = nullptr;

    TRY(post_schema(cli,
                    remote_path("/subjects/", cli->subject, "/versions%s",
                                cli->options->normalizes ? "?normalize=true" : ""),
                    &response, reterr));
    if (print_as_json(cli, response)) {
        return PYR_OK;
    }
    (void)printf("schema %" PRId64 " is ", json_get_int(response, "id", 0));
    if (json_get(response, "version")) { /* Older registries do not report it. */
        (void)printf("version %" PRId64 " of '%.*s'\n", json_get_int(response, "version", 0),
                     TEXT_ARGS(cli->subject));
    } else {
        (void)printf("a version of '%.*s'\n", TEXT_ARGS(cli->subject));
    }
    return PYR_OK;
}

static enum pyr_err check_compatibility(struct schema_cli *cli, struct pyr_error *reterr)
{
    static const char before[] = "/compatibility/subjects/";
    struct json_node *response = nullptr;

    TRY(post_schema(cli,
                    cli->options->version > 0
                        ? path_of_version(cli, before, "?verbose=true")
                        : remote_path(before, cli->subject, "/versions?verbose=true"),
                    &response, reterr));
    bool is_compatible = json_is(json_get(response, "is_compatible"), JSON_TRUE);
    cli->session->status = !is_compatible;
    if (print_as_json(cli, response)) {
        return PYR_OK;
    }
    struct pyr_error missing;
    if (remote_get(cli->remote, remote_path("/subjects/", cli->subject, "/versions").text, nullptr,
                   &missing) == PYR_ERR_NOT_FOUND) {
        (void)printf("the schema is valid, and would be the first version of '%.*s', which does "
                     "not exist yet\n",
                     TEXT_ARGS(cli->subject));
        return PYR_OK;
    }
    (void)printf("the schema is %scompatible with '%.*s'\n", is_compatible ? "" : "not ",
                 TEXT_ARGS(cli->subject));
    JSON_FOREACH (message, json_get(response, "messages")) {
        (void)printf("  %.*s\n", (int)message->text.count, (const char *)message->text.data);
    }
    return PYR_OK;
}

/* -- Deleting and configuring -- */

static struct remote_path path_of_deletion(const struct schema_cli *cli, const char *before)
{
    const char *query = cli->options->is_permanent ? "?permanent=true" : "";

    return cli->options->version > 0 ? path_of_version(cli, before, query)
                                     : remote_path(before, cli->subject, "%s", query);
}

/* Returns PYR_ERR_VERSION if the registry does not know the request. */
static enum pyr_err check_deletion(struct schema_cli *cli, struct pyr_error *reterr)
{
    enum { UNKNOWN_PATH = 404 }; /* A missing subject or version has a code of five digits. */

    if (cli->options->registry.url) {
        return PYR_ERR_VERSION;
    }
    enum pyr_err err = remote_get(
        cli->remote, path_of_deletion(cli, "/deletion-check/subjects/").text, nullptr, reterr);
    return err != PYR_OK && cli->remote->refusal == UNKNOWN_PATH ? PYR_ERR_VERSION : err;
}

static enum pyr_err delete_schemas(struct schema_cli *cli, struct pyr_error *reterr)
{
    const struct remote_path path = path_of_deletion(cli, "/subjects/");
    struct json_node *response = nullptr;

    TRY(CONFIRM_CHECK(cli->session, check_deletion(cli, reterr)));
    TRY(confirm_change(
        cli->session, reterr, "This deletes %s of '%.*s'%s",
        cli->options->version > 0 ? "one version" : "all versions", TEXT_ARGS(cli->subject),
        cli->options->is_permanent
            ? " permanently, so records that use them can no longer be decoded. " NO_UNDO
            : ". Records that use them can still be decoded."));
    TRY(remote_call(cli->remote, "DELETE", path.text, (struct bytes){0}, &response, reterr));
    if (!print_as_json(cli, response)) {
        (void)printf("deleted %s of '%.*s'%s\n",
                     plural(json_is(response, JSON_ARRAY) ? response->count : 1, "version").text,
                     TEXT_ARGS(cli->subject),
                     cli->options->is_permanent ? " permanently"
                                                : "; records that use them can still be decoded");
    }
    return PYR_OK;
}

/* Set the member @name of the setting @kind to @value, unless that is NULL, and read it. */
static enum pyr_err apply_setting(struct schema_cli *cli,
                                  const char *kind,
                                  const char *name,
                                  const char *value,
                                  struct json_node **ret_setting,
                                  struct pyr_error *reterr)
{
    char before[16];

    (void)snprintf(before, sizeof before, "/%s%s", kind, cli->subject.count > 0 ? "/" : "");
    const struct remote_path path = remote_path(before, cli->subject, "%s", "");
    if (cli->options->resets) {
        enum pyr_err err =
            remote_call(cli->remote, "DELETE", path.text, (struct bytes){0}, nullptr, reterr);
        TRY(err == PYR_ERR_NOT_FOUND ? PYR_OK : err);
    }
    if (value) {
        outbuf_clear(&cli->text);
        outbuf_format(&cli->text, "{\"%s\":", name);
        outbuf_put_string(&cli->text, bytes_of_text(value));
        outbuf_put_text(&cli->text, "}");
        TRY(remote_call(cli->remote, "PUT", path.text, outbuf_bytes(&cli->text), nullptr, reterr));
    }
    return remote_get(cli->remote, remote_path(before, cli->subject, "?defaultToGlobal=true").text,
                      ret_setting, reterr);
}

static enum pyr_err configure_registry(struct schema_cli *cli, struct pyr_error *reterr)
{
    const struct schema_command_options *options = cli->options;
    struct json_node *config = nullptr;
    struct json_node *mode = nullptr;
    bool freezes = options->mode && strncasecmp(options->mode, "READONLY", strlen("READONLY")) == 0;

    /* The level cannot be changed in a read-only mode. */
    TRY(apply_setting(cli, "mode", "mode", freezes ? nullptr : options->mode, &mode, reterr));
    TRY(apply_setting(cli, "config", "compatibility", options->compatibility, &config, reterr));
    TRY(freezes ? apply_setting(cli, "mode", "mode", options->mode, &mode, reterr) : PYR_OK);
    const struct bytes level = json_text(json_get(config, "compatibilityLevel"));
    if (cli->session->is_json) {
        json_put_string(cli_json(cli->session), "compatibility", level);
        json_put_string(cli_json(cli->session), "mode", json_text(json_get(mode, "mode")));
    } else {
        (void)printf("compatibility: %.*s\nmode: %.*s\n", TEXT_ARGS(level),
                     TEXT_ARGS(json_text(json_get(mode, "mode"))));
    }
    return PYR_OK;
}

/* -- Running a command -- */

static enum pyr_err schema_run(struct cli_session *session,
                               schema_action *action,
                               struct pyr_error *reterr)
{
    const struct schema_command_options *options = session->options;
    struct cli_schemas schemas;

    TRY(cli_connect(session, reterr));
    cli_schemas_open(&schemas, session, &options->registry);
    struct schema_cli cli = {
        session,
        options,
        &schemas.remote,
        bytes_of_text(session->args.operand_count > 0 ? session->args.operands[0] : ""),
        {.io = session->io, .bytes_max = SCHEMA_JOB_BYTES_MAX}};
    enum pyr_err err =
        schemas.remote.url[0] ? PYR_OK : remote_of_cluster(&schemas.remote, session->api, reterr);
    if (err == PYR_OK) {
        err = action(&cli, reterr);
    }
    outbuf_free(&cli.text);
    cli_schemas_close(&schemas);
    return err;
}

/* clang-format off */
#define FIELD(name) .field = offsetof(struct schema_command_options, name)
#define LAST_ROWS                                                                                  \
    REGISTRY_ROWS(offsetof(struct schema_command_options, registry)), CONNECT_ROWS("print JSON")
#define VERSION_ROW(about)                                                                         \
    {"version", "N", nullptr, (about), ARGS_NUMBER, FIELD(version), .range = {1, INT32_MAX}}
#define FILE_ROWS                                                                                  \
    {"type", "TYPE", nullptr, "avro, protobuf or json (default: by the file's extension)",         \
     ARGS_TEXT, FIELD(type)},                                                                      \
    {"reference", "NAME=SUBJECT", nullptr,                                                         \
     "the type, import or $ref NAME is in the latest version of SUBJECT, or in SUBJECT:VERSION; "  \
     "may be repeated", ARGS_LIST, FIELD(references)}

/* Define `pyralog schema @verb`, which has the options in schema_<verb>_rows and runs @action. */
#define SCHEMA_COMMAND(verb, action, operands, most, ...)                                          \
    static enum pyr_err schema_##verb##_run(struct cli_session *session, struct pyr_error *reterr) \
    {                                                                                              \
        return schema_run(session, action, reterr);                                                \
    }                                                                                              \
    const struct args_command schema_##verb##_command = {                                          \
        .words = "pyralog schema " #verb,                                                          \
        OPTIONS(schema_##verb##_rows, struct schema_command_options), .operand = (operands),       \
        .operands_max = (most), .run = schema_##verb##_run, __VA_ARGS__}

static const struct args_option schema_list_rows[] = {
    {"deleted", nullptr, nullptr, "also list what was deleted, but not permanently", ARGS_FLAG,
     FIELD(with_deleted)},
    LAST_ROWS};
SCHEMA_COMMAND(list, list_subjects, "SUBJECT", 1, .is_operand_optional = true,
    .summary = "list the subjects, or the versions of one",
    .usage = LINES("pyralog schema list [options] [SUBJECT]"),
    .about = LINES("Lists the latest version of each subject, or all versions of SUBJECT. The",
                   "schemas of a topic's records are in the subjects TOPIC-key and TOPIC-value."),
    .examples = LINES("pyralog schema list", "pyralog schema list payments-value"));

static const struct args_option schema_get_rows[] = {
    VERSION_ROW("print this version (default: the latest)"),
    {"id", "N", nullptr, "print the schema with this id", ARGS_NUMBER, FIELD(id),
     .range = {1, INT32_MAX}},
    LAST_ROWS};
SCHEMA_COMMAND(get, get_schema, "SUBJECT", 1, .is_operand_optional = true,
    .summary = "print a schema",
    .usage = LINES("pyralog schema get [options] SUBJECT", "pyralog schema get [options] --id=N"),
    .about = LINES("Prints a schema, with one field on each line. --json adds its references."),
    .examples = LINES("pyralog schema get payments-value", "pyralog schema get --id=7"));

static const struct args_option schema_register_rows[] = {
    FILE_ROWS,
    {"normalize", nullptr, nullptr, "sort the parts of the schema whose order has no meaning",
     ARGS_FLAG, FIELD(normalizes)},
    LAST_ROWS};
SCHEMA_COMMAND(register, register_schema, "SUBJECT FILE", 2,
    .summary = "add a schema to a subject",
    .usage = LINES("pyralog schema register [options] SUBJECT FILE"),
    .about = LINES("Adds the schema in FILE, or - for the standard input, as the next version of",
                   "SUBJECT. Fails if it is not compatible. If SUBJECT already has the schema,",
                   "prints its id and changes nothing."),
    .examples = LINES("pyralog schema register payments-value payment.avsc",
                      "pyralog schema register --reference=money.proto=money bills bill.proto"));

static const struct args_option schema_check_rows[] = {
    FILE_ROWS, VERSION_ROW("compare with this version only"), LAST_ROWS};
SCHEMA_COMMAND(check, check_compatibility, "SUBJECT FILE", 2,
    .summary = "test whether a schema could be registered",
    .usage = LINES("pyralog schema check [options] SUBJECT FILE"),
    .about = LINES("Compares the schema in FILE with the versions of SUBJECT, as its compatibility",
                   "level requires. Prints each rule that it breaks, and then exits with 1."),
    .examples = LINES("pyralog schema check payments-value payment.avsc"));

static const struct args_option schema_delete_rows[] = {
    VERSION_ROW("delete only this version"),
    {"permanent", nullptr, nullptr,
     "remove what was deleted before for good; records that use it can no longer be decoded",
     ARGS_FLAG, FIELD(is_permanent)},
    CONFIRM_ROWS,
    LAST_ROWS};
SCHEMA_COMMAND(delete, delete_schemas, "SUBJECT", 1,
    .summary = "delete a subject or one of its versions",
    .usage = LINES("pyralog schema delete [options] SUBJECT"),
    .about = LINES("Hides the versions of SUBJECT, whose ids still decode records. A second run",
                   "with --permanent removes them. An id is never used again."),
    .examples = LINES("pyralog schema delete --version=3 payments-value"));

static const struct args_option schema_config_rows[] = {
    {"compatibility", "LEVEL", nullptr,
     "BACKWARD (a new schema reads the data of the latest one), FORWARD (the reverse), FULL "
     "(both), one of these with _TRANSITIVE (all versions), or NONE",
     ARGS_TEXT, FIELD(compatibility)},
    {"mode", "MODE", nullptr, "READWRITE, READONLY, or IMPORT, in which a new schema brings its id",
     ARGS_TEXT, FIELD(mode)},
    {"reset", nullptr, nullptr,
     "return to the registry's settings or, without SUBJECT, to the defaults", ARGS_FLAG,
     FIELD(resets)},
    LAST_ROWS};
SCHEMA_COMMAND(config, configure_registry, "SUBJECT", 1, .is_operand_optional = true,
    .summary = "show or change the compatibility level and the mode",
    .usage = LINES("pyralog schema config [options] [SUBJECT]"),
    .about = LINES("Shows or changes the settings of SUBJECT, or else those of the registry, which",
                   "apply to every subject that has none of its own."),
    .examples = LINES("pyralog schema config",
                      "pyralog schema config --compatibility=FULL_TRANSITIVE payments-value"));
/* clang-format on */

#undef LAST_ROWS
#undef FIELD
