/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests security/access.c.
 */
#include "lib/case.h"
#include "security/access.h"

static struct wire_access acl(const char *user, int permission, int operation, const char *name)
{
    struct bytes text = bytes_of_text(name);
    bool is_prefix = text.count > 1 && name[text.count - 1] == '*';
    return (struct wire_access){.kind = ACCESS_ACL,
                                .user = bytes_of_text(user),
                                .type = ACL_TOPIC,
                                .name = {text.data, text.count - is_prefix},
                                .pattern = is_prefix ? ACL_PREFIXED : ACL_LITERAL,
                                .operation = (uint8_t)operation,
                                .permission = (uint8_t)permission,
                                .host = bytes_of_text("*")};
}

TEST(acls, are_evaluated_as_in_kafka)
{
    struct wire_access entries[] = {
        acl("*", ACL_ALLOW, ACL_READ, "public"),     acl("*", ACL_DENY, ACL_ALL, "secret*"),
        acl("ann", ACL_ALLOW, ACL_WRITE, "app.*"),   acl("ann", ACL_DENY, ACL_WRITE, "app.log"),
        acl("anna", ACL_ALLOW, ACL_ALL, "*"),        acl("bob", ACL_ALLOW, ACL_ALTER_CONFIGS, "a"),
        acl("bob", ACL_ALLOW, ACL_CREATE, "b"),      acl("bob", ACL_ALLOW, ACL_READ, "near"),
        acl("cy", ACL_ALLOW, ACL_WRITE, "secret.*"), acl("cy", ACL_ALLOW, ACL_WRITE, "x"),
        acl("cy", ACL_DENY, ACL_WRITE, "x"),         acl("di", ACL_ALLOW, ACL_WRITE, "x*"),
        acl("di", ACL_DENY, ACL_WRITE, "x"),
    };
    entries[7].host = bytes_of_text("10.0.0.1");

    static const struct {
        const char *user;
        const char *name;
        const char *address;
        enum acl_operation operation;
        bool is_allowed;
    } cases[] = {
        {"eve", "public", "", ACL_READ, true},
        {"eve", "public2", "", ACL_READ, false},
        {"eve", "public", "", ACL_WRITE, false},
        {"ann", "app.x", "", ACL_WRITE, true},
        {"ann", "app", "", ACL_WRITE, false},
        {"ann", "app.x", "", ACL_READ, false},
        {"ann", "app.log", "", ACL_WRITE, false},
        {"ann", "app.log", "", ACL_DESCRIBE, true}, /* Only a grant implies Describe. */
        {"ann", nullptr, "", ACL_WRITE, true},
        {"an", "app.x", "", ACL_WRITE, false},
        {"anna", "x", "", ACL_DELETE, true},
        {"anna", "secrets", "", ACL_DESCRIBE, false},
        {"bob", "a", "", ACL_DESCRIBE_CONFIGS, true},
        {"bob", "a", "", ACL_DESCRIBE, false},
        {"bob", "b", "", ACL_DESCRIBE, false},
        {"bob", nullptr, "", ACL_WRITE, false},
        {"cy", nullptr, "", ACL_WRITE, false}, /* Each grant is overridden by a denial. */
        {"di", nullptr, "", ACL_WRITE, true},
        {"bob", "near", "10.0.0.1:5", ACL_READ, true},
        {"bob", "near", "[::ffff:a00:1]:5", ACL_READ, true},
        {"bob", "near", "10.0.0.11:5", ACL_READ, false},
    };
    const struct access_table table = {entries, sizeof entries / sizeof *entries};

    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        struct acl_action action = {cases[index].operation, ACL_TOPIC, {0}};
        action.name = cases[index].name ? bytes_of_text(cases[index].name) : action.name;
        struct bytes user = bytes_of_text(cases[index].user);
        bool is_allowed =
            access_allows(table, user, cases[index].address, action, (struct bytes){0});
        CHECK_INT(is_allowed == cases[index].is_allowed ? -1 : (int)index, -1);
        action.resource = ACL_GROUP;
        CHECK(!access_allows(table, user, cases[index].address, action, (struct bytes){0}));
    }
}

TEST(access_entries, are_validated)
{
    const struct wire_access good = acl("ann", ACL_ALLOW, ACL_READ, "a");
    struct wire_access bad[8];
    for (size_t index = 0; index < 8; index++) {
        bad[index] = good;
    }
    bad[0].user = (struct bytes){(const uint8_t *)"a\0b", 3};
    bad[1].name.count = 0;
    bad[2].host = bytes_of_text("a.example");
    bad[3].type = ACL_CLUSTER;
    bad[4].operation = ACL_OPERATION_END;
    bad[5].pattern = 2;
    bad[6] = (struct wire_access){.kind = ACCESS_QUOTA, .user = good.user};
    bad[7] = (struct wire_access){.kind = ACCESS_CREDENTIAL, .user = good.user, .type = 1};

    CHECK_INT(access_check(&good, nullptr), PYR_OK);
    for (size_t index = 0; index < 8; index++) {
        bool is_kafka_only = index == 2 || index == 4;
        CHECK_INT(access_check(&bad[index], nullptr), is_kafka_only ? PYR_OK : PYR_ERR_INVALID);
        CHECK_INT(access_check_native(&bad[index], nullptr), PYR_ERR_INVALID);
    }
}
