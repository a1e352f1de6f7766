/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests node/peer/heartbeat_list.c: the two lists converge, and no leader is confirmed wrongly.
 */
#include "base/endian.h"
#include "base/prng.h"
#include "io/testing.h"
#include "lib/case.h"
#include "node/peer/heartbeat_list.h"

/* -- Fixture -- */

enum { ROWS_MAX = 64, LOGS = 40 };

/* A heartbeat or response in flight, with storage for its rows. */
struct letter {
    struct beat beat;
    struct beat_answer answer;
    struct beat_led leds[ROWS_MAX];
    struct log_id unleds[ROWS_MAX];
    struct beat_exception exceptions[ROWS_MAX];
};

struct pair {
    struct io *io;
    struct beats_out out;
    struct beats_in in;
    uint64_t now_ns;
    uint32_t rows_max; /* Per heartbeat. */
};

static void make_pair(struct pair *pair)
{
    *pair = (struct pair){.now_ns = 1000, .rows_max = ROWS_MAX};
    struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    CHECK_INT(io_create(&options, &pair->io, NULL), PYR_OK);
    beats_out_init(&pair->out, pair->io, 12345);
    beats_in_init(&pair->in, pair->io);
}

static void free_pair(struct pair *pair)
{
    beats_out_deinit(&pair->out);
    beats_in_deinit(&pair->in);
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
    struct beat_led led = {.log = log_of(number), .epoch = epoch, .committed = committed};
    CHECK_INT(beats_out_lead(&pair->out, &led, NULL), PYR_OK);
}

static void send_beat(struct pair *pair, struct letter *letter)
{
    pair->now_ns += 10;
    beats_out_beat(&pair->out, pair->now_ns, letter->leds, letter->unleds, pair->rows_max,
                   &letter->beat);
    letter->beat.leds = letter->leds;
    letter->beat.unleds = letter->unleds;
}

/* Apply the heartbeat in @letter, follow all new leaders, and build the response. */
static void take_beat(struct pair *pair, struct letter *letter)
{
    bool is_new = false;
    pair->now_ns += 10;
    CHECK_INT(beats_in_take(&pair->in, &letter->beat, pair->now_ns, &is_new, NULL), PYR_OK);
    for (uint32_t index = 0; index < letter->beat.led_count; index++) {
        beats_in_follow(&pair->in, &letter->leds[index].log, letter->leds[index].epoch, true, 0);
    }
    beats_in_answer(&pair->in, &letter->beat, letter->exceptions, ROWS_MAX, &letter->answer);
}

static void exchange(struct pair *pair, struct letter *letter)
{
    send_beat(pair, letter);
    take_beat(pair, letter);
    CHECK(beats_out_answer(&pair->out, &letter->answer));
}

/* -- Single scenarios -- */

/* Idle logs add nothing to a heartbeat, yet stay confirmed. */
TEST(beats, are_empty_where_nothing_changes)
{
    struct pair pair;
    struct letter letter;
    make_pair(&pair);
    for (uint32_t number = 0; number < LOGS; number++) {
        lead(&pair, number, 1025, 5);
    }
    exchange(&pair, &letter);
    CHECK_INT(letter.beat.led_count, LOGS);

    exchange(&pair, &letter);

    CHECK_INT(letter.beat.led_count, 0);
    CHECK_INT(letter.answer.exception_count, 0);
    struct log_id log = log_of(3);
    struct beats_heard heard;
    CHECK(beats_in_heard(&pair.in, &log, &heard));
    CHECK_INT(heard.epoch, 1025);
    CHECK_INT(heard.committed, 5);
    CHECK_INT(heard.heard_ns, pair.now_ns);
    CHECK_INT(beats_out_confirmed_ns(&pair.out, &log, 1025), letter.beat.sent_ns);
    CHECK_INT(beats_out_confirmed_ns(&pair.out, &log, 1026), 0);
    free_pair(&pair);
}

