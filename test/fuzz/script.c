/* SPDX-License-Identifier: Apache-2.0 */
#include "fuzz/script.h"

#include <stdlib.h>

#include "base/assert.h"
#include "fuzz/fuzz.h"

enum { LINE_BYTES = 1024, MUTATIONS_LOG2_MAX = 5 };

/* -- Parsing -- */

/* Remove the start of @text up to and including @separator, and return it without @separator. */
static struct bytes split(struct bytes *text, char separator)
{
    const uint8_t *end = text->count > 0 ? memchr(text->data, separator, text->count) : nullptr;
    struct bytes head = {text->data, end ? (size_t)(end - text->data) : text->count};
    *text = end ? bytes_after(*text, head.count + 1) : (struct bytes){text->data, 0};
    return head;
}

bool script_next(struct bytes *script, struct script_step *ret_step)
{
    if (script->count == 0) {
        return false;
    }
    struct bytes line = split(script, '\n');
    *ret_step = (struct script_step){.verb = split(&line, ' ')};
    while (line.count > 0 && ret_step->setting_count < SCRIPT_SETTINGS_MAX) {
        struct bytes values = split(&line, ' ');
        struct bytes name = split(&values, '=');
        ret_step->settings[ret_step->setting_count++] =
            (struct script_setting){name, values, values};
    }
    return true;
}

bool script_is(struct bytes text, const char *word)
{
    return bytes_equal(text, bytes_of_text(word));
}

struct script_setting *script_find(struct script_step *step, const char *parent, const char *name)
{
    struct script_setting *found = nullptr;
    for (uint32_t index = 0; index < step->setting_count; index++) {
        struct script_setting *setting = &step->settings[index];
        struct bytes rest = setting->name;
        if (parent && script_is(split(&rest, '.'), parent) && script_is(rest, name)) {
            return setting;
        }
        found = script_is(setting->name, name) ? setting : found;
    }
    return found;
}

uint32_t script_value_count(const struct script_setting *setting)
{
    uint32_t count = 0;
    for (struct bytes rest = setting->values; rest.count > 0; count++) {
        (void)split(&rest, '|');
    }
    return count;
}

struct bytes script_take(struct script_setting *setting)
{
    setting->unused = setting->unused.count > 0 ? setting->unused : setting->values;
    return split(&setting->unused, '|');
}

/* Parse the digits of @text in @base, modulo 2^64. Other characters are skipped. */
static uint64_t parse_digits(struct bytes text, size_t base)
{
    static const char digits[] = "0123456789abcdef";
    uint64_t number = 0;
    for (size_t at = 0; at < text.count; at++) {
        const char *digit = memchr(digits, text.data[at], base);
        number = digit ? number * base + (uint64_t)(digit - digits) : number;
    }
    return number;
}

int64_t script_take_number(struct script_setting *setting, int64_t usual)
{
    struct bytes value = setting ? script_take(setting) : bytes_of_text("");
    if (value.count == 0) {
        return usual;
    }
    uint64_t base = value.data[0] == '@' ? (uint64_t)usual : 0;
    uint64_t number = parse_digits(value, 10);
    return (int64_t)(memchr(value.data, '-', value.count) ? base - number : base + number);
}

struct bytes script_take_text(struct script_setting *setting,
                              struct bytes usual,
                              size_t bytes_max,
                              struct region *region)
{
    struct bytes value = setting ? script_take(setting) : bytes_of_text("@");
    if (script_is(value, "@") || script_is(value, "null")) {
        return script_is(value, "@") ? usual : (struct bytes){0};
    }
    struct bytes unit = split(&value, '*');
    uint64_t times = value.count > 0 ? parse_digits(value, 10) : 1;
    size_t capacity = MIN(unit.count * MIN(times, bytes_max), bytes_max);
    uint8_t *data = region_alloc(region, capacity, 1);
    ASSERT(data);
    size_t count = 0;
    for (uint64_t round = 0; round < times && count < capacity; round++) {
        for (size_t at = 0; at < unit.count && count < capacity; at++) {
            bool is_escape = unit.data[at] == '%' && at + 2 < unit.count;
            data[count++] = is_escape
                                ? (uint8_t)parse_digits((struct bytes){unit.data + at + 1, 2}, 16)
                                : unit.data[at];
            at += is_escape ? 2 : 0;
        }
    }
    return (struct bytes){data, count};
}

int64_t script_number(struct script_step *step, const char *name, int64_t usual)
{
    return script_take_number(script_find(step, nullptr, name), usual);
}

uint32_t script_below(struct script_step *step, const char *name, uint32_t usual, uint32_t end)
{
    return (uint32_t)((uint64_t)script_number(step, name, usual) % end);
}

/* -- Mutation -- */

void script_put_word(struct prng *prng, const char *words, struct strbuf *line)
{
    struct bytes rest = bytes_of_text(words);
    struct bytes chosen = {0};
    for (uint64_t count = 1; rest.count > 0; count++) {
        struct bytes word = split(&rest, ' ');
        chosen = prng_below(prng, count) == 0 ? word : chosen;
    }
    strbuf_put_bytes(line, chosen);
}

