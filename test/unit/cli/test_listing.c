/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests admin/listing.c.
 */
#include "admin/listing.h"
#include "lib/case.h"

static void list(FILE *out, struct json *json)
{
    static const struct listing_column columns[] = {
        {"lag", "LAG", 5, CELL_COUNT},
        {"files", nullptr, 0, CELL_OPTIONAL},
        {"name", " NAME", 0, CELL_TEXT},
        {0},
    };
    const struct listing listing = listing_begin(out, json, nullptr, columns);
    LISTING_ROW(&listing, {.number = 1234}, {.number = 0}, {.text = "a"});
    LISTING_ROW(&listing, {.number = -1}, {.number = -1}, {.text = "\n"});
    listing_end(&listing);
}

TEST(listing, marks_unknown_numbers_and_escapes_text_in_both_forms)
{
    char buffer[256];
    FILE *out = fmemopen(buffer, sizeof buffer, "w");
    struct json json = json_to_file(out);

    list(out, nullptr);
    list(out, &json);

    CHECK_INT(fclose(out), 0);
    CHECK_TEXT(buffer,
               "  LAG  NAME\n1,234  a\n    -  \\x0a\n"
               "[{\"lag\":1234,\"files\":0,\"name\":\"a\"},{\"lag\":null,\"name\":\"\\n\"}]");
}
