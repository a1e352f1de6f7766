/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests node/peer/heartbeat_list.c: the two lists converge, and no leader is confirmed wrongly.
 */
#include "base/endian.h"
#include "base/prng.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "node/peer/heartbeat_list.h"

/* -- Fixture -- */

enum { ROWS_MAX = 64, LOGS = 40 };

/* A heartbeat or response in flight, with storage for its rows. */
struct msg {
    struct wire_heartbeat heartbeat;
    struct wire_heartbeat_response response;
    struct wire_leadership leds[ROWS_MAX];
    struct wire_leadership_end unleds[ROWS_MAX];
    struct wire_heartbeat_rejection exceptions[ROWS_MAX];
};

struct pair {
    struct io *io;
    struct heartbeats_out out;
    struct heartbeats_in in;
    uint64_t boot_id; /* Of the sender. */
    uint64_t now_ns;
    uint32_t rows_max; /* Per heartbeat. */
};

static void make_pair(struct pair *pair)
{
    *pair = (struct pair){.boot_id = 1, .now_ns = 1000, .rows_max = ROWS_MAX};
    pair->io = case_io();
    heartbeats_out_init(&pair->out, pair->io, 12345);
    heartbeats_in_init(&pair->in, pair->io);
}

static void free_pair(struct pair *pair)
{
    heartbeats_out_deinit(&pair->out);
    heartbeats_in_deinit(&pair->in);
    io_destroy(pair->io);
}

static struct log_id log_of(uint32_t number)
{
    struct log_id log = {{7}};
    put_le32(log.value + 1, number);
    return log;
}

static void lead(struct pair *pair, uint32_t number, int32_t epoch, int64_t committed)
{
    struct wire_leadership led = {.log = log_of(number), .epoch = epoch, .committed = committed};
    CHECK_INT(heartbeats_out_lead(&pair->out, &led, nullptr), PYR_OK);
}

static void send_heartbeat(struct pair *pair, struct msg *msg)
{
    pair->now_ns += 10;
    heartbeats_out_build(&pair->out, pair->now_ns, msg->leds, msg->unleds, pair->rows_max,
                         &msg->heartbeat);
    msg->heartbeat.leds = msg->leds;
    msg->heartbeat.unleds = msg->unleds;
}

/* Apply the heartbeat in @msg, follow all new leaders, and build the response. */
static void receive_heartbeat(struct pair *pair, struct msg *msg)
{
    bool is_new = false;
    pair->now_ns += 10;
    CHECK_INT(heartbeats_in_apply(&pair->in, &msg->heartbeat, pair->boot_id, pair->now_ns, &is_new,
                                  nullptr),
              PYR_OK);
    for (uint32_t index = 0; index < msg->heartbeat.led_count; index++) {
        heartbeats_in_follow(&pair->in, &msg->leds[index].log, msg->leds[index].epoch, true, 0);
    }
    heartbeats_in_build_response(&pair->in, &msg->heartbeat, msg->exceptions, ROWS_MAX,
                                 &msg->response);
}

static void exchange(struct pair *pair, struct msg *msg)
{
    send_heartbeat(pair, msg);
    receive_heartbeat(pair, msg);
    CHECK(heartbeats_out_on_response(&pair->out, &msg->response));
}

/* -- Single scenarios -- */

