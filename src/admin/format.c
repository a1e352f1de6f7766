/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/format.h"

#include <cjson/cJSON.h>
#include <ctype.h>
#include <inttypes.h>
#include <math.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/limits.h"

#define KIB_DOUBLE 1024.0

enum { TEXT_COLUMNS = 79 };

struct printable format_printable(struct bytes value)
{
    struct printable show = {{0}};
    struct strbuf text = strbuf_of(show.text, sizeof show.text);
    strbuf_put_printable(&text, value);
    return show;
}

struct printable format_shell_word(struct bytes value)
{
    struct printable word = {""};
    struct strbuf text = strbuf_of(word.text, sizeof word.text);
    bool is_plain = value.count > 0;
    bool is_printable = true;

    for (size_t index = 0; index < value.count; index++) {
        uint8_t byte = value.data[index];
        is_printable &= byte >= ' ' && byte <= '~' && byte != '\'';
        is_plain &= is_printable && (isalnum(byte) || strchr("_-+.,:/=@%", byte));
    }
    if (is_printable) {
        const char *quote = is_plain ? "" : "'";
        strbuf_put(&text, quote);
        strbuf_put_bytes(&text, value);
        strbuf_put(&text, quote);
        return word;
    }
    strbuf_put(&text, "$'");
    for (size_t index = 0; index < value.count; index++) {
        uint8_t byte = value.data[index];
        if (byte >= ' ' && byte <= '~' && byte != '\'' && byte != '\\') {
            strbuf_format(&text, "%c", byte);
        } else {
            strbuf_format(&text, "\\%03o", (unsigned)byte);
        }
    }
    strbuf_put(&text, "'");
    return word;
}

struct printable format_operand(const char *name)
{
    struct printable operand;

    (void)snprintf(operand.text, sizeof operand.text, "%s%s", name[0] == '-' ? "-- " : "",
                   SHELL_WORD(name));
    return operand;
}

struct formatted format_number(int64_t number)
{
    struct formatted result;
    (void)snprintf(result.text, sizeof result.text, "%" PRId64, number);
    return result;
}

struct formatted format_count(uint64_t count)
{
    struct formatted show = {{0}};
    struct strbuf text = strbuf_of(show.text, sizeof show.text);
    strbuf_put_count(&text, count);
    return show;
}

struct formatted format_rate(double rate)
{
    struct formatted show = {{0}};

    if (rate >= 10) {
        return format_count((uint64_t)rate);
    }
    (void)snprintf(show.text, sizeof show.text, "%.2g", rate);
    return show;
}

struct formatted format_bytes(uint64_t bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    struct formatted show;
    double value = (double)bytes;
    size_t unit = 0;
    while (value >= KIB_DOUBLE && unit + 1 < COUNT_OF(units)) {
        value /= KIB_DOUBLE;
        unit++;
    }
    int decimals = unit == 0 || value >= 100 ? 0 : 1;
    (void)snprintf(show.text, sizeof show.text, "%.*f %s", decimals, value, units[unit]);
    return show;
}

struct formatted format_duration(uint64_t ns)
{
    static const char *const units[] = {"ns", "us", "ms", "s"};
    struct formatted show;
    double value = (double)ns;
    size_t unit = 0;
    while (value >= 1000 && unit + 1 < COUNT_OF(units)) {
        value /= 1000;
        unit++;
    }
    int decimals = 2;
    if (unit == 0 || value >= 100) {
        decimals = 0;
    } else if (value >= 10) {
        decimals = 1;
    }
    (void)snprintf(show.text, sizeof show.text, "%.*f %s", decimals, value, units[unit]);
    return show;
}

struct formatted format_span(uint64_t ms)
{
    struct formatted show;
    uint64_t seconds = ms / 1000;
    uint64_t minutes = seconds / 60;
    uint64_t hours = minutes / 60;
    if (seconds < 10) {
        (void)snprintf(show.text, sizeof show.text, "%.1f s", (double)ms / 1000);
    } else if (minutes < 2) {
        (void)snprintf(show.text, sizeof show.text, "%" PRIu64 " s", seconds);
    } else if (hours < 2) {
        (void)snprintf(show.text, sizeof show.text, "%" PRIu64 " min", minutes);
    } else if (hours < 48) {
        (void)snprintf(show.text, sizeof show.text, "%" PRIu64 " h %" PRIu64 " min", hours,
                       minutes % 60);
    } else {
        (void)snprintf(show.text, sizeof show.text, "%" PRIu64 " days", (hours + 12) / 24);
    }
    return show;
}