void script_put_number(struct prng *prng, uint32_t bytes, struct strbuf *line)
{
    int64_t most = INT64_MAX >> (64 - 8 * bytes);
    int64_t any = (int64_t)(prng_next(prng) & (uint64_t)most) >> prng_below(prng, 8ULL * bytes);
    const int64_t edges[] = {most, most - 1, -most - 1, any, any, prng_between(prng, 5, 70)};
    if (prng_chance(prng, 1, 4)) {
        script_put_word(prng, "@+1 @+1 @-1 @-1 @+2 @-2 @+256 @-256", line);
    } else {
        int64_t edge = edges[prng_below(prng, COUNT_OF(edges))];
        strbuf_format(line, "%lld",
                      (long long)(prng_chance(prng, 2, 5) ? edge : prng_between(prng, -2, 4)));
    }
}

/* Return a random line of @script with its line break, or the empty end of @script. */
static struct bytes any_line(struct prng *prng, struct bytes script)
{
    struct bytes chosen = {script.data + script.count, 0};
    for (uint64_t count = 2; script.count > 0; count++) {
        struct bytes before = script;
        (void)split(&script, '\n');
        before.count -= script.count;
        chosen = prng_below(prng, count) == 0 ? before : chosen;
    }
    return chosen;
}

/* Write @old to @line, usually with one more setting, and sometimes with one less. */
static void put_changed(const struct script_grammar *grammar,
                        struct prng *prng,
                        struct bytes old,
                        struct strbuf *line)
{
    struct script_step step;
    if (!script_next(&old, &step)) {
        return;
    }
    char memory[LINE_BYTES];
    struct strbuf added = strbuf_of(memory, sizeof memory);
    if (step.setting_count == 0 || prng_chance(prng, 7, 8)) {
        grammar->put_setting(prng, step.verb, &added);
    }
    struct bytes rest = {(const uint8_t *)memory, added.count};
    struct bytes added_name = split(&rest, '=');
    uint64_t removed =
        prng_below(prng, added.count > 0 ? SCRIPT_SETTINGS_MAX : step.setting_count + 1);
    strbuf_put_bytes(line, step.verb);
    for (uint32_t index = 0; index < step.setting_count; index++) {
        const struct script_setting *setting = &step.settings[index];
        if (index != removed && !bytes_equal(setting->name, added_name)) {
            strbuf_put(line, " ");
            strbuf_put_bytes(line, setting->name);
            strbuf_put(line, "=");
            strbuf_put_bytes(line, setting->values);
        }
    }
    strbuf_format(line, "%s%s\n", added.count > 0 ? " " : "", memory);
}

static void put_new(const struct script_grammar *grammar, struct prng *prng, struct strbuf *line)
{
    grammar->put_verb(prng, line);
    const struct bytes verb = {(const uint8_t *)line->data, line->count};
    while (prng_chance(prng, 3, 5)) {
        strbuf_put(line, " ");
        grammar->put_setting(prng, verb, line);
    }
    strbuf_put(line, "\n");
}

/* Insert, repeat, change or delete one line, and return the new size of the script. */
static size_t mutate_line(const struct script_grammar *grammar,
                          struct prng *prng,
                          struct bytes_mut buffer,
                          size_t count)
{
    char memory[LINE_BYTES];
    struct strbuf line = strbuf_of(memory, sizeof memory);
    const struct bytes script = {buffer.data, count};
    struct bytes old = any_line(prng, script);
    uint64_t choice = prng_below(prng, 10);
    if (choice < 3 || old.count == 0) {
        put_new(grammar, prng, &line);
        old.count = 0;
    } else if (choice < 5) {
        put_changed(grammar, prng, any_line(prng, script), &line);
        old.count = 0;
    } else if (choice < 9) {
        put_changed(grammar, prng, old, &line);
    }
    size_t at = (size_t)(old.data - buffer.data);
    if (count - old.count + line.count > buffer.count) {
        return count;
    }
    memmove(buffer.data + at + line.count, old.data + old.count, count - at - old.count);
    memcpy(buffer.data + at, memory, line.count);
    return count - old.count + line.count;
}

size_t script_mutate(const struct script_grammar *grammar,
                     struct bytes_mut buffer,
                     size_t count,
                     uint64_t seed)
{
    struct prng prng = prng_of(seed, 0);
    /* A step costs much less than an input, so many changes at once pay off. */
    uint64_t left = UINT64_C(1) << prng_below(&prng, MUTATIONS_LOG2_MAX + 1);
    for (; left > 0; left--) {
        count = mutate_line(grammar, &prng, buffer, count);
    }
    return count;
}

/* Join the first lines of one script and the last lines of another. */
/* NOLINTNEXTLINE(readability-function-size): libFuzzer's signature. */
size_t LLVMFuzzerCustomCrossOver(const uint8_t *left,
                                 size_t left_count,
                                 const uint8_t *right,
                                 size_t right_count,
                                 uint8_t *out,
                                 size_t count_max,
                                 unsigned int seed)
{
    struct prng prng = prng_of(seed, 0);
    size_t head = (size_t)(any_line(&prng, (struct bytes){left, left_count}).data - left);
    const uint8_t *from = any_line(&prng, (struct bytes){right, right_count}).data;
    size_t tail = right_count - (size_t)(from - right);
    if (head + tail > count_max) {
        return 0;
    }
    memcpy(out, left, head);
    memcpy(out + head, from, tail);
    return head + tail;
}
