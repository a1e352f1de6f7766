/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/options.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/strbuf.h"

enum { JOBS_MAX = 256, WEIGHT_MAX = 1000000, NAME_BYTES = 32 };

#define SEEDS_MAX INT64_C(1000000000)
/* New seeds start at the Unix time multiplied by this, so separate runs do not overlap. */
#define SEEDS_PER_SECOND UINT64_C(1000000)
#define HOUR_NS          INT64_C(3600000000000)

#define FIELD(name) .field = offsetof(struct sim_options, name)

static const char *const simulator_names[] = {[SIM_BOTH] = "both",
                                              [SIM_REPLICA] = "replica",
                                              [SIM_CLUSTER] = "cluster",
                                              [SIM_REPAIR] = "repair",
                                              [SIM_HEAL] = "heal"};

/* The options that are not generated from the simulator's tables. */
static const struct args_option own_table[] = {
    {"seed", "N", nullptr, "run one seed; print its options and, after a violation, its history",
     ARGS_NUMBER, FIELD(seed), .range = {0, INT64_MAX}},
    {"seeds", "A-B", nullptr, "run all seeds from A to B and print totals", ARGS_TEXT,
     FIELD(seeds)},
    {"duration", "TIME", nullptr,
     "run seeds for this long; without --seeds, choose seeds that no earlier run has used",
     ARGS_DURATION, FIELD(duration_ns), .range = {1000000, 1000 * HOUR_NS}},
    {"simulator", "NAME", "both",
     "replica, cluster, repair (the cluster simulator with heavy disk damage), heal (the same, but "
     "one of three nodes stays whole), or both: every "
     "third "
     "seed runs the cluster simulator",
     ARGS_CHOICE, FIELD(simulator), .names = simulator_names,
     .name_count = sizeof simulator_names / sizeof *simulator_names},
    {"config", "FILE", nullptr,
     "read N, W, R and unclean_election from this node configuration file", ARGS_TEXT,
     FIELD(config)},
    {"jobs", "N", "0", "number of worker processes; 0: one per core", ARGS_NUMBER, FIELD(jobs),
     .range = {0, JOBS_MAX}},
    {"resume", "FILE", nullptr,
     "save progress to FILE and resume from it; requires the same build and options", ARGS_TEXT,
     FIELD(resume)},
    {"results", "FILE", nullptr, "write a Markdown report to FILE", ARGS_TEXT, FIELD(results)},
    {"seed-timeout", "TIME", "5m", "fail a seed that runs longer than this in real time",
     ARGS_DURATION, FIELD(seed_timeout_ns), .range = {1000000, HOUR_NS}},
    {"history", nullptr, nullptr, "with --seed: print the history even if there is no violation",
     ARGS_FLAG, FIELD(has_history)},
    {"messages", nullptr, nullptr,
     "include every message between nodes in the replica simulator's history", ARGS_FLAG,
     FIELD(has_messages)},
    {"quiet", nullptr, nullptr, "do not show progress", ARGS_FLAG, FIELD(is_quiet)},
};

enum {
    OWN_COUNT = sizeof own_table / sizeof *own_table,
    OPTION_COUNT = (int)OWN_COUNT + (int)SIM_NUMBER_END + (int)WORLD_FAULT_END,
};

static_assert((int)OPTION_COUNT <= ARGS_OPTIONS_MAX,
              "cli/common/args.c must be able to list all options");

/* -- Options generated from the simulator's tables -- */

enum group {
    GROUP_CLUSTER,
    GROUP_NODES,
    GROUP_NETWORK,
    GROUP_CLIENTS,
    GROUP_FAULTS,
    GROUP_CHECKS,
};

static const char *const headings[] = {
    [GROUP_CLUSTER] = ("Replication (here and below, an option selects the replica simulator; "
                       "values that you omit\nare drawn from the seed):"),
    [GROUP_NODES] = "Nodes:",
    [GROUP_NETWORK] = "Network:",
    [GROUP_CLIENTS] = "Workload:",
    [GROUP_FAULTS] = "Fault injection:",
    [GROUP_CHECKS] = "Checks:",
};

