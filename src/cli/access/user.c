/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog user create`, `passwd`, `delete`, `list`, `quota`, `token`, `state` and `purge`, built
 * on admin/users.h and admin/user_state.h.
 */
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "admin/user_state.h"
#include "admin/users.h"
#include "base/json.h"
#include "cli/access/user_schemas.h"
#include "cli/commands.h"
#include "cli/common/confirm.h"
#include "cli/common/terminal.h"
#include "io/account.h"

struct user_options {
    const char *new_password_file;
    const char *client_id;
    bool is_address;
    bool is_account;
    bool deletes_schemas;
    int64_t quotas[QUOTA_TYPE_COUNT]; /* -1 if the option was not given. */
};

static const struct user_options initial_user_options = {.quotas = {-1, -1, -1, -1, -1, -1}};

/* Print that @user has been changed: as {"@key":"@user"}, or after @text. */
static void print_done(const struct cli_session *session,
                       const char *key,
                       const char *text,
                       const char *user)
{
    if (session->is_json) {
        json_print_one(stdout, key, user);
    } else {
        (void)printf("%s user '%s'\n", text, user);
    }
}

static enum pyr_err prompt_twice(const char *user,
                                 char ret_password[SECRET_BYTES_MAX],
                                 struct pyr_error *reterr)
{
    char again[SECRET_BYTES_MAX] = "";
    if (!terminal_read_password("New password", user, ret_password, SECRET_BYTES_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "no new password; use --new-password-file, or enter it on a terminal");
    }
    bool is_same = terminal_read_password("Repeat the new password", user, again, sizeof again) &&
                   strcmp(again, ret_password) == 0;
    secret_erase(again, sizeof again);
    return is_same ? PYR_OK : err_set(reterr, PYR_ERR_INVALID, "the passwords do not match");
}

/* Check that @user has no password yet if @is_new, or else that it exists. */
static enum pyr_err check_user(struct cli_session *session,
                               const char *user,
                               bool is_new,
                               struct pyr_error *reterr)
{
    struct access_table table;
    TRY(users_read(session->client, &session->call, &table, reterr));
    bool exists = access_of_user(table, bytes_of_text(user)).count > 0;
    bool has_password = users_have_credential(table, user, CREDENTIAL_SHA_256, "") ||
                        users_have_credential(table, user, CREDENTIAL_SHA_512, "");
    if (is_new && has_password) {
        return err_set(reterr, PYR_ERR_EXISTS,
                       "user '%s' already has a password; change it with pyralog user passwd",
                       user);
    }
    if (!is_new && !exists) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "user '%s' not found; see pyralog user list",
                       user);
    }
    return PYR_OK;
}

static enum pyr_err password_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct user_options *options = session->options;
    const char *user = session->args.operands[0];
    bool is_new = session->command == &user_create_command;
    char password[SECRET_BYTES_MAX];
    enum pyr_err err;
    TRY(cli_connect(session, reterr));
    TRY(check_user(session, user, is_new, reterr));
    if (options->new_password_file) {
        err = secret_read_file(options->new_password_file, password, reterr);
    } else {
        uint64_t start_ns = io_now_mono_ns(session->io);
        err = prompt_twice(user, password, reterr);
        client_extend_limit(session->client, io_now_mono_ns(session->io) - start_ns);
    }
    if (err == PYR_OK) {
        err = users_set_password(session->client, user, password, reterr);
    }
    secret_erase(password, sizeof password);
    TRY(err);
    print_done(session, is_new ? "created" : "changed",
               is_new ? "created" : "changed the password of", user);
    return PYR_OK;
}

/* A node without auth.enabled knows no client by name, not even this one. */
static void warn_without_logins(struct cli_session *session)
{
    const struct wire_access_list list = {.only_caller = true};
    struct pyr_error error;
    if (client_access_list(session->client, list, &session->call, &error) == PYR_OK &&
        session->call.response.as.access_response.user.count == 0) {
        (void)fputs("pyralog: warning: a user's quota has no effect without auth.enabled; "
                    "the user '*' limits each client address\n",
                    stderr);
    }
}

static struct wire_access quota_entry(const struct user_options *options,
                                      const char *user,
                                      enum quota_type type)
{
    const char *client_id = options->client_id ? options->client_id : "";
    bool is_for_address = type == QUOTA_CONNECTIONS;

    return (struct wire_access){.is_deletion = options->quotas[type] == 0,
                                .user = bytes_of_text(is_for_address ? "" : user),
                                .kind = ACCESS_QUOTA,
                                .name = bytes_of_text(is_for_address ? user : client_id),
                                .type = (uint8_t)type,
                                .number =
                                    (uint64_t)options->quotas[type] * quota_infos[type].scale};
}

static enum pyr_err quota_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct user_options *options = session->options;
    struct wire_access entries[QUOTA_TYPE_COUNT];
    uint32_t count = 0;
    const char *user = session->args.operands[0];
    if (!user[0] && !options->client_id) {
        return err_set(reterr, PYR_ERR_INVALID, "USER is empty; name a user, or add --client-id");
    }
    for (enum quota_type type = 0; type < QUOTA_TYPE_COUNT; type++) {
        if (options->quotas[type] >= 0) {
            entries[count++] = quota_entry(options, user, type);
        }
    }
    if (count <= 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "no quota given; use an option such as --produce-bytes or --requests");
    }
    TRY(cli_connect(session, reterr));
    TRY(client_access_alter(session->client, entries, count, reterr));
    if (entries[0].user.count > 0 && strcmp(user, ACCESS_ANY) != 0) {
        warn_without_logins(session);
    }
    if (options->client_id && !session->is_json) {
        (void)printf("changed the quotas of client id '%s'\n", options->client_id);
        return PYR_OK;
    }
    if (entries[0].type == QUOTA_CONNECTIONS && !session->is_json) {
        (void)printf("changed the quota of address '%s'\n", user);
        return PYR_OK;
    }
    print_done(session, "changed", "changed the quotas of", user);
    return PYR_OK;
}

/* Only an option selects another kind of account, because a user can have any name. */
static enum pyr_err parse_account(const struct user_options *options,
                                  const char *text,
                                  uint64_t *ret_account,
                                  struct pyr_error *reterr)
{
    enum { DIGITS = 16 };

    if (options->is_address && options->is_account) {
        return err_set(reterr, PYR_ERR_INVALID, "give either --address or --account, not both");
    }
    if (!options->is_account) {
        const struct bytes name = bytes_of_text(text);
        *ret_account = options->is_address ? account_of_host(name) : account_of_user(name);
        return PYR_OK;
    }
    if (strlen(text) != 2 + DIGITS || strncmp(text, "0x", 2) != 0 ||
        strspn(text + 2, "0123456789abcdefABCDEF") != DIGITS) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' is not an account number; expected 0x and %d hexadecimal digits", text,
                       DIGITS);
    }
    *ret_account = strtoull(text, nullptr, 16);
    return PYR_OK;
}

static void print_empty_state(const struct cli_session *session,
                              uint64_t account,
                              const struct user_state *state)
{
    const struct user_options *options = session->options;
    const char *name = options->is_account ? "" : session->args.operands[0];
    bool resembles_address = name[0] == '[' || strspn(name, "0123456789.") == strlen(name);

    (void)printf("%s owns no topics, groups, group settings, transactional ids or schemas%s\n",
                 account_describe(account, name).text,
                 state->has_hidden_owners ? " that you may see" : "");
    (void)fflush(stdout);
    if (resembles_address && !options->is_address && !options->is_account) {
        (void)fputs("note: for the clients at that address that do not log in, add --address\n",
                    stderr);
    }
    if (state->has_hidden_owners) {
        (void)fputs(
            "note: seeing what other users own needs the permission to describe the cluster\n",
            stderr);
    }
}

/* A purge overwrites the states of its items, so this reads its own list. */
static enum pyr_err check_purge(struct cli_session *session,
                                uint64_t account,
                                struct pyr_error *reterr)
{
    struct user_state state = {0};

    enum pyr_err err = user_state_read(session->api, account, &state, reterr);
    if (err == PYR_OK) {
        err = user_state_purge(session->api, &state, reterr);
    }
    user_state_release(&state);
    return err;
}

static enum pyr_err confirm_purge(struct cli_session *session,
                                  const struct user_state *state,
                                  struct pyr_error *reterr)
{
    const struct user_options *options = session->options;
    FILE *out = confirm_preview(session);

    if (out && state->first) {
        user_state_print(out, nullptr, state);
    }
    return confirm_change(
        session, reterr,
        "This deletes %s with their offsets, the settings of %s, and %s.%s Topics "
        "and groups with members are kept. " NO_UNDO,
        plural(state->counts[OWNED_GROUP], "group").text,
        plural(state->counts[OWNED_GROUP_CONFIG], "group").text,
        plural(state->counts[OWNED_TXN_ID], "transactional id").text,
        options->deletes_schemas ? " It also deletes the user's schemas." : "");
}

static enum pyr_err run_user_state(struct cli_session *session, struct pyr_error *reterr)
{
    const struct user_options *options = session->options;
    enum user_schemas_action action = USER_SCHEMAS_LIST;
    bool is_purge = session->command == &user_purge_command;
    struct user_state state = {0};
    uint64_t account = ACCOUNT_NODE;

    TRY(parse_account(options, session->args.operands[0], &account, reterr));
    TRY(cli_connect(session, reterr));
    if (is_purge) {
        TRY(CONFIRM_CHECK(session, check_purge(session, account, reterr)));
        session->is_change_checked &= !options->deletes_schemas; /* Each depends on the previous. */
    }
    enum pyr_err err = user_state_read(session->api, account, &state, reterr);
    if (err == PYR_OK && is_purge) {
        err = confirm_purge(session, &state, reterr);
    }
    if (err == PYR_OK && is_purge) {
        err = user_state_purge(session->api, &state, reterr);
        action = options->deletes_schemas ? USER_SCHEMAS_DELETE : USER_SCHEMAS_KEEP;
    }
    if (err == PYR_OK) {
        err = user_schemas_add(session, account, action, &state, reterr);
    }
    if (err == PYR_OK && !state.first && !session->is_json) {
        print_empty_state(session, account, &state);
    } else if (err == PYR_OK) {
        user_state_print(stdout, cli_json(session), &state);
    }
    if (err == PYR_OK && state.kept_count > 0) {
        (void)fflush(stdout);
        (void)fputs("pyralog: warning: what is still in use was kept; stop its clients, wait for "
                    "their sessions to expire, and run this command again\n",
                    stderr);
    }
    if (err == PYR_OK && is_purge && state.counts[OWNED_TOPIC] > 0) {
        (void)fflush(stdout);
        (void)fputs("note: a purge never deletes topics; to delete one with all its records, run "
                    "'pyralog topic delete NAME'\n",
                    stderr);
    }
    if (err == PYR_OK && action == USER_SCHEMAS_KEEP && state.counts[OWNED_SCHEMA] > 0) {
        (void)fflush(stdout);
        (void)fputs("note: to delete the schemas too, add --schemas; records that use them can "
                    "then no longer be decoded\n",
                    stderr);
    }
    user_state_release(&state);
    return err;
}

/* The deletion has succeeded, so this says nothing if it fails. */
static void note_remaining_state(struct cli_session *session, const char *user)
{
    struct user_state state = {0};
    struct pyr_error error;
    uint64_t account = account_of_user(bytes_of_text(user));

    if (user_state_read(session->api, account, &state, &error) == PYR_OK &&
        user_schemas_add(session, account, USER_SCHEMAS_LIST, &state, &error) == PYR_OK &&
        state.first) {
        (void)fflush(stdout);
        (void)fprintf(stderr,
                      "note: the user still owns topics (%zu), groups (%zu), group settings (%zu), "
                      "transactional ids (%zu) and schemas (%zu); list them with 'pyralog user "
                      "state %s', or delete all but topics and schemas with 'pyralog user purge "
                      "%s'\n",
                      state.counts[OWNED_TOPIC], state.counts[OWNED_GROUP],
                      state.counts[OWNED_GROUP_CONFIG], state.counts[OWNED_TXN_ID],
                      state.counts[OWNED_SCHEMA], user, user);
    }
    user_state_release(&state);
}

static enum pyr_err confirm_user_deletion(struct cli_session *session, struct pyr_error *reterr)
{
    const char *name = session->args.operands[0];
    FILE *out = confirm_preview(session);
    struct access_table table;

    if (!out) {
        return PYR_OK;
    }
    TRY(users_read(session->client, &session->call, &table, reterr));
    const struct access_table user = access_of_user(table, bytes_of_text(name));
    if (user.count == 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "user '%s' not found; see pyralog user list",
                       name);
    }
    TRY(CONFIRM_CHECK(session, users_delete(session->client, name, nullptr, reterr)));
    acls_list(out, nullptr, user);
    return confirm_change(session, reterr,
                          "This deletes user '%s', with its password, tokens, quotas and these "
                          "ACLs. " NO_UNDO,
                          name);
}

static enum pyr_err run_user_delete(struct cli_session *session, struct pyr_error *reterr)
{
    TRY(cli_connect(session, reterr));
    TRY(confirm_user_deletion(session, reterr));
    TRY(users_delete(session->client, session->args.operands[0], nullptr, reterr));
    print_done(session, "deleted", "deleted", session->args.operands[0]);
    note_remaining_state(session, session->args.operands[0]);
    return PYR_OK;
}

static enum pyr_err token_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *const *operands = session->args.operands;
    char token[SECRET_BYTES_MAX];
    TRY(cli_connect(session, reterr));
    if (strcmp(operands[0], "delete") == 0) {
        TRY(CONFIRM_CHECK(session,
                          users_delete(session->client, operands[1], operands[2], reterr)));
        TRY(confirm_change(session, reterr,
                           "This deletes the token '%s' of user '%s', and disconnects the clients "
                           "that use it. " NO_UNDO,
                           operands[2], operands[1]));
        TRY(users_delete(session->client, operands[1], operands[2], reterr));
        print_done(session, "changed", "deleted the token of", operands[1]);
        return PYR_OK;
    }
    if (strcmp(operands[0], "create") != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "unknown action '%s'; expected create or delete",
                       operands[0]);
    }
    if (session->args.common.is_dry_run) {
        return err_set(reterr, PYR_ERR_INVALID, "--dry-run applies only to the action delete");
    }
    enum pyr_err err = users_create_token(session->client, operands[1], operands[2], token, reterr);
    if (err == PYR_OK && session->is_json) {
        json_print_one(stdout, "token", token);
    } else if (err == PYR_OK) {
        (void)puts(token);
    }
    secret_erase(token, sizeof token);
    return err;
}

/* Return whether @entry is a quota that the table of users has a column for. */
static bool has_column(const struct wire_access *entry)
{
    return entry->kind == ACCESS_QUOTA && entry->type < QUOTA_NATIVE_COUNT &&
           !access_is_client_quota(entry);
}

static void print_user(struct access_table user)
{
    struct formatted quotas[QUOTA_NATIVE_COUNT] = {{"-"}, {"-"}, {"-"}};
    char data[1024];
    struct strbuf logins = strbuf_of(data, sizeof data);
    unsigned acl_count = 0;
    for (const struct wire_access *at = user.entries; at < user.entries + user.count; at++) {
        acl_count += at->kind == ACCESS_ACL;
        if (has_column(at)) {
            quotas[at->type] =
                at->type == QUOTA_REQUESTS ? format_count(at->number) : format_bytes(at->number);
        } else if (at->kind == ACCESS_CREDENTIAL) {
            strbuf_format(&logins, "%s%s", logins.count > 0 ? ", " : "",
                          at->type == CREDENTIAL_TOKEN ? "token " : credential_names[at->type]);
            strbuf_put_printable(&logins, at->name);
        }
    }
    (void)printf("%-20s %4u %10s %10s %10s  %s\n", format_printable(user.entries->user).text,
                 acl_count, quotas[0].text, quotas[1].text, quotas[2].text,
                 logins.count > 0 ? data : "-");
}

static enum pyr_err run_user_list(struct cli_session *session, struct pyr_error *reterr)
{
    struct access_table table;
    TRY(cli_connect(session, reterr));
    TRY(users_read(session->client, &session->call, &table, reterr));
    if (session->is_json) {
        users_put_json(cli_json(session), table);
        return PYR_OK;
    }
    (void)printf("%-20s %4s %10s %10s %10s  %s\n", "USER", "ACLS", "PRODUCE/S", "FETCH/S",
                 "REQUESTS/S", "CREDENTIALS");
    for (uint32_t index = 0; index < table.count; index++) {
        struct access_table user = access_of_user(table, table.entries[index].user);
        if (user.entries == &table.entries[index] && table.entries[index].user.count > 0) {
            print_user(user);
        }
    }
    for (uint32_t index = 0; index < table.count; index++) {
        char data[1024];
        struct strbuf text = strbuf_of(data, sizeof data);
        if (table.entries[index].kind == ACCESS_QUOTA && !has_column(&table.entries[index])) {
            access_format(&table.entries[index], &text);
            (void)puts(data);
        }
    }
    return PYR_OK;
}

/* -- Tables -- */

#define FIELD(name) .field = offsetof(struct user_options, name)
#define USER_COMMAND(table, placeholder, function)                                \
    OPTIONS(table, struct user_options), .initial_values = &initial_user_options, \
        .operand = (placeholder), .run = (function)

static const struct args_option user_table[] = {CONNECT_ROWS("print JSON")};

static const struct args_option user_delete_table[] = {CONFIRM_ROWS, CONNECT_ROWS("print JSON")};

static const struct args_option owner_table[] = {
    {"address", nullptr, nullptr, "USER is the IP address of clients that do not log in", ARGS_FLAG,
     FIELD(is_address)},
    {"account", nullptr, nullptr, "USER is an account number, such as 0x9c2f07a1d3b84e65",
     ARGS_FLAG, FIELD(is_account)},
    CONNECT_ROWS("print JSON"),
};

static const struct args_option purge_table[] = {
    {"address", nullptr, nullptr, "USER is the IP address of clients that do not log in", ARGS_FLAG,
     FIELD(is_address)},
    {"account", nullptr, nullptr, "USER is an account number, such as 0x9c2f07a1d3b84e65",
     ARGS_FLAG, FIELD(is_account)},
    {"schemas", nullptr, nullptr, "also delete the schemas that the user registered, permanently",
     ARGS_FLAG, FIELD(deletes_schemas)},
    CONFIRM_ROWS,
    CONNECT_ROWS_LONG("print JSON"),
};

static const struct args_option password_table[] = {
    {"new-password-file", "FILE", nullptr,
     "read the new password from this file, instead of prompting", ARGS_TEXT,
     FIELD(new_password_file)},
    CONNECT_ROWS("print JSON"),
};

static const struct args_option quota_table[] = {
    {"client-id", "ID", nullptr,
     "limit only Kafka clients with this client.id; * limits each id separately", ARGS_TEXT,
     FIELD(client_id)},
    {"produce-bytes", "SIZE", nullptr, "bytes that the user may write per second", ARGS_BYTES,
     FIELD(quotas[QUOTA_PRODUCE_BYTES]), .range = {0, INT64_MAX}},
    {"fetch-bytes", "SIZE", nullptr, "bytes that the user may read per second", ARGS_BYTES,
     FIELD(quotas[QUOTA_FETCH_BYTES]), .range = {0, INT64_MAX}},
    {"requests", "N", nullptr, "requests that the user may send per second", ARGS_NUMBER,
     FIELD(quotas[QUOTA_REQUESTS]), .range = {0, INT64_MAX}},
    {"request-percentage", "N", nullptr,
     "percent of one core that the user's Kafka requests may take", ARGS_NUMBER,
     FIELD(quotas[QUOTA_REQUEST_NS]), .range = {0, INT32_MAX}},
    {"controller-mutation", "N", nullptr,
     "partitions that the user's Kafka clients may create or delete per second", ARGS_NUMBER,
     FIELD(quotas[QUOTA_MUTATIONS]), .range = {0, INT32_MAX}},
    {"connection-creation", "N", nullptr,
     "new Kafka connections per second; give an IP address or * in place of USER", ARGS_NUMBER,
     FIELD(quotas[QUOTA_CONNECTIONS]), .range = {0, INT32_MAX}},
    CONNECT_ROWS("print JSON"),
};

const struct args_command user_create_command = {
    .words = "pyralog user create",
    .summary = "create a user with a password",
    .usage = LINES("pyralog user create [--new-password-file=FILE] USER"),
    .about = LINES("Stores a password for SCRAM-SHA-256 and SCRAM-SHA-512. To give the user",
                   "permissions, run pyralog acl add."),
    .examples = LINES("pyralog user create alice"),
    USER_COMMAND(password_table, "USER", password_run),
};

const struct args_command user_passwd_command = {
    .words = "pyralog user passwd",
    .summary = "change a user's password",
    .usage = LINES("pyralog user passwd [--new-password-file=FILE] USER"),
    .about =
        LINES("Replaces a user's password, and ends the sessions that used the old one. A node",
              "with auth.admin_password_file takes the password of admin from that file instead."),
    .examples = LINES("pyralog user passwd --new-password-file=alice.password alice"),
    USER_COMMAND(password_table, "USER", password_run),
};

const struct args_command user_delete_command = {
    .words = "pyralog user delete",
    .summary = "delete a user",
    .usage = LINES("pyralog user delete USER"),
    .about =
        LINES("Deletes a user's password, tokens, quotas and ACLs. This does not revoke a client",
              "certificate, which keeps what the ACLs of the user * allow. The user's groups and",
              "transactional ids remain until they expire, or until pyralog user purge."),
    .examples = LINES("pyralog user delete alice"),
    USER_COMMAND(user_delete_table, "USER", run_user_delete),
};

const struct args_command user_list_command = {
    .words = "pyralog user list",
    .summary = "list users with their credentials and quotas",
    .usage = LINES("pyralog user list"),
    .about =
        LINES("Lists every user that has a password, a token, a quota or an ACL in the cluster."),
    .examples = LINES("pyralog user list"),
    USER_COMMAND(user_table, nullptr, run_user_list),
};

const struct args_command user_quota_command = {
    .words = "pyralog user quota",
    .summary = "set or remove a user's quotas",
    .usage = LINES("pyralog user quota [options] USER"),
    .about = LINES("Limits a user's rate on each node. The value 0 removes a quota. The quotas of",
                   "the user * are the defaults for users who have none. With --client-id, the",
                   "user '' sets one quota that all users share."),
    .examples = LINES("pyralog user quota --produce-bytes=10MiB alice",
                      "pyralog user quota --requests=0 '*'",
                      "pyralog user quota --client-id=reports --fetch-bytes=1MiB ''"),
    .allows_empty_operand = true,
    USER_COMMAND(quota_table, "USER", quota_run),
};

const struct args_command user_token_command = {
    .words = "pyralog user token",
    .summary = "create or delete a user's token",
    .usage = LINES("pyralog user token create USER NAME", "pyralog user token delete USER NAME"),
    .about = LINES("A token logs in as its user, over TLS. It is printed only once, because the",
                   "cluster stores only its hash. NAME tells the tokens of a user apart."),
    .examples = LINES("(umask 077; pyralog user token create alice ci > ci.token)",
                      "pyralog user token delete alice ci"),
    USER_COMMAND(user_delete_table, "ACTION USER NAME", token_run),
};

const struct args_command user_state_command = {
    .words = "pyralog user state",
    .summary = "list the topics, groups and transactional ids of a user",
    .usage = LINES("pyralog user state [--address | --account] USER"),
    .about = LINES("Lists the topics, groups, group settings, transactional ids and schemas that",
                   "count toward the memory of USER, who may have been deleted."),
    .examples = LINES("pyralog user state alice", "pyralog user state --address 10.0.0.7"),
    USER_COMMAND(owner_table, "USER", run_user_state),
};

const struct args_command user_purge_command = {
    .words = "pyralog user purge",
    .summary = "delete the groups and transactional ids that a user owns",
    .usage = LINES("pyralog user purge [--schemas] [--address | --account] USER"),
    .about =
        LINES("Deletes what pyralog user state lists, including the groups' offsets, and aborts",
              "the user's open transactions. This cannot be undone. Groups that have members",
              "are kept, and so are the settings of groups that remain. Topics are never",
              "deleted; use pyralog topic delete for them. Schemas are kept without --schemas,",
              "because the records that use them could no longer be decoded."),
    .examples = LINES("pyralog user purge alice"),
    USER_COMMAND(purge_table, "USER", run_user_state),
};

#undef FIELD