struct formatted format_time(int64_t ms)
{
    struct formatted show = {"-"};
    time_t seconds = (time_t)(ms / 1000);
    struct tm parts;
    if (ms < 0 || !gmtime_r(&seconds, &parts)) {
        return show;
    }
    char text[32];
    size_t count = strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &parts);
    if (count > 0) {
        (void)snprintf(show.text, sizeof show.text, "%s.%03dZ", text, (int)(ms % 1000));
    }
    return show;
}

struct formatted format_epoch(int32_t epoch)
{
    struct formatted show;
    (void)snprintf(show.text, sizeof show.text, "%d.%d", epoch / EPOCH_NODES, epoch % EPOCH_NODES);
    return show;
}

struct formatted format_bar(double value, double whole, int columns)
{
    struct formatted show = {{0}};
    ASSERT((size_t)columns < sizeof show.text);

    double share = whole > 0 ? value / whole : 0;
    share = share < 0 ? 0 : MIN(1, share);
    memset(show.text, '#', (size_t)(share * columns + 0.5));
    return show;
}

void format_wrapped(FILE *out, const char *text, int column, int indent)
{
    while (*text) {
        int word = (int)strcspn(text, " ");
        while (text[word] == ' ' && word > 0 && text[word - 1] >= '0' && text[word - 1] <= '9') {
            /* Keep a number on the same line as its unit. */
            word += 1 + (int)strcspn(text + word + 1, " ");
        }
        if (column > indent && column + 1 + word > TEXT_COLUMNS) {
            (void)fprintf(out, "\n%*s", indent, "");
            column = indent;
        } else if (column > indent) {
            (void)fputc(' ', out);
            column++;
        }
        (void)fprintf(out, "%.*s", word, text);
        column += word;
        text += word;
        text += strspn(text, " ");
    }
    (void)fputc('\n', out);
}

void format_hex(const uint8_t *data, size_t count, char *text)
{
    static const char digits[] = "0123456789abcdef";

    for (size_t index = 0; index < count; index++) {
        text[2 * index] = digits[data[index] >> 4];
        text[2 * index + 1] = digits[data[index] & 15];
    }
    text[2 * count] = '\0';
}

void format_json_tree(struct json *json, const cJSON *root)
{
    const cJSON *next[JSON_DEPTH_MAX + 1] = {0}; /* The next item at each depth. */
    const size_t root_depth = json->depth;
    char digits[32];

    next[root_depth] = root;
    do {
        const cJSON *item = next[json->depth];
        if (!item) {
            json_end(json);
            continue;
        }
        bool has_name = json->depth > 0 && json->closers[json->depth - 1] == '}';
        const char *name = has_name ? item->string : nullptr;
        next[json->depth] = item->next;
        bool may_nest = json->depth < JSON_DEPTH_MAX;
        if (cJSON_IsObject(item) && may_nest) {
            json_begin_object(json, name);
            next[json->depth] = item->child;
        } else if (cJSON_IsArray(item) && may_nest) {
            json_begin_array(json, name);
            next[json->depth] = item->child;
        } else if (cJSON_IsNumber(item) && isfinite(item->valuedouble)) {
            /* Print every digit of a large integer, but no rounding noise of a fraction. */
            (void)snprintf(digits, sizeof digits, "%.*g", item->valuedouble < 1e15 ? 15 : 20,
                           item->valuedouble);
            json_put_raw(json, name, digits);
        } else if (cJSON_IsBool(item)) {
            json_put_bool(json, name, cJSON_IsTrue(item));
        } else {
            json_put_text(json, name, cJSON_GetStringValue(item));
        }
    } while (json->depth > root_depth);
}