/* One entry of options.def. */
struct number_row {
    enum group group;
    const char *name;
    enum args_kind kind;
    struct parse_range range;
    const char *text;
};

static const struct number_row number_rows[] = {
#define WORLD_NUMBER(group, type, name, kind, least, most, text) \
    {GROUP_##group, #name, ARGS_##kind, {(int64_t)(least), (int64_t)(most)}, text},
#include "sim/replica/options.def"
#undef WORLD_NUMBER
};

static const struct {
    const char *name;
    const char *text;
} fault_rows[] = {

#define X(name, text) {#name, text},
    WORLD_FAULTS(X)
#undef X
};

/* The option table, with storage for the generated names. */
struct table {
    struct args_command command;
    struct args_option options[OPTION_COUNT];
    char names[OPTION_COUNT][NAME_BYTES];
};

/* Return whether @text starts with the unit suffix "_ns", which option names omit. */
static bool is_unit(const char *text)
{
    ASSERT(text != nullptr);
    return strncmp(text, "_ns", 3) == 0 && (text[3] == '\0' || text[3] == '_');
}

/* Build an option name from @prefix and the field name @from: use dashes and drop "_ns". */
static void name_make(char *name, const char *prefix, const char *from)
{
    struct strbuf text = strbuf_of(name, NAME_BYTES);
    strbuf_put(&text, prefix);
    while (*from) {
        const size_t skipped = is_unit(from) ? 3 : 0;
        from += skipped;
        const size_t count = skipped > 0 ? 0 : *from == '_' ? 1 : strcspn(from, "_");
        strbuf_format(&text, "%.*s", (int)count, *from == '_' ? "-" : from);
        from += count;
    }
    ASSERT(!text.is_truncated);
}

static const char *value_name(enum args_kind kind)
{
    ASSERT(kind == ARGS_NUMBER || kind == ARGS_BYTES || kind == ARGS_DURATION);
    return kind == ARGS_DURATION ? "TIME" : kind == ARGS_BYTES ? "BYTES" : "N";
}

static const char *const sim_usage[] = {
    "pyralog-sim --seed=N [options]",
    "pyralog-sim --seeds=A-B [--resume=FILE] [--results=FILE] [options]",
    "pyralog-sim --duration=TIME [--results=FILE] [options]",
    nullptr,
};

static const char *const sim_about[] = {
    "Simulates clusters in virtual time, running the real code on simulated disks, clocks and",
    "links with crashes, partitions and delays. Safety guarantees are checked after every step.",
    "The replica simulator runs replicated logs alone. The cluster simulator runs whole nodes,",
    "with topics, the controller and consumer groups.",
    "With the same build, a seed always produces the same run.",
    "Sizes are written 100B, 64KiB, 1MiB; times 500us, 5ms, 10s, 1m.",
    nullptr,
};

static const char *const sim_examples[] = {
    "pyralog-sim --seeds=1-2000",
    "pyralog-sim --duration=30m",
    "pyralog-sim --seed=4711 --history",
    "pyralog-sim --simulator=cluster --seed=4711 --history",
    "pyralog-sim --seeds=1-100000 --resume=sweep.txt --results=sweep.md",
    "pyralog-sim --seeds=1-500 --nodes=5 --write-quorum=2 --weight-crash-leader=50",
    nullptr,
};

static const char *const sim_statuses[] = {
    "0  all seeds ran without a violation",
    "1  a violation was found, or the run was interrupted or failed",
    "2  usage error",
    nullptr,
};

static const struct args_command sim_program = {
    .words = "pyralog-sim",
    .summary = "simulate clusters in virtual time, and check their guarantees",
    .usage = sim_usage,
    .about = sim_about,
    .option_count = OPTION_COUNT,
    .examples = sim_examples,
    .statuses = sim_statuses,
};

struct args_command *sim_command_create(void)
{
    struct table *table = calloc(1, sizeof *table);
    ASSERT(table);
    table->command = sim_program;
    table->command.options = table->options;
    memcpy(table->options, own_table, sizeof own_table);
    size_t at = OWN_COUNT;
    for (int number = 0; number < SIM_NUMBER_END; number++, at++) {
        const struct number_row *row = &number_rows[number];
        bool is_first = number == 0 || row->group != number_rows[number - 1].group;
        name_make(table->names[at], "", row->name);
        table->options[at] = (struct args_option){
            .name = table->names[at],
            .value = value_name(row->kind),
            .help = row->text,
            .kind = row->kind,
            .field = offsetof(struct sim_options, numbers) + (size_t)number * sizeof(int64_t),
            .range = row->range,
            .heading = is_first ? headings[row->group] : nullptr,
        };
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++, at++) {
        name_make(table->names[at], "weight-", fault_rows[fault].name);
        table->options[at] = (struct args_option){
            .name = table->names[at],
            .value = "N",
            .help = fault_rows[fault].text,
            .kind = ARGS_NUMBER,
            .field = offsetof(struct sim_options, weights) + (size_t)fault * sizeof(int64_t),
            .range = {0, WEIGHT_MAX},
            .heading =
                fault == 0 ? "Fault weights (relative frequency; 0 disables the fault):" : nullptr,
        };
    }
    ASSERT(at == OPTION_COUNT);
    return &table->command;
}

void sim_command_destroy(struct args_command *command)
{
    ASSERT(!command || command->option_count == OPTION_COUNT);
    free(command); /* Frees the whole table; command is its first field. */
}

static_assert(offsetof(struct table, command) == 0, "a command is freed as its table");

const struct args_option *sim_number_option(const struct args_command *command,
                                            enum sim_number number)
{
    ASSERT(number < SIM_NUMBER_END);
    return &command->options[(size_t)OWN_COUNT + number];
}

const struct args_option *sim_weight_option(const struct args_command *command,
                                            enum world_fault fault)
{
    ASSERT(fault < WORLD_FAULT_END);
    return &command->options[(size_t)OWN_COUNT + (size_t)SIM_NUMBER_END + fault];
}

/* -- Validation -- */

struct sim_options sim_options_unset(void)
{
    struct sim_options options = {.seed = SIM_UNSET};
    for (int number = 0; number < SIM_NUMBER_END; number++) {
        options.numbers[number] = SIM_UNSET;
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        options.weights[fault] = SIM_UNSET;
    }
    ASSERT(options.seeds == nullptr);
    return options;
}

/* Parse the range "A-B". */
static enum pyr_err seeds_read(struct sim_options *options, struct pyr_error *reterr)
{
    char first[NAME_BYTES];
    const char *text = options->seeds;
    const char *dash = strchr(text, '-');
    if (!dash || (size_t)(dash - text) >= sizeof first) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--seeds: '%s' is not a range: write A-B, such as 1-2000", text);
    }
    memcpy(first, text, (size_t)(dash - text));
    first[dash - text] = '\0';
    const struct parse_range range = {0, INT64_MAX - 1};
    int64_t from = 0;
    int64_t to = 0;
    enum pyr_err err = parse_number(first, range, &from, reterr);
    err = err == PYR_OK ? parse_number(dash + 1, range, &to, reterr) : err;
    if (err != PYR_OK) {
        err_wrap(reterr, "--seeds");
        return err;
    }
    if (to < from || to - from >= SEEDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "--seeds: '%s' %s", text,
                       to < from ? "ends before it starts" : "covers more than 1000000000 seeds");
    }
    options->seed_first = (uint64_t)from;
    options->seed_last = (uint64_t)to;
    ASSERT(options->seed_first <= options->seed_last);
    return PYR_OK;
}

