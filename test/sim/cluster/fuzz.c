/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/fuzz.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "node/controller/metadata_manager.h"
#include "sim/cluster/fuzz_internal.h"

enum {
    SLOW_DISK_TIMEOUTS = 2,
    SLOW_START_TIMEOUTS = 6,
    FULL_DISK_BLOCKS = 200,
    MOVERS_NODES_MIN = 4,
};

#define JUMP_MS_MAX INT64_C(315360000000)

#define TICK_NS (10 * NS_PER_MS)

/* Deadlines after the faults end: for all responses and leaders, and for the preferred leaders. The
 * latter move one at a time, and only to nodes that have been up for a while. */
#define ANSWERS_NS (90 * NS_PER_S)
#define REST_NS    (240 * NS_PER_S)

/* -- Options -- */

static bool is_chosen(struct prng *prng, uint64_t tenths)
{
    return prng_below(prng, 10) < tenths;
}

/* Enable reassignments in some runs, adding nodes if necessary. */
static void moves_draw(struct storm_options *options)
{
    struct prng prng = prng_of(options->seed, 4);
    if (!is_chosen(&prng, 4)) {
        return;
    }
    options->move_ns = (200 + prng_below(&prng, 4000)) * NS_PER_MS;
    while (options->nodes < MOVERS_NODES_MIN || (options->nodes < 5 && is_chosen(&prng, 3))) {
        options->stations[options->nodes] = 1 + (uint32_t)prng_below(&prng, 3);
        options->nodes++;
    }
}

/* In some runs, force compaction of the metadata log with frequent changes and small limits. */
static void metadata_draw(struct storm_options *options)
{
    struct prng prng = prng_of(options->seed, 8);
    if (!is_chosen(&prng, 4)) {
        return;
    }
    options->metadata_segment_bytes = (4 + prng_below(&prng, 28)) * KIB;
    options->requests_max = 24 + (uint32_t)prng_below(&prng, 48);
    options->admins = ADMINS_MAX;
    options->think_ns = (10 + prng_below(&prng, 60)) * NS_PER_MS;
    options->grace_ns = (1 + prng_below(&prng, 5)) * NS_PER_S;
}

/* In a tenth of the seeds, the cluster is in the middle of a rolling upgrade. */
static void versions_draw(struct storm_options *options)
{
    struct prng prng = prng_of(options->seed, 11);
    bool is_mixed = is_chosen(&prng, 1);
    for (int32_t node = 0; is_mixed && node < options->nodes; node++) {
        bool is_old = node == 0 || is_chosen(&prng, 5);
        options->versions[node] =
            is_old ? (uint8_t)prng_between(&prng, WIRE_VERSION_LEAST, WIRE_VERSION) : 0;
    }
}

