/* SPDX-License-Identifier: Apache-2.0 */
#include "server/server.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "config/nodes.h"
#include "config/validate.h"
#include "embed/embed_limits.h"
#include "features/features.h"
#include "io/memory.h"
#include "io/process.h"
#include "io/system.h"
#include "metadata/view_publisher.h"
#include "node/data/disk_space.h"
#include "node/service/service.h"
#include "node/service/settings.h"
#include "node/shard/health.h"
#include "node/shard/metadata_view.h"
#include "node/shard/referrals.h"
#include "objstore/objstore.h"
#include "partition/reshard.h"
#include "profile/resources.h"
#include "protocol/http/api.h"
#include "protocol/http/login.h"
#include "protocol/registry/registry.h"
#include "server/access_setup.h"
#include "server/certificates.h"
#include "server/connection/channel_limits.h"
#include "server/connection/named_listeners.h"
#include "server/dispatch.h"
#include "server/http/http.h"
#include "server/http/pages.h"
#include "server/http/profiler.h"
#include "server/http/tracer.h"
#include "server/process/free_port.h"
#include "server/process/host_facts.h"
#include "server/process/map_guard.h"
#include "server/process/memory_plan.h"
#include "server/process/process_memory.h"
#include "server/server_internal.h"
#include "server/server_limits.h"
#include "settings/load_config.h"

/* Time allowed for an opened shard to start running. */
#define START_NS (60 * NS_PER_S)

/* Time allowed for transferring leaderships at shutdown. */
#define QUIET_NS (6 * NS_PER_S)

/* A shard whose event loop has not run for this long is considered stalled. So is a shutdown
 * that has synced no file for this long. */
#define STALL_NS (30 * NS_PER_S)

/* -- Health -- */

uint32_t server_node_count(const struct server *server)
{
    return view_publisher_node_count(&server->views);
}

const char *server_health(const struct server *server)
{
    uint64_t now_ns = io_now_mono_ns(server->io);
    for (uint32_t index = 0; index < server->worker_count; index++) {
        const struct worker *worker = &server->workers[index];
        if (atomic_load(&worker->has_failed)) {
            return "a shard has failed; see the log for details";
        }
        if (atomic_load(&worker->iteration_ns) + STALL_NS < now_ns) {
            return "a shard is stalled";
        }
    }
    return nullptr;
}

static void worker_failed(void *ctx, uint32_t index, const struct pyr_error *error)
{
    struct server *server = ctx;
    LOG(server->options.logger, LOGGER_ERROR, "shard_failed", LOGGER_NUMBER("shard", index),
        LOGGER_STRING("reason", error->message),
        LOGGER_STRING(
            "action",
            "the node exits immediately; remove the cause, and restart it to recover from disk"));
    server->options.failed(server->options.ctx);
}

/* -- Starting -- */

static enum pyr_err create_parent_dirs(struct io *io, const char *path, struct pyr_error *reterr)
{
    char part[PATH_BYTES_MAX];
    for (const char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
        struct strbuf text = strbuf_of(part, sizeof part);
        strbuf_put_bytes(&text, (struct bytes){(const uint8_t *)path, (size_t)(slash - path)});
        int error = text.is_truncated ? ENAMETOOLONG : io_create_dir(io, part);
        if (error != 0 && error != EEXIST) {
            return err_set_errno(reterr, error, "node.data_dir: create directory '%s'", part);
        }
    }
    return PYR_OK;
}

/* Return the descriptors for the connections of @shards shards to peers with as many shards. */
static uint64_t peer_files(const struct server *server, uint32_t shards)
{
    uint64_t nodes = server->options.config->node.cluster_nodes.count;
    uint64_t files = nodes > 0 ? 2 * (nodes - 1) * shards : 0;
    return MIN(files, (uint64_t)2 * TRANSPORT_CONNECTIONS_MAX);
}

/* Return how many segments each shard may keep open. The file limit says nothing about what other
 * nodes in this process use, or about the address space that mapped segments take. */
static uint32_t segment_handles_max(const struct server *server, uint32_t shards)
{
    const struct config_node *node = &server->options.config->node;
    uint64_t connections = (uint64_t)node->connections_max + peer_files(server, shards);
    uint32_t count = host_segments_open_max(&server->options.host, connections, shards);
    if (server->options.shared_process || node->use_mmap) {
        return MIN(count, SHARD_SEGMENT_HANDLES_MAX);
    }
    return count;
}

