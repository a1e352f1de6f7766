/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests profile/stacks.c, profile/symbols.c, profile/report.c, profile/pprof.c and
 * profile/flame_graph.c on stacks made by hand. test/interop/pprof.py gives the output to pprof.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <zlib.h>

#include "lib/case.h"
#include "profile/report.h"

static const struct profile_info info = {.title = "Test", .values = {{"samples", "count"}}};

static void add(struct profile_table *table, struct profile_stack stack, int64_t value)
{
    profile_table_find(table, &stack)->values[0] += value;
}

/* Return the report of @table, which the caller must free, and destroy the table. */
static char *report_of(struct profile_table *table,
                       enum pyr_profile_format format,
                       size_t *ret_bytes)
{
    char *text = nullptr;
    FILE *out = open_memstream(&text, ret_bytes);
    CHECK_INT(profile_write(table, &info, format, out, nullptr), PYR_OK);
    CHECK_INT(fclose(out), 0);
    profile_table_destroy(table);
    return text;
}

static struct profile_table *example(void)
{
    uintptr_t outer = (uintptr_t)report_of;
    uintptr_t inner = (uintptr_t)add;
    struct profile_table *table = profile_table_create();
    add(table, (struct profile_stack){"main", 2, {inner, outer}}, 2);
    add(table, (struct profile_stack){"main", 2, {inner + 1, outer + 1}}, 3);
    add(table, (struct profile_stack){"main", 1, {outer}}, 1);
    add(table, (struct profile_stack){"<script>;&\n\xff", 1, {16}}, 4);
    add(table, (struct profile_stack){"negative", 0, {0}}, -4);
    return table;
}

TEST(report, names_sorts_and_merges_stacks)
{
    char *text = report_of(example(), PYR_PROFILE_COLLAPSED, &(size_t){0});
    CHECK_TEXT(text, "_script_____;[unknown] 4\nmain;report_of 1\nmain;report_of;add 5\n");
    free(text);
}

TEST(report, flame_graph_has_one_box_per_frame_and_no_markup_from_names)
{
    char *text = report_of(example(), PYR_PROFILE_SVG, &(size_t){0});
    CHECK(strstr(text, "report_of: 6 samples, 60.0%</title><rect x='562.4' y='81' width='825.1'"));
    CHECK(strstr(text, "add: 5 samples, 50.0%</title><rect x='700.0' y='100' width='687.5'"));
    CHECK(!strstr(text, "<script"));
    free(text);
}

TEST(report, pprof_is_gzipped_and_has_the_names)
{
    size_t bytes = 0;
    char *data = report_of(example(), PYR_PROFILE_PPROF, &bytes);
    Bytef plain[1024];
    z_stream stream = {.next_in = (Bytef *)data,
                       .avail_in = (uInt)bytes,
                       .next_out = plain,
                       .avail_out = sizeof plain};
    CHECK_INT(inflateInit2(&stream, MAX_WBITS + 16), Z_OK);
    CHECK_INT(inflate(&stream, Z_FINISH), Z_STREAM_END);
    CHECK(memmem(plain, stream.total_out, "\x32\x09report_of", 11));
    /* The sample add (3), report_of (5), main (4) with the value 5. */
    CHECK(memmem(plain, stream.total_out, "\x12\x08\x08\x03\x08\x05\x08\x04\x10\x05", 10));
    CHECK_INT(inflateEnd(&stream), Z_OK);
    free(data);
}

TEST(report, fails_if_the_output_is_full)
{
    struct profile_table *table = example();
    FILE *out = fopen("/dev/full", "we");
    CHECK_INT(profile_write(table, &info, PYR_PROFILE_SVG, out, nullptr), PYR_ERR_IO);
    (void)fclose(out);
    profile_table_destroy(table);
}

TEST(stacks, full_table_loses_no_counts)
{
    struct profile_table *table = profile_table_create();
    for (uintptr_t index = 0; index < UINT64_C(2) * (PROFILE_ROWS_MAX + 9); index++) {
        add(table, (struct profile_stack){"", 1, {index / 2}}, 1);
    }
    char *text = report_of(table, PYR_PROFILE_COLLAPSED, &(size_t){0});
    CHECK_TEXT(text, "[too many stacks] 20\n[unknown] 32766\n");
    free(text);
}

static uint32_t depth_from(uintptr_t frame)
{
    struct profile_stack stack = {0};
    profile_stack_walk(&stack, frame);
    return stack.depth;
}

TEST(stacks, walk_survives_any_frame_pointer)
{
    size_t bytes = (size_t)sysconf(_SC_PAGESIZE);
    size_t count = bytes / sizeof(uintptr_t);
    uintptr_t *words =
        mmap(nullptr, 2 * bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    CHECK_INT(mprotect(words + count, bytes, PROT_NONE), 0);
    for (size_t index = 0; index < count; index += 2) {
        words[index] = (uintptr_t)&words[index + 2];
        words[index + 1] = 100;
    }
    CHECK_INT(depth_from(0), 0);
    CHECK_INT(depth_from(UINTPTR_MAX - 7), 0);
    CHECK_INT(depth_from((uintptr_t)words + 1), 0);
    CHECK_INT(depth_from((uintptr_t)&words[count - 1]), 0); /* Half of it is unreadable. */
    CHECK_INT(depth_from((uintptr_t)&words[count - 6]), 3);
    CHECK_INT(depth_from((uintptr_t)words), PROFILE_DEPTH_MAX);
    words[2] = (uintptr_t)words;
    CHECK_INT(depth_from((uintptr_t)words), 2);
    CHECK_INT(munmap(words, 2 * bytes), 0);
}