/* A busy log changes with every heartbeat, and its leader's lease must still hold. */
TEST(beats, confirm_a_log_whose_commit_end_moves)
{
    struct pair pair;
    struct letter letter;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    exchange(&pair, &letter);

    send_beat(&pair, &letter);
    lead(&pair, 1, 1025, 6);
    take_beat(&pair, &letter);
    CHECK(beats_out_answer(&pair.out, &letter.answer));

    struct log_id log = log_of(1);
    CHECK_INT(beats_out_confirmed_ns(&pair.out, &log, 1025), letter.beat.sent_ns);
    free_pair(&pair);
}

/* BEA-2: a voter that promised a higher epoch stops confirming, and a new epoch is confirmed only
 * once the voter follows it. */
TEST(beats, name_logs_that_are_not_followed)
{
    struct pair pair;
    struct letter letter;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    lead(&pair, 2, 1025, 5);
    exchange(&pair, &letter);
    struct log_id log = log_of(1);
    struct log_id other = log_of(2);

    beats_in_follow(&pair.in, &log, 1025, false, 2050);
    exchange(&pair, &letter);
    CHECK_INT(letter.answer.exception_count, 1);
    CHECK_INT(letter.answer.exceptions[0].promise, 2050);
    CHECK_INT(beats_out_confirmed_ns(&pair.out, &log, 1025), 0);
    CHECK(beats_out_confirmed_ns(&pair.out, &other, 1025) > 0);

    lead(&pair, 2, 3073, 5);
    send_beat(&pair, &letter);
    bool is_new = false;
    CHECK_INT(beats_in_take(&pair.in, &letter.beat, pair.now_ns, &is_new, NULL), PYR_OK);
    beats_in_answer(&pair.in, &letter.beat, letter.exceptions, ROWS_MAX, &letter.answer);
    CHECK(beats_out_answer(&pair.out, &letter.answer));
    CHECK_INT(letter.answer.exception_count, 2);
    CHECK_INT(beats_out_confirmed_ns(&pair.out, &other, 3073), 0);
    CHECK_INT(beats_in_exception(&pair.in, 1).epoch, 3073);

    beats_in_follow(&pair.in, &other, 3073, true, 0);
    exchange(&pair, &letter);
    CHECK_INT(beats_out_confirmed_ns(&pair.out, &other, 3073), letter.beat.sent_ns);
    free_pair(&pair);
}

/* Truncating the exceptions would wrongly confirm the omitted logs. */
TEST(beats, confirm_nothing_if_the_exceptions_do_not_fit)
{
    struct pair pair;
    struct letter letter;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    lead(&pair, 2, 1025, 5);
    lead(&pair, 3, 1025, 5);
    exchange(&pair, &letter);
    struct log_id log = log_of(1);
    struct log_id other = log_of(2);
    struct log_id third = log_of(3);
    beats_in_follow(&pair.in, &log, 1025, false, 2050);
    beats_in_follow(&pair.in, &other, 1025, false, 2050);
    send_beat(&pair, &letter);
    take_beat(&pair, &letter);

    beats_in_answer(&pair.in, &letter.beat, letter.exceptions, 1, &letter.answer);
    CHECK(beats_out_answer(&pair.out, &letter.answer));

    CHECK_INT(beats_out_confirmed_ns(&pair.out, &third, 1025), 0);
    free_pair(&pair);
}

/* After either side restarts, the full list is sent again. */
TEST(beats, begin_again_after_a_restart)
{
    struct pair pair;
    struct letter letter;
    make_pair(&pair);
    lead(&pair, 1, 1025, 5);
    exchange(&pair, &letter);
    struct log_id log = log_of(1);
    struct beats_heard heard;

    beats_in_deinit(&pair.in);
    exchange(&pair, &letter); /* The response reports that it has no list. */
    CHECK(!beats_in_heard(&pair.in, &log, &heard));
    CHECK_INT(beats_out_confirmed_ns(&pair.out, &log, 1025), 0);
    exchange(&pair, &letter);
    CHECK(letter.beat.is_full);
    CHECK(beats_in_heard(&pair.in, &log, &heard));

    struct beat_answer old = letter.answer;
    beats_out_deinit(&pair.out);
    beats_out_init(&pair.out, pair.io, 99999999);
    lead(&pair, 2, 1025, 5);
    CHECK(!beats_out_answer(&pair.out, &old)); /* BEA-3 */
    exchange(&pair, &letter);
    CHECK(!beats_in_heard(&pair.in, &log, &heard));
    log = log_of(2);
    CHECK(beats_in_heard(&pair.in, &log, &heard));
    free_pair(&pair);
}