struct host_file_reserves server_file_reserves(const struct server *server)
{
    uint32_t shards = server->dir.shards;
    return host_reserve_files(&server->options.host, segment_handles_max(server, shards), shards);
}

/* Once a shard has this many logs, a new replica gets no directory until it needs one. */
enum { INLINE_FROM_LOGS = 128 };

/* Return the options common to all shards. */
static struct shard_options shard_options_of(struct server *server, uint32_t shards)
{
    const struct config *config = server->options.config;
    const struct config_node *node = &config->node;
    uint64_t cache_bytes = node->cache_enabled ? server->plan.cache_bytes / shards : 0;
    uint64_t scrub_bytes = (uint64_t)node->scrub_bytes_per_s;
    return (struct shard_options){
        .dir = &server->dir,
        .cache_bytes_max = MAX(cache_bytes, CACHE_BYTES_MIN),
        .buffer_time_ns = node->cache_enabled ? (uint64_t)node->max_buffer_time_ms * NS_PER_MS : 0,
        .wal_file_bytes = (uint64_t)config->shard.wal_file_bytes,
        .wal_files_max = (uint32_t)config->shard.wal_files_max,
        .bypass_bytes = (uint64_t)config->shard.wal_bypass_bytes,
        .inline_from = INLINE_FROM_LOGS,
        .segment_handles_max = segment_handles_max(server, shards),
        .scrub_bytes_per_s = scrub_bytes > shards ? scrub_bytes / shards : scrub_bytes,
        .compaction_bytes_per_s = ((uint64_t)node->compaction_bytes_per_s + shards - 1) / shards,
        .scrub_interval_ns = (uint64_t)node->scrub_interval_ms * NS_PER_MS,
        .delete_grace_ns = (uint64_t)node->delete_grace_ms * NS_PER_MS,
        .map_guard = node->use_mmap ? map_guard_install() : nullptr,
        .accepts_clock_step = node->accept_clock_step,
    };
}

/* Check and log the memory budget, and give the data directory a number of shards that fits it. */
static enum pyr_err apply_memory_plan(struct server *server, struct pyr_error *reterr)
{
    const struct memory_plan *plan = &server->plan;
    uint32_t configured = (uint32_t)server->options.config->node.shards;
    uint32_t stored = server->dir.shards;
    uint32_t shards = configured > 0 ? configured : memory_plan_fit_shards(plan, stored);

    TRY(memory_plan_check(plan, &server->options.host, shards, reterr));
    LOG(server->options.logger, LOGGER_INFO, "memory_budget",
        LOGGER_NUMBER("mib", plan->bytes_max / MIB), LOGGER_STRING("source", plan->source),
        LOGGER_NUMBER("write_cache_mib", plan->cache_bytes / MIB));

    bool moves_wal = server->dir.is_moving_wal && !server->dir.is_new;
    server->reshard_report = (struct shard_report){.was_clean = true};
    struct shard_options options = shard_options_of(server, stored);
    enum pyr_err err = reshard_run(server->loop, &options, shards, &server->reshard_report, reterr);
    if (err == PYR_ERR_DISK_FULL && shards != stored) {
        err_wrap(reterr, "cannot change the number of shards (not needed with the previous "
                         "memory limit and storage.shards)");
    }
    TRY(err);
    if (moves_wal) {
        const struct dir *dir = &server->dir;
        LOG(server->options.logger, LOGGER_INFO, "wal_moved",
            LOGGER_STRING("to", dir_has_wal_dir(dir) ? dir->wal_dir.path : dir->path));
    }
    if (configured == 0 && shards != stored) {
        LOG(server->options.logger, LOGGER_WARNING, "shards_reduced", LOGGER_NUMBER("from", stored),
            LOGGER_NUMBER("to", shards),
            LOGGER_STRING("text", "the memory budget is too small for the previous number of "
                                  "shards; to return to it, add memory and set storage.shards"));
    }
    return PYR_OK;
}

/* Give a new data directory one shard if its device is slow. One shard can fill such a device, and
 * each further one would split the writes to the WAL into more requests. */
static enum pyr_err fit_shards_to_device(struct server *server, struct pyr_error *reterr)
{
    struct dir *dir = &server->dir;
    char path[PATH_BYTES_MAX];

