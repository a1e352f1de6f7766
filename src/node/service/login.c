/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/login.h"

#include <stdio.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "io/process.h"
#include "node/internal.h"
#include "node/shard/health.h"
#include "security/scram.h"

#define FAILURE_DELAY_NS (500 * NS_PER_MS)
#define KEY_POLL_NS      (100 * NS_PER_MS)
#define KEY_WAIT_NS      (8 * NS_PER_S)

enum { FAILURES_MAX = 16, PLAIN_WAITING_MAX = 1024, KEY_WAITING_MAX = 8 };

/* The SASL mechanisms. Those listed before SCRAM_256 send the secret itself, so they need TLS. */
enum mechanism { OAUTHBEARER, TOKEN, PLAIN, SCRAM_256, SCRAM_512, MECHANISM_COUNT };

static const char *const mechanisms[] = {"OAUTHBEARER",   "TOKEN",         "PLAIN",
                                         "SCRAM-SHA-256", "SCRAM-SHA-512", nullptr};

const char *const *session_mechanisms(const struct session *session)
{
    const struct access_control *access = session->broker->node->access;
    if (!access || !access->is_enabled) {
        return &mechanisms[MECHANISM_COUNT];
    }
    if (session->listener) {
        return session->listener->mechanisms;
    }
    if (!access->has_tls) {
        return &mechanisms[SCRAM_256];
    }
    bool has_oauth = access->verify_token && session->can_reauthenticate;
    return &mechanisms[has_oauth ? OAUTHBEARER : TOKEN];
}

static_assert(sizeof(struct account_label) <= WIRE_OWNER_BYTES_MAX,
              "any label fits into a listing");

static bool uses(const struct login_op *login, enum mechanism mechanism)
{
    return bytes_equal(login->args.login.mechanism, bytes_of_text(mechanisms[mechanism]));
}

struct bytes session_host(const struct session *session)
{
    const char *colon = strrchr(session->address, ':');
    size_t count = colon ? (size_t)(colon - session->address) : strlen(session->address);
    return (struct bytes){(const uint8_t *)session->address, count};
}

uint64_t session_account(const struct session *session)
{
    return session->account;
}

void session_update_account(struct session *session)
{
    session->account = session->user ? account_of_user(bytes_of_text(session->user))
                                     : account_of_host(session_host(session));
}

struct bytes session_account_name(const struct session *session)
{
    return session->user ? bytes_of_text(session->user) : session_host(session);
}

struct account_viewer op_viewer(const struct op *op, struct broker_shard *broker)
{
    const struct acl_action list_users = op_permission(OP_ACCESS_LIST, (struct bytes){0});

    return (struct account_viewer){op->account, session_may(op->session, broker, list_users)};
}

struct owner_names owner_names_of(struct op *op, struct broker_shard *broker)
{
    struct owner_names names = {.op = op, .io = broker->io};

    if (!op->session->is_kafka && !op->session->is_internal) {
        names.viewer = op_viewer(op, broker);
    }
    return names;
}

struct listed_owner owner_names_find(struct owner_names *names, uint64_t account)
{
    if (account == ACCOUNT_NODE || !account_is_visible(account, names->viewer)) {
        return (struct listed_owner){0};
    }
    if (account != names->latest.account) {
        const struct account_name name = budget_account_name(names->io, account);
        const struct account_label label = account_label_of(account, name.text);
        names->latest.account = account;
        names->latest.label = region_copy(&names->op->results, bytes_of_text(label.text));
    }
    return names->latest;
}

/* -- The user of a session -- */

bool access_is_superuser(const struct access_control *access, const char *user)
{
    for (const char *at = access->super_users; at && *at;) {
        size_t count = strcspn(at, ";");
        if (bytes_equal((struct bytes){(const uint8_t *)at, count}, bytes_of_text(user))) {
            return true;
        }
        at += count;
        if (*at == ';') {
            at++;
        }
    }
    return false;
}

/* Make @user the user of @session, which has none. Return false if memory runs out. */
static bool set_user(struct session *session, const char *user, const char *method)
{
    const struct access_control *access = session->broker->node->access;
    session->user = io_alloc(session->broker->io, strlen(user) + 1, 1);
    if (!session->user) {
        return false;
    }
    memcpy(session->user, user, strlen(user) + 1);
    session_update_account(session);
    if (!session->is_trusted && access_is_superuser(access, user)) {
        session->is_trusted = true;
    }
    session_audit(session, AUDIT_LOGIN, method);
    /* Charging nothing still pauses the session if its user is over the quota, so a client cannot
     * escape its quota by reconnecting. */
    session_charge(session, QUOTA_REQUESTS, 0);
    return true;
}