void storm_options_draw(uint64_t seed, struct storm_options *ret_options)
{
    static const int32_t sizes[] = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5};
    struct prng prng = prng_of(seed, 0);
    struct storm_options options = {.seed = seed};
    options.nodes = sizes[prng_below(&prng, sizeof sizes / sizeof *sizes)];
    uint32_t stations_max = is_chosen(&prng, 4) ? 1 : 1 + (uint32_t)prng_below(&prng, 3);
    for (int32_t node = 0; node < options.nodes; node++) {
        options.stations[node] = 1 + (uint32_t)prng_below(&prng, stations_max);
    }
    options.notes_max = is_chosen(&prng, 5) ? 0 : 1 + (uint32_t)prng_below(&prng, 4);
    options.link_ns = (50 + prng_below(&prng, 2000)) * 1000;
    options.timeout_ns = (300 + prng_below(&prng, 700)) * NS_PER_MS;
    options.grace_ns = (is_chosen(&prng, 6) ? 3600 : 1 + prng_below(&prng, 12)) * NS_PER_S;
    options.admins = 1 + (uint32_t)prng_below(&prng, ADMINS_MAX);
    options.writers = (uint32_t)prng_below(&prng, WRITERS_MAX + 1);
    options.think_ns = (10 + prng_below(&prng, 600)) * NS_PER_MS;
    options.trouble_ns = (4 + prng_below(&prng, 16)) * NS_PER_S;
    options.fault_ns = (200 + prng_below(&prng, 3000)) * NS_PER_MS;
    options.life_ns = (100 + prng_below(&prng, is_chosen(&prng, 9) ? 4000 : 15000)) * NS_PER_MS;
    options.is_early = is_chosen(&prng, 2);
    options.is_long = is_chosen(&prng, 3);
    for (int fault = 0; fault < STORM_FAULT_lost_disk; fault++) {
        options.weights[fault] = is_chosen(&prng, 6) ? 1 + (uint32_t)prng_below(&prng, 10) : 0;
    }
    options.weights[STORM_FAULT_crash_controller] += 4;
    struct prng disks = prng_of(seed, 2); /* Leaves the other draws unchanged. */
    options.weights[STORM_FAULT_lost_disk] =
        is_chosen(&disks, 3) ? 5 + (uint32_t)prng_below(&disks, 20) : 0;
    struct prng late = prng_of(seed, 3); /* Likewise. */
    options.weights[STORM_FAULT_full_disk] =
        is_chosen(&late, 3) ? 1 + (uint32_t)prng_below(&late, 15) : 0;
    options.weights[STORM_FAULT_clock_jump] =
        is_chosen(&late, 2) ? 1 + (uint32_t)prng_below(&late, 10) : 0;
    struct prng haste = prng_of(seed, 12);
    options.is_hasty = is_chosen(&haste, 3);
    options.is_ruinous = is_chosen(&haste, 2) && options.nodes > 1;
    moves_draw(&options);
    metadata_draw(&options);
    versions_draw(&options);
    *ret_options = options;
}

const char *storm_fault_name(enum storm_fault fault)
{
    static const char *const names[] = {
#define X(name, text) [STORM_FAULT_##name] = #name,
        STORM_FAULTS(X)
#undef X
            [STORM_FAULT_END] = "none"};
    return names[fault];
}

const char *storm_count_name(enum storm_count count)
{
    static const char *const names[] = {
#define X(name) [STORM_COUNT_##name] = #name,
        STORM_COUNTS(X)
#undef X
            [STORM_COUNT_END] = "none"};
    return names[count];
}

/* -- Tracing and callbacks -- */

void storm_tell(const struct storm *storm, const char *format, ...)
{
    char text[STORM_VIOLATION_BYTES];
    va_list arguments;
    if (!storm->options->history) {
        return;
    }
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    (void)fprintf(storm->options->history, "[%10.3f] %s\n",
                  (double)town_now_ns(storm->town) / (double)NS_PER_MS, text);
}

void storm_violate(struct storm *storm, const char *format, ...)
{
    va_list arguments;
    if (storm->result->is_violated) {
        return;
    }
    storm->result->is_violated = true;
    va_start(arguments, format);
    (void)vsnprintf(storm->result->violation, sizeof storm->result->violation, format, arguments);
    va_end(arguments);
    judge_tell(storm);
    storm_tell(storm, "VIOLATION: %s", storm->result->violation);
}

static void told(void *ctx, int32_t number, const char *event, const char *text)
{
    storm_tell(ctx, "node %d: %s: %s", number + 1, event, text);
}

static void answered(void *ctx, const struct wire_message *answer)
{
    struct storm *storm = ctx;
    uint32_t asker = (uint32_t)((answer->correlation & ~TOWN_POSTED) >> 32);
    if (answer->kind == WIRE_VOTERS_BURY_ANSWER) {
        const struct bytes text = answer->as.log_answer.message;
        storm_tell(storm, "forced reconfiguration response: %.*s", (int)text.count,
                   (const char *)text.data);
    } else if (asker < ADMINS_MAX) {
        admin_take(storm, asker, answer);
    } else if (asker < ADMINS_MAX + WRITERS_MAX) {
        writer_take(storm, asker - ADMINS_MAX, answer);
    } else {
        mover_take(storm, answer);
    }
}

/* -- Faults -- */

