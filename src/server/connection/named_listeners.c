/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/named_listeners.h"

#include "security/tls_context.h"

#define CONTEXT "network.kafka_listeners: listener '%s'"

static enum pyr_err open_one(struct named_listener *listener,
                             const struct config_node *node,
                             const struct config_listener *config,
                             struct pyr_error *reterr)
{
    const struct listener_security *own = &listener->security;
    *listener =
        (struct named_listener){.port.held = -1,
                                .security = config_listener_security(node, config),
                                .rules = {config->name, own->mechanisms,
                                          .needs_sasl = config->mechanisms[0] ||
                                                        strstr(config->security_protocol, "SASL")}};
    if (own->has_tls) {
        /* A context needs a CA file, but a listener that has none never asks for a certificate. */
        const struct tls_options options = {
            .files = {own->ca_file[0] ? own->ca_file : own->cert_file, own->cert_file,
                      own->key_file}};
        TRY(tls_context_open(&options, &listener->tls, reterr));
    }
    return port_hold(config->address, &listener->port, reterr);
}

enum pyr_err named_listeners_open(struct named_listeners *listeners,
                                  const struct config_node *config,
                                  struct pyr_error *reterr)
{
    struct strbuf text = strbuf_of(listeners->advertised, sizeof listeners->advertised);
    for (size_t index = 0; index < config->kafka_listeners.count; index++) {
        const struct config_listener *own = &config->kafka_listeners.listeners[index];
        struct named_listener *listener = &listeners->all[listeners->count++];
        TRY_WRAP(open_one(listener, config, own, reterr), reterr, CONTEXT, own->name);
        strbuf_format(&text, "%s%s://%s", index > 0 ? "," : "", own->name,
                      own->advertised_address[0] ? own->advertised_address
                                                 : listener->port.address);
    }
    return PYR_OK;
}

enum pyr_err named_listeners_start(struct named_listeners *listeners,
                                   struct socket_server *clients,
                                   struct logger *logger,
                                   struct pyr_error *reterr)
{
    for (size_t index = 0; index < listeners->count; index++) {
        struct named_listener *listener = &listeners->all[index];
        const struct listener_security *own = &listener->security;
        const char *name = listener->rules.name;
        const struct listen_options options = {&protocol_kafka, listener->tls, own->requires_cert,
                                               own->accepts_cert, &listener->rules};
        TRY_WRAP(socket_server_listen(clients, &options, listener->port.address, reterr), reterr,
                 CONTEXT, name);
        port_release(&listener->port);
        LOG(logger, LOGGER_INFO, "listener_started", LOGGER_STRING("name", name),
            LOGGER_STRING("address", listener->port.address), LOGGER_FLAG("tls", own->has_tls),
            LOGGER_FLAG("sasl", own->has_sasl));
        if (own->is_exposed) {
            LOG(logger, LOGGER_WARNING, "insecure_listener", LOGGER_STRING("name", name),
                LOGGER_STRING("text", "network.allow_insecure: other machines can use this "
                                      "listener without logging in over TLS"));
        }
    }
    return PYR_OK;
}

void named_listeners_close(struct named_listeners *listeners)
{
    for (size_t index = 0; index < listeners->count; index++) {
        port_release(&listeners->all[index].port);
        tls_context_release(listeners->all[index].tls);
    }
}
