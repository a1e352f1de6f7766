/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/listing.h"

#include <inttypes.h>

#include "admin/format.h"
#include "base/assert.h"

static bool is_known(enum cell_type type, int64_t number)
{
    return type == CELL_DURATION ? number > 0 : number >= 0;
}

static struct formatted format_cell_number(enum cell_type type, int64_t number)
{
    struct formatted plain = {"-"};
    if (!is_known(type, number)) {
        return plain;
    }
    if (type == CELL_NUMBER) {
        (void)snprintf(plain.text, sizeof plain.text, "%" PRId64, number);
        return plain;
    }
    if (type == CELL_DURATION) {
        return format_duration((uint64_t)number);
    }
    return type == CELL_BYTES ? format_bytes((uint64_t)number) : format_count((uint64_t)number);
}

static void put_json(struct json *json,
                     const struct listing_column *column,
                     int64_t number,
                     struct bytes text)
{
    if (column->type == CELL_TEXT) {
        json_put_string(json, column->key, text);
    } else if (column->type == CELL_BINARY) {
        json_put_bytes(json, column->key, text);
    } else if (column->type == CELL_FLAG) {
        json_put_bool(json, column->key, number != 0);
    } else if (is_known(column->type, number) || column->type == CELL_OFFSET) {
        json_put_int(json, column->key, number);
    } else if (column->type != CELL_OPTIONAL) {
        json_put_null(json, column->key);
    }
}

static void put_text(const struct listing *listing,
                     const struct listing_column *column,
                     const char *text)
{
    const char *gap = column->heading[0] == ' ' ? "  " : " ";
    (void)fprintf(listing->out, "%s%*s", column == listing->columns ? "" : gap, column->width,
                  text);
}

struct listing listing_begin(FILE *out,
                             struct json *json,
                             const char *name,
                             const struct listing_column *columns)
{
    const struct listing listing = {out, json, columns};
    if (json) {
        json_begin_array(json, name);
        return listing;
    }
    for (const struct listing_column *column = columns; column->key || column->heading; column++) {
        if (column->heading) {
            put_text(&listing, column, column->heading + strspn(column->heading, " "));
        }
    }
    (void)fputc('\n', out);
    return listing;
}

void listing_put_row(const struct listing *listing, const struct listing_cell *cells, size_t count)
{
    ASSERT(!listing->columns[count].key && !listing->columns[count].heading);

    if (listing->json) {
        json_begin_object(listing->json, nullptr);
    }
    for (size_t index = 0; index < count; index++) {
        const struct listing_column *column = &listing->columns[index];
        const struct listing_cell *cell = &cells[index];
        struct bytes text = cell->text ? bytes_of_text(cell->text) : cell->bytes;
        if (listing->json && column->key) {
            put_json(listing->json, column, cell->number, text);
        } else if (!listing->json && column->heading) {
            bool is_text = cell->text || column->type <= CELL_BINARY;
            put_text(listing, column,
                     is_text ? format_printable(text).text
                             : format_cell_number(column->type, cell->number).text);
        }
    }
    if (listing->json) {
        json_end(listing->json);
    } else {
        (void)fputc('\n', listing->out);
    }
}

void listing_end(const struct listing *listing)
{
    if (listing->json) {
        json_end(listing->json);
    }
}