    if (!dir->is_new || dir->shards == 1 || server->options.config->node.shards > 0) {
        return PYR_OK;
    }
    dir_path(dir, "wal/probe", path);
    disk_scheduler_probe(&dir->scheduler, server->io, path);
    if (!disk_scheduler_is_slow(&dir->scheduler)) {
        return PYR_OK;
    }
    LOG(server->options.logger, LOGGER_INFO, "disk_is_slow",
        LOGGER_STRING("text",
                      "this node has one shard, because its disk writes less than 200 MB/s; "
                      "if pyralog why --deep finds that shard too busy, set storage.shards"));
    return dir_set_shards(dir, 1, dir->wal_generation, reterr);
}

/* Open the data directory, increment the node's incarnation (its count of
 * process starts), and reshard or move the WAL if needed. */
static enum pyr_err start_dir(struct server *server, struct pyr_error *reterr)
{
    const struct config_node *config = &server->options.config->node;
    const struct io_loop_options loop_options = {.ops_max = STORE_OPS_MAX,
                                                 .helps_while_waiting = true};
    TRY(err_check_errno(reterr, io_loop_create(server->io, &loop_options, &server->loop),
                        "create an event loop"));
    TRY(create_parent_dirs(server->io, config->data_dir, reterr));
    uint64_t volume_bytes = process_volume_bytes(config->data_dir);
    uint64_t wal_volume_bytes = config->wal_dir[0] ? process_volume_bytes(config->wal_dir) : 0;
    const struct dir_options dir_options = {
        .path = config->data_dir,
        .must_exist = config->must_exist,
        .wal_path = config->wal_dir,
        .shards = memory_plan_new_shards(&server->plan, config, volume_bytes, wal_volume_bytes)};
    TRY(dir_open(server->loop, &dir_options, &server->dir, reterr));
    server->is_dir_open = true;
    disk_space_configure(&server->disk, volume_bytes, config->disk_bytes_max,
                         config->reserve_bytes);
    /* This comes first, because resharding runs recovery, which depends on the identity. */
    TRY(identity_start(&server->dir, (struct node_id){(int32_t)config->node_id},
                       (uint32_t)config->cluster_nodes.count, &server->identity, reterr));
    TRY(fit_shards_to_device(server, reterr));
    return apply_memory_plan(server, reterr);
}

/* Log what an acknowledgement means, and any warnings about the configuration. */
static void log_guarantees(const struct server *server)
{
    struct settings_notes notes;
    settings_describe(server->options.config, &notes);
    LOG(server->options.logger, LOGGER_INFO, "durability",
        LOGGER_STRING("text", notes.acknowledgement));
    for (size_t index = 0; index < notes.warning_count; index++) {
        LOG(server->options.logger, LOGGER_WARNING, "configuration_warning",
            LOGGER_STRING("text", notes.warnings[index]));
    }
}

/* Fill the settings shared by all shards. */
static void node_fill(struct server *server)
{
    const struct config_node *config = &server->options.config->node;
    const struct config_nodes *nodes = &config->cluster_nodes;
    int64_t grace_ms = config->silence_timeout_ms - config->election_timeout_ms;
    server->node = (struct broker_node){
        .features = all_features,
        .dir = &server->dir,
        .self = {.node = {(int32_t)config->node_id}},
        .identity = &server->identity,
        .views = &server->views,
        .heartbeats = &server->heartbeats,
        .disk = &server->disk,
        .referrals = &server->referrals,
        .start_ns = io_now_mono_ns(server->io),
        .access = &server->access.control,
        .boot_id = io_random_seed(server->io),
        .timeout_ns = (uint64_t)config->election_timeout_ms * NS_PER_MS,
        .silence_grace_ns = grace_ms > 0 ? (uint64_t)grace_ms * NS_PER_MS : 0,
        .heartbeat_ns = (uint64_t)config->heartbeat_ms * NS_PER_MS,
        .describe_host = host_describe,
        .wal_device = host_device_of(config->wal_dir[0] ? config->wal_dir : config->data_dir),
        .cluster_name = config->cluster_name,
        .client_address = config->advertised_address[0] ? config->advertised_address
                                                        : server->client_port.address,
        .kafka_address = config->kafka_advertised_address[0] && config_has_kafka(config)
                             ? config->kafka_advertised_address
                             : server->kafka_port.address,
        .listeners = server->listeners.count > 0 ? server->listeners.advertised : nullptr,
        .http_address = server->http_advertised,
        .peer_address = config->peer_address,
        .rack = config->rack,
        .is_deploying = server->options.is_deploying,
        .config = cluster_config_of_node(server->options.config),
        .configuration = config,
        .seeds = server->seeds,
        .can_grow = server->options.config->has_node_list,
        .prefers_seeds = config->prefer_configured_addresses,
        .use_mmap = config->use_mmap,
        .remote = server->remote,
        .topic_defaults = settings_topic_defaults(server->options.config),
    };
    memcpy(server->node.self.storage.value, server->dir.storage_id, STORAGE_ID_BYTES);
    /* The shards expect the nodes sorted by id. */
    for (int64_t id = 1; id < EPOCH_NODES; id++) {
        size_t index = config_nodes_find(nodes, id);
        if (index < nodes->count) {
            struct seed_node *seed = &server->seeds[server->node.seed_count++];
            seed->node.value = (int32_t)id;
            (void)snprintf(seed->address, sizeof seed->address, "%s", nodes->nodes[index].address);
        }
    }
}