void session_set_certificate(struct session *session, const char *subject)
{
    const struct listener_rules *listener = session->listener;
    /* Errors of set_user() are ignored below: the client then just stays logged out. */
    if (subject && !(listener && listener->needs_sasl)) {
        (void)set_user(session, subject, "certificate");
    } else if (listener && !listener->mechanisms[0] && !session->is_trusted) {
        (void)set_user(session, ACCESS_ANONYMOUS, listener->name);
    }
}

static void end_exchange(struct session *session)
{
    if (session->exchange) {
        secret_erase(session->exchange, sizeof *session->exchange);
        io_free(session->broker->io, session->exchange);
        session->exchange = nullptr;
    }
}

static void forget_user(struct session *session)
{
    session_cancel_turns(session);
    end_exchange(session);
    io_free(session->broker->io, session->user);
    session->user = nullptr;
}

void session_deinit(struct session *session)
{
    forget_user(session);
    io_free(session->broker->io, session->caller);
    io_free(session->broker->io, session->client_id);
    session->caller = session->client_id = nullptr;
}

static bool has_key(const struct wire_access *entry, const uint8_t *key, size_t key_bytes)
{
    return entry->kind == ACCESS_CREDENTIAL && entry->stored_key.count >= key_bytes &&
           memcmp(entry->stored_key.data, key, key_bytes) == 0;
}

bool session_is_logged_in(const struct session *session)
{
    if (!session->user || !session->is_revocable) {
        return session->user || session->is_trusted;
    }
    struct access_table own =
        access_of_user(service_metadata(session->broker)->access, bytes_of_text(session->user));
    for (uint32_t index = 0; index < own.count; index++) {
        if (has_key(&own.entries[index], session->key_start, sizeof session->key_start)) {
            return true;
        }
    }
    return false;
}

/* -- Outcomes -- */

static struct login_bucket *login_bucket_of(const struct session *session)
{
    uint32_t hash = checksum_crc32c(0, session_host(session));
    return &session->broker->service.logins[hash % LOGIN_HOSTS];
}

static bool is_guessing(const struct session *session)
{
    uint32_t count = 0;
    for (const struct op *other = login_bucket_of(session)->failed.first; other;
         other = other->next) {
        if (bytes_equal(session_host(other->session), session_host(session))) {
            count++;
        }
    }
    return count >= FAILURES_MAX;
}

static void on_delay_end(struct io_timer *timer)
{
    struct login_op *login = timer->ctx;
    struct op *op = &login->op;
    if (op->queue) {
        queue_remove(op);
    }
    op->origin->service.needs_step = true;
    if (login->verdict.problem) {
        op_fail_as(op->origin, op, STATUS_UNAUTHENTICATED, login->verdict.problem);
    } else if (login->is_refusal_final) {
        op_fail_as(op->origin, op, STATUS_UNAUTHENTICATED,
                   "authentication failed: wrong user name, password or token");
    } else {
        op_fail_as(op->origin, op, STATUS_BUSY,
                   "the user name, password or token is wrong, or newer than this node's metadata");
    }
}

/* Fail @login after a delay, and write @reason to the audit log. The client gets only a generic
 * error, unless the problem is with its OAuth token. */
static void fail(struct login_op *login, const char *reason)
{
    struct session *session = login->op.session;
    char text[PYR_ERROR_MESSAGE_MAX];
    struct strbuf line = strbuf_of(text, sizeof text);
    strbuf_put(&line, reason);
    /* Log only user names that exist. An unknown one may be a password that was typed into the
     * wrong field. */
    if (session->has_found_credential || strcmp(session->exchange->user, ACCESS_ADMIN) == 0) {
        strbuf_format(&line, " for user '%s'", session->exchange->user);
    }
    session_audit(session, AUDIT_LOGIN_FAILED, text);
    session->login = LOGIN_FAILED;
    /* With stale metadata, this node may lack a new credential, so let the client retry. */
    login->is_refusal_final = service_metadata(session->broker)->is_current;
    uint64_t now_ns = io_now_mono_ns(session->broker->io);
    if (session->exchange->credential.type != CREDENTIAL_TOKEN) {
        queue_push(&login_bucket_of(session)->failed, &login->op);
    }
    login->delay = (struct io_timer){.fire = on_delay_end, .ctx = login};
    io_timer_start(session->broker->loop, &login->delay, now_ns + FAILURE_DELAY_NS);
}

