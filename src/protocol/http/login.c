/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/login.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/endian.h"
#include "base/json.h"
#include "base/time_units.h"
#include "client/admin/access.h"
#include "client/api.h"
#include "io/budget.h"
#include "io/system.h"
#include "protocol/http/authorization.h"
#include "protocol/protocol_limits.h"
#include "security/credential.h"

enum {
    READY_MAX = 32, /* Cached clients. More are kept only while they are in use. */
    CLIENTS_MAX = 64,
    CLIENT_BYTES = 256 * KIB, /* An estimate for an idle client and its threads. */
    PENDING_MAX = 12,         /* Logins that are being verified. */
    HOST_PENDING_MAX = 4,     /* The same for one address. */
    LOGINS_MAX = CLIENTS_MAX + HTTP_CONNECTIONS_MAX,
    SESSIONS_MAX = 256,
    OWN_SESSIONS_MAX = 16, /* Sessions with the same credentials. */
    SESSION_S = 12 * 3600,
    HOSTS = 1 << 16,   /* Pairs of address and user are hashed into this many slots. */
    FAILURES_MAX = 5,  /* Such a pair may fail this often in a row, and then once per second. */
    RANDOM_BYTES = 49, /* The size of what secret_generate appends, with a NUL. */
};

#define IDLE_NS     (300 * NS_PER_S)
#define SWEEP_NS    (10 * NS_PER_S)
#define WAIT_NS_MAX (HTTP_QUEUE_WAIT_MS * NS_PER_MS)
#define POLL_NS     (100 * NS_PER_MS)

/* A salted hash. The time that a comparison takes tells nothing about the hashed secret. */
struct digest {
    uint8_t value[32];
};

enum login_state { LOGIN_FREE, LOGIN_QUEUED, LOGIN_PENDING, LOGIN_READY, LOGIN_DROPPED };

struct http_login {
    enum login_state state;
    struct digest key; /* The digest of the secret. */
    uint32_t references;
    bool is_audited;
    uint64_t used_ns;
    char caller[HTTP_ADDRESS_BYTES]; /* With port 0: a host's connections share the login. */
    struct pyr_client *client;
    struct pyr_error error; /* Why a pending login was dropped. */
    char user[WIRE_USER_BYTES_MAX + 1];
};

/* A session keeps the secret, because its client may be evicted and must log in to every node. */
struct cookie_session {
    uint64_t expiry_ns; /* 0 if the slot is free. */
    struct digest cookie;
    struct digest key;
    struct http_secret secret;
};

struct http_logins {
    struct http_logins_options options;
    char salt[RANDOM_BYTES];
    char cookie_name[32]; /* With the '='. Nodes on one host share their cookies. */
    pthread_t sweeper;    /* Closes the clients, which blocks. */

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t changed;
    bool is_stopping;
    struct http_login logins[LOGINS_MAX];
    struct cookie_session sessions[SESSIONS_MAX];
    uint64_t paid_ns[HOSTS]; /* Each login that has not succeeded advances this by a second. */
};

/* -- Credentials -- */

static bool digest_of(const struct http_logins *logins,
                      const void *data,
                      size_t bytes,
                      struct digest *ret_digest)
{
    uint8_t salted[RANDOM_BYTES + sizeof(struct http_secret)];
    struct credential hash;
    memcpy(salted, logins->salt, RANDOM_BYTES);
    memcpy(salted + RANDOM_BYTES, data, bytes);
    bool is_hashed = credential_from_token((struct bytes){salted, RANDOM_BYTES + bytes}, &hash);
    memcpy(ret_digest->value, hash.stored_key, sizeof ret_digest->value);
    secret_erase(salted, sizeof salted);
    return is_hashed;
}

static bool digest_equal(const struct digest *left, const struct digest *right)
{
    return memcmp(left, right, sizeof *left) == 0;
}