/* Return the limit on client connections. It is lowered, with a warning, if clients could otherwise
 * take the file descriptors that the logs need. */
static uint32_t connections_max(const struct server *server, uint64_t wanted)
{
    uint64_t configured = (uint64_t)server->options.config->node.connections_max;
    uint64_t files = server->options.host.files_max;
    uint64_t reserved = SERVER_FILES_RESERVED +
                        (uint64_t)server->dir.shards * SHARD_FILES_RESERVED +
                        peer_files(server, server->dir.shards);
    uint64_t allowed = files > 2 * reserved ? files - reserved : files / 2;
    if (wanted > configured && allowed > configured) {
        /* At startup, the segments were promised up to three quarters of the spare descriptors. */
        allowed = configured + (allowed - configured) / 4;
    }
    if (files == 0 || allowed >= wanted) {
        return (uint32_t)wanted;
    }
    LOG(server->options.logger, LOGGER_WARNING, "file_limit_is_low",
        LOGGER_NUMBER("files_max", files), LOGGER_NUMBER("connections_max", allowed),
        LOGGER_NUMBER("files_needed", wanted + reserved),
        LOGGER_STRING("text",
                      "the limit on open files allows fewer clients than limits.connections; "
                      "raise it with ulimit -Hn, or with LimitNOFILE in systemd"));
    return (uint32_t)allowed;
}

static enum pyr_err start_network(struct server *server, struct pyr_error *reterr)
{
    uint32_t shards = server->dir.shards;
    const struct config_node *config = &server->options.config->node;
    TRY_WRAP(port_hold(config->client_address, &server->client_port, reterr), reterr,
             "network.client_address");
    if (config_has_kafka(config)) {
        TRY_WRAP(port_hold(config->kafka_address, &server->kafka_port, reterr), reterr,
                 "network.kafka_address");
    }
    TRY(named_listeners_open(&server->listeners, config, reterr));
    node_fill(server);
    TRY(server_hold_http_port(server, reterr));
    server->workers =
        io_alloc(server->io, shards * sizeof *server->workers, alignof(struct worker));
    if (!server->workers) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %" PRIu32 " shards", shards);
    }
    TRY(stats_create(server->io, shards, &server->stats, reterr));
    server->network = (struct network){.io = server->io,
                                       .logger = server->options.logger,
                                       .config = config,
                                       .node = &server->node,
                                       .tls = server->tls,
                                       .files_reserved = server_file_reserves(server).from_peers,
                                       .failed = server->options.failed,
                                       .failed_ctx = server->options.ctx,
                                       .workers = server->workers,
                                       .worker_count = shards};
    TRY(network_open(&server->network, reterr));
    const struct socket_server_options options = {
        .io = server->io,
        .logger = server->options.logger,
        .transport = server->network.transport,
        .pacer = &server->access.control.pacer,
        .node = &server->node,
        .connections_max = connections_max(server, (uint64_t)config->connections_max),
        .host_connections_max = (uint32_t)config->host_connections_max,
        .files_reserved = server_file_reserves(server).from_clients,
        .shard_count = shards,
        .is_overloaded = service_is_overloaded,
        .on_refusal = health_on_refusal};
    return socket_server_create(&options, &server->clients, reterr);
}

