/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects the HTTP server to its node: the port, the routes, and the callbacks of the pages.
 */
#include "base/time_units.h"
#include "config/validate.h"
#include "objstore/objstore.h"
#include "protocol/http/api.h"
#include "protocol/http/login.h"
#include "protocol/http/schemas.h"
#include "protocol/http/sql.h"
#include "protocol/http/tables.h"
#include "protocol/http/users.h"
#include "protocol/registry/registry.h"
#include "server/certificates.h"
#include "server/dispatch.h"
#include "server/http/http.h"
#include "server/http/pages.h"
#include "server/http/profiler.h"
#include "server/http/tracer.h"
#include "server/process/free_port.h"
#include "server/process/sandbox.h"
#include "server/server_internal.h"

/* -- Callbacks of the pages -- */

/* The HTTP health check. Unlike the check for the systemd watchdog, it also fails when memory for
 * network buffers runs out. The watchdog must ignore that condition, or a client could get the node
 * killed by filling the buffers. Both checks ignore writes that wait for a full or hung disk,
 * because a restart would not help. */
static const char *health_text(void *ctx)
{
    const struct server *server = ctx;
    const char *problem = server_health(server);
    if (!problem && (transport_read_counters(server->network.transport).is_stalled ||
                     socket_server_read_counters(server->clients).is_stalled)) {
        return "requests are stalled because the node is out of memory; raise limits.memory";
    }
    return problem;
}

static void peers_fill(struct server *server, struct stats_node *info)
{
    info->peers = server->peer_stats;
    for (int32_t id = 1; id < EPOCH_NODES && info->peer_count < CONFIG_NODES_MAX; id++) {
        struct transport_peer_counters *counters = &server->peer_counters[info->peer_count];
        if (!transport_read_peer_counters(server->network.transport, (struct node_id){id},
                                          counters) ||
            counters->address[0] == '\0') {
            continue;
        }
        struct stats_peer *peer = &server->peer_stats[info->peer_count++];
        *peer = (struct stats_peer){.node = (uint32_t)id,
                                    .is_up = counters->is_open,
                                    .address = counters->address,
                                    .connects = counters->opens,
                                    .frames_sent = counters->frames_sent,
                                    .bytes_sent = counters->bytes_sent,
                                    .frames_lost = counters->frames_lost,
                                    .bytes_queued = counters->bytes_queued};
    }
}

static const char *unready_reason(const struct server *server)
{
    if (atomic_load(&server->is_stopping)) {
        return "the node is stopping";
    }
    bool is_deploying = server->options.is_deploying && *server->options.is_deploying;
    return is_deploying ? "the node has not applied its deployment yet; its log says why" : "";
}

static void get_info(void *ctx, struct stats_node *ret_info)
{
    struct server *server = ctx;
    const struct config_node *config = &server->options.config->node;
    struct transport_counters counters = transport_read_counters(server->network.transport);
    struct socket_server_counters clients = socket_server_read_counters(server->clients);
    ret_info->node = (uint32_t)config->node_id;
    ret_info->cluster = config->cluster_name;
    ret_info->version = PYR_VERSION;
    ret_info->client_address = server->node.client_address;
    ret_info->uptime_ns = io_now_mono_ns(server->io) - server->start_ns;
    ret_info->time_ms = io_now_wall_ms(server->io);
    ret_info->wal_dir = server->dir.wal_dir.path;
    ret_info->unready_reason = unready_reason(server);
    ret_info->profiling_hz = pyr_profile_hz(server->profiler.continuous);
    ret_info->clients = clients.connections;
    ret_info->throttled_ns = server->access.control.throttled_ns;
    ret_info->store = server->node.remote.store;
    ret_info->store_failures = ret_info->store ? ret_info->store->failures : 0;
    ret_info->lacks_oauth_keys = oauth_lacks_keys(server->access.oauth);
    ret_info->bytes_received = counters.bytes_received + clients.bytes_received;
    ret_info->bytes_sent = counters.bytes_sent + clients.bytes_sent;
    int64_t expiry_s = certificates_expiry_s(&server->certificates);
    if (expiry_s < INT64_MAX) {
        int64_t left_s = expiry_s - ret_info->time_ms / MS_PER_S;
        ret_info->has_tls = true;
        ret_info->tls_expiry_ns = (uint64_t)(left_s < 0 ? 0 : MIN(left_s, UINT32_MAX)) * NS_PER_S;
    }
    peers_fill(server, ret_info);
}

/* -- Starting -- */

enum pyr_err server_hold_http_port(struct server *server, struct pyr_error *reterr)
{
    const char *address = server->http_port.address;
    const char *configured = server->options.config->node.http_address;
    TRY_WRAP(port_hold(configured, &server->http_port, reterr), reterr, "network.http_address");
    bool is_wildcard = config_is_wildcard(address);
    const char *host = server->node.client_address;
    const char *host_end = strrchr(host, ':');
    struct strbuf text = strbuf_of(server->http_advertised, sizeof server->http_advertised);
    if (is_wildcard && host_end) {
        strbuf_format(&text, "%.*s%s", (int)(host_end - host), host, strrchr(address, ':'));
    } else {
        strbuf_put(&text, address);
    }
    return PYR_OK;
}