/* Return the index in paid_ns for @user at @address. An IPv6 network counts as one host. */
static size_t slot_of(const struct http_logins *logins, const char *address, const char *user)
{
    char host[HTTP_ADDRESS_BYTES] = "";
    struct in6_addr six;
    struct digest digest;
    bool is_six = address[0] == '[';
    memcpy(host, address + is_six, strcspn(address + is_six, is_six ? "]" : ":"));
    is_six = is_six && !strchr(host, '.') && inet_pton(AF_INET6, host, &six) == 1;
    (void)digest_of(logins, is_six ? (void *)&six : host, is_six ? 8 : strlen(host), &digest);
    struct digest name;
    (void)digest_of(logins, user, strlen(user), &name);
    return (size_t)(get_le16(digest.value) ^ get_le16(name.value));
}

/* Return the session whose cookie @request has, or NULL. The caller must hold the lock. */
static struct cookie_session *session_find(struct http_logins *logins,
                                           const struct http_request *request)
{
    const char *cookie = request->cookies ? strstr(request->cookies, logins->cookie_name) : nullptr;
    const char *value = cookie ? cookie + strlen(logins->cookie_name) : "";
    struct digest digest;
    if (!cookie || !digest_of(logins, value, strnlen(value, RANDOM_BYTES - 1), &digest)) {
        return nullptr;
    }
    uint64_t now_ns = kernel_now_mono_ns(nullptr);
    for (size_t index = 0; index < SESSIONS_MAX; index++) {
        struct cookie_session *session = &logins->sessions[index];
        if (session->expiry_ns > now_ns && digest_equal(&session->cookie, &digest)) {
            return session;
        }
    }
    return nullptr;
}

/* -- The cache. The caller holds the lock. -- */

/* Add @bytes, which may be negative, to what the user of @login holds, if it has logged in. */
static void charge_login(const struct http_logins *logins,
                         const struct http_login *login,
                         int64_t bytes)
{
    if (login->user[0]) {
        budget_charge(logins->options.api->io, account_of_user(bytes_of_text(login->user)),
                      MEMORY_SESSIONS, bytes);
    }
}

static uint32_t count_of(const struct http_logins *logins, enum login_state state)
{
    uint32_t count = 0;
    for (size_t index = 0; index < LOGINS_MAX; index++) {
        if (logins->logins[index].state == state) {
            count++;
        }
    }
    return count;
}

/* Return a login in @state. It must have @key and @caller, unless those are NULL. */
static struct http_login *login_find(struct http_logins *logins,
                                     enum login_state state,
                                     const struct digest *key,
                                     const char *caller)
{
    for (size_t index = 0; index < LOGINS_MAX; index++) {
        struct http_login *login = &logins->logins[index];
        if (login->state == state && (!key || digest_equal(&login->key, key)) &&
            (!caller || strcmp(login->caller, caller) == 0)) {
            return login;
        }
    }
    return nullptr;
}

/* Drop @login because of @err. If the cluster has rejected its secret, also end its sessions. */
static void login_drop(struct http_logins *logins, struct http_login *login, enum pyr_err err)
{
    login->state = LOGIN_DROPPED;
    for (size_t index = 0; index < SESSIONS_MAX && err == PYR_ERR_UNAUTHENTICATED; index++) {
        if (digest_equal(&logins->sessions[index].key, &login->key)) {
            secret_erase(&logins->sessions[index], sizeof logins->sessions[index]);
        }
    }
}

/* Return whether the credentials @key have all the clients that they may. Each address needs its
 * own client, and one application must leave memory for its requests, and slots for others. */
static bool has_all_clients(const struct http_logins *logins, const struct digest *key)
{
    uint64_t bytes_max = budget_fraction(logins->options.api->io, FRACTION_HTTP_LOGINS);
    uint32_t count = 0;
    for (size_t index = 0; index < LOGINS_MAX; index++) {
        const struct http_login *login = &logins->logins[index];
        if (login->client && digest_equal(&login->key, key)) {
            count++;
        }
    }
    return count >= MIN(bytes_max / CLIENT_BYTES, CLIENTS_MAX * 3 / 4);
}

