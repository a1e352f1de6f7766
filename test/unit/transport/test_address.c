/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests transport/address.c: parsing and its error messages.
 */
#include <stdio.h>

#include "lib/case.h"
#include "transport/address.h"

/* A host name is tried with both address families; a numeric address with only its own. */
TEST(address, parses_into_urls)
{
    static const struct {
        const char *text;
        const char *urls[ADDRESS_URLS_MAX];
    } cases[] = {
        {"127.0.0.1:9193", {"tcp4://127.0.0.1:9193"}},
        {"[::1]:9193", {"tcp6://[::1]:9193"}},
        {"0.0.0.0:0", {"tcp4://0.0.0.0:0"}},
        {"db-3.example:1", {"tcp4://db-3.example:1", "tcp6://db-3.example:1"}},
        {"ipc:///run/pyralog.sock", {"ipc:///run/pyralog.sock"}},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct address address;
        CHECK_INT(address_parse(cases[i].text, &address, nullptr), PYR_OK);
        CHECK_INT(address.url_count, cases[i].urls[1] ? 2 : 1);
        for (uint32_t j = 0; j < address.url_count; j++) {
            CHECK_TEXT(address.urls[j], cases[i].urls[j]);
        }
    }
}

TEST(address, explains_invalid_addresses)
{
    static const struct {
        const char *text;
        const char *part; /* Expected substring of the message. */
    } cases[] = {
        {"127.0.0.1", "has no port"},
        {"127.0.0.1:70000", "above 65535"},
        {"127.0.0.1:", "the port of '127.0.0.1:'"},
        {":9193", "the host of ':9193'"},
        {"::1:9193", "neither a name nor a number"},
        {"[::1:9193", "neither a name nor a number"},
        {"[127.0.0.1]:9193", "neither a name nor a number"},
        {"a b:9193", "neither a name nor a number"},
        {"tcp://a:9193", "neither a name nor a number"},
        {"ipc://relative", "use ipc:///absolute/path"},
        {"inproc://", "use ipc:///absolute/path"},
        {"", "has no port"},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct address address;
        struct pyr_error error = {.message = ""};
        CHECK_INT(address_parse(cases[i].text, &address, &error), PYR_ERR_INVALID);
        if (!strstr(error.message, cases[i].part)) {
            (void)fprintf(stderr, "'%s': %s\n", cases[i].text, error.message);
        }
        CHECK(strstr(error.message, cases[i].part));
    }
}

TEST(address, rejects_overlong_address)
{
    char text[TRANSPORT_ADDRESS_BYTES_MAX + 8];
    struct address address;

    memset(text, 'a', sizeof text);
    memcpy(text + TRANSPORT_ADDRESS_BYTES_MAX - 3, ":1", 3);
    CHECK_INT(address_parse(text, &address, nullptr), PYR_OK);
    memcpy(text + TRANSPORT_ADDRESS_BYTES_MAX - 3, "a:1", 4);
    CHECK_INT(address_parse(text, &address, nullptr), PYR_ERR_INVALID);
}

TEST(address, replaces_port_zero_with_bound_port)
{
    struct address address;

    CHECK_INT(address_parse("[::1]:0", &address, nullptr), PYR_OK);
    address_set_port(&address, 4711);
    CHECK_TEXT(address.text, "[::1]:4711");
}