static void finish_login(struct login_op *login, bool is_verified, const char *method)
{
    struct session *session = login->op.session;
    const struct scram *exchange = session->exchange;
    if (!is_verified) {
        fail(login, "wrong user name, password or token");
        return;
    }
    if (session->user && strcmp(session->user, exchange->user) != 0) { /* ACC-5 */
        fail(login, "reauthentication cannot change the user");
        return;
    }
    uint32_t limit_ms =
        session->can_reauthenticate ? session->broker->node->access->reauthenticate_ms : 0;
    uint32_t token_ms = login->verdict.lifetime_ms;
    /* The shorter of the two limits applies. A limit of 0 means none. */
    bool has_both = limit_ms > 0 && token_ms > 0;
    uint64_t life_ms = has_both ? MIN(limit_ms, token_ms) : MAX(limit_ms, token_ms);
    session->expires_ns = life_ms ? io_now_mono_ns(session->broker->io) + life_ms * NS_PER_MS : 0;
    session->is_revocable = session->has_found_credential;
    memcpy(session->key_start, exchange->credential.stored_key, sizeof session->key_start);
    login->result.login_response.reply =
        region_copy(&login->op.results, bytes_of_text(exchange->reply));
    login->result.login_response.is_complete =
        session->user || set_user(session, exchange->user, method);
    session->login = LOGIN_DONE;
    end_exchange(session);
    op_complete(session->broker, &login->op,
                login->result.login_response.is_complete ? STATUS_OK : STATUS_NO_MEMORY);
}

/* -- Mechanisms -- */

/* Return a secret number that is the same on all nodes. A login by an unknown user gets a fake
 * SCRAM salt that is derived from this number. The fake salt is thus the same on every node, like a
 * real one, and does not reveal that the user is unknown. */
static uint64_t shared_secret(const struct metadata_view *view)
{
    for (uint32_t index = 0; index < view->access.count; index++) {
        if (view->access.entries[index].server_key.count >= sizeof(uint64_t)) {
            return get_le64(view->access.entries[index].server_key.data);
        }
    }
    return 0; /* No user has a password, so there are no user names to hide. */
}

/* Look up the password credential of the user who is logging in on @session, and store it in
 * session->exchange. It must have @type, unless that is 0. If the user has none, store a fake
 * credential that matches no password. Return false if this node has not loaded the metadata
 * yet. */
static bool find_password(struct session *session, enum credential_type type)
{
    const struct broker_node *node = session->broker->node;
    const struct metadata_view *view = service_metadata(session->broker);
    struct scram *exchange = session->exchange;
    struct bytes user = bytes_of_text(exchange->user);
    struct access_table own = access_of_user(view->access, user);

    if (node->access->has_admin && strcmp(exchange->user, ACCESS_ADMIN) == 0) {
        exchange->credential = node->access->admin[type == CREDENTIAL_SHA_512];
        return true;
    }
    exchange->credential =
        credential_for_unknown(type ? type : CREDENTIAL_SHA_256, shared_secret(view), user);
    for (uint32_t index = 0; index < own.count && !session->has_found_credential; index++) {
        const struct wire_access *entry = &own.entries[index];
        bool has_wanted_type = type ? entry->type == type : entry->type < CREDENTIAL_TOKEN;
        if (entry->kind == ACCESS_CREDENTIAL && has_wanted_type) {
            session->has_found_credential = credential_from_entry(entry, &exchange->credential);
        }
    }
    return view_is_ready(view);
}

static void refuse_login(struct login_op *login, enum status status, const char *message)
{
    login->op.session->login = LOGIN_FAILED;
    op_fail_as(login->op.origin, &login->op, status, message);
}

static void refuse_busy(struct login_op *login)
{
    refuse_login(login, STATUS_BUSY,
                 "too many failed or pending logins from this address; retry later");
}

static void refuse_not_ready(struct login_op *login)
{
    const char *reason = service_metadata(login->op.origin)->not_ready;
    refuse_login(login, STATUS_BUSY, reason ? reason : status_text(STATUS_BUSY));
}

static void begin_scram(struct login_op *login, enum credential_type type)
{
    struct session *session = login->op.session;
    if (!scram_server_begin(session->exchange, login->args.login.message)) {
        fail(login, "malformed SCRAM message");
    } else if (!find_password(session, type)) {
        refuse_not_ready(login);
    } else if (!scram_server_challenge(session->exchange)) {
        fail(login, "the SCRAM nonce is too long");
    } else {
        session->login = LOGIN_CHALLENGED;
        login->result.login_response.reply =
            region_copy(&login->op.results, bytes_of_text(session->exchange->reply));
        op_complete(session->broker, &login->op, STATUS_OK);
    }
}