/* Return a login whose client should be closed, or NULL. */
static struct http_login *find_victim(struct http_logins *logins, uint64_t now_ns)
{
    struct http_login *oldest = nullptr;
    bool has_queued = count_of(logins, LOGIN_QUEUED) > 0;
    for (size_t index = 0; index < LOGINS_MAX; index++) {
        struct http_login *login = &logins->logins[index];
        if (login->state == LOGIN_FREE || login->references > 0) {
            continue;
        }
        if (login->state != LOGIN_READY || login->used_ns + IDLE_NS < now_ns) {
            return login;
        }
        if (has_queued && login_find(logins, LOGIN_QUEUED, &login->key, nullptr) &&
            has_all_clients(logins, &login->key)) {
            return login;
        }
        oldest = oldest && oldest->used_ns < login->used_ns ? oldest : login;
    }
    return count_of(logins, LOGIN_READY) > READY_MAX ? oldest : nullptr;
}

static void erase_expired_sessions(struct http_logins *logins, uint64_t now_ns)
{
    for (size_t index = 0; index < SESSIONS_MAX; index++) {
        struct cookie_session *session = &logins->sessions[index];
        if (session->expiry_ns > 0 && session->expiry_ns <= now_ns) {
            secret_erase(session, sizeof *session);
        }
    }
}

static void *sweeper_run(void *ctx)
{
    struct http_logins *logins = ctx;
    (void)pthread_mutex_lock(&logins->lock);
    while (!logins->is_stopping) {
        uint64_t now_ns = kernel_now_mono_ns(nullptr);
        erase_expired_sessions(logins, now_ns);
        struct http_login *victim = find_victim(logins, now_ns);
        if (!victim) {
            (void)client_cond_wait(&logins->changed, &logins->lock, now_ns + SWEEP_NS);
            continue;
        }
        struct pyr_client *client = victim->client;
        charge_login(logins, victim, -CLIENT_BYTES);
        *victim = (struct http_login){.state = LOGIN_FREE};
        (void)pthread_mutex_unlock(&logins->lock);
        api_client_close(client);
        (void)pthread_mutex_lock(&logins->lock);
    }
    (void)pthread_mutex_unlock(&logins->lock);
    return nullptr;
}

/* -- Logging in -- */

/* Ask the cluster who the client of @request is, and what it may do. @ret_user may be NULL. */
static enum pyr_err ask_cluster(struct http_request *request,
                                char *ret_user,
                                struct pyr_error *reterr)
{
    struct client *client = request->login->client->client;
    struct client_call call;
    enum pyr_err err =
        client_access_list(client, (struct wire_access_list){.only_caller = true}, &call, reterr);
    const struct wire_access_response *response = &call.response.as.access_response;
    request->cluster_operations = err ? 0 : response->cluster_operations;
    if (err == PYR_OK && ret_user) {
        (void)snprintf(ret_user, WIRE_USER_BYTES_MAX + 1, "%.*s", (int)response->user.count,
                       (const char *)response->user.data);
    }
    client_call_release(client, &call);
    return err;
}

/* Give the pending login of @request a client, and log it in. The lock is released meanwhile. */
static enum pyr_err login_try(struct http_logins *logins,
                              struct http_request *request,
                              const struct client_login *credentials)
{
    struct http_login *login = request->login;
    char user[sizeof login->user] = "";
    struct pyr_client *rejected = login->client;
    login->client = nullptr;
    enum pyr_err err;
    if (logins->is_stopping) {
        err = err_set(&login->error, PYR_ERR_CLOSED, "the node is stopping");
    } else {
        err = http_api_open_client(logins->options.api, credentials, &login->client, &login->error);
    }
    (void)pthread_mutex_unlock(&logins->lock);
    api_client_close(rejected);
    if (err == PYR_OK) {
        err = ask_cluster(request, user, &login->error);
    }
    if (err == PYR_OK) {
        client_set_account(login->client->client, account_of_user(bytes_of_text(user)));
    }
    (void)pthread_mutex_lock(&logins->lock);
    memcpy(login->user, user, sizeof user);
    charge_login(logins, login, CLIENT_BYTES);
    return err;
}

