/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/data/schemas.h"

#include "base/assert.h"
#include "schema/parse/check.h"

enum { COMMAND_SCHEMA_BYTES_MAX = 256 * MIB };

enum pyr_err cli_schemas_compile(void *io,
                                 struct bytes job,
                                 struct outbuf *out,
                                 struct pyr_error *reterr)
{
    const struct check_options options = {io, COMMAND_SCHEMA_BYTES_MAX, schema_load_protobuf()};

    return schema_check(&options, job, out, reterr);
}

void cli_schemas_open(struct cli_schemas *ret_schemas,
                      struct cli_session *session,
                      const struct schema_options *options)
{
    struct remote *remote = &ret_schemas->remote;
    bool is_external = options->url && options->url[0];

    *ret_schemas = (struct cli_schemas){
        .session = session,
        .remote = {.region = {.io = session->io, .bytes_max = COMMAND_SCHEMA_BYTES_MAX},
                   .timeout_ms =
                       session->client ? client_wait_ms(session->client, 0) : session->timeout_ms,
                   .ctx = session->io,
                   .compile = cli_schemas_compile}};
    if (is_external) {
        remote_set_url(remote, options->url);
        remote->ca_file = options->ca_file ? options->ca_file : "";
    }
    if (!options->is_raw) {
        ret_schemas->decoder = decoder_create(
            session->io, is_external ? remote_source(remote) : schema_source_of(session->api),
            COMMAND_SCHEMA_BYTES_MAX);
        ASSERT(ret_schemas->decoder);
    }
}

struct bytes cli_schemas_decode(struct cli_schemas *schemas,
                                enum field_kind kind,
                                struct bytes field,
                                const struct pyr_record *record)
{
    const struct bytes header =
        record && record->header_count > 0 ? decoder_header(record, kind) : (struct bytes){0};

    if (!schemas->decoder || !decoder_may_apply(field, header)) {
        return field;
    }
    const struct decoded *decoded = decoder_decode(schemas->decoder, kind, field, header);
    if (decoder_is_blocked(decoded->error.code)) {
        schemas->session->status = 1;
    }
    if (decoded->error.code != PYR_OK && !schemas->has_warned) {
        schemas->has_warned = true;
        (void)fflush(stdout);
        (void)fprintf(stderr,
                      "pyralog: warning: a %s is printed as bytes, because it cannot be decoded: "
                      "%s; --json shows the reason for each, and --raw turns decoding off\n",
                      kind == FIELD_KEY ? "key" : "value", decoded->error.message);
    }
    return decoded->data;
}

void cli_schemas_close(struct cli_schemas *schemas)
{
    decoder_destroy(schemas->decoder);
    remote_close(&schemas->remote);
}