/* Accept clients of @protocol at the reserved @port, which the configuration @key has chosen. */
static enum pyr_err start_listener(struct server *server,
                                   const struct protocol *protocol,
                                   struct port *port,
                                   const char *key,
                                   struct pyr_error *reterr)
{
    const struct config_node *config = &server->options.config->node;
    const struct listen_options options = {.protocol = protocol,
                                           .tls = server->tls,
                                           .requires_cert = config->tls_require_client_cert,
                                           .accepts_cert = config->auth_enabled};
    enum pyr_err err = socket_server_listen(server->clients, &options, port->address, reterr);
    port_release(port);
    TRY_WRAP(err, reterr, "%s", key);
    return PYR_OK;
}

static void log_recovery(const struct server *server, uint64_t start_ns)
{
    struct shard_report all = server->reshard_report;
    for (uint32_t index = 0; index < server->worker_count; index++) {
        shard_report_add(&all, &server->workers[index].report);
    }
    LOG(server->options.logger, LOGGER_INFO, "recovered", LOGGER_NUMBER("logs", all.partitions),
        LOGGER_NUMBER("records_replayed", all.records), LOGGER_FLAG("was_stopped", all.was_clean),
        LOGGER_NUMBER("bytes_truncated", all.bytes_truncated),
        LOGGER_NUMBER("ms", (io_now_mono_ns(server->io) - start_ns) / NS_PER_MS),
        LOGGER_STRING("backend", io_describe(server->io)));

    uint64_t quarantined = server->dir.quarantined_before + server->dir.quarantined;
    if (quarantined > 0) {
        char path[PATH_BYTES_MAX];
        dir_path(&server->dir, DIR_QUARANTINE_NAME, path);
        LOG(server->options.logger, LOGGER_WARNING, "quarantined", LOGGER_STRING("directory", path),
            LOGGER_NUMBER("files", quarantined),
            LOGGER_STRING("action", "these files were unexpected in the data directory; inspect "
                                    "them, and then delete them"));
    }
}

/* Return whether all shard threads reach their requested state by @deadline_ns. */
static bool workers_await(struct server *server, uint64_t deadline_ns)
{
    bool is_reached = true;
    for (uint32_t index = 0; index < server->worker_count; index++) {
        is_reached = worker_await(&server->workers[index], deadline_ns) && is_reached;
    }
    return is_reached;
}

/* Move all shard threads to @state. Return false if that is not done by @deadline_ns. */
static bool workers_set_state(struct server *server, enum worker_state state, uint64_t deadline_ns)
{
    ASSERT(state > WORKER_OPEN);
    for (uint32_t index = 0; index < server->worker_count; index++) {
        worker_request_state(&server->workers[index], state);
    }
    return workers_await(server, deadline_ns);
}

/* A stored address outlives the container that it was meant for, and then misdirects clients. */
static void warn_of_replaced_address(const struct server *server, struct broker_shard *broker)
{
    const char *configured = server->options.config->node.kafka_advertised_address;
    const char *stored = service_kafka_address(broker);

    if (service_metadata(broker)->config.is_set[CLUSTER_CONFIG_KAFKA_ADDRESS] && configured[0] &&
        strcmp(stored, configured) != 0 && strcmp(stored, server->applied.kafka_address) != 0) {
        LOG(server->options.logger, LOGGER_WARNING, "advertised_address_overridden",
            LOGGER_STRING("configured", configured), LOGGER_STRING("advertised", stored),
            LOGGER_STRING("advice", "to advertise the configured address, run pyralog config "
                                    "unset network.kafka_advertised_address"));
    }
}

/* Apply the cluster settings that concern the whole process, and log those that have changed. */
static void apply_settings(struct server *server, struct broker_shard *broker)
{
    const struct cluster_config *config = &service_metadata(broker)->config;

    logger_override_level(server->options.logger,
                          (int)cluster_config_or(config, CLUSTER_CONFIG_LOG_LEVEL, -1));
    tracer_set_slow_ms(server->tracer, service_setting(broker, CLUSTER_CONFIG_SLOW_REQUEST_MS));
    socket_server_set_limits(
        server->clients,
        connections_max(server, (uint64_t)service_setting(broker, CLUSTER_CONFIG_CONNECTIONS)),
        (uint32_t)service_setting(broker, CLUSTER_CONFIG_HOST_CONNECTIONS));
    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        if (cluster_config_or(config, key, INT64_MIN) !=
            cluster_config_or(&server->applied, key, INT64_MIN)) {
            const struct topic_config_value value = service_setting_text(broker, key, false);
            LOG(server->options.logger, LOGGER_INFO, "setting_changed",
                LOGGER_STRING("name", cluster_config_name(key, false)),
                LOGGER_STRING("value", value.text),
                LOGGER_STRING("source", config->is_set[key] ? "cluster" : "node"));
        }
    }
    warn_of_replaced_address(server, broker);
    server->applied = *config;
}