/* A renewal confirms a lease only if both sides still have the acknowledged list (BEA-2). */
TEST(heartbeats, are_renewed_only_after_an_acknowledged_one)
{
    struct pair pair;
    struct msg msg;
    struct wire_renewal renewal;
    const struct log_id log = log_of(1);
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    CHECK(!heartbeats_out_renew(&pair.out, 4000, &renewal));
    exchange(&pair, &msg);

    CHECK(heartbeats_out_renew(&pair.out, 5000, &renewal));
    CHECK(!heartbeats_out_renew(&pair.out, 5001, &(struct wire_renewal){0}));
    CHECK(heartbeats_in_expand(&pair.in, &renewal, &msg.heartbeat));
    receive_heartbeat(&pair, &msg);
    CHECK(!heartbeats_in_expand(&pair.in, &renewal, &msg.heartbeat)); /* BEA-3 */
    CHECK(heartbeats_out_expand(&pair.out, &renewal, &msg.response));
    CHECK(heartbeats_out_on_response(&pair.out, &msg.response));
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &log, 1025), 5000);

    const struct wire_renewal old = renewal;
    CHECK(heartbeats_out_renew(&pair.out, 6000, &renewal));
    CHECK(!heartbeats_out_expand(&pair.out, &old, &msg.response));
    heartbeats_in_deinit(&pair.in);
    CHECK(!heartbeats_in_expand(&pair.in, &renewal, &msg.heartbeat));
    free_pair(&pair);
}

/* Idle logs add nothing to a heartbeat, yet stay confirmed. */
TEST(heartbeats, are_empty_where_nothing_changes)
{
    struct pair pair;
    struct msg msg;
    make_pair(&pair);
    for (uint32_t number = 0; number < LOGS; number++) {
        lead(&pair, number, 1025, 5);
    }
    exchange(&pair, &msg);
    CHECK_INT(msg.heartbeat.led_count, LOGS);

    exchange(&pair, &msg);

    CHECK_INT(msg.heartbeat.led_count, 0);
    CHECK_INT(msg.response.exception_count, 0);
    struct log_id log = log_of(3);
    struct heartbeats_heard heard;
    CHECK(heartbeats_in_heard(&pair.in, &log, &heard));
    CHECK_INT(heard.epoch, 1025);
    CHECK_INT(heard.committed, 5);
    CHECK_INT(heard.heard_ns, pair.now_ns);
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &log, 1025), msg.heartbeat.sent_ns);
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &log, 1026), 0);
    free_pair(&pair);
}

/* A restarted peer can receive a heartbeat before the sender learns of the restart. */
TEST(heartbeats, of_a_new_list_follow_those_of_the_old_one)
{
    struct pair pair;
    struct msg msg;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    exchange(&pair, &msg);
    exchange(&pair, &msg);

    heartbeats_out_deinit(&pair.out);
    lead(&pair, 2, 1025, 5);
    exchange(&pair, &msg);

    struct log_id log = log_of(2);
    struct heartbeats_heard heard;
    CHECK(heartbeats_in_heard(&pair.in, &log, &heard));
    CHECK_INT(heard.heard_ns, pair.now_ns);
    free_pair(&pair);
}

/* A busy log changes with every heartbeat, and its leader's lease must still hold. */
TEST(heartbeats, confirm_a_log_whose_high_watermark_moves)
{
    struct pair pair;
    struct msg msg;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    exchange(&pair, &msg);

    send_heartbeat(&pair, &msg);
    lead(&pair, 1, 1025, 6);
    receive_heartbeat(&pair, &msg);
    CHECK(heartbeats_out_on_response(&pair.out, &msg.response));

    struct log_id log = log_of(1);
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &log, 1025), msg.heartbeat.sent_ns);
    free_pair(&pair);
}

/* BEA-2: a voter that promised a higher epoch stops confirming, and a new epoch is confirmed only
 * once the voter follows it. */