/* After an allocation failure, the list is dropped and resent in full. */
TEST(beats, survive_allocations_that_fail)
{
    for (uint64_t nth = 1; nth <= 3; nth++) {
        struct pair pair;
        struct letter letter;
        make_pair(&pair);
        lead(&pair, 1, 1025, 5);
        lead(&pair, 2, 1025, 5);
        send_beat(&pair, &letter);
        bool is_new = false;
        struct log_id log = log_of(1);
        struct beats_heard heard;

        io_testing_fail_allocation(pair.io, nth);
        CHECK_INT(beats_in_take(&pair.in, &letter.beat, 5, &is_new, NULL), PYR_ERR_NO_MEMORY);
        CHECK(!beats_in_heard(&pair.in, &log, &heard));

        exchange(&pair, &letter);
        CHECK(beats_in_heard(&pair.in, &log, &heard));
        free_pair(&pair);
    }
}

/* -- Randomized test -- */

/* The model's state of one log on the leader. */
struct fact {
    int32_t epoch; /* 0 if not led. */
    int64_t committed;
};

enum { TURNS_MAX = 4096, LETTERS = 8 };

struct world {
    struct pair pair;
    struct prng prng;
    struct fact facts[LOGS];
    int32_t epoch_next;
    struct letter copy;
    struct letter letters[LETTERS]; /* Messages in flight, delivered in any order. */
    bool is_beat[LETTERS];
    bool is_answer[LETTERS];
    uint64_t sent_ns[TURNS_MAX];
    /* The epoch that the receiver followed at each heartbeat. */
    int32_t confirmed[TURNS_MAX][LOGS];
    uint32_t turns;
};

/* Make a random change on the leader. */
static void change_world(struct world *world)
{
    uint32_t number = (uint32_t)prng_below(&world->prng, LOGS);
    struct fact *fact = &world->facts[number];
    struct log_id log = log_of(number);
    if (prng_chance(&world->prng, 1, 4)) {
        fact->epoch = 0;
        beats_out_leave(&world->pair.out, &log);
        return;
    }
    if (fact->epoch == 0 || prng_chance(&world->prng, 1, 3)) {
        fact->epoch = world->epoch_next++;
    }
    fact->committed++;
    lead(&world->pair, number, fact->epoch, fact->committed);
}

/* Randomly follow the leader of log @number. Return the followed epoch, or 0. */
static int32_t follow_or_not(struct world *world, uint32_t number)
{
    struct log_id log = log_of(number);
    struct beats_heard heard;
    bool is_followed = prng_chance(&world->prng, 9, 10);
    if (!beats_in_heard(&world->pair.in, &log, &heard)) {
        return 0;
    }
    beats_in_follow(&world->pair.in, &log, heard.epoch, is_followed, 9999);
    return is_followed ? heard.epoch : 0;
}

/* Deliver a heartbeat and return whether the receiver responds. */
static bool take_in_world(struct world *world, struct letter *letter)
{
    bool is_new = false;
    struct beats_in *in = &world->pair.in;
    CHECK_INT(beats_in_take(in, &letter->beat, ++world->pair.now_ns, &is_new, NULL), PYR_OK);
    uint32_t turn = 0;
    while (world->sent_ns[turn] != letter->beat.sent_ns) {
        turn++;
    }
    for (uint32_t number = 0; number < LOGS && is_new; number++) {
        int32_t epoch = follow_or_not(world, number);
        if (epoch != 0) { /* A restarted receiver may accept a heartbeat twice. */
            world->confirmed[turn][number] = epoch;
        }
    }
    beats_in_answer(in, &letter->beat, letter->exceptions, ROWS_MAX, &letter->answer);
    return is_new;
}