/* Fail with @message if both options are set and @low exceeds @high. */
static enum pyr_err pair_check(const struct sim_options *options,
                               enum sim_number low,
                               enum sim_number high,
                               const char *message,
                               struct pyr_error *reterr)
{
    ASSERT(message != nullptr);
    bool is_wrong = options->numbers[low] != SIM_UNSET && options->numbers[high] != SIM_UNSET &&
                    options->numbers[low] > options->numbers[high];
    return is_wrong ? err_set(reterr, PYR_ERR_INVALID, "%s", message) : PYR_OK;
}

static enum pyr_err numbers_check(const struct sim_options *options, struct pyr_error *reterr)
{
    static const struct {
        enum sim_number low;
        enum sim_number high;
        const char *message;
    } pairs[] = {
        {SIM_NUMBER_write_quorum, SIM_NUMBER_nodes, "--write-quorum must not exceed --nodes"},
        {SIM_NUMBER_read_quorum, SIM_NUMBER_nodes, "--read-quorum must not exceed --nodes"},
        {SIM_NUMBER_disk_ns_min, SIM_NUMBER_disk_ns_max, "--disk-min must not exceed --disk-max"},
        {SIM_NUMBER_link_ns_min, SIM_NUMBER_link_ns_max, "--link-min must not exceed --link-max"},
    };
    enum pyr_err err = PYR_OK;
    for (size_t pair = 0; pair < sizeof pairs / sizeof *pairs && err == PYR_OK; pair++) {
        err = pair_check(options, pairs[pair].low, pairs[pair].high, pairs[pair].message, reterr);
    }
    ASSERT(err == PYR_OK || err == PYR_ERR_INVALID);
    return err;
}