static void on_loop_iteration(void *ctx, uint32_t index)
{
    struct server *server = ctx;
    struct worker *worker = &server->workers[index];
    uint32_t config_version = service_metadata(worker->broker)->config_version;

    transport_flush(server->network.transport, server->network.shards[index].lane);
    if (worker->config_version != config_version) {
        worker->config_version = config_version;
        service_apply_settings(worker->broker);
        if (index == 0) {
            apply_settings(server, worker->broker);
        }
    }
    if (index == 0) {
        certificates_report(&server->certificates, worker->broker, server->io,
                            worker->iteration_ns);
    }
    if (index == 0 && server->access.oauth) {
        const char *error = "the node has no keys, so OAuth logins fail; check "
                            "auth.oauth.jwks_url, and oauth_keys_failed in the log";
        health_on_job(worker->broker, nullptr, "loading the OAuth keys",
                      oauth_lacks_keys(server->access.oauth) ? error : nullptr);
    }
    process_memory_step(&server->memory, server->io);
    const char *refusal = index == 0 ? http_step(server->http) : nullptr;
    if (refusal) {
        health_on_refusal(worker->broker, "HTTP", refusal);
    }
}

/* Start the shards one at a time, so that only one modifies the data directory. */
static enum pyr_err start_workers(struct server *server, struct pyr_error *reterr)
{
    uint64_t start_ns = io_now_mono_ns(server->io);
    struct worker_options options = {
        .io = server->io,
        .broker = {.node = &server->node,
                   .shard = shard_options_of(server, server->dir.shards),
                   .tracing = tracer_shard_options(server->tracer, server->dir.shards)},
        .ctx = server,
        .is_pinned = server->options.config->node.pin_shards,
        .after_iteration = on_loop_iteration,
        .transport = server->network.transport,
        .logger = server->options.logger,
        .failed = worker_failed};
    options.broker.shard.reshard_report = &server->reshard_report;
    for (uint32_t index = 0; index < server->dir.shards; index++) {
        options.broker.shard.index = index;
        options.broker.env = network_broker_env(&server->network, index);
        options.broker.seed = io_random_seed(server->io);
        options.processor = socket_server_processor(server->clients, index);
        options.slot = stats_slot(server->stats, index);
        TRY(worker_start(&server->workers[index], &options, reterr));
        server->worker_count++;
    }
    /* Record in the data directory that all WALs exist. This must precede any vote or acknowledged
     * write, since both rely on a WAL. */
    TRY(dir_set_ready(&server->dir, reterr));
    if (!workers_set_state(server, WORKER_RUNNING, io_now_mono_ns(server->io) + START_NS)) {
        return err_set(reterr, PYR_ERR_FAILED, "a shard failed to start; see the log for details");
    }
    reshard_remove_old_wals(&server->dir);
    log_recovery(server, start_ns);
    return PYR_OK;
}

/* -- Stopping -- */

/* Move all shard threads to @state. Closing thousands of logs can take long, so keep waiting while
 * files are being synced. Return false if a shard hangs or has failed. */
static bool workers_advance_shutdown(struct server *server, enum worker_state state)
{
    uint64_t syncs = kernel_sync_count(server->io);
    bool is_reached = workers_set_state(server, state, io_now_mono_ns(server->io) + STALL_NS);
    while (!is_reached && syncs != kernel_sync_count(server->io)) {
        syncs = kernel_sync_count(server->io);
        is_reached = workers_await(server, io_now_mono_ns(server->io) + STALL_NS);
    }
    return is_reached;
}