/* Make the pending login of @request ready, or drop it. The lock is released meanwhile. */
static void login_verify(struct http_logins *logins,
                         struct http_request *request,
                         const struct http_secret *secret)
{
    struct client_login credentials = {.token = secret->text};
    if (!secret->is_token) {
        credentials =
            (struct client_login){.user = secret->text, .password = strchr(secret->text, '\0') + 1};
    }
    credentials.caller = request->login->caller;
    enum pyr_err err = login_try(logins, request, &credentials);
    if (err == PYR_ERR_UNAUTHENTICATED && !secret->is_token) {
        /* Kafka's tools can store a password for only one of the two mechanisms. */
        credentials.mechanism = credential_names[CREDENTIAL_SHA_512];
        err = login_try(logins, request, &credentials);
    }
    request->login->state = LOGIN_READY;
    if (err != PYR_OK) {
        login_drop(logins, request->login, err);
    }
    (void)pthread_cond_broadcast(&logins->changed);
}

static bool may_verify(const struct http_logins *logins, const struct http_login *login)
{
    uint32_t client_count = 0;
    uint32_t host_count = 0;
    for (size_t index = 0; index < LOGINS_MAX; index++) {
        const struct http_login *other = &logins->logins[index];
        if (other->client != nullptr) {
            client_count++;
        }
        if (other->state == LOGIN_PENDING && strcmp(other->caller, login->caller) == 0) {
            host_count++;
        }
    }
    return client_count < CLIENTS_MAX && host_count < HOST_PENDING_MAX &&
           count_of(logins, LOGIN_PENDING) < PENDING_MAX && !has_all_clients(logins, &login->key);
}

/* Wait until this thread or another has verified the login of @request. The lock is released
 * meanwhile. */
static enum pyr_err login_await(struct http_logins *logins,
                                struct http_request *request,
                                const struct http_secret *secret,
                                struct pyr_error *reterr)
{
    struct http_login *login = request->login;
    uint64_t deadline_ns = kernel_now_mono_ns(nullptr) + WAIT_NS_MAX;
    while (login->state == LOGIN_QUEUED || login->state == LOGIN_PENDING) {
        uint64_t now_ns = kernel_now_mono_ns(nullptr);
        if (login->state == LOGIN_QUEUED && may_verify(logins, login)) {
            login->state = LOGIN_PENDING;
            login_verify(logins, request, secret);
        } else if (now_ns < deadline_ns && http_sleep(request, 0)) {
            (void)client_cond_wait(&logins->changed, &logins->lock, now_ns + POLL_NS);
        } else {
            return err_set(reterr, PYR_ERR_BUSY, "timed out waiting for other logins; retry");
        }
    }
    if (!login->user[0]) {
        *reterr = login->error;
        return reterr->code != PYR_OK ? reterr->code : PYR_ERR_UNAUTHENTICATED;
    }
    return PYR_OK;
}

/* Set the login of @request to that of @secret, and wait until it is no longer pending. @paid_ns
 * is that of the address and user, or NULL for a token or a session, which cannot be guessed.
 * The caller must hold the lock. */
