/* SPDX-License-Identifier: Apache-2.0 */
#include "server/certificates.h"

#include <stdio.h>
#include <time.h>

#include "base/time_units.h"
#include "node/shard/event_log.h"
#include "node/shard/health.h"

#define EXPIRY_LOG_INTERVAL_NS (86400 * NS_PER_S)
#define TLS_ACTIVITY           "accepting TLS connections"
#define RENEWAL_ADVICE         "replace the file, for example with 'pyralog cluster renew'"

enum pyr_err certificates_load(const struct server_options *server,
                               struct tls_context **ret_tls,
                               struct pyr_error *reterr)
{
    const struct config_node *config = &server->config->node;
    if (!config->tls_cert_file[0]) {
        *ret_tls = nullptr;
        return PYR_OK;
    }
    const struct tls_options options = {
        .files = {config->tls_ca_file, config->tls_cert_file, config->tls_key_file},
        .cluster_name = config->cluster_name,
        .node = config->cluster_nodes.count > 1 ? (int32_t)config->node_id : 0};

    enum pyr_err err = tls_context_open(&options, ret_tls, reterr);
    if (err == PYR_ERR_BUSY && server->pause) {
        LOG(server->logger, LOGGER_WARNING, "waiting_for_clock",
            LOGGER_STRING("reason", reterr->message),
            LOGGER_STRING("action", "the node starts as soon as its certificate is valid"));
        while (err == PYR_ERR_BUSY && server->pause(server->ctx)) {
            err = tls_context_open(&options, ret_tls, reterr);
        }
    }
    TRY_WRAP(err, reterr, "tls");
    return PYR_OK;
}

void certificates_watch(struct certificates *certificates, struct tls_context *tls)
{
    if (tls) {
        ASSERT(certificates->count < COUNT_OF(certificates->all));
        certificates->all[certificates->count++].tls = tls;
    }
}

void certificates_reload(struct certificates *certificates, struct logger *logger, bool is_forced)
{
    for (size_t index = 0; index < certificates->count; index++) {
        struct watched_certificate *watched = &certificates->all[index];
        const struct tls_status status = tls_context_status(watched->tls);
        uint64_t version = tls_files_version(status.files);
        struct pyr_error error;

        if (!is_forced && !watched->is_refused && version == status.files_version) {
            continue;
        }
        watched->is_refused = tls_context_reload(watched->tls, &error) != PYR_OK;
        if (!watched->is_refused) {
            LOG(logger, LOGGER_INFO, "tls_reloaded",
                LOGGER_STRING("certificate", status.files->cert));
        } else if (is_forced || version != watched->refused_version) {
            watched->refused_version = version;
            LOG(logger, LOGGER_ERROR, "tls_reload_failed", LOGGER_STRING("reason", error.message),
                LOGGER_STRING("action", "correct the files; the previous ones stay in use"));
        }
    }
}

/* Return the first to expire of the certificates that are due for renewal at @time_s. If none is
 * due, the result has no files and never expires. */
static struct tls_status first_due(const struct certificates *certificates, int64_t time_s)
{
    struct tls_status first = {.expiry_s = INT64_MAX};

    for (size_t index = 0; index < certificates->count; index++) {
        const struct tls_status status = tls_context_status(certificates->all[index].tls);
        if (status.renewal_s <= time_s && status.expiry_s < first.expiry_s) {
            first = status;
        }
    }
    return first;
}

int64_t certificates_expiry_s(const struct certificates *certificates)
{
    return first_due(certificates, INT64_MAX).expiry_s;
}

static void report_due(struct certificates *certificates,
                       struct broker_shard *broker,
                       const struct tls_status *due,
                       bool has_expired,
                       uint64_t now_ns)
{
    char text[PYR_ERROR_MESSAGE_MAX];
    char date[32] = "";
    struct tm parts;

    if (gmtime_r(&(time_t){due->expiry_s}, &parts)) {
        (void)strftime(date, sizeof date, "%Y-%m-%d %H:%M UTC", &parts);
    }
    (void)snprintf(text, sizeof text, "The %s '%s' %s on %s.",
                   due->is_issuer_first ? "issuer of the certificate" : "certificate",
                   due->files->cert, has_expired ? "expired" : "expires", date);
    health_warn(broker, "certificate_expiring", text, now_ns);
    health_on_job(broker, nullptr, TLS_ACTIVITY, has_expired ? text : nullptr);
    if (now_ns >= certificates->log_ns) {
        certificates->log_ns = now_ns + EXPIRY_LOG_INTERVAL_NS;
        broker_log_warning(broker, "certificate_expiring",
                           "%s From then on, no client or node can connect; " RENEWAL_ADVICE, text);
    }
}

static void report_refused(const struct certificates *certificates,
                           struct broker_shard *broker,
                           uint64_t now_ns)
{
    for (size_t index = 0; index < certificates->count; index++) {
        const struct watched_certificate *watched = &certificates->all[index];
        if (watched->is_refused) {
            char text[PYR_ERROR_MESSAGE_MAX];
            (void)snprintf(text, sizeof text,
                           "It still uses the previous '%s', but a restart would fail.",
                           tls_context_status(watched->tls).files->cert);
            health_warn(broker, "certificate_unusable", text, now_ns);
            return;
        }
    }
    health_record_success(broker, &health_no_log, "certificate_unusable");
}

void certificates_report(struct certificates *certificates,
                         struct broker_shard *broker,
                         struct io *io,
                         uint64_t now_ns)
{
    if (now_ns < certificates->report_ns) {
        return;
    }
    certificates->report_ns = now_ns + NS_PER_S;

    int64_t wall_s = io_now_wall_ms(io) / MS_PER_S;
    const struct tls_status due = first_due(certificates, wall_s);
    if (due.files) {
        report_due(certificates, broker, &due, due.expiry_s < wall_s, now_ns);
    } else {
        health_record_success(broker, &health_no_log, "certificate_expiring");
        health_record_success(broker, &health_no_log, TLS_ACTIVITY);
    }
    report_refused(certificates, broker, now_ns);
}