/* Stop the shard threads and close the connections. */
static bool workers_stop(struct server *server)
{
    bool is_quiet = workers_set_state(server, WORKER_QUIET, io_now_mono_ns(server->io) + QUIET_NS);
    if (!is_quiet) {
        LOG(server->options.logger, LOGGER_WARNING, "stop_is_slow",
            LOGGER_STRING("text", "timed out transferring leaderships"));
    }
    transport_stop(server->network.transport);
    for (enum worker_state state = WORKER_DRAINED; state <= WORKER_ENDED; state++) {
        if (!workers_advance_shutdown(server, state)) {
            LOG(server->options.logger, LOGGER_WARNING, "stop_is_stalled",
                LOGGER_STRING("text",
                              "a shard has failed, or has made no progress closing its logs "
                              "for 30 s; check the disk. The next start runs recovery"));
            return false;
        }
    }
    for (uint32_t index = 0; index < server->worker_count; index++) {
        worker_join(&server->workers[index]);
    }
    return true;
}

/* Tear down whatever was started. Return false on timeout. */
static bool server_teardown(struct server *server)
{
    http_api_stop(&server->api);
    registry_stop(&server->registry);
    http_logins_stop(server->logins);
    port_release(&server->kafka_port);
    port_release(&server->client_port);
    if (server->worker_count > 0 && !workers_stop(server)) {
        return false;
    }
    /* A page may be waiting for an object store that hangs. */
    if (server->remote.store) {
        server->remote.store->cancel(server->remote.store, nullptr);
    }
    http_close(server->http);
    http_logins_close(server->logins);
    pages_stop_history(&server->pages);
    http_api_close(&server->api);
    registry_close(&server->registry);
    port_release(&server->http_port);
    socket_server_destroy(server->clients);
    named_listeners_close(&server->listeners);
    object_store_close(server->remote.store);
    oauth_close(server->access.oauth);
    tracer_close(server->tracer);
    pyr_profile_stop(server->profiler.continuous);
    transport_destroy(server->network.transport);
    tls_context_release(server->tls);
    logger_close(server->access.audit_file);
    view_publisher_deinit(&server->views, server->io);
    stats_destroy(server->stats);
    io_free(server->io, server->workers);
    io_free(server->io, server->seeds);
    io_free(server->io, server->http_hosts);
    if (server->is_dir_open) {
        dir_close(&server->dir);
    }
    io_loop_destroy(server->loop);
    struct io *io = server->io;
    process_memory_end();
    io_free(io, server);
    io_destroy(io);
    return true;
}

static enum pyr_err start_store(struct server *server, struct pyr_error *reterr)
{
    const struct config_node *config = &server->options.config->node;
    const struct object_store_options options = {config->remote_url, config->remote_endpoint,
                                                 config->remote_region};
    if (strstr(options.url, "://")) { /* Otherwise nothing checks them for a password. */
        server->remote.endpoint = bytes_of_text(options.endpoint);
        server->remote.region = bytes_of_text(options.region);
    }
    server->remote.object_bytes = (uint64_t)config->remote_object_bytes;
    server->remote.interval_ns = (uint64_t)config->remote_upload_interval_ms * NS_PER_MS;
    return options.url[0] ? object_store_open(server->io, &options, &server->remote.store, reterr)
                          : PYR_OK;
}

static enum pyr_err start_listeners(struct server *server, struct pyr_error *reterr)
{
    TRY(start_listener(server, &protocol_native, &server->client_port, "network.client_address",
                       reterr));
    if (config_has_kafka(&server->options.config->node)) {
        TRY(start_listener(server, &protocol_kafka, &server->kafka_port, "network.kafka_address",
                           reterr));
    }
    TRY(named_listeners_start(&server->listeners, server->clients, server->options.logger, reterr));
    socket_server_add_ipv6_loopback(server->clients, &protocol_kafka);
    return server_start_http(server, reterr);
}

static enum pyr_err start_all(struct server *server, struct pyr_error *reterr)
{
    TRY(profile_sample_stacks(server->io, reterr));
    size_t nodes = server->options.config->node.cluster_nodes.count;
    server->seeds = io_alloc(server->io, nodes * sizeof *server->seeds, alignof(struct seed_node));
    if (!server->seeds) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the node");
    }
    TRY(certificates_load(&server->options, &server->tls, reterr));
    TRY(server_access_open(&server->access, server->io, &server->options.config->node,
                           server->options.logger, reterr));
    TRY_WRAP(start_store(server, reterr), reterr, "storage.remote");
    TRY(start_dir(server, reterr));
    log_guarantees(server);
    TRY(start_network(server, reterr));
    certificates_watch(&server->certificates, server->tls);
    for (size_t index = 0; index < server->listeners.count; index++) {
        certificates_watch(&server->certificates, server->listeners.all[index].tls);
    }
    TRY(tracer_open(server->io, &server->options.config->node, server->options.logger,
                    &server->tracer, reterr));
    TRY(start_workers(server, reterr));
    TRY(network_start(&server->network, reterr));
    return start_listeners(server, reterr);
}