TEST(heartbeats, report_logs_that_are_not_followed)
{
    struct pair pair;
    struct msg msg;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    lead(&pair, 2, 1025, 5);
    exchange(&pair, &msg);
    struct log_id log = log_of(1);
    struct log_id other = log_of(2);

    heartbeats_in_follow(&pair.in, &log, 1025, false, 2050);
    exchange(&pair, &msg);
    CHECK_INT(msg.response.exception_count, 1);
    CHECK_INT(msg.response.exceptions[0].promised_epoch, 2050);
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &log, 1025), 0);
    CHECK(heartbeats_out_confirmed_ns(&pair.out, &other, 1025) > 0);

    lead(&pair, 2, 3073, 5);
    send_heartbeat(&pair, &msg);
    bool is_new = false;
    CHECK_INT(
        heartbeats_in_apply(&pair.in, &msg.heartbeat, pair.boot_id, pair.now_ns, &is_new, nullptr),
        PYR_OK);
    heartbeats_in_build_response(&pair.in, &msg.heartbeat, msg.exceptions, ROWS_MAX, &msg.response);
    CHECK(heartbeats_out_on_response(&pair.out, &msg.response));
    CHECK_INT(msg.response.exception_count, 2);
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &other, 3073), 0);
    CHECK_INT(heartbeats_in_exception(&pair.in, 1).epoch, 3073);

    heartbeats_in_follow(&pair.in, &other, 3073, true, 0);
    exchange(&pair, &msg);
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &other, 3073), msg.heartbeat.sent_ns);
    free_pair(&pair);
}

/* Truncating the exceptions would wrongly confirm the omitted logs. */
TEST(heartbeats, confirm_nothing_if_the_exceptions_do_not_fit)
{
    struct pair pair;
    struct msg msg;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    lead(&pair, 2, 1025, 5);
    lead(&pair, 3, 1025, 5);
    exchange(&pair, &msg);
    struct log_id log = log_of(1);
    struct log_id other = log_of(2);
    struct log_id third = log_of(3);
    heartbeats_in_follow(&pair.in, &log, 1025, false, 2050);
    heartbeats_in_follow(&pair.in, &other, 1025, false, 2050);
    send_heartbeat(&pair, &msg);
    receive_heartbeat(&pair, &msg);

    heartbeats_in_build_response(&pair.in, &msg.heartbeat, msg.exceptions, 1, &msg.response);
    CHECK(heartbeats_out_on_response(&pair.out, &msg.response));

    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &third, 1025), 0);
    free_pair(&pair);
}

/* After either side restarts, the full list is sent again. */
TEST(heartbeats, resend_the_list_after_a_restart)
{
    struct pair pair;
    struct msg msg;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    exchange(&pair, &msg);
    struct log_id log = log_of(1);
    struct heartbeats_heard heard;

    heartbeats_in_deinit(&pair.in);
    exchange(&pair, &msg); /* The response reports that it has no list. */
    CHECK(!heartbeats_in_heard(&pair.in, &log, &heard));
    CHECK_INT(heartbeats_out_confirmed_ns(&pair.out, &log, 1025), 0);
    exchange(&pair, &msg);
    CHECK(msg.heartbeat.is_full);
    CHECK(heartbeats_in_heard(&pair.in, &log, &heard));

    struct wire_heartbeat_response old = msg.response;
    heartbeats_out_deinit(&pair.out);
    heartbeats_out_init(&pair.out, pair.io, 99999999);
    pair.boot_id++;
    lead(&pair, 2, 1025, 5);
    CHECK(!heartbeats_out_on_response(&pair.out, &old));  /* BEA-3 */
    old.list_version = old.turn_seen = UINT64_C(1) << 60; /* Meant for yet another process. */
    CHECK(!heartbeats_out_was_reverted(&pair.out, &old));
    old.turn_seen = pair.out.sequence + 1;
    CHECK(heartbeats_out_was_reverted(&pair.out, &old)); /* BEA-4 */
    exchange(&pair, &msg);
    CHECK(!heartbeats_in_heard(&pair.in, &log, &heard));
    log = log_of(2);
    CHECK(heartbeats_in_heard(&pair.in, &log, &heard));
    free_pair(&pair);
}