/* Choose where the HTTP API's client reaches this node. The advertised address may work only from
 * outside, as a mapped port does. With TLS it is tried first, because the certificate need not name
 * the listener's own address. */
static void choose_api_addresses(struct server *server)
{
    struct strbuf text = strbuf_of(server->api_addresses, sizeof server->api_addresses);
    const char *listener = server->client_port.address;

    if (server->tls && strcmp(server->node.client_address, listener) != 0) {
        strbuf_format(&text, "%s,", server->node.client_address);
    }
    if (config_is_wildcard(listener)) {
        strbuf_format(&text, "%s%s", listener[0] == '[' ? "[::1]" : "127.0.0.1",
                      strrchr(listener, ':'));
    } else {
        strbuf_put(&text, listener);
    }
}

static enum pyr_err start_api(struct server *server, struct pyr_error *reterr)
{
    const struct access_control *access = &server->access.control;
    const struct config_node *config = &server->options.config->node;
    const struct http_logins_options options = {&server->api, access->audit, access->ctx};
    server->api.io = server->io;
    server->api.node = server->node.self.node;
    choose_api_addresses(server);
    server->api.client_address = server->api_addresses;
    server->api.http_address = server->http_advertised;
    server->api.tls = server->tls;
    server->api.needs_login = access->is_enabled;
    server->api.warn = http_log_warning;
    server->api.logger = server->options.logger;
    TRY(registry_open(&server->registry, &server->api, &server->node, reterr));
    TRY(http_use_registry(&server->api, config->registry_url, config->registry_login_file,
                          config->registry_ca_file, reterr));
    return access->is_enabled ? http_logins_open(&options, &server->logins, reterr) : PYR_OK;
}

static void log_sandbox(const struct server *server)
{
    const struct sandbox_support support = sandbox_probe();

    LOG(server->options.logger, LOGGER_INFO, "worker_sandbox",
        LOGGER_STRING("landlock", support.has_landlock ? "on" : "unavailable"),
        LOGGER_STRING("seccomp", support.has_seccomp ? "on" : "unavailable"));
}

enum pyr_err server_start_http(struct server *server, struct pyr_error *reterr)
{
    const struct config_node *config = &server->options.config->node;
    size_t hosts_bytes = (config->cluster_nodes.count + 5) * CONFIG_TEXT_BYTES_MAX;
    server->http_hosts = io_alloc(server->io, hosts_bytes, 1);
    if (!server->http_hosts) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the HTTP server");
    }
    struct strbuf hosts = strbuf_of(server->http_hosts, hosts_bytes);
    strbuf_format(&hosts, "localhost,%s,%s,%s,%s", config->http_allowed_hosts, config->http_address,
                  server->node.client_address, server->node.kafka_address);
    for (size_t index = 0; index < config->cluster_nodes.count; index++) {
        strbuf_format(&hosts, ",%s", config->cluster_nodes.nodes[index].address);
    }
    server->pages = (struct pages){.io = server->io,
                                   .config = server->options.config,
                                   .stats = server->stats,
                                   .store = server->remote.store,
                                   .host = server->options.host,
                                   .recovery_ns = io_now_mono_ns(server->io) - server->start_ns,
                                   .data_dir = config->data_dir,
                                   .wal_dir = config->wal_dir,
                                   .ctx = server,
                                   .get_info = get_info,
                                   .health = health_text,
                                   .lock = PTHREAD_MUTEX_INITIALIZER};
    TRY(start_api(server, reterr));
    const struct http_options options = {
        .io = server->io,
        .address = server->http_port.address,
        .hosts = server->http_hosts,
        .sockets = socket_server_sockets(server->clients),
        .files_reserved = server_file_reserves(server).from_http,
        .tls = server->tls,
        .requires_cert = config->tls_require_client_cert,
        .handshake_rate = (uint32_t)config->host_handshake_rate,
        .logger = server->options.logger,
        .logins = server->logins,
        .access = &server->access.control,
        .tables = {{.routes = pages_routes, .ctx = &server->pages},
                   {.routes = tracer_routes, .ctx = server->tracer},
                   {http_node_routes, &server->api, http_api_prepare, .is_for_any_user = false},
                   {http_api_routes, &server->api, http_api_prepare, true, .has_changes = true},
                   {http_record_routes, &server->api, http_api_prepare, .is_for_any_user = true},
                   {http_sql_routes, &server->api, http_api_prepare, .is_for_any_user = true},
                   {http_table_routes, &server->api, http_table_prepare, .is_for_any_user = true},
                   {http_user_routes, &server->api, http_api_prepare, true, .has_changes = true},
                   {registry_routes, &server->registry, registry_prepare, true,
                    .put_error = registry_put_error},
                   {http_session_routes, server->logins, nullptr, .is_for_any_user = true}}};
    log_sandbox(server);
    TRY(pages_start_history(&server->pages, reterr));
    struct http *http = nullptr;
    enum pyr_err err = http_open(&options, &http, reterr);
    server->http = http;
    port_release(&server->http_port);
    TRY_WRAP(err, reterr, "network.http_address");
    return PYR_OK;
}