enum pyr_err server_start(const struct server_options *options,
                          struct server **ret_server,
                          struct pyr_error *reterr)
{
    struct io *io = nullptr;
    const struct io_options io_options = {.backend = (enum io_backend)options->config->node.backend,
                                          .job_threads = SERVER_JOB_THREADS};
    ASSERT(options->failed);
    /* Set the scheduler time slice before any thread starts, so that nng's threads inherit it. */
    kernel_set_time_slice(true);
    TRY(io_create(&io_options, &io, reterr));
    struct server *server = io_alloc(io, sizeof *server, alignof(struct server));
    if (!server) {
        io_destroy(io);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the node");
    }
    server->options = *options;
    server->plan = memory_plan(options->config, &options->host);
    budget_configure(io, (struct budget_options){.bytes_max = server->plan.bytes_max});
    server->memory.shared = options->shared_process;
    process_memory_begin(&server->memory, io, options->logger);
    server->client_port.held = -1;
    server->kafka_port.held = -1;
    server->http_port.held = -1;
    http_api_init(&server->api);
    server->io = io;
    server->start_ns = io_now_mono_ns(io);
    server->profiler = (struct profiler){&options->config->node, options->logger, nullptr};
    profiler_start(&server->profiler);
    enum pyr_err err = start_all(server, reterr);
    if (err == PYR_ERR_NO_MEMORY && io_failed_allocations(io) > 0) {
        err_wrap(reterr,
                 "the memory budget of %" PRIu64 " MiB (%s) is too small for this node's "
                 "data; raise it, or set it back to its previous value",
                 server->plan.bytes_max / MIB, server->plan.source);
    } else if (err == PYR_ERR_DISK_FULL) {
        err_wrap(reterr, "the disk is out of space or inodes (remove other files from it, or "
                         "enlarge it, and start the node again)");
    }
    if (err != PYR_OK) {
        /* Ignore a teardown failure: the process is about to exit. */
        (void)server_teardown(server);
        return err;
    }
    LOG(options->logger, LOGGER_INFO, "node_started",
        LOGGER_STRING("clients", server_client_address(server)),
        LOGGER_STRING("peers", transport_address(server->network.transport)),
        LOGGER_STRING("kafka", server_kafka_address(server)),
        LOGGER_STRING("http", server_http_address(server)));
    *ret_server = server;
    return PYR_OK;
}

bool server_stop(struct server *server)
{
    struct logger *logger = server->options.logger;
    atomic_store(&server->is_stopping, true);
    LOG(logger, LOGGER_INFO, "node_stopping",
        LOGGER_STRING("text", "transferring leaderships; signal again to stop immediately"));
    bool is_stopped = server_teardown(server);
    LOG(logger, is_stopped ? LOGGER_INFO : LOGGER_WARNING,
        is_stopped ? "node_stopped" : "node_not_stopped", LOGGER_FLAG("clean", is_stopped));
    return is_stopped;
}

void server_reload(struct server *server)
{
    if (server->access.audit_file) {
        logger_reopen(server->access.audit_file);
    }
    certificates_reload(&server->certificates, server->options.logger, true);
}

void server_poll_certificates(struct server *server)
{
    certificates_reload(&server->certificates, server->options.logger, false);
}

enum pyr_err server_open_client(const struct server *server,
                                const struct client_login *login,
                                struct pyr_client **ret_client,
                                struct pyr_error *reterr)
{
    return http_api_open_client(&server->api, login, ret_client, reterr);
}

const char *server_client_address(const struct server *server)
{
    return server->client_port.address;
}

const char *server_kafka_address(const struct server *server)
{
    return server->kafka_port.address[0] ? server->kafka_port.address : "off";
}

const char *server_http_address(const struct server *server)
{
    return http_address(server->http);
}