static void verify_run(struct io_job *job)
{
    struct login_op *login = job->ctx;
    const struct session *session = login->op.session;
    uint64_t before_ns = process_thread_cpu_ns();
    login->check.is_verified =
        credential_has_password(&session->exchange->credential, login->password);
    if (!login->check.is_verified && !session->is_node) {
        pacer_count_work(&session->broker->node->access->pacer, session->address,
                         process_thread_cpu_ns() - before_ns);
    }
}

/* Return the cached result of an earlier check of the password of @login, or NULL. */
static const struct password_check *find_check(const struct login_op *login)
{
    const struct password_check *checks = login->op.origin->service.checks;
    for (size_t index = 0; index < LOGIN_CHECKS; index++) {
        if (memcmp(checks[index].fingerprint, login->check.fingerprint,
                   sizeof checks->fingerprint) == 0) {
            return &checks[index];
        }
    }
    return nullptr;
}

/* Answer the queued SASL/PLAIN logins of @bucket in order, until one needs a background job to hash
 * its password. A login whose result is cached must wait in the queue too. Otherwise an attacker
 * could send many guesses at once, and get the right one confirmed before the wrong ones had
 * triggered the rate limit. */
static void verify_next(struct login_bucket *bucket)
{
    while (bucket->plain.first) {
        struct login_op *login = (struct login_op *)bucket->plain.first;
        const struct password_check *check = find_check(login);
        bool is_refused = login->op.origin->is_stopping || is_guessing(login->op.session);
        if (!check && !is_refused) {
            io_job_start(login->op.origin->loop, &login->job);
            return;
        }
        queue_remove(&login->op);
        bucket->plain_count--;
        if (is_refused) {
            refuse_busy(login);
        } else {
            finish_login(login, check->is_verified, "PLAIN");
        }
    }
}

static void verify_done(struct io_job *job)
{
    struct login_op *login = job->ctx;
    struct service *service = &login->op.origin->service;
    service->checks[service->check_next++ % LOGIN_CHECKS] = login->check;
    service->needs_step = true;
    verify_next(login_bucket_of(login->op.session));
}

/* Start a PLAIN login. Its message holds the user to act as (may be empty), a NUL, the user, a NUL,
 * and the password. */
static void begin_plain(struct login_op *login)
{
    struct session *session = login->op.session;
    struct bytes parts[3] = {{0}, {0}, login->args.login.message};
    bool is_valid = true;
    for (size_t index = 0; index < 2 && is_valid; index++) {
        const uint8_t *end =
            parts[2].count > 0 ? memchr(parts[2].data, 0, parts[2].count) : nullptr;
        is_valid = end != nullptr;
        if (end) {
            parts[index] = (struct bytes){parts[2].data, (size_t)(end - parts[2].data)};
            parts[2] = (struct bytes){end + 1, parts[2].count - parts[index].count - 1};
        }
    }
    bool acts_as_other = parts[0].count > 0 && !bytes_equal(parts[0], parts[1]);
    if (!is_valid || parts[1].count > WIRE_USER_BYTES_MAX || acts_as_other) {
        fail(login, "malformed PLAIN message");
        return;
    }
    string_copy(parts[1], session->exchange->user, sizeof session->exchange->user);
    if (!find_password(session, 0)) {
        refuse_not_ready(login);
        return;
    }
    struct login_bucket *bucket = login_bucket_of(session);
    uint8_t hash[WIRE_HASH_BYTES_MAX];
    if (bucket->plain_count == PLAIN_WAITING_MAX ||
        !credential_fingerprint(&session->exchange->credential, parts[2], hash)) {
        refuse_busy(login);
        return;
    }
    memcpy(login->check.fingerprint, hash, sizeof login->check.fingerprint);
    login->password = parts[2];
    login->job =
        (struct io_job){.run = verify_run, .done = verify_done, .ctx = login, .is_bulk = true};
    queue_push(&bucket->plain, &login->op);
    if (++bucket->plain_count == 1) {
        verify_next(bucket);
    }
}

/* Start a TOKEN login, whose message is the token. The comparison need not take constant time,
 * because it compares hashes, which reveal nothing about a token. */