/* After an allocation failure, the list is dropped and resent in full. */
TEST(heartbeats, survive_allocations_that_fail)
{
    for (uint64_t nth = 1; nth <= 3; nth++) {
        struct pair pair;
        struct msg msg;
        make_pair(&pair);
        lead(&pair, 1, 1025, 5);
        lead(&pair, 2, 1025, 5);
        send_heartbeat(&pair, &msg);
        bool is_new = false;
        struct log_id log = log_of(1);
        struct heartbeats_heard heard;

        io_testing_fail_allocation(pair.io, nth);
        CHECK_INT(heartbeats_in_apply(&pair.in, &msg.heartbeat, pair.boot_id, 5, &is_new, nullptr),
                  PYR_ERR_NO_MEMORY);
        CHECK(!heartbeats_in_heard(&pair.in, &log, &heard));

        exchange(&pair, &msg);
        CHECK(heartbeats_in_heard(&pair.in, &log, &heard));
        free_pair(&pair);
    }
}

/* -- Randomized test -- */

/* The model's state of one log on the leader. */
struct log_state {
    int32_t epoch; /* 0 if not led. */
    int64_t committed;
};

enum { TURNS_MAX = 4096, MSGS = 8 };

struct world {
    struct pair pair;
    struct prng prng;
    struct log_state logs[LOGS];
    int32_t epoch_next;
    struct msg copy;
    struct msg msgs[MSGS]; /* Messages in flight, delivered in any order. */
    bool is_heartbeat[MSGS];
    bool is_response[MSGS];
    uint64_t sent_ns[TURNS_MAX];
    /* The epoch that the receiver followed at each heartbeat. */
    int32_t confirmed[TURNS_MAX][LOGS];
    uint32_t turns;
};

/* Make a random change on the leader. */
static void change_world(struct world *world)
{
    uint32_t number = (uint32_t)prng_below(&world->prng, LOGS);
    struct log_state *log_state = &world->logs[number];
    struct log_id log = log_of(number);
    if (prng_chance(&world->prng, 1, 4)) {
        log_state->epoch = 0;
        heartbeats_out_remove(&world->pair.out, &log);
        return;
    }
    if (log_state->epoch == 0 || prng_chance(&world->prng, 1, 3)) {
        log_state->epoch = world->epoch_next++;
    }
    log_state->committed++;
    lead(&world->pair, number, log_state->epoch, log_state->committed);
}

/* Randomly follow the leader of log @number. Return the followed epoch, or 0. */
static int32_t follow_or_not(struct world *world, uint32_t number)
{
    struct log_id log = log_of(number);
    struct heartbeats_heard heard;
    bool is_followed = prng_chance(&world->prng, 9, 10);
    if (!heartbeats_in_heard(&world->pair.in, &log, &heard)) {
        return 0;
    }
    heartbeats_in_follow(&world->pair.in, &log, heard.epoch, is_followed, 9999);
    return is_followed ? heard.epoch : 0;
}

/* Deliver a heartbeat and return whether the receiver responds. */
static bool deliver_heartbeat(struct world *world, struct msg *msg)
{
    bool is_new = false;
    struct heartbeats_in *in = &world->pair.in;
    CHECK_INT(heartbeats_in_apply(in, &msg->heartbeat, world->pair.boot_id, ++world->pair.now_ns,
                                  &is_new, nullptr),
              PYR_OK);
    uint32_t turn = 0;
    while (world->sent_ns[turn] != msg->heartbeat.sent_ns) {
        turn++;
    }
    for (uint32_t number = 0; number < LOGS && is_new; number++) {
        int32_t epoch = follow_or_not(world, number);
        if (epoch != 0) { /* A restarted receiver may accept a heartbeat twice. */
            world->confirmed[turn][number] = epoch;
        }
    }
    heartbeats_in_build_response(in, &msg->heartbeat, msg->exceptions, ROWS_MAX, &msg->response);
    return is_new;
}

