/* SPDX-License-Identifier: Apache-2.0 */
#include "base/strbuf.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"

struct strbuf strbuf_of(char *data, size_t capacity)
{
    ASSERT(capacity > 0);

    data[0] = '\0';
    return (struct strbuf){.data = data, .capacity = capacity};
}

void strbuf_clear(struct strbuf *text)
{
    *text = strbuf_of(text->data, text->capacity);
}

void strbuf_put(struct strbuf *text, const char *more)
{
    strbuf_put_bytes(text, bytes_of_text(more));
}

void strbuf_put_bytes(struct strbuf *text, struct bytes more)
{
    ASSERT(text->count < text->capacity); /* TXT-1 */
    ASSERT(more.data || more.count == 0);

    if (text->is_truncated || more.count == 0) {
        return;
    }
    size_t space = text->capacity - 1 - text->count;
    size_t taken = MIN(more.count, space);
    memcpy(text->data + text->count, more.data, taken);
    text->count += taken;
    text->data[text->count] = '\0';
    text->is_truncated = taken < more.count;
}

void strbuf_format(struct strbuf *text, const char *format, ...)
{
    ASSERT(text->count < text->capacity); /* TXT-1 */

    if (text->is_truncated) {
        return;
    }
    size_t space = text->capacity - text->count;
    va_list arguments;
    va_start(arguments, format);
    int written = vsnprintf(text->data + text->count, space, format, arguments);
    va_end(arguments);
    ASSERT(written >= 0);
    text->is_truncated = (size_t)written >= space;
    text->count += text->is_truncated ? space - 1 : (size_t)written;
}

size_t strbuf_utf8_bytes(struct bytes bytes)
{
    uint8_t lead = bytes.data[0];
    if (lead < 0x80) {
        return 1;
    }
    if (lead < 0xC2 || lead > 0xF4) {
        return 0;
    }
    size_t count = lead < 0xE0 ? 2 : lead < 0xF0 ? 3 : 4;
    if (bytes.count < count) {
        return 0;
    }
    uint8_t second_min = lead == 0xE0 ? 0xA0 : lead == 0xF0 ? 0x90 : 0x80;
    uint8_t second_max = lead == 0xED ? 0x9F : lead == 0xF4 ? 0x8F : 0xBF;
    if (bytes.data[1] < second_min || bytes.data[1] > second_max) {
        return 0;
    }
    for (size_t index = 2; index < count; index++) {
        if ((bytes.data[index] & 0xC0) != 0x80) {
            return 0;
        }
    }
    return count;
}

bool strbuf_is_utf8(struct bytes bytes)
{
    for (size_t done = 0; done < bytes.count;) {
        size_t count = strbuf_utf8_bytes((struct bytes){bytes.data + done, bytes.count - done});
        if (count == 0) {
            return false;
        }
        done += count;
    }
    return true;
}

bool strbuf_is_control(struct bytes rest)
{
    uint8_t lead = rest.data[0];
    return lead < 0x20 || lead == 0x7F || (lead == 0xC2 && rest.count > 1 && rest.data[1] < 0xA0);
}

void strbuf_put_printable(struct strbuf *text, struct bytes value)
{
    while (value.count > 0) {
        size_t count = strbuf_utf8_bytes(value);
        if (count == 0 || strbuf_is_control(value)) {
            count = 1;
            strbuf_format(text, "\\x%02x", value.data[0]);
        } else {
            strbuf_put_bytes(text, (struct bytes){value.data, count});
        }
        value = bytes_after(value, count);
    }
}

void strbuf_put_count(struct strbuf *text, uint64_t count)
{
    char digits[24];
    int digit_count = snprintf(digits, sizeof digits, "%" PRIu64, count);
    for (int index = 0; index < digit_count; index++) {
        bool starts_group = index > 0 && (digit_count - index) % 3 == 0;
        strbuf_format(text, "%s%c", starts_group ? "," : "", digits[index]);
    }
}

struct plural plural(uint64_t count, const char *noun)
{
    struct plural result = {{0}};
    struct strbuf text = strbuf_of(result.text, sizeof result.text);
    size_t length = strlen(noun);
    const char *ending = length >= 2 ? noun + length - 2 : noun;
    bool takes_es = strcmp(ending, "ch") == 0 || strcmp(ending, "sh") == 0;
    strbuf_put_count(&text, count);
    strbuf_format(&text, " %s%s", noun, count == 1 ? "" : takes_es ? "es" : "s");
    return result;
}
