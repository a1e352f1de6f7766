/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Human-readable formatting of numbers, sizes and times.
 *
 * Each function returns its text in a small struct, so that it can be used as an argument:
 *
 *     printf("%s records in %s\n", format_count(count).text, format_duration(ns).text);
 */
#pragma once

#include <stdint.h>
#include <stdio.h>

#include "base/json.h"

struct cJSON;

struct formatted {
    char text[40];
};

struct printable {
    char text[1280];
};

/** Return @value with unprintable bytes escaped, as strbuf_put_printable does. Use it for any text
 * that a client may have chosen. */
struct printable format_printable(struct bytes value);

#define PRINTABLE(string) (format_printable(bytes_of_text(string)).text)

/** Return @value as one word of a shell command, in quotes if it needs them. */
struct printable format_shell_word(struct bytes value);

#define SHELL_WORD(string) (format_shell_word(bytes_of_text(string)).text)

/** Like format_shell_word, for a command's first operand. If @name looks like an option, the result
 * starts with "-- ". */
struct printable format_operand(const char *name);

/** Return @number without separators, as is usual for ids and offsets. */
struct formatted format_number(int64_t number);

/** Return @count with thousands separators: "1,234,567". */
struct formatted format_count(uint64_t count);

/** Return @rate, which must not be negative, as format_count does. A rate below 10 has two
 * significant digits instead: "2.5", "0.033". */
struct formatted format_rate(double rate);

/** Return @bytes in a suitable unit: "512 B", "11.8 MiB". */
struct formatted format_bytes(uint64_t bytes);

/** Return @ns with about three significant digits: "61.2 us", "2.10 ms". */
struct formatted format_duration(uint64_t ns);

/** Return @ms as a coarse elapsed time: "0.4 s", "42 s", "3 min", "2 h 5 min", "4 days". */
struct formatted format_span(uint64_t ms);

/** Format @ms, in milliseconds since 1970, as a UTC time: "2026-11-21T11:17:40.123Z". Returns "-"
 * if @ms is negative. */
struct formatted format_time(int64_t ms);

/** Return the leader @epoch as log messages show it: "7.3" is node 3 in election round 7. */
struct formatted format_epoch(int32_t epoch);

/** Return a progress bar for @value out of @whole, at most @columns (up to 39) characters wide. */
struct formatted format_bar(double value, double whole, int columns);

/** Print @text and a newline, word-wrapped at 79 columns. The cursor starts at @column, and
 * continuation lines are indented by @indent. */
void format_wrapped(FILE *out, const char *text, int column, int indent);

/** Write @count bytes of @data to @text as hex digits, followed by a NUL. */
void format_hex(const uint8_t *data, size_t count, char *text);

/** Write the cJSON tree @root to @json. If an object is open in @json, @root becomes a field with
 * its own name. Values that are nested too deeply become null. */
void format_json_tree(struct json *json, const struct cJSON *root);
