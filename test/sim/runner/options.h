/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The command-line options of pyralog-sim.
 *
 * A few options select the seeds and the output. The rest are generated from the simulator's own
 * tables (options.def, WORLD_FAULTS), so none can be missing:
 *
 *     WORLD_NUMBER(NETWORK, uint64_t, link_ns_max, DURATION, ...)  ->  --link-max=TIME
 *     X(crash_leader, "crash the leader of a log")                 ->  --weight-crash-leader=N
 *
 * Those options apply to the replica simulator. Values that the user does not set are drawn from
 * the seed, as are all values of the cluster simulator. This file uses only the simulator's
 * headers, so that shell completion and help can use the table without linking the simulator.
 */
#pragma once

#include "cli/common/args.h"
#include "sim/replica/sim.h"

/* Marks an option that the user did not set. Valid values are never negative. */
#define SIM_UNSET INT64_C(-1)

/* Identifies a numeric field of struct world_options. */
enum sim_number {

#define WORLD_NUMBER(group, type, name, kind, least, most, text) SIM_NUMBER_##name,
#include "sim/replica/options.def"
#undef WORLD_NUMBER
    SIM_NUMBER_END,
};

/* The values of --simulator. */
enum sim_simulator { SIM_BOTH, SIM_REPLICA, SIM_CLUSTER, SIM_REPAIR, SIM_HEAL };

/* With both simulators, one seed in this many runs the cluster simulator. */
enum { SIM_CLUSTER_EVERY = 3 };

/* The parsed command line. */
struct sim_options {
    int64_t seed;
    const char *seeds;  /* "A-B". */
    const char *config; /* File paths: this and the next two. */
    const char *resume;
    const char *results;
    int64_t simulator;       /* An enum sim_simulator. */
    int64_t duration_ns;     /* Real time after which no seed starts; 0: unlimited. */
    int64_t jobs;            /* Worker processes; 0: one per core. */
    int64_t seed_timeout_ns; /* Real-time limit per seed. */
    bool has_history;
    bool has_messages;
    bool is_quiet;
    int64_t numbers[SIM_NUMBER_END]; /* Or SIM_UNSET. */
    int64_t weights[WORLD_FAULT_END];
    /* The seed range, derived from seed or seeds, or else from the time of day. */
    uint64_t seed_first;
    uint64_t seed_last;
};

/** Return the option table of pyralog-sim. Free it with sim_command_destroy(). */
struct args_command *sim_command_create(void);

/** Free @command, which may be NULL. */
void sim_command_destroy(struct args_command *command);

/** Return the option in @command that sets @number, such as "link-max". */
const struct args_option *sim_number_option(const struct args_command *command,
                                            enum sim_number number);

/** Return the option in @command that sets the weight of @fault. */
const struct args_option *sim_weight_option(const struct args_command *command,
                                            enum world_fault fault);

/** Return options in which no value is set. */
struct sim_options sim_options_unset(void);

/** Validate @options and fill in the derived fields. */
enum pyr_err sim_options_validate(struct sim_options *options, struct pyr_error *reterr);

/** Return the value of --simulator in @options. */
const char *sim_options_simulator_name(const struct sim_options *options);

/** Return whether @seed runs the cluster simulator, in any profile, under the validated
 * @options. */
bool sim_options_is_cluster(const struct sim_options *options, uint64_t seed);
