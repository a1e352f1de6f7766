/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster ready`: fetches /ready, for the health check of an image that has no curl.
 */
#include <stdlib.h>

#include "cli/commands.h"
#include "client/http_auth.h"

#define READY_HTTP_VARIABLE "PYRALOG_NETWORK_HTTP_ADDRESS"
#define READY_HTTP_LOCAL    "127.0.0.1:9194"

struct ready_options {
    const char *http_address; /* NULL without --http. */
};

/* Return the HTTP address to check, or NULL to ask the node that the client has connected to.
 * Options take precedence over the environment. */
static const char *choose_http_address(const struct cli_session *session)
{
    const struct ready_options *options = session->options;
    const struct client_profile *profile = &session->args.common.profile;
    const char *variable = getenv(READY_HTTP_VARIABLE);
    bool has_server = profile->addresses != connect_default_address;
    bool has_server_option = has_server && profile->addresses != getenv(CONNECT_VARIABLE);

    if (options->http_address) {
        return options->http_address;
    }
    if (variable && variable[0] && !has_server_option) {
        return variable;
    }
    /* In a container, the advertised address may work only from outside. */
    return has_server || profile->path ? nullptr : READY_HTTP_LOCAL;
}

/* Store the HTTP address that the connected node advertises in @port. */
static enum pyr_err find_advertised(struct cli_session *session,
                                    struct http_port *port,
                                    struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_SCHEMA_ACCESS};

    TRY(client_run(session->client, nullptr, &message, &session->call, reterr));
    const struct bytes address = session->call.response.as.schema_access_response.http_address;
    (void)snprintf(port->address, sizeof port->address, "%.*s", (int)address.count,
                   (const char *)address.data);
    return PYR_OK;
}

static enum pyr_err ready_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *address = choose_http_address(session);
    struct http_page page;

    session->fails_if_not_formed = true;
    TRY(cli_connect(session, reterr));
    struct http_port port = http_port_of(session->client, address ? address : "");
    if (!address || port.tls) { /* A certificate need not name the local address. */
        TRY(find_advertised(session, &port, reterr));
    }
    TRY(http_port_get(&port, "/ready", client_wait_ms(session->client, 0), &page, reterr));
    free(page.text);
    if (session->is_json) {
        json_put_bool(cli_json(session), "is_ready", true);
    } else {
        (void)puts("ready");
    }
    return PYR_OK;
}

static const struct args_option ready_table[] = {
    {"http", "ADDRESS", nullptr,
     "the node's HTTP port; ignored with TLS (default: the one that the node in --server "
     "advertises, else " READY_HTTP_VARIABLE ", else " READY_HTTP_LOCAL ")",
     ARGS_TEXT, .field = offsetof(struct ready_options, http_address)},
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
