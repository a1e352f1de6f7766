/* SPDX-License-Identifier: Apache-2.0 */
#include "client/http_auth.h"

#include <stdlib.h>

#include "security/scram.h"

enum { PAGE_BYTES_MAX = 64 << 20 };

void http_auth_format(struct client_login login, char ret_value[HTTP_AUTHORIZATION_BYTES])
{
    char data[HTTP_AUTHORIZATION_BYTES];
    struct strbuf pair = strbuf_of(data, sizeof data);
    struct strbuf value = strbuf_of(ret_value, HTTP_AUTHORIZATION_BYTES);
    if (login.caller) {
        strbuf_format(&value, "Forwarded %s ", login.caller);
    }
    if (login.token) {
        strbuf_format(&value, "Bearer %s", login.token);
    } else if (login.user && login.password) {
        strbuf_format(&pair, "%s:%s", login.user, login.password);
        strbuf_put(&value, "Basic ");
        scram_put_base64(&value, (const uint8_t *)data, pair.count);
        secret_erase(data, sizeof data);
    }
}

struct http_port http_port_of(struct client *client, const char *address)
{
    struct http_port port = {.tls = client_tls(client)};
    (void)snprintf(port.address, sizeof port.address, "%s", address);
    http_auth_format(client_login_of(client), port.authorization);
    return port;
}

static enum pyr_err explain_status(const struct http_call *call,
                                   const char *body,
                                   struct pyr_error *reterr)
{
    bool has_login = call->authorization[0] != '\0';
    if (call->status == 401) {
        return err_set(
            reterr, PYR_ERR_UNAUTHENTICATED, "%s refused the request: %s", call->url,
            has_login ? "wrong user name, password or token"
                      : "HTTP needs a password or a token; a certificate alone does not log in");
    }
    if (call->status == 403) {
        return err_set(reterr, PYR_ERR_DENIED, "%s refused the request: %s", call->url,
                       call->tls && has_login
                           ? "the user needs an ACL that allows 'describe' on the cluster"
                           : "the node does not know this host name "
                             "(network.http_allowed_hosts), or has auth.enabled without TLS");
    }
    return err_set(reterr, PYR_ERR_IO, "%s responded with HTTP status %u: %.*s", call->url,
                   call->status, (int)strcspn(body, "\n"), body);
}

enum pyr_err http_port_get(const struct http_port *port,
                           const char *path,
                           uint32_t timeout_ms,
                           struct http_page *ret_page,
                           struct pyr_error *reterr)
{
    char url[2 * ADDRESS_BYTES_MAX];
    struct http_page page = {0};
    (void)snprintf(url, sizeof url, "%s://%s%s", http_scheme(port->tls), port->address, path);
    struct http_call call = {.tls = port->tls,
                             .authorization = port->authorization,
                             .url = url,
                             .timeout_ms = timeout_ms,
                             .out = open_memstream(&page.text, &page.bytes),
                             .out_bytes_max = PAGE_BYTES_MAX};
    if (!call.out) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory requesting %s", url);
    }
    enum pyr_err err = http_call(&call, reterr);
    if (fclose(call.out) != 0 || !page.text) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory receiving %s", url);
    } else if (err == PYR_OK && call.status != 200) {
        err = explain_status(&call, page.text, reterr);
    }
    if (err != PYR_OK) {
        free(page.text);
        return err;
    }
    *ret_page = page;
    return PYR_OK;
}