int32_t storm_controller(const struct storm *storm)
{
    int32_t controller = NOBODY;
    int32_t epoch_most = -1;
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        int32_t epoch = 0;
        const struct office *office =
            town_is_up(storm->town, number) ? town_station(storm->town, number, 0)->office : NULL;
        if (office && office->log && member_leads(office->log->member, &epoch) &&
            epoch > epoch_most) {
            epoch_most = epoch;
            controller = number;
        }
    }
    return controller;
}

static enum storm_fault fault_draw(struct storm *storm)
{
    uint64_t sum = 0;
    for (int fault = 0; fault < STORM_FAULT_END; fault++) {
        sum += storm->options->weights[fault];
    }
    uint64_t dice = prng_below(&storm->prng, sum);
    int fault = 0;
    while (dice >= storm->options->weights[fault]) {
        dice -= storm->options->weights[fault];
        fault++;
    }
    return (enum storm_fault)fault;
}

/* Cut the links of node @number to all others, or to one, until @end_ns. */
static void cut(struct storm *storm, int32_t number, bool is_one, uint64_t end_ns)
{
    int32_t only = (int32_t)prng_below(&storm->prng, (uint64_t)storm->options->nodes);
    for (int32_t other = 0; other < storm->options->nodes; other++) {
        if (other != number && (!is_one || other == only)) {
            town_cut(storm->town, number, other, true);
            storm->cut_ns[number][other] = end_ns;
            storm->cut_ns[other][number] = end_ns;
        }
    }
}

static void fall(struct storm *storm, int32_t number, uint64_t end_ns)
{
    if (town_is_up(storm->town, number)) {
        town_crash(storm->town, number);
        haste_fell(storm, number);
        storm->down_ns[number] = end_ns;
    }
}

/* Inject @fault on node @number until @end_ns. */
static void fault_begin(struct storm *storm,
                        enum storm_fault fault,
                        int32_t number,
                        uint64_t end_ns)
{
    uint64_t timeout_ns = storm->options->timeout_ns;
    switch (fault) {
    case STORM_FAULT_crash:
    case STORM_FAULT_crash_controller:
        fall(storm, number, end_ns);
        break;
    case STORM_FAULT_quick_restart:
        fall(storm, number, town_now_ns(storm->town));
        break;
    case STORM_FAULT_crash_all:
        for (int32_t other = 0; other < storm->options->nodes; other++) {
            fall(storm, other, end_ns - prng_below(&storm->prng, storm->options->life_ns) / 2);
        }
        break;
    case STORM_FAULT_stop:
        town_stop(storm->town, number);
        storm->down_ns[number] = end_ns;
        break;
    case STORM_FAULT_isolate:
    case STORM_FAULT_isolate_controller:
        cut(storm, number, false, end_ns);
        break;
    case STORM_FAULT_cut_link:
        cut(storm, number, true, end_ns);
        break;
    case STORM_FAULT_slow_link:
        town_slow(storm->town, number, prng_below(&storm->prng, timeout_ns / 2));
        storm->slow_ns[number] = end_ns;
        break;
    case STORM_FAULT_slow_disk:
        town_slow_disk(storm->town, number,
                       prng_below(&storm->prng, timeout_ns * SLOW_DISK_TIMEOUTS));
        storm->disk_ns[number] = end_ns;
        break;
    case STORM_FAULT_slow_start:
        fall(storm, number, end_ns);
        storm->start_ns[number] = prng_below(&storm->prng, timeout_ns * SLOW_START_TIMEOUTS);
        break;
    case STORM_FAULT_lost_disk:
        fall(storm, number, end_ns);
        town_disk_replace(storm->town, number);
        break;
    case STORM_FAULT_full_disk:
        town_fill_disk(storm->town, number, prng_below(&storm->prng, FULL_DISK_BLOCKS));
        storm->full_ns[number] = end_ns;
        break;
    case STORM_FAULT_clock_jump:
        town_step_clock(storm->town, number, prng_between(&storm->prng, -JUMP_MS_MAX, JUMP_MS_MAX));
        break;
    case STORM_FAULT_END:
        break;
    }
}