/* BEA-2: check that the receiver really followed each confirmed log at that heartbeat. */
static void check_confirmed(const struct world *world)
{
    for (uint32_t number = 0; number < LOGS; number++) {
        struct log_id log = log_of(number);
        int32_t epoch = world->logs[number].epoch;
        uint64_t since_ns = heartbeats_out_confirmed_ns(&world->pair.out, &log, epoch);
        uint32_t turn = 0;
        while (since_ns != 0 && world->sent_ns[turn] != since_ns) {
            turn++;
            CHECK(turn < world->turns);
        }
        CHECK(since_ns == 0 || world->confirmed[turn][number] == epoch);
    }
}

/* Send, deliver, duplicate or drop one random message. */
static void step_network(struct world *world)
{
    uint32_t slot = (uint32_t)prng_below(&world->prng, MSGS);
    struct msg *msg = &world->msgs[slot];
    bool is_kept = prng_chance(&world->prng, 1, 5); /* Duplicate it. */
    if (world->is_heartbeat[slot]) {
        struct msg *copy = &world->copy;
        *copy = *msg;
        copy->heartbeat.leds = copy->leds;
        copy->heartbeat.unleds = copy->unleds;
        bool is_answered = deliver_heartbeat(world, copy);
        uint32_t other = is_kept ? (slot + 1) % MSGS : slot;
        world->msgs[other] = *copy;
        world->msgs[other].response.exceptions = world->msgs[other].exceptions;
        world->is_heartbeat[other] = false;
        world->is_response[other] = is_answered;
    } else if (world->is_response[slot]) {
        (void)heartbeats_out_on_response(&world->pair.out, &msg->response); /* It may be stale. */
        world->is_response[slot] = is_kept;
    } else if (world->turns < TURNS_MAX) {
        send_heartbeat(&world->pair, msg);
        world->sent_ns[world->turns++] = msg->heartbeat.sent_ns;
        world->is_heartbeat[slot] = true;
    }
}

/* BEA-1: check that the receiver's list equals the leader's. */
static void check_lists_equal(const struct world *world)
{
    for (uint32_t number = 0; number < LOGS; number++) {
        struct log_id log = log_of(number);
        struct heartbeats_heard heard;
        bool is_there = heartbeats_in_heard(&world->pair.in, &log, &heard);
        CHECK_INT(is_there, world->logs[number].epoch != 0);
        if (is_there) {
            CHECK_INT(heard.epoch, world->logs[number].epoch);
            CHECK_INT(heard.committed, world->logs[number].committed);
        }
    }
}

/* Run random leadership changes over a link that loses, delays and duplicates messages. */
static void run_random_steps(struct world *world, uint64_t seed)
{
    memset(world, 0, sizeof *world);
    make_pair(&world->pair);
    world->prng = prng_of(case_seed(seed), 0);
    world->epoch_next = 1025;
    world->pair.rows_max = (uint32_t)prng_between(&world->prng, 1, ROWS_MAX);
    for (uint32_t step = 0; step < 3000; step++) {
        if (prng_chance(&world->prng, 1, 3)) {
            change_world(world);
        } else {
            step_network(world);
        }
        if (prng_chance(&world->prng, 1, 2000)) {
            heartbeats_in_deinit(&world->pair.in); /* The receiver restarts. */
        }
        check_confirmed(world);
    }
}

/* BEA-1, BEA-2, BEA-3: nothing is confirmed wrongly and both sides converge, even if a list spans
 * several heartbeats. */
TEST(heartbeats, hold_invariants_on_a_lossy_link)
{
    struct world *world = calloc(1, sizeof *world);
    for (uint64_t seed = 1; seed <= case_scale(8); seed++) {
        run_random_steps(world, seed);

        struct msg msg;
        for (uint32_t round = 0; round < 2 * LOGS + 2; round++) {
            exchange(&world->pair, &msg);
        }

        check_lists_equal(world);
        CHECK_INT(msg.heartbeat.led_count + msg.heartbeat.unled_count, 0);
        CHECK_INT(world->pair.out.unled_count, 0);
        free_pair(&world->pair);
    }
    free(world);
}
