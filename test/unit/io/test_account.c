/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the numbers and names of accounts.
 */
#include "base/macros.h"
#include "base/strbuf.h"
#include "io/account.h"
#include "lib/case.h"

/* Logs store these numbers; see docs/reference/formats/README.md. */
TEST(account, has_the_documented_number)
{
    CHECK(account_of_user(bytes_of_text("alice")) == UINT64_C(0xabd806c97f0e00af));
    CHECK(account_of_host(bytes_of_text("10.0.0.7")) == UINT64_C(0x530e4daba9786013));
}

TEST(account, cannot_be_selected_by_a_name)
{
    /* The CRC-32C of the first name is 0, and that of the second is the same as that of admin. */
    static const char *const names[] = {"app-okmkoilnlhihh", "app-jkojhjoljmjhh", "(topics)",
                                        "127.0.0.1", ""};

    for (size_t index = 0; index < COUNT_OF(names); index++) {
        const struct bytes name = bytes_of_text(names[index]);
        CHECK_INT(account_kind_of(account_of_user(name)), ACCOUNT_KIND_USER);
        CHECK_INT(account_kind_of(account_of_host(name)), ACCOUNT_KIND_HOST);
        CHECK(account_of_user(name) != account_of_user(bytes_of_text("admin")));
    }
    CHECK_INT(account_kind_of(ACCOUNT_NODE), ACCOUNT_KIND_INTERNAL);
    CHECK_INT(account_kind_of(ACCOUNT_TOPICS), ACCOUNT_KIND_INTERNAL);
}

TEST(account, is_described_with_its_kind)
{
    const struct bytes host = bytes_of_text("127.0.0.1");

    CHECK_TEXT(account_describe(account_of_host(host), "127.0.0.1").text, "address '127.0.0.1'");
    CHECK_TEXT(account_describe(account_of_user(host), "127.0.0.1").text, "user '127.0.0.1'");
    CHECK_TEXT(account_describe(UINT64_MAX, "").text, "account '0xffffffffffffffff'");
    CHECK_TEXT(account_describe(UINT64_MAX, "a\a").text, "user 'a\\x07'");
}

TEST(account, shows_its_number_after_a_shortened_name)
{
    char data[2 * ACCOUNT_NAME_BYTES_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);

    strbuf_put(&text, "a");
    while (text.count < ACCOUNT_NAME_BYTES_MAX) {
        CHECK_TEXT(account_name_of(bytes_of_text(data)).text, data);
        strbuf_put(&text, "\xc3\xa9");
    }
    const struct account_name name = account_name_of(bytes_of_text(data));
    CHECK_TEXT(account_label_of(UINT64_MAX, name.text).text + 57, "\xc3\xa9...0xffffffffffffffff");
}