/* Inject the next fault if it is due. */
static void faults_step(struct storm *storm)
{
    uint64_t now_ns = town_now_ns(storm->town);
    if (storm->fault_ns > now_ns) {
        return;
    }
    storm->fault_ns = now_ns + prng_below(&storm->prng, storm->options->fault_ns);
    enum storm_fault fault = fault_draw(storm);
    int32_t number = (int32_t)prng_below(&storm->prng, (uint64_t)storm->options->nodes);
    uint64_t end_ns = now_ns + prng_below(&storm->prng, storm->options->life_ns);
    if (fault == STORM_FAULT_crash_controller || fault == STORM_FAULT_isolate_controller) {
        number = storm_controller(storm);
    }
    if (number == NOBODY || !town_is_up(storm->town, number) ||
        (fault == STORM_FAULT_lost_disk && !disks_may_be_lost(storm))) {
        return;
    }
    storm->result->faults[fault]++;
    storm_tell(storm, "%s: node %d, until %.3f", storm_fault_name(fault), number + 1,
               (double)end_ns / (double)NS_PER_MS);
    fault_begin(storm, fault, number, end_ns);
}

/* Upgrade node @number before it starts: at random, and always once the faults have ended. */
static void node_upgrade(struct storm *storm, int32_t number)
{
    if (storm->is_old[number] && (storm->is_calm || is_chosen(&storm->prng, 2))) {
        storm->is_old[number] = false;
        town_set_version(storm->town, number, WIRE_VERSION);
        storm_count(storm, STORM_COUNT_upgrades);
        storm_tell(storm, "node %d is upgraded from version %d", number + 1,
                   storm->options->versions[number]);
    }
}

/* End the faults on node @number that expire by @now_ns. */
static void node_mend(struct storm *storm, int32_t number, uint64_t now_ns)
{
    if (!town_is_up(storm->town, number) && storm->down_ns[number] <= now_ns) {
        node_upgrade(storm, number);
        storm_tell(storm, "node %d starts", number + 1);
        town_fill_disk(storm->town, number, UINT64_MAX); /* Startup may need free space. */
        town_start(storm->town, number);
        storm->disk_ns[number] = 0;
        if (storm->start_ns[number] > 0 && !storm->is_calm) {
            town_slow_disk(storm->town, number, storm->start_ns[number]);
            storm->disk_ns[number] = now_ns + prng_below(&storm->prng, storm->options->life_ns);
        }
        storm->start_ns[number] = 0;
    }
    if (storm->slow_ns[number] > 0 && storm->slow_ns[number] <= now_ns) {
        town_slow(storm->town, number, 0);
        storm->slow_ns[number] = 0;
    }
    if (storm->disk_ns[number] > 0 && storm->disk_ns[number] <= now_ns) {
        storm->disk_ns[number] = 0;
        if (town_is_up(storm->town, number)) {
            town_slow_disk(storm->town, number, NS_PER_MS / 10);
        }
    }
    if (storm->full_ns[number] > 0 && storm->full_ns[number] <= now_ns) {
        storm->full_ns[number] = 0;
        town_fill_disk(storm->town, number, UINT64_MAX);
    }
    for (int32_t other = 0; other < storm->options->nodes; other++) {
        if (storm->cut_ns[number][other] <= now_ns) {
            town_cut(storm->town, number, other, false);
        }
    }
}

/* -- The run -- */

/* Run one tick. No new faults start once is_calm is set. */
static void storm_tick(struct storm *storm)
{
    uint64_t now_ns = town_now_ns(storm->town);
    if (!storm->is_calm) {
        faults_step(storm);
    }
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        node_mend(storm, number, storm->is_calm ? UINT64_MAX : now_ns);
    }
    admins_step(storm);
    writers_step(storm);
    mover_step(storm);
    haste_step(storm);
    ruin_step(storm);
    town_run(storm->town, TICK_NS);
    int32_t controller = storm_controller(storm);
    if (controller != NOBODY && controller != storm->controller) {
        storm->controller = controller;
        storm_count(storm, STORM_COUNT_controller_changes);
        storm_tell(storm, "node %d is the controller", controller + 1);
    }
}