static enum pyr_err login_acquire(struct http_logins *logins,
                                  struct http_request *request,
                                  const struct http_secret *secret,
                                  uint64_t *paid_ns,
                                  struct pyr_error *reterr)
{
    uint64_t now_ns = kernel_now_mono_ns(nullptr);
    struct digest key;
    char caller[HTTP_ADDRESS_BYTES];
    const char *port = strrchr(request->address, ':');
    (void)snprintf(caller, sizeof caller, "%.*s:0", port ? (int)(port - request->address) : 0,
                   request->address);
    if (!digest_of(logins, secret, sizeof *secret, &key)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory hashing the credentials");
    }
    struct http_login *login = login_find(logins, LOGIN_READY, &key, caller);
    /* Even a cached password is refused, or the cache would confirm guesses at any rate. */
    if (paid_ns && *paid_ns > now_ns + (FAILURES_MAX - 1) * NS_PER_S) {
        request->status = 429;
        return err_set(
            reterr, PYR_ERR_BUSY,
            "too many wrong passwords for this user from this address; retry in a second");
    }
    login = login ? login : login_find(logins, LOGIN_PENDING, &key, caller);
    login = login ? login : login_find(logins, LOGIN_QUEUED, &key, caller);
    bool is_new = !login;
    if (is_new && paid_ns) {
        *paid_ns = MAX(*paid_ns, now_ns) + NS_PER_S;
    }
    login = login ? login : login_find(logins, LOGIN_FREE, nullptr, nullptr);
    if (!login) {
        return err_set(reterr, PYR_ERR_BUSY, "too many concurrent logins; retry");
    }
    request->login = login;
    login->references++;
    if (is_new) {
        *login = (struct http_login){.state = LOGIN_QUEUED, .key = key, .references = 1};
        memcpy(login->caller, caller, sizeof caller);
        (void)pthread_cond_broadcast(&logins->changed); /* The sweeper may have to make space. */
    }
    enum pyr_err err = login_await(logins, request, secret, reterr);
    if (err != PYR_OK) {
        /* Free the slot now, because the client can make the rest of its request take long. */
        login->references--;
        request->login = nullptr;
        (void)pthread_cond_broadcast(&logins->changed);
        return err;
    }
    if (is_new && paid_ns) {
        *paid_ns -= NS_PER_S;
    }
    return PYR_OK;
}

static void audit(const struct http_logins *logins,
                  const struct http_request *request,
                  enum audit_event event,
                  const char *text)
{
    char line[2 * PYR_ERROR_MESSAGE_MAX];
    (void)snprintf(line, sizeof line, "HTTP %.16s %.200s: %s", request->method, request->path,
                   text);
    logins->options.audit(logins->options.ctx, event, request->login ? request->login->user : "",
                          request->address, line);
}

enum pyr_err http_login_begin(struct http_logins *logins,
                              struct http_request *request,
                              struct pyr_error *reterr)
{
    struct http_secret secret = {.is_token = false};
    uint64_t *paid_ns = nullptr;
    enum pyr_err err = PYR_OK;
    if (!logins->options.api->tls) {
        return err_set(reterr, PYR_ERR_DENIED,
                       "this node requires a login (auth.enabled), which HTTP accepts only over "
                       "TLS; set tls.cert_file");
    }
    (void)pthread_mutex_lock(&logins->lock);
    const struct cookie_session *session =
        request->authorization ? nullptr : session_find(logins, request);
    if (session) {
        secret = session->secret;
    } else if (!request->authorization || !http_secret_parse(request->authorization, &secret)) {
        err = err_set(reterr, PYR_ERR_UNAUTHENTICATED,
                      "not logged in: send a user and password (Basic) or a token (Bearer) in the "
                      "Authorization header");
        goto done;
    }
    if (!session && !secret.is_token) {
        paid_ns = &logins->paid_ns[slot_of(logins, request->address, secret.text)];
    }
    err = login_acquire(logins, request, &secret, paid_ns, reterr);
    if (err == PYR_OK) {
        ASSERT(request->login);
        request->client = request->login->client;
        request->user = request->login->user;
        if (!request->login->is_audited) {
            audit(logins, request, AUDIT_LOGIN,
                  session           ? "session cookie"
                  : secret.is_token ? "token"
                                    : "password");
        }
        request->login->is_audited = true;
    }
done:
    (void)pthread_mutex_unlock(&logins->lock);
    secret_erase(&secret, sizeof secret);
    return err;
}

