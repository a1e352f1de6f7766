/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/format - numbers as people read them.
 *
 * Each call returns a small struct with the text inside, so that it stands in an argument list:
 *
 *     printf("%s records in %s\n", show_count(count).text, show_duration(ns).text);
 *
 * Threads: pure functions, but for show_is_terminal.
 */
#ifndef COMMON_FORMAT_H
#define COMMON_FORMAT_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "base/strbuf.h"

/* A short text. */
struct show {
    char text[40];
};

/** Return @count with a comma at each thousand: "1,234,567". */
struct show show_count(uint64_t count);

/** Return @bytes in the unit that suits: "512 B", "11.8 MiB". */
struct show show_bytes(uint64_t bytes);

/** Return @ns with three digits or so: "61.2 us", "2.10 ms", "3.4 s". */
struct show show_duration(uint64_t ns);

/** Return @ms as people say how long something has been so: "0.4 s", "42 s", "3 min", "2 h 5 min",
 * "4 days". */
struct show show_span(uint64_t ms);

/** Return the wall clock's @ms since 1970 in UTC: "2026-11-21T11:17:40.123Z", or "-" if it is
 * negative. */
struct show show_time(int64_t ms);

/** Return @value of @whole as a bar of at most @columns (up to 39) signs. */
struct show show_bar(double value, double whole, int columns);

/** Print @text and a new line, broken at blanks so that no line passes 79 columns; lines after the
 * first begin at @indent. The cursor is at @column. */
void show_wrapped(FILE *out, const char *text, int column, int indent);

/** Write @count bytes of @data to @text as hex digits, followed by a NUL. */
void offline_hex(const uint8_t *data, size_t count, char *text);

/** Return whether @out is a terminal that can redraw a line. */
bool show_is_terminal(FILE *out);

#endif /* COMMON_FORMAT_H */
