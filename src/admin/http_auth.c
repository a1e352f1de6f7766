/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/http_auth.h"

#include "security/scram.h"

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

enum pyr_err http_auth_call(struct http_call *call, struct pyr_error *reterr)
{
    TRY(http_call(call, reterr));
    if ((call->status != 401 && call->status != 403)) {
        return PYR_OK;
    }
    bool has_login = call->authorization && call->authorization[0];
    const char *reason =
        call->status == 401
            ? (has_login ? "wrong user name, password or token"
                         : "HTTP needs a password or a token; a certificate alone does not log in")
        : call->tls && has_login ? "the user needs an ACL that allows 'describe' on the cluster"
                                 : "the node does not know this host name "
                                   "(network.http_allowed_hosts), or has auth.enabled without TLS";
    return err_set(reterr, call->status == 401 ? PYR_ERR_UNAUTHENTICATED : PYR_ERR_DENIED,
                   "%s refused the request: %s", call->url, reason);
}
