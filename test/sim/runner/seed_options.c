/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/seed_options.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "config/read.h"
#include "config/validate.h"
#include "quorum/sizes.h"

enum { LINE_COLUMNS = 96, WORD_BYTES = 64 };

/* -- The configuration -- */

/* Buffers for reading a configuration file; too large for the stack. */
struct workspace {
    struct config_loaded loaded;
    struct config_document document;
    struct config_problems problems;
    uint8_t bytes[CONFIG_FILE_BYTES_MAX + 1];
};

static enum pyr_err file_read(const char *path,
                              struct workspace *space,
                              struct bytes *ret_bytes,
                              struct pyr_error *reterr)
{
    ASSERT(path != nullptr);
    FILE *file = fopen(path, "re");
    if (!file) {
        return err_set_errno(reterr, errno, "open '%s'", path);
    }
    /* Read one byte more than the limit, so that the parser rejects an oversized file. */
    size_t count = fread(space->bytes, 1, sizeof space->bytes, file);
    int error = ferror(file) ? errno : 0;
    (void)fclose(file);
    if (error != 0) {
        return err_set_errno(reterr, error, "read '%s'", path);
    }
    *ret_bytes = (struct bytes){space->bytes, count};
    return PYR_OK;
}

/* Set @number to @value unless the user set it. */
static void set_default(struct sim_options *options, enum sim_number number, int64_t value)
{
    ASSERT(value >= 0);
    if (options->numbers[number] == SIM_UNSET) {
        options->numbers[number] = value;
    }
}

enum pyr_err sim_set_configure(struct sim_options *options,
                               const char *path,
                               struct pyr_error *reterr)
{
    ASSERT(path != nullptr);
    struct workspace *space = calloc(1, sizeof *space);
    ASSERT(space);
    struct bytes bytes = {nullptr, 0};
    struct config_target target = config_init(&space->loaded);
    enum pyr_err err = file_read(path, space, &bytes, reterr);
    if (err == PYR_OK) {
        config_read(&target, path, bytes, &space->document, &space->problems);
        config_validate(&target, &space->problems);
        err = config_problems_result(&space->problems, reterr);
    }
    if (err == PYR_OK) {
        const struct config_topic *topic = &space->loaded.config.topic;
        set_default(options, SIM_NUMBER_nodes, topic->replication_factor);
        set_default(options, SIM_NUMBER_write_quorum, topic->write_quorum);
        set_default(options, SIM_NUMBER_read_quorum, topic->read_quorum);
        set_default(options, SIM_NUMBER_unclean_election, topic->unclean_election ? 1 : 0);
    } else {
        err_wrap(reterr, "--config");
    }
    free(space);
    return err;
}

/* -- Expanding -- */

/* The position of each option in struct world_options. */
static const struct {
    size_t offset;
    size_t bytes; /* 4 or 8; values are never negative. */
} fields[] = {

#define WORLD_NUMBER(group, type, name, kind, least, most, text) \
    {offsetof(struct world_options, name), sizeof(type)},
#include "sim/replica/options.def"
#undef WORLD_NUMBER
};

uint64_t sim_set_number(const struct world_options *world, enum sim_number number)
{
    ASSERT(number < SIM_NUMBER_END);
    const char *field = (const char *)world + fields[number].offset;
    uint32_t narrow = 0;
    uint64_t wide = 0;
    if (fields[number].bytes == sizeof wide) {
        memcpy(&wide, field, sizeof wide);
        return wide;
    }
    ASSERT(fields[number].bytes == sizeof narrow);
    memcpy(&narrow, field, sizeof narrow);
    return narrow;
}

static void number_set(struct world_options *world, enum sim_number number, int64_t value)
{
    ASSERT(value >= 0);
    char *field = (char *)world + fields[number].offset;
    uint64_t wide = (uint64_t)value;
    uint32_t narrow = (uint32_t)wide;
    if (fields[number].bytes == sizeof wide) {
        memcpy(field, &wide, sizeof wide);
        return;
    }
    ASSERT(narrow == wide);
    memcpy(field, &narrow, sizeof narrow);
}

static bool is_set(const struct sim_options *options, enum sim_number number)
{
    ASSERT(number < SIM_NUMBER_END);
    return options->numbers[number] != SIM_UNSET;
}

static int32_t larger(int32_t left, int32_t right)
{
    return left > right ? left : right;
}

static int32_t smaller(int32_t left, int32_t right)
{
    return left < right ? left : right;
}

/* Adjust the drawn values of N, W and R to fit the overrides, which @world already contains. */
static void adjust_quorums(const struct sim_options *options, struct world_options *world)
{
    bool has_nodes = is_set(options, SIM_NUMBER_nodes);
    bool has_write = is_set(options, SIM_NUMBER_write_quorum);
    bool has_read = is_set(options, SIM_NUMBER_read_quorum);
    bool has_unclean = is_set(options, SIM_NUMBER_unclean_election);
    if (!has_unclean && (has_nodes || has_write || has_read)) {
        world->unclean_election = 0; /* It was drawn only to suit the drawn quorums. */
    }
    bool is_clean = world->unclean_election == 0;
    if (!has_nodes && has_write) {
        world->nodes = larger(world->nodes, world->write_quorum);
    }
    if (!has_nodes && has_read) {
        world->nodes = larger(world->nodes, world->read_quorum);
    }
    if (!has_nodes && has_write && has_read && is_clean) {
        world->nodes = smaller(world->nodes, world->write_quorum + world->read_quorum - 1);
    }
    if (!has_write) {
        world->write_quorum = smaller(world->write_quorum, world->nodes);
    }
    if (!has_write && has_read && is_clean) {
        world->write_quorum = larger(world->write_quorum, world->nodes - world->read_quorum + 1);
    }
    if (!has_read && (is_clean || has_unclean)) {
        world->read_quorum = world->nodes - world->write_quorum + 1;
    }
    ASSERT(world->nodes >= 1);
}

