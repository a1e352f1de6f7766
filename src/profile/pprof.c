/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The pprof format: one gzipped protobuf message, defined by profile.proto in
 * github.com/google/pprof. Name N of the report is string, function and location N + 1.
 */
#include <stdlib.h>
#include <string.h>
#include <zlib.h>

#include "base/time_units.h"
#include "profile/report.h"

/* The fields of the message Profile. */
enum field {
    FIELD_SAMPLE_TYPE = 1,
    FIELD_SAMPLE = 2,
    FIELD_MAPPING = 3,
    FIELD_LOCATION = 4,
    FIELD_FUNCTION = 5,
    FIELD_STRING = 6,
    FIELD_TIME = 9,
    FIELD_DURATION = 10,
    FIELD_PERIOD_TYPE = 11,
    FIELD_PERIOD = 12,
    FIELD_DEFAULT_SAMPLE_TYPE = 14,
};

/* A nested message. The largest is a sample, which takes at most 11 bytes per frame and value. */
struct message {
    size_t count;
    uint8_t data[11 * (PROFILE_DEPTH_MAX + 1 + PROFILE_VALUES_MAX)];
};

static void put_varint(struct message *message, uint64_t value)
{
    for (; value >= 0x80; value >>= 7) {
        message->data[message->count++] = (uint8_t)(value | 0x80);
    }
    message->data[message->count++] = (uint8_t)value;
}

static void put_number(struct message *message, unsigned field, uint64_t value)
{
    put_varint(message, field << 3);
    put_varint(message, value);
}

static void put_header(struct message *message, unsigned field, size_t bytes)
{
    put_varint(message, field << 3 | 2);
    put_varint(message, bytes);
}

static void write_field(FILE *out, enum field field, const void *data, size_t bytes)
{
    struct message header = {0};
    put_header(&header, field, bytes);
    (void)fwrite(header.data, 1, header.count, out);
    (void)fwrite(data, 1, bytes, out);
}

static void write_string(FILE *out, const char *text)
{
    write_field(out, FIELD_STRING, text, strlen(text));
}

/* Write a message whose fields 1 and 2 are numbers: a value type or a function. */
static void write_pair(FILE *out, enum field field, uint64_t first, uint64_t second)
{
    struct message pair = {0};
    put_number(&pair, 1, first);
    put_number(&pair, 2, second);
    write_field(out, field, pair.data, pair.count);
}

static void write_function(FILE *out, uint64_t id, const char *name)
{
    write_string(out, name);
    write_pair(out, FIELD_FUNCTION, id, id);
    struct message line = {0};
    put_number(&line, 1, id); /* function_id */
    struct message location = {0};
    put_number(&location, 1, id);
    put_number(&location, 2, 1); /* mapping_id */
    put_header(&location, 4, line.count);
    put_number(&location, 1, id);
    write_field(out, FIELD_LOCATION, location.data, location.count);
}

static void write_message(const struct profile_report *report, FILE *out)
{
    const struct profile_info *info = report->info;
    write_string(out, "");
    for (size_t index = 0; index < report->name_count; index++) {
        write_function(out, index + 1, report->names[index]);
    }
    size_t string = report->name_count + 1;
    struct message rest = {0};
    put_number(&rest, FIELD_DEFAULT_SAMPLE_TYPE, string + (size_t)2 * info->shown);
    size_t value_count = 0;
    for (; value_count < PROFILE_VALUES_MAX && info->values[value_count].name; value_count++) {
        write_string(out, info->values[value_count].name);
        write_string(out, info->values[value_count].unit);
        write_pair(out, FIELD_SAMPLE_TYPE, string, string + 1);
        string += 2;
    }
    write_pair(out, FIELD_PERIOD_TYPE, string - 2, string - 1);
    for (size_t index = 0; index < report->sample_count; index++) {
        const struct profile_sample *sample = &report->samples[index];
        struct message message = {0};
        for (uint32_t level = sample->depth; level > 0; level--) {
            put_number(&message, 1, sample->frames[level - 1] + 1); /* location_id */
        }
        for (size_t value = 0; value < value_count; value++) {
            put_number(&message, 2, (uint64_t)sample->values[value]);
        }
        write_field(out, FIELD_SAMPLE, message.data, message.count);
    }
    struct message mapping = {0};
    put_number(&mapping, 1, 1);
    put_number(&mapping, 7, true); /* has_functions: pprof need not look for the binary. */
    write_field(out, FIELD_MAPPING, mapping.data, mapping.count);
    put_number(&rest, FIELD_TIME, (uint64_t)(info->start_ms * NS_PER_MS));
    put_number(&rest, FIELD_DURATION, (uint64_t)(info->duration_ms * NS_PER_MS));
    put_number(&rest, FIELD_PERIOD, (uint64_t)info->period);
    (void)fwrite(rest.data, 1, rest.count, out);
}

bool profile_write_pprof(const struct profile_report *report, FILE *out)
{
    char *data = nullptr;
    size_t bytes = 0;
    FILE *plain = open_memstream(&data, &bytes);
    if (!plain) {
        return false;
    }
    write_message(report, plain);
    bool is_complete = !ferror(plain);
    is_complete = fclose(plain) == 0 && is_complete;
    z_stream stream = {.next_in = (Bytef *)data, .avail_in = (uInt)bytes};
    int status = Z_MEM_ERROR;
    if (is_complete) { /* Adding 16 to the window bits selects the gzip container. */
        status = deflateInit2(&stream, 1, Z_DEFLATED, MAX_WBITS + 16, 8, Z_DEFAULT_STRATEGY);
    }
    while (status == Z_OK) {
        Bytef chunk[4096] = {0};
        stream.next_out = chunk;
        stream.avail_out = sizeof chunk;
        status = deflate(&stream, Z_FINISH);
        (void)fwrite(chunk, 1, sizeof chunk - stream.avail_out, out);
    }
    (void)deflateEnd(&stream);
    free(data);
    return status == Z_STREAM_END;
}