static void begin_token(struct login_op *login)
{
    struct session *session = login->op.session;
    struct scram *exchange = session->exchange;
    const struct metadata_view *view = service_metadata(session->broker);
    if (!view_is_ready(view) ||
        !credential_from_token(login->args.login.message, &exchange->credential)) {
        refuse_not_ready(login);
        return;
    }
    struct bytes key = credential_entry(&exchange->credential, (struct bytes){0}).stored_key;
    for (uint32_t index = 0; index < view->access.count && !session->has_found_credential;
         index++) {
        const struct wire_access *entry = &view->access.entries[index];
        if (entry->type == CREDENTIAL_TOKEN && has_key(entry, key.data, key.count)) {
            session->has_found_credential = true;
            string_copy(entry->user, exchange->user, sizeof exchange->user);
        }
    }
    finish_login(login, session->has_found_credential, "TOKEN");
}

static void token_run(struct io_job *job)
{
    struct login_op *login = job->ctx;
    const struct session *session = login->op.session;
    const struct access_control *access = session->broker->node->access;
    login->verdict = access->verify_token(access->issuer, login->password, login->op.since_ns,
                                          session->exchange->user);
}

static void on_key_poll(struct io_timer *timer)
{
    struct login_op *login = timer->ctx;
    login_bucket_of(login->op.session)->key_wait_count--;
    io_job_start(login->op.origin->loop, &login->job);
}

/* Return why a valid OAuth token cannot log in as @user, or NULL if it can. @header is the first
 * field of the client's OAUTHBEARER message, which may name a user to act as. */
static const char *check_token_user(const char *user, struct bytes header)
{
    const struct wire_access entry = {.kind = ACCESS_CREDENTIAL,
                                      .type = CREDENTIAL_SHA_256,
                                      .is_deletion = true,
                                      .user = bytes_of_text(user)};
    bool is_reserved = strcmp(user, ACCESS_ANY) == 0 || strcmp(user, ACCESS_ADMIN) == 0 ||
                       strcmp(user, ACCESS_ANONYMOUS) == 0;
    if (access_check(&entry, nullptr) != PYR_OK || is_reserved) {
        return "the token's user name is invalid or reserved";
    }
    char own[WIRE_USER_BYTES_MAX + sizeof "n,a=,"];
    (void)snprintf(own, sizeof own, "n,a=%s,", user);
    bool is_own =
        bytes_equal(header, bytes_of_text("n,,")) || bytes_equal(header, bytes_of_text(own));
    return is_own ? nullptr : "the authorization id differs from the token's user";
}

/* Remove the next field, which ends with the byte 1, from the OAUTHBEARER message @rest. */
static struct bytes next_field(struct bytes *rest)
{
    const uint8_t *end = rest->count > 0 ? memchr(rest->data, 1, rest->count) : nullptr;
    struct bytes field = {rest->data, end ? (size_t)(end - rest->data) : 0};
    *rest = end ? bytes_after(*rest, field.count + 1) : (struct bytes){0};
    return field;
}

static void token_done(struct io_job *job)
{
    struct login_op *login = job->ctx;
    struct broker_shard *broker = login->op.origin;
    struct login_bucket *bucket = login_bucket_of(login->op.session);
    struct jwt_verdict *verdict = &login->verdict;
    struct bytes message = login->args.login.message;
    uint64_t now_ns = io_now_mono_ns(broker->io);

    broker->service.needs_step = true;
    if (!verdict->problem) {
        verdict->problem =
            check_token_user(login->op.session->exchange->user, next_field(&message));
    }
    if (!verdict->problem) {
        finish_login(login, true, mechanisms[OAUTHBEARER]);
    } else if (!verdict->lacks_key) {
        fail(login, verdict->problem);
    } else if (broker->is_stopping || now_ns > login->op.since_ns + KEY_WAIT_NS ||
               bucket->key_wait_count >= KEY_WAITING_MAX) {
        const char *reason = "this node lacks the key of an OAuth token; check that it can fetch "
                             "auth.oauth.jwks_url";
        if (now_ns > login->op.since_ns + KEY_WAIT_NS) {
            health_on_refusal(broker, "login", reason);
        }
        refuse_login(login, STATUS_BUSY, reason);
    } else {
        bucket->key_wait_count++;
        login->delay = (struct io_timer){.fire = on_key_poll, .ctx = login};
        io_timer_start(broker->loop, &login->delay, now_ns + KEY_POLL_NS);
    }
}

/* Start an OAUTHBEARER login (RFC 7628). Its message has a header, the token, and extensions, which
 * are ignored. */
