/* SPDX-License-Identifier: Apache-2.0 */
#include "io/account.h"

#include <inttypes.h>
#include <string.h>

#include "base/sha256.h"
#include "base/strbuf.h"

#define ACCOUNT_USER_BIT (UINT64_C(1) << 63)
#define ACCOUNT_HOST_BIT (UINT64_C(1) << 62)

uint64_t account_of_user(struct bytes name)
{
    return sha256_prefix64(name) | ACCOUNT_USER_BIT;
}

uint64_t account_of_host(struct bytes host)
{
    return (sha256_prefix64(host) & ~ACCOUNT_USER_BIT) | ACCOUNT_HOST_BIT;
}

enum account_kind account_kind_of(uint64_t account)
{
    if (account & ACCOUNT_USER_BIT) {
        return ACCOUNT_KIND_USER;
    }
    return account & ACCOUNT_HOST_BIT ? ACCOUNT_KIND_HOST : ACCOUNT_KIND_INTERNAL;
}

struct account_name account_name_of(struct bytes name)
{
    struct account_name result = {0};
    struct strbuf text = strbuf_of(result.text, sizeof result.text);

    if (name.count < sizeof result.text) {
        strbuf_put_bytes(&text, name);
        return result;
    }
    /* Do not cut a UTF-8 character in two. */
    size_t count = sizeof result.text - sizeof "...";
    while (count > 0 && (name.data[count] & 0xC0) == 0x80) {
        count--;
    }
    strbuf_put_bytes(&text, (struct bytes){name.data, count});
    strbuf_put(&text, "...");
    return result;
}

static bool is_shortened_name(const char *name)
{
    size_t count = strlen(name);

    return count >= 3 && strcmp(name + count - 3, "...") == 0;
}

struct account_label account_label_of(uint64_t account, const char *name)
{
    struct account_label label = {0};
    struct strbuf text = strbuf_of(label.text, sizeof label.text);

    strbuf_put_printable(&text, bytes_of_text(name));
    if (name[0] == '\0' || is_shortened_name(name)) {
        strbuf_format(&text, "0x%016" PRIx64, account);
    }
    return label;
}

struct account_label account_describe(uint64_t account, const char *name)
{
    static const char *const kinds[] = {
        [ACCOUNT_KIND_INTERNAL] = "the shared account",
        [ACCOUNT_KIND_HOST] = "address",
        [ACCOUNT_KIND_USER] = "user",
    };
    struct account_label label = {0};
    struct strbuf text = strbuf_of(label.text, sizeof label.text);
    const char *kind = name[0] == '\0' ? "account" : kinds[account_kind_of(account)];

    strbuf_format(&text, "%s '%s'", kind, account_label_of(account, name).text);
    return label;
}