enum pyr_err http_login_check(struct http_logins *logins,
                              struct http_request *request,
                              enum acl_operation needed,
                              struct pyr_error *reterr)
{
    enum pyr_err err = ask_cluster(request, nullptr, reterr);
    if (err == PYR_ERR_UNAUTHENTICATED) {
        (void)pthread_mutex_lock(&logins->lock);
        login_drop(logins, request->login, err);
        (void)pthread_mutex_unlock(&logins->lock);
        return err_set(reterr, err, "the password or token was changed or deleted; log in again");
    }
    if (err == PYR_OK && needed != 0 && !(request->cluster_operations >> needed & 1)) {
        return err_set(reterr, PYR_ERR_DENIED,
                       "permission denied: user '%s' needs an ACL that allows '%s' on the cluster",
                       request->login->user, acl_operation_names[needed]);
    }
    return err;
}

void http_login_audit(const struct http_logins *logins,
                      const struct http_request *request,
                      const struct pyr_error *error)
{
    bool is_login = request->status != 403 && request->authorization;
    if (request->status == 401 || request->status == 403 ||
        (request->status == 429 && !request->login)) {
        audit(logins, request, is_login ? AUDIT_LOGIN_FAILED : AUDIT_ACCESS_DENIED, error->message);
    }
}

void http_login_end(struct http_logins *logins, struct http_request *request)
{
    if (request->login) {
        (void)pthread_mutex_lock(&logins->lock);
        request->login->references--;
        request->login->used_ns = kernel_now_mono_ns(nullptr);
        if (find_victim(logins, request->login->used_ns)) {
            (void)pthread_cond_broadcast(&logins->changed);
        }
        (void)pthread_mutex_unlock(&logins->lock);
    }
}

/* -- Sessions -- */

static enum pyr_err get_session(struct http_request *request, struct pyr_error *)
{
    if (!request->login) {
        json_print_one(request->out, "user", nullptr);
        return PYR_OK;
    }
    struct json json = json_start(request->out);
    json_put_text(&json, "user", request->login->user);
    json_begin_array(&json, "cluster_operations");
    for (uint32_t operation = ACL_READ; operation < ACL_OPERATION_END; operation++) {
        if (request->cluster_operations >> operation & 1) {
            json_put_text(&json, nullptr, acl_operation_names[operation]);
        }
    }
    json_finish(&json);
    return PYR_OK;
}

static void set_cookie(struct http_request *request, const char *value, int seconds)
{
    const struct http_logins *logins = request->ctx;
    (void)snprintf(request->set_cookie, sizeof request->set_cookie,
                   "%s%s; Path=/; Max-Age=%d; Secure; HttpOnly; SameSite=Strict",
                   logins->cookie_name, value, seconds);
}

/* Return the slot for a new session with @key. A user cannot evict everyone else's sessions. */
static struct cookie_session *session_slot(struct http_logins *logins, const struct digest *key)
{
    struct cookie_session *oldest = logins->sessions;
    struct cookie_session *own = nullptr;
    uint32_t own_count = 0;
    for (size_t index = 0; index < SESSIONS_MAX; index++) {
        struct cookie_session *session = &logins->sessions[index];
        oldest = session->expiry_ns < oldest->expiry_ns ? session : oldest;
        if (digest_equal(&session->key, key)) {
            own = own && own->expiry_ns < session->expiry_ns ? own : session;
            own_count++;
        }
    }
    return own_count >= OWN_SESSIONS_MAX ? own : oldest;
}