static void begin_oauth(struct login_op *login)
{
    const struct bytes prefix = bytes_of_text("auth=Bearer ");
    for (struct bytes rest = login->args.login.message; rest.count > 0;) {
        struct bytes field = next_field(&rest);
        if (field.count > prefix.count && memcmp(field.data, prefix.data, prefix.count) == 0) {
            login->password = bytes_after(field, prefix.count);
        }
    }
    login->op.session->exchange->credential.type = CREDENTIAL_TOKEN;
    /* Read the clock, because the event loop's cached time may be out of date. */
    login->op.since_ns = io_now_mono_ns(login->op.origin->io);
    login->job =
        (struct io_job){.run = token_run, .done = token_done, .ctx = login, .is_bulk = true};
    io_job_start(login->op.origin->loop, &login->job);
}

static void begin(struct login_op *login)
{
    struct session *session = login->op.session;
    const char *const *mechanism = session_mechanisms(session);
    while (*mechanism && !bytes_equal(login->args.login.mechanism, bytes_of_text(*mechanism))) {
        mechanism++;
    }
    if (!*mechanism) {
        refuse_login(
            login, STATUS_UNSUPPORTED,
            *session_mechanisms(session)
                ? "unsupported SASL mechanism: use SCRAM-SHA-256 or SCRAM-SHA-512; PLAIN and "
                  "tokens need TLS"
                : "this node does not use authentication; connect without a user or a token");
        return;
    }
    if (session->login != LOGIN_DONE) {
        forget_user(session); /* ACC-3 */
        session_update_account(session);
        session->is_trusted = false;
    }
    session->has_found_credential = false;
    session->exchange = io_alloc(session->broker->io, sizeof(struct scram), alignof(struct scram));
    if (!session->exchange) {
        refuse_login(login, STATUS_BUSY, status_text(STATUS_NO_MEMORY));
    } else if (uses(login, OAUTHBEARER)) {
        begin_oauth(login);
    } else if (uses(login, TOKEN)) {
        begin_token(login);
    } else if (uses(login, PLAIN)) {
        begin_plain(login);
    } else {
        begin_scram(login, uses(login, SCRAM_256) ? CREDENTIAL_SHA_256 : CREDENTIAL_SHA_512);
    }
}

/* Make @caller, the address of the HTTP client on whose behalf a node logs in, the address of
 * @session. Return false if memory runs out. */
static bool adopt_caller(struct session *session, struct bytes caller)
{
    enum { CALLER_BYTES = WIRE_CALLER_BYTES_MAX + 1 };

    ASSERT(session->is_node); /* ACC-4 */
    if (!session->caller) {
        session->caller = io_alloc(session->broker->io, CALLER_BYTES, 1);
    }
    if (session->caller) {
        string_copy(caller, session->caller, CALLER_BYTES);
        session->address = session->caller;
        session_update_account(session);
    }
    return session->caller != nullptr;
}

void login_start(struct broker_shard *broker, struct op *op)
{
    struct login_op *login = (struct login_op *)op;
    struct session *session = op->session;
    bool is_alone = session->ops.sentinel.next == session->ops.sentinel.previous;
    bool is_token =
        session->login != LOGIN_CHALLENGED && (uses(login, TOKEN) || uses(login, OAUTHBEARER));
    bool may_start = login->is_reauthentication ? session->login != LOGIN_FAILED
                                                : is_alone && session->login < LOGIN_DONE;

    if (!may_start) { /* ACC-3 */
        op_fail_as(broker, op, STATUS_INVALID_REQUEST,
                   "a connection can log in only once, and while it has no other request pending");
    } else if (login->args.login.caller.count > 0 && !session->is_node) {
        const char *reason = "only a node may log in on behalf of another address";
        session_audit(session, AUDIT_LOGIN_FAILED, reason);
        refuse_login(login, STATUS_CLUSTER_DENIED, reason);
    } else if (login->args.login.caller.count > 0 && session->login == LOGIN_NONE &&
               !adopt_caller(session, login->args.login.caller)) {
        refuse_login(login, STATUS_BUSY, status_text(STATUS_NO_MEMORY));
    } else if (!is_token && is_guessing(session)) {
        refuse_busy(login);
    } else if (session->login == LOGIN_CHALLENGED) {
        finish_login(login, scram_server_finish(session->exchange, login->args.login.message),
                     credential_names[session->exchange->credential.type]);
    } else {
        begin(login);
    }
}