/* BEA-2: check that the receiver really followed each confirmed log at that heartbeat. */
static void check_confirmed(const struct world *world)
{
    for (uint32_t number = 0; number < LOGS; number++) {
        struct log_id log = log_of(number);
        int32_t epoch = world->facts[number].epoch;
        uint64_t since_ns = beats_out_confirmed_ns(&world->pair.out, &log, epoch);
        uint32_t turn = 0;
        while (since_ns != 0 && world->sent_ns[turn] != since_ns) {
            turn++;
            CHECK(turn < world->turns);
        }
        CHECK(since_ns == 0 || world->confirmed[turn][number] == epoch);
    }
}

/* Send, deliver, duplicate or drop one random message. */
static void move_letter(struct world *world)
{
    uint32_t slot = (uint32_t)prng_below(&world->prng, LETTERS);
    struct letter *letter = &world->letters[slot];
    bool is_kept = prng_chance(&world->prng, 1, 5); /* Duplicate it. */
    if (world->is_beat[slot]) {
        struct letter *copy = &world->copy;
        *copy = *letter;
        copy->beat.leds = copy->leds;
        copy->beat.unleds = copy->unleds;
        bool is_answered = take_in_world(world, copy);
        uint32_t other = is_kept ? (slot + 1) % LETTERS : slot;
        world->letters[other] = *copy;
        world->letters[other].answer.exceptions = world->letters[other].exceptions;
        world->is_beat[other] = false;
        world->is_answer[other] = is_answered;
    } else if (world->is_answer[slot]) {
        (void)beats_out_answer(&world->pair.out, &letter->answer); /* It may be stale. */
        world->is_answer[slot] = is_kept;
    } else if (world->turns < TURNS_MAX) {
        send_beat(&world->pair, letter);
        world->sent_ns[world->turns++] = letter->beat.sent_ns;
        world->is_beat[slot] = true;
    }
}

/* BEA-1: check that the receiver's list equals the leader's. */
static void check_alike(const struct world *world)
{
    for (uint32_t number = 0; number < LOGS; number++) {
        struct log_id log = log_of(number);
        struct beats_heard heard;
        bool is_there = beats_in_heard(&world->pair.in, &log, &heard);
        CHECK_INT(is_there, world->facts[number].epoch != 0);
        if (is_there) {
            CHECK_INT(heard.epoch, world->facts[number].epoch);
            CHECK_INT(heard.committed, world->facts[number].committed);
        }
    }
}

/* Run random leadership changes over a link that loses, delays and duplicates messages. */
static void live(struct world *world, uint64_t seed)
{
    memset(world, 0, sizeof *world);
    make_pair(&world->pair);
    world->prng = prng_of(seed, 0);
    world->epoch_next = 1025;
    world->pair.rows_max = (uint32_t)prng_between(&world->prng, 1, ROWS_MAX);
    for (uint32_t step = 0; step < 3000; step++) {
        if (prng_chance(&world->prng, 1, 3)) {
            change_world(world);
        } else {
            move_letter(world);
        }
        if (prng_chance(&world->prng, 1, 2000)) {
            beats_in_deinit(&world->pair.in); /* The receiver restarts. */
        }
        check_confirmed(world);
    }
}

/* BEA-1, BEA-2, BEA-3: nothing is confirmed wrongly and both sides converge, even if a list spans
 * several heartbeats. */
TEST(beats, keep_their_promises_on_a_bad_link)
{
    struct world *world = calloc(1, sizeof *world);
    for (uint64_t seed = 1; seed <= case_scale(8); seed++) {
        live(world, seed);

        struct letter letter;
        for (uint32_t round = 0; round < 2 * LOGS + 2; round++) {
            exchange(&world->pair, &letter);
        }

        check_alike(world);
        CHECK_INT(letter.beat.led_count + letter.beat.unled_count, 0);
        CHECK_INT(world->pair.out.unled_count, 0);
        free_pair(&world->pair);
    }
    free(world);
}