static enum pyr_err create_session(struct http_request *request, struct pyr_error *reterr)
{
    struct http_logins *logins = request->ctx;
    char cookie[RANDOM_BYTES];
    struct strbuf text = strbuf_of(cookie, sizeof cookie);
    struct digest digest;
    if (!logins || !request->authorization) { /* A cookie must not be able to renew itself. */
        return err_set(reterr, PYR_ERR_INVALID,
                       "a session needs a node with auth.enabled, and an Authorization header");
    }
    if (!secret_generate("", &text) || !digest_of(logins, cookie, text.count, &digest)) {
        return err_set(reterr, PYR_ERR_FAILED, "cannot generate a session cookie");
    }
    (void)pthread_mutex_lock(&logins->lock);
    struct cookie_session *session = session_slot(logins, &request->login->key);
    *session =
        (struct cookie_session){.expiry_ns = kernel_now_mono_ns(nullptr) + SESSION_S * NS_PER_S,
                                .cookie = digest,
                                .key = request->login->key};
    (void)http_secret_parse(request->authorization, &session->secret);
    (void)pthread_mutex_unlock(&logins->lock);
    set_cookie(request, cookie, SESSION_S);
    audit(logins, request, AUDIT_LOGIN, "new session");
    return get_session(request, reterr);
}

static enum pyr_err delete_session(struct http_request *request, struct pyr_error *)
{
    struct http_logins *logins = request->ctx;
    if (logins) {
        (void)pthread_mutex_lock(&logins->lock);
        struct cookie_session *session = session_find(logins, request);
        if (session) {
            secret_erase(session, sizeof *session);
        }
        (void)pthread_mutex_unlock(&logins->lock);
        set_cookie(request, "", 0);
    }
    json_print_one(request->out, "user", nullptr);
    return PYR_OK;
}

const struct http_route http_session_routes[] = {
    {"GET", "/api/v1/session", HTTP_JSON, get_session, HTTP_ROUTE_NORMAL},
    {"POST", "/api/v1/session", HTTP_JSON, create_session, HTTP_ROUTE_NORMAL},
    {"DELETE", "/api/v1/session", HTTP_JSON, delete_session, HTTP_ROUTE_NORMAL},
    {.pattern = nullptr},
};

/* -- Opening and closing -- */

enum pyr_err http_logins_open(const struct http_logins_options *options,
                              struct http_logins **ret_logins,
                              struct pyr_error *reterr)
{
    struct http_logins *logins = calloc(1, sizeof *logins);
    if (!logins || !secret_generate("", &(struct strbuf){logins->salt, 0, RANDOM_BYTES, false})) {
        free(logins);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the HTTP logins");
    }
    logins->options = *options;
    (void)snprintf(logins->cookie_name, sizeof logins->cookie_name, "__Host-pyralog-%" PRId32 "=",
                   options->api->node.value);
    (void)pthread_mutex_init(&logins->lock, nullptr);
    client_cond_init(&logins->changed);
    int error = kernel_thread_start(&logins->sweeper, "pyr-logins", sweeper_run, logins);
    if (error != 0) {
        free(logins);
        return err_set_errno(reterr, error, "cannot start the thread that expires HTTP logins");
    }
    *ret_logins = logins;
    return PYR_OK;
}

void http_logins_stop(struct http_logins *logins)
{
    if (!logins) {
        return;
    }
    (void)pthread_mutex_lock(&logins->lock);
    logins->is_stopping = true;
    for (size_t index = 0; index < LOGINS_MAX; index++) {
        if (logins->logins[index].client) {
            client_abort(logins->logins[index].client->client);
        }
    }
    (void)pthread_cond_broadcast(&logins->changed);
    (void)pthread_mutex_unlock(&logins->lock);
}

void http_logins_close(struct http_logins *logins)
{
    if (!logins) {
        return;
    }
    http_logins_stop(logins);
    (void)pthread_join(logins->sweeper, nullptr);
    for (size_t index = 0; index < LOGINS_MAX; index++) {
        charge_login(logins, &logins->logins[index], -CLIENT_BYTES);
        api_client_close(logins->logins[index].client);
    }
    (void)pthread_cond_destroy(&logins->changed);
    (void)pthread_mutex_destroy(&logins->lock);
    secret_erase(logins, sizeof *logins);
    free(logins);
}