/* If @low exceeds @high, adjust the drawn bound to match the one that the user set. */
static void adjust_bounds(const struct sim_options *options,
                          enum sim_number low,
                          enum sim_number high,
                          struct world_options *world)
{
    ASSERT(low != high);
    uint64_t least = sim_set_number(world, low);
    uint64_t most = sim_set_number(world, high);
    if (least > most && is_set(options, low)) {
        number_set(world, high, (int64_t)least);
    } else if (least > most) {
        number_set(world, low, (int64_t)most);
    }
}

enum pyr_err sim_set_expand(const struct sim_options *options,
                            uint64_t seed,
                            struct world_options *ret_world,
                            struct pyr_error *reterr)
{
    struct world_options world;
    world_options_draw(seed, &world);
    for (int number = 0; number < SIM_NUMBER_END; number++) {
        if (is_set(options, (enum sim_number)number)) {
            number_set(&world, (enum sim_number)number, options->numbers[number]);
        }
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        if (options->weights[fault] != SIM_UNSET) {
            world.weights[fault] = (uint32_t)options->weights[fault];
        }
    }
    adjust_quorums(options, &world);
    adjust_bounds(options, SIM_NUMBER_disk_ns_min, SIM_NUMBER_disk_ns_max, &world);
    adjust_bounds(options, SIM_NUMBER_link_ns_min, SIM_NUMBER_link_ns_max, &world);
    const struct quorum_rules rules = {.voter_count = world.nodes,
                                       .write_quorum = world.write_quorum,
                                       .read_quorum = world.read_quorum,
                                       .unclean_election = world.unclean_election != 0};
    enum pyr_err err = quorum_rules_check(&rules, reterr);
    if (err == PYR_OK) {
        *ret_world = world;
        ASSERT(ret_world->seed == seed);
    }
    return err;
}

/* -- Formatting -- */

/* Append "--option=value" in command-line syntax. */
static void put_value(struct strbuf *text, const struct args_option *option, uint64_t value)
{
    static const struct {
        const char *name;
        uint64_t times;
    } units[] = {{"s", WORLD_S}, {"ms", WORLD_MS}, {"us", 1000}, {"ns", 1}};

    ASSERT(option->name != nullptr);
    strbuf_format(text, "--%s=", option->name);
    if (option->kind == ARGS_DURATION && value > 0) {
        size_t unit = 0;
        while (value % units[unit].times != 0) {
            unit++;
        }
        strbuf_format(text, "%" PRIu64 "%s", value / units[unit].times, units[unit].name);
    } else if (option->kind == ARGS_BYTES && value > 0 && value % KIB == 0) {
        strbuf_format(text, "%" PRIu64 "KiB", value / KIB);
    } else {
        strbuf_format(text, "%" PRIu64, value);
    }
}

/* Print one word of a command, wrapping if needed, and return the new column. */
static size_t word_print(const struct strbuf *word, size_t column, FILE *out)
{
    ASSERT(word->count > 0);
    if (column + 1 + word->count > LINE_COLUMNS) {
        (void)fprintf(out, " \\\n   ");
        column = 3;
    }
    (void)fprintf(out, " %s", word->data);
    return column + 1 + word->count;
}

void sim_set_print(const struct args_command *command, const struct world_options *world, FILE *out)
{
    char buffer[WORD_BYTES];
    struct strbuf word = strbuf_of(buffer, sizeof buffer);
    size_t column = strlen(command->words);
    ASSERT(column > 0);
    (void)fprintf(out, "%s", command->words);
    strbuf_format(&word, "--seed=%" PRIu64, world->seed);
    column = word_print(&word, column, out);
    for (int number = 0; number < SIM_NUMBER_END; number++) {
        strbuf_clear(&word);
        put_value(&word, sim_number_option(command, (enum sim_number)number),
                  sim_set_number(world, (enum sim_number)number));
        column = word_print(&word, column, out);
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        strbuf_clear(&word);
        put_value(&word, sim_weight_option(command, (enum world_fault)fault),
                  world->weights[fault]);
        column = word_print(&word, column, out);
    }
    (void)fprintf(out, "\n");
}

void sim_set_put_overrides(const struct args_command *command,
                           const struct sim_options *options,
                           struct strbuf *text)
{
    if (options->simulator != SIM_BOTH) {
        strbuf_format(text, " --simulator=%s", sim_options_simulator_name(options));
    }
    for (int number = 0; number < SIM_NUMBER_END; number++) {
        if (options->numbers[number] != SIM_UNSET) {
            strbuf_put(text, " ");
            put_value(text, sim_number_option(command, (enum sim_number)number),
                      (uint64_t)options->numbers[number]);
        }
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        if (options->weights[fault] != SIM_UNSET) {
            strbuf_put(text, " ");
            put_value(text, sim_weight_option(command, (enum world_fault)fault),
                      (uint64_t)options->weights[fault]);
        }
    }
}