/* Run until the cluster converges, including preferred leaders if @is_late, for at most @ns. */
static void storm_rest(struct storm *storm, bool is_late, uint64_t ns)
{
    uint64_t end_ns = town_now_ns(storm->town) + ns;
    const char *unrest = "";
    while (!storm->result->is_violated && unrest) {
        storm_tick(storm);
        bool is_done = admins_are_done(storm) && writers_are_done(storm) && mover_is_done(storm);
        unrest = is_done ? judge_unrest(storm, is_late) : "a request has no response";
        if (unrest && town_now_ns(storm->town) > end_ns) {
            storm_violate(storm, "%.0f s after the faults ended: %s", (double)ns / 1e9, unrest);
        }
    }
}

static void storm_begin(struct storm *storm)
{
    const struct storm_options *options = storm->options;
    struct town_options town = {.nodes = options->nodes,
                                .seed = prng_next(&storm->prng),
                                .link_ns = options->link_ns,
                                .timeout_ns = options->timeout_ns,
                                .grace_ns = options->grace_ns,
                                .notes_max = options->notes_max,
                                .metadata_segment_bytes = options->metadata_segment_bytes,
                                .requests_max = options->requests_max,
                                .answered = answered,
                                .told = told,
                                .ctx = storm};
    memcpy(town.stations, options->stations, sizeof town.stations);
    storm->town = town_create(&town);
    storm->controller = NOBODY;
    for (int32_t number = 0; number < options->nodes; number++) {
        storm->down_ns[number] = NS_PER_S + prng_below(&storm->prng, NS_PER_S);
        storm->is_old[number] = options->versions[number] > 0;
        town_set_version(storm->town, number,
                         storm->is_old[number] ? options->versions[number] : WIRE_VERSION);
    }
    storm->fault_ns = options->is_early ? 0 : 10 * NS_PER_S;
    admins_init(storm);
    writers_init(storm);
    mover_init(storm);
}

/* Inject faults until @end_ns, then wait for convergence. */
static void storm_weather(struct storm *storm, uint64_t end_ns)
{
    const struct storm_options *options = storm->options;
    storm->is_calm = false;
    while (town_now_ns(storm->town) < end_ns && !storm->result->is_violated) {
        storm_tick(storm);
    }
    storm->is_calm = true;
    uint64_t calm_ns = town_now_ns(storm->town);
    storm_tell(storm, "all faults end");
    for (int32_t number = 0; number < options->nodes; number++) {
        if (storm->is_old[number]) {
            /* Restart it to upgrade; reassignment and log reset need that. */
            fall(storm, number, calm_ns);
        }
    }
    storm_rest(storm, false, ANSWERS_NS);
    if (options->is_long) {
        storm_rest(storm, true, REST_NS);
    }
    storm->result->heal_ns = town_now_ns(storm->town) - calm_ns;
}

/* Wipe the disks of the nodes in the bitmask @victims at once, then run another fault phase. */
static void storm_ruin(struct storm *storm, uint32_t victims)
{
    uint64_t now_ns = town_now_ns(storm->town);
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        if ((victims >> number & 1) != 0) {
            storm_tell(storm, "quorum loss: node %d", number + 1);
            fault_begin(storm, STORM_FAULT_lost_disk, number,
                        now_ns + prng_below(&storm->prng, storm->options->life_ns));
        }
    }
    storm->is_ruined = true;
    storm_count(storm, STORM_COUNT_quorum_losses);
    storm_weather(storm, now_ns + storm->options->trouble_ns);
}

void storm_run(const struct storm_options *options, struct storm_result *ret_result)
{
    struct storm *storm = calloc(1, sizeof *storm);
    ASSERT(storm);
    *ret_result = (struct storm_result){.is_violated = false};
    storm->options = options;
    storm->result = ret_result;
    storm->prng = prng_of(options->seed, 1);
    storm_begin(storm);
    storm_weather(storm, storm->fault_ns + options->trouble_ns);
    uint32_t victims = options->is_ruinous && !ret_result->is_violated ? ruin_draw(storm) : 0;
    if (victims != 0) {
        storm_ruin(storm, victims);
    }
    if (!ret_result->is_violated) {
        judge_all(storm);
    }
    ret_result->virtual_ns = town_now_ns(storm->town);
    ret_result->hash = town_hash(storm->town);
    town_destroy(storm->town);
    free(storm);
}