/* Select the replica simulator if the user has set any of its options. */
static enum pyr_err simulator_choose(struct sim_options *options, struct pyr_error *reterr)
{
    bool has_override = options->config || options->has_messages;
    for (int number = 0; number < SIM_NUMBER_END; number++) {
        has_override |= options->numbers[number] != SIM_UNSET;
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        has_override |= options->weights[fault] != SIM_UNSET;
    }
    if (has_override && options->simulator >= SIM_CLUSTER) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--simulator=%s draws all its settings from the seed: omit --config, "
                       "--messages and the options of the replica simulator",
                       sim_options_simulator_name(options));
    }
    options->simulator = has_override ? SIM_REPLICA : options->simulator;
    return PYR_OK;
}

const char *sim_options_simulator_name(const struct sim_options *options)
{
    return simulator_names[options->simulator];
}

bool sim_options_is_cluster(const struct sim_options *options, uint64_t seed)
{
    return options->simulator >= SIM_CLUSTER ||
           (options->simulator == SIM_BOTH && seed % SIM_CLUSTER_EVERY == 0);
}

enum pyr_err sim_options_validate(struct sim_options *options, struct pyr_error *reterr)
{
    bool has_seed = options->seed != SIM_UNSET;
    if (has_seed == (options->seeds || options->duration_ns > 0)) {
        return err_set(reterr, PYR_ERR_INVALID, "%s; see pyralog-sim --help",
                       !has_seed        ? "--seed=N, --seeds=A-B or --duration=TIME is missing"
                       : options->seeds ? "--seed and --seeds are mutually exclusive"
                                        : "--seed and --duration are mutually exclusive");
    }
    if (!has_seed && !options->seeds && options->resume) {
        return err_set(reterr, PYR_ERR_INVALID, "--resume requires --seeds");
    }
    if (has_seed && (options->resume || options->results || options->jobs > 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--seed runs a single seed: omit --jobs, --resume and --results");
    }
    if (!has_seed && (options->has_history || options->has_messages)) {
        return err_set(reterr, PYR_ERR_INVALID, "--history and --messages require --seed");
    }
    options->seed_first =
        has_seed ? (uint64_t)options->seed : (uint64_t)time(nullptr) * SEEDS_PER_SECOND;
    options->seed_last = options->seed_first + (has_seed ? 0 : SEEDS_MAX - 1);
    enum pyr_err err = options->seeds ? seeds_read(options, reterr) : PYR_OK;
    err = err == PYR_OK ? simulator_choose(options, reterr) : err;
    return err == PYR_OK ? numbers_check(options, reterr) : err;
}
