/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster ready`: fetches /ready, for the health check of an image that has no curl.
 */
#include <stdlib.h>

#include "admin/http_auth.h"
#include "cli/commands.h"

struct ready_options {
    const char *http_address;
};

/* Store the HTTP address that some node advertises in @port. */
static enum pyr_err find_advertised(struct cli_session *session,
                                    struct http_port *port,
                                    struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_SCHEMA_ACCESS};

    TRY(client_run(session->client, NULL, &message, &session->call, reterr));
    const struct bytes address = session->call.response.as.schema_access_response.http_address;
    (void)snprintf(port->address, sizeof port->address, "%.*s", (int)address.count,
                   (const char *)address.data);
    return PYR_OK;
}

static enum pyr_err ready_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct ready_options *options = session->options;
    struct http_page page;

    session->fails_if_not_formed = true;
    TRY(cli_connect(session, reterr));
    struct http_port port = http_port_of(session->client, options->http_address);
    if (port.tls) { /* A certificate need not name the local address. */
        TRY(find_advertised(session, &port, reterr));
    }
    TRY(http_port_get(&port, "/ready", session->timeout_ms, &page, reterr));
    free(page.text);
    if (session->is_json) {
        json_put_bool(cli_json(session), "is_ready", true);
    } else {
        (void)puts("ready");
    }
    return PYR_OK;
}

static const struct args_option ready_table[] = {
    {"http", "ADDRESS", "127.0.0.1:9194",
     "the node's HTTP port; with TLS, the advertised one is used instead", ARGS_TEXT,
     .field = offsetof(struct ready_options, http_address),
     .variable = "PYRALOG_NETWORK_HTTP_ADDRESS"},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command cluster_ready_command = {
    .words = "pyralog cluster ready",
    .summary = "check that a node is ready for clients",
    .usage = LINES("pyralog cluster ready [options]"),
    .about =
        LINES("Exits with status 0 if the node has joined its cluster, loaded its replicas and",
              "applied its deployment. This is the health check of the container image."),
    OPTIONS(ready_table, struct ready_options),
    .examples = LINES("pyralog cluster ready --timeout=3s"),
    .run = ready_run,
};
