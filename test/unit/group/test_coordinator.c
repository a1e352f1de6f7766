/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the group coordinator: scripted scenarios, and a random walk that must never assign a
 * partition to two members.
 *
 * Covers group/coordinator.c, group/members.c, group/rebalance.c and group/group_record.c.
 *
 * A scenario is a list of steps. Each label is a member; lowercase labels are static members.
 *
 *     +A   join or rejoin           =A  sync; the leader assigns the only partition
 *     .A   heartbeat                !A  commit offsets
 *     -A   leave                    ~A  commit with the previous generation
 *     *a   restart and join         ^a  heartbeat from the process before the restart
 *     250  let 250 ms pass          >   coordinator failover
 *
 * In the expected trace, A:1 means that A joined generation 1, A:1* that it is the leader, and A=x
 * that it was assigned the partition. A!, A. and A- are successes, and A? with a reason is a
 * rejection.
 */
#include <ctype.h>
#include <stdio.h>

#include "base/prng.h"
#include "group/coordinator.h"
#include "group/group_record.h"
#include "io/testing.h"
#include "lib/case.h"

/* -- Fixture -- */

enum {
    LABELS = 128,
    MEMBERS = 16,
    RECORD_BYTES = 64 * 1024,
    TRACE_BYTES = 4096,
    SESSION_MS = 10000
};

#define MS    UINT64_C(1000000)
#define GROUP bytes_of_text("orders-app")

enum asked { ASKED_NOTHING, ASKED_JOIN, ASKED_SYNC };

struct teller {
    char label;
    char id[8];
    uint32_t ids; /* Number of member ids generated so far. */
    char id_old[8];
    bool has_id;
    bool is_new; /* No response has been received for this id yet. */
    int32_t generation;
    int32_t generation_old;
    bool is_chief;
    enum asked asked;
    struct group_wait wait;
};

struct stage {
    struct io *io;
    struct coordinator *coordinator;
    uint64_t now_ns;
    struct teller tellers[LABELS];
    uint8_t record[RECORD_BYTES]; /* The latest committed group record. */
    size_t record_bytes;
    char trace[TRACE_BYTES];
    size_t trace_bytes;

    /* State for checking every response. */
    int32_t generation_most;
    char owner[1 << 12]; /* The owner of the only partition, by generation. */
};

static void stage_begin(struct stage *stage)
{
    *stage = (struct stage){.now_ns = 1000 * MS};
    struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    CHECK_INT(io_create(&options, &stage->io, NULL), PYR_OK);
    CHECK_INT(coordinator_create(stage->io, 1, &stage->coordinator, NULL), PYR_OK);
}

static void stage_end(struct stage *stage)
{
    coordinator_destroy(stage->coordinator);
    io_destroy(stage->io);
}

__attribute__((format(printf, 2, 3))) static void say(struct stage *stage, const char *format, ...)
{
    va_list arguments;
    char *place = stage->trace + stage->trace_bytes;
    size_t room = sizeof stage->trace - stage->trace_bytes;
    va_start(arguments, format);
    int count = vsnprintf(place, room, format, arguments);
    va_end(arguments);
    CHECK(count > 0 && (size_t)count < room);
    stage->trace_bytes += (size_t)count;
}

/* -- Responses -- */

static const char *reason_of(enum wire_verdict verdict)
{
    static const char *const reasons[] = {"done", "wait",    "rejoin",   "unknown",
                                          "old",  "fenced",  "protocol", "session",
                                          "full", "members", "group"};
    CHECK(verdict < sizeof reasons / sizeof *reasons);
    return reasons[verdict];
}

/* Record the generation in a join response. */
static void joined(struct stage *stage, struct teller *teller)
{
    const struct group *group = coordinator_find(stage->coordinator, GROUP);
    CHECK(group);
    const struct group_view view = group_look(group);
    teller->generation_old =
        view.generation != teller->generation ? teller->generation : teller->generation_old;
    teller->generation = view.generation;
    teller->is_chief = bytes_equal(view.chief, bytes_of_text(teller->id));
    CHECK(view.generation >= stage->generation_most); /* GRP-3 */
    stage->generation_most = view.generation;
    say(stage, " %c:%d%s", teller->label, (int)view.generation, teller->is_chief ? "*" : "");
}

/* Record the assignment in a sync response, and check that the partition has one owner per
 * generation. */
static void given(struct stage *stage, struct teller *teller)
{
    const struct group *group = coordinator_find(stage->coordinator, GROUP);
    struct wire_group_member member;
    CHECK(group && group_member_find(group, bytes_of_text(teller->id), &member));
    bool is_owner = member.assignment.count > 0;
    char *owner = &stage->owner[(size_t)teller->generation % sizeof stage->owner];
    if (is_owner) {
        CHECK(*owner == 0 || *owner == teller->label);
        *owner = teller->label;
    }
    say(stage, " %c=%s", teller->label, is_owner ? "x" : "");
}

/* Deliver the response to the pending request of @teller, if it has completed. */
static void answer(struct stage *stage, struct teller *teller)
{
    enum asked asked = teller->asked;
    enum wire_verdict verdict = teller->wait.verdict;
    if (asked == ASKED_NOTHING || verdict == WIRE_VERDICT_WAIT) {
        return;
    }
    teller->asked = ASKED_NOTHING;
    teller->is_new = false;
    if (verdict != WIRE_VERDICT_DONE) {
        say(stage, " %c?%s", teller->label, reason_of(verdict));
        teller->has_id = teller->has_id && verdict != WIRE_VERDICT_NO_MEMBER;
    } else if (asked == ASKED_JOIN) {
        joined(stage, teller);
    } else {
        given(stage, teller);
    }
}

/* Simulate committing the record of @group. */
static void save(struct stage *stage, struct group *group)
{
    size_t bytes = group_record_bytes(group);
    CHECK(bytes <= sizeof stage->record);
    CHECK(bytes_equal(group_name(group), GROUP));
    group_record_put(group, stage->record);
    stage->record_bytes = bytes;
    coordinator_saved(stage->coordinator, group, stage->now_ns);
}

/* Run the coordinator until it is idle. */
static void settle(struct stage *stage)
{
    bool is_moving = true;
    while (is_moving) {
        (void)coordinator_step(stage->coordinator, stage->now_ns);
        struct group *group = coordinator_unsaved(stage->coordinator);
        is_moving = group != NULL;
        if (group) {
            save(stage, group);
        }
        for (uint32_t index = 0; index < LABELS; index++) {
            answer(stage, &stage->tellers[index]);
        }
    }
}

/* -- Steps -- */

static struct group_caller caller_of(const struct stage *stage, const struct teller *teller)
{
    struct group_caller who = {.group = GROUP,
                               .member = bytes_of_text(teller->id),
                               .generation = teller->generation,
                               .now_ns = stage->now_ns};
    if (islower((unsigned char)teller->label)) {
        who.instance = (struct bytes){(const uint8_t *)&teller->label, 1};
    }
    return who;
}

/* Reload the group from its record if the coordinator has dropped it, as a node does. */
static void recall(struct stage *stage)
{
    if (stage->record_bytes > 0) {
        struct bytes record = {stage->record, stage->record_bytes};
        CHECK_INT(coordinator_load(stage->coordinator, GROUP, record, stage->now_ns, NULL), PYR_OK);
    }
}

/* Cancel the pending request of @teller, as a retrying client does. */
static void give_up(struct stage *stage, struct teller *teller)
{
    if (teller->asked != ASKED_NOTHING) {
        coordinator_forget(stage->coordinator, &teller->wait, stage->now_ns);
        teller->asked = ASKED_NOTHING;
    }
}

static void join(struct stage *stage, struct teller *teller)
{
    const struct wire_group_protocol protocols[] = {
        {bytes_of_text("sticky"), bytes_of_text(teller->id)},
        {bytes_of_text("range"), bytes_of_text("")}};
    if (!teller->has_id) {
        memcpy(teller->id_old, teller->id, sizeof teller->id);
        (void)snprintf(teller->id, sizeof teller->id, "%c%u", teller->label, teller->ids++ % 100);
        teller->has_id = true;
        teller->is_new = true;
    }
    const struct group_joining joining = {
        .who = caller_of(stage, teller),
        .is_new = teller->is_new,
        .client = bytes_of_text("teller"),
        .session_ms = SESSION_MS,
        .rebalance_ms = SESSION_MS / 2,
        .type = bytes_of_text("consumer"),
        .protocols = islower((unsigned char)teller->label) ? &protocols[1] : protocols,
        .protocol_count = islower((unsigned char)teller->label) ? 1 : 2};
    give_up(stage, teller);
    recall(stage);
    CHECK(coordinator_join(stage->coordinator, &joining, &teller->wait));
    teller->asked = ASKED_JOIN;
}

/* Send a sync request. The leader assigns the partition to the last member. */
static void sync(struct stage *stage, struct teller *teller)
{
    struct wire_group_member members[MEMBERS];
    const struct group *group = coordinator_find(stage->coordinator, GROUP);
    const struct group_caller who = caller_of(stage, teller);
    struct wire_group_share share = {.member = who.member, .assignment = bytes_of_text("x")};
    uint32_t count = group && teller->is_chief ? group_look(group).member_count : 0;
    CHECK(count <= MEMBERS);
    if (count > 0) {
        group_members(group, members);
        share.member = members[count - 1].member;
    }
    give_up(stage, teller);
    CHECK(coordinator_sync(stage->coordinator, &who, &share, count > 0, &teller->wait));
    teller->asked = ASKED_SYNC;
}

/* Send a request that completes immediately. */
static void call(struct stage *stage, struct teller *teller, char word)
{
    struct group_caller who = caller_of(stage, teller);
    struct group_wait wait;
    bool is_taken = false;
    if (who.member.count == 0) {
        return; /* The member has never joined. */
    }
    switch (word) {
    case '^':
        who.member = bytes_of_text(teller->id_old);
        is_taken = coordinator_heartbeat(stage->coordinator, &who, &wait);
        break;
    case '.':
        is_taken = coordinator_heartbeat(stage->coordinator, &who, &wait);
        break;
    case '-':
        is_taken = coordinator_leave(stage->coordinator, &who, &wait);
        teller->has_id = false;
        break;
    default:
        who.generation = word == '~' ? teller->generation_old : who.generation;
        is_taken = coordinator_commit(stage->coordinator, &who, &wait);
        CHECK(word != '~' || wait.verdict != WIRE_VERDICT_DONE); /* GRP-4 */
        break;
    }
    CHECK(is_taken);
    if (wait.verdict == WIRE_VERDICT_DONE) {
        say(stage, " %c%c", teller->label, word);
    } else {
        say(stage, " %c?%s", teller->label, reason_of(wait.verdict));
        teller->has_id = teller->has_id && wait.verdict != WIRE_VERDICT_NO_MEMBER;
    }
}

/* Fail over to a new coordinator. Pending requests get no response. */
static void take_over(struct stage *stage)
{
    coordinator_clear(stage->coordinator);
    for (uint32_t index = 0; index < LABELS; index++) {
        stage->tellers[index].asked = ASKED_NOTHING;
    }
    recall(stage);
}

static void act(struct stage *stage, const char *word)
{
    struct teller *teller = &stage->tellers[(unsigned char)word[1] % LABELS];
    teller->label = word[1];
    switch (word[0]) {
    case '+':
        join(stage, teller);
        break;
    case '*':
        teller->has_id = false;
        join(stage, teller);
        break;
    case '=':
        sync(stage, teller);
        break;
    case '>':
        take_over(stage);
        break;
    case '.':
    case '^':
    case '-':
    case '!':
    case '~':
        call(stage, teller, word[0]);
        break;
    default:
        CHECK(isdigit((unsigned char)word[0]));
        stage->now_ns += strtoul(word, NULL, 10) * MS;
        break;
    }
    settle(stage);
}

/* -- Scenarios -- */

static const struct {
    const char *title;
    const char *words;
    const char *comes; /* The expected trace. */
} stories[] = {
    {"Members that start together rebalance once.", "+A 100 +B 100 +C 250 =B =C =A",
     " A:1* B:1 C:1 A= B= C=x"},
    {"A new member makes the others rejoin, through their heartbeats.",
     "+A 250 =A .A +B .A !A +A =B =A .A", " A:1* A=x A. A?rejoin A! A:2* B:2 A= B=x A."},
    {"When one member leaves, the other takes over its partition.", "+A +B 250 =B =A -B .A +A =A",
     " A:1* B:1 A= B=x B- A?rejoin A:2* A=x"},
    {"Generations keep increasing after the group was empty.", "+A 250 =A -A 250 +B 250 =B",
     " A:1* A=x A- B:3* B=x"},
    {"A silent member is removed, and its commits are rejected.",
     "+A +B 250 =B =A 6000 .A 6000 .A +A =A !B .B +B .A +A =B =A",
     " A:1* B:1 A= B=x A. A?rejoin A:2* A=x B?unknown B?unknown A?rejoin A:3* B:3 A= B=x"},
    {"A member that does not rejoin in time is removed.",
     "+A +B 250 =B =A +C 3000 .B +A 3000 =C =A .B",
     " A:1* B:1 A= B=x B?rejoin A:2* C:2 A= C=x B?unknown"},
    {"A leader that never sends assignments is removed.", "+A +B 250 =B 6000 +B =B",
     " A:1* B:1 B?rejoin B:2* B=x"},
    {"A commit from an earlier generation is rejected.", "+A 250 =A +B +A =B =A ~A !A",
     " A:1* A=x A:2* B:2 A= B=x A?old A!"},
    {"Commits are rejected until the assignments are known.", "+A +B 250 !A =A !A",
     " A:1* B:1 A?rejoin A= A!"},
    {"A restarted static member keeps its assignment without a rebalance.",
     "+a +B 250 =B =a *a =a .B", " B:1 a:1* B=x a= a:1* a= B."},
    {"The previous process of a static member is fenced.", "+a 250 =a *a ^a .a",
     " a:1* a=x a:1* a?fenced a."},
    {"A coordinator failover causes no rebalance.", "+A +B 250 =B =A > .A .B !A =B 20000",
     " A:1* B:1 A= B=x A. B. A! B=x"},
    {"The coordinator fails before the leader has sent assignments.", "+A +B 250 > =B =A",
     " A:1* B:1 A= B=x"},
    {"The coordinator fails during a rebalance, and the members rejoin.",
     "+A +B 250 =B =A +C > +C +A +B =A =B =C", " A:1* B:1 A= B=x A:2* B:2 C:2 A= B= C=x"},
};

TEST(coordinator, tells_its_stories)
{
    static struct stage stage;
    int wrong = 0;
    for (size_t index = 0; index < sizeof stories / sizeof *stories; index++) {
        char words[256];
        char *rest = words;
        stage_begin(&stage);
        (void)snprintf(words, sizeof words, "%s", stories[index].words);
        for (char *word = strtok_r(rest, " ", &rest); word; word = strtok_r(rest, " ", &rest)) {
            act(&stage, word);
        }
        if (strcmp(stage.trace, stories[index].comes) != 0) {
            print_message("# %s\n# actual   %s\n# expected %s\n", stories[index].title, stage.trace,
                          stories[index].comes);
        }
        wrong += strcmp(stage.trace, stories[index].comes) != 0;
        stage_end(&stage);
    }
    CHECK_INT(wrong, 0);
}

/* -- Random walks -- */

static void wander(struct stage *stage, struct prng *prng)
{
    static const char labels[] = "ABCde";
    static const char words[] = "+++===..!!~~^*-";
    char word[8] = {words[prng_below(prng, sizeof words - 1)],
                    labels[prng_below(prng, sizeof labels - 1)]};
    uint64_t chance = prng_below(prng, 20);
    if (chance < 5) {
        (void)snprintf(word, sizeof word, "%u", (unsigned)prng_below(prng, SESSION_MS / 2));
    } else if (chance == 5) {
        (void)snprintf(word, sizeof word, ">");
    }
    act(stage, word);
    stage->trace_bytes = 0;
}

/* After every response of a random walk, check that generations increase, that the partition has
 * one owner per generation, and that stale requests are rejected. At the end, check that the group
 * still becomes stable. */
TEST(coordinator, never_gives_one_partition_to_two)
{
    static struct stage stage;
    static const char *const end[] = {"20000", "20000", "+A",  "+B", "+C", "+A",
                                      "+B",    "+C",    "250", "=A", "=B", "=C"};
    for (uint64_t seed = 1; seed <= case_scale(300); seed++) {
        struct prng prng = prng_of(seed, 0);
        stage_begin(&stage);
        for (int step = 0; step < 300; step++) {
            wander(&stage, &prng);
        }
        for (uint32_t index = 0; index < LABELS; index++) {
            give_up(&stage, &stage.tellers[index]);
        }
        for (size_t index = 0; index < sizeof end / sizeof *end; index++) {
            act(&stage, end[index]);
        }
        const struct group *group = coordinator_find(stage.coordinator, GROUP);
        if (!group || group_look(group).state != GROUP_STATE_STABLE) {
            print_message("# seed %llu ends: %s\n", (unsigned long long)seed, stage.trace);
        }
        CHECK(group);
        CHECK_INT(group_look(group).state, GROUP_STATE_STABLE);
        stage_end(&stage);
    }
}

/* -- Memory limits -- */

/* Save all pending group records and return the verdict of @wait. */
static enum wire_verdict saved(struct stage *stage, const struct group_wait *wait)
{
    struct group *group = NULL;
    stage->now_ns += 250 * MS;
    (void)coordinator_step(stage->coordinator, stage->now_ns);
    while ((group = coordinator_unsaved(stage->coordinator)) != NULL) {
        coordinator_saved(stage->coordinator, group, stage->now_ns);
    }
    return wait->verdict;
}

/* Join and sync as the only member of group @name, with the metadata @said and the assignment
 * @given. Returns the last verdict. */
static enum wire_verdict go_alone(struct stage *stage,
                                  struct bytes name,
                                  struct bytes said,
                                  struct bytes given)
{
    const struct wire_group_protocol protocol = {bytes_of_text("range"), said};
    const struct wire_group_share share = {bytes_of_text("m"), given};
    struct group_wait wait;
    struct group_joining joining = {
        .who = {.group = name, .member = bytes_of_text("m"), .now_ns = stage->now_ns},
        .is_new = true,
        .session_ms = GROUP_SESSION_MS_MAX,
        .rebalance_ms = SESSION_MS,
        .type = bytes_of_text("consumer"),
        .protocols = &protocol,
        .protocol_count = 1};
    CHECK(coordinator_join(stage->coordinator, &joining, &wait));
    if (wait.verdict != WIRE_VERDICT_WAIT) {
        return wait.verdict;
    }
    CHECK_INT(saved(stage, &wait), WIRE_VERDICT_DONE);
    joining.who.now_ns = stage->now_ns;
    joining.who.generation = group_look(coordinator_find(stage->coordinator, name)).generation;
    CHECK(coordinator_sync(stage->coordinator, &joining.who, &share, 1, &wait));
    return wait.verdict == WIRE_VERDICT_WAIT ? saved(stage, &wait) : wait.verdict;
}

/* A rejoining member's old metadata does not count against the limit. */
TEST(coordinator, has_room_for_who_is_in)
{
    static struct stage stage;
    static const uint8_t text[GROUP_BYTES_MAX];
    stage_begin(&stage);

    for (uint32_t round = 0; round < 3; round++) {
        CHECK_INT(go_alone(&stage, GROUP, (struct bytes){text, GROUP_BYTES_MAX * 3 / 4},
                           (struct bytes){text, GROUP_BYTES_MAX / 8}),
                  WIRE_VERDICT_DONE);
    }
    stage_end(&stage);
}

/* The total limit applies even when each group is within its own limit. */
TEST(coordinator, has_an_end_for_what_all_are_given)
{
    static struct stage stage;
    static const uint8_t text[GROUP_BYTES_MAX];

    enum { FIT = OFFSETS_BYTES_MAX / (GROUP_BYTES_MAX / 2) };

    stage_begin(&stage);

    for (uint32_t number = 1; number <= FIT; number++) {
        const uint8_t name = (uint8_t)number;
        enum wire_verdict verdict = go_alone(&stage, (struct bytes){&name, 1}, (struct bytes){0},
                                             (struct bytes){text, GROUP_BYTES_MAX / 2});
        CHECK_INT(verdict, number < FIT ? WIRE_VERDICT_DONE : WIRE_VERDICT_FULL);
    }
    stage_end(&stage);
}

/* The member and group structs count against the limit too. */
TEST(coordinator, has_an_end_for_members_without_a_word)
{
    enum { LEAST_BYTES = 256 };
    static struct stage stage;
    static struct group_wait waits[OFFSETS_BYTES_MAX / LEAST_BYTES];
    const struct wire_group_protocol protocol = {bytes_of_text("r"), {0}};
    uint32_t count = 0;
    enum wire_verdict verdict = WIRE_VERDICT_WAIT;
    stage_begin(&stage);

    while (verdict == WIRE_VERDICT_WAIT && count < sizeof waits / sizeof *waits) {
        const struct bytes name = {(const uint8_t *)&count, sizeof count};
        const struct group_joining joining = {
            .who = {.group = name, .member = bytes_of_text("m"), .now_ns = stage.now_ns},
            .is_new = true,
            .session_ms = SESSION_MS,
            .type = bytes_of_text("t"),
            .protocols = &protocol,
            .protocol_count = 1};
        CHECK(coordinator_join(stage.coordinator, &joining, &waits[count]));
        verdict = waits[count++].verdict;
    }

    CHECK_INT(verdict, WIRE_VERDICT_FULL);
    stage_end(&stage);
}

/* -- Records -- */

/* Set up @stage with a saved group of three members. */
static void stage_record(struct stage *stage)
{
    static const char *const words[] = {"+A", "+b", "+C", "250", "=A", "=b", "=C"};
    stage_begin(stage);
    for (size_t index = 0; index < sizeof words / sizeof *words; index++) {
        act(stage, words[index]);
    }
    CHECK(stage->record_bytes > GROUP_RECORD_HEAD_BYTES);
}

/* A corrupt record either loads or fails cleanly, and whatever loads is encoded back
 * identically. */
TEST(group_record, may_hold_anything)
{
    static struct stage stage;
    static uint8_t again[RECORD_BYTES];
    uint32_t taken = 0;
    stage_record(&stage);
    for (size_t bit = 0; bit < stage.record_bytes * 8; bit++) {
        struct bytes record = {stage.record, stage.record_bytes};
        coordinator_clear(stage.coordinator);
        stage.record[bit / 8] ^= (uint8_t)(1U << bit % 8);
        if (coordinator_load(stage.coordinator, GROUP, record, stage.now_ns, NULL) == PYR_OK) {
            const struct group *group = coordinator_find(stage.coordinator, GROUP);
            CHECK_INT(group_record_bytes(group), record.count);
            group_record_put(group, again);
            CHECK_BYTES(again, record.data, record.count);
            taken++;
        }
        stage.record[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    CHECK(taken > 0);
    coordinator_clear(stage.coordinator);
    for (size_t count = 0; count < stage.record_bytes; count++) {
        struct bytes record = {stage.record, count};
        CHECK_INT(coordinator_load(stage.coordinator, GROUP, record, stage.now_ns, NULL),
                  PYR_ERR_CORRUPT);
    }
    CHECK_INT(coordinator_groups(stage.coordinator), 0);
    stage_end(&stage);
}

/* A failed allocation must not leave a partially loaded group. */
TEST(group_record, is_loaded_whole_or_not_at_all)
{
    static struct stage stage;
    enum pyr_err err = PYR_ERR_NO_MEMORY;
    stage_record(&stage);
    struct bytes record = {stage.record, stage.record_bytes};
    for (uint64_t nth = 1; err != PYR_OK; nth++) {
        coordinator_clear(stage.coordinator);
        io_testing_fail_allocation(stage.io, nth);
        err = coordinator_load(stage.coordinator, GROUP, record, stage.now_ns, NULL);
        io_testing_fail_allocation(stage.io, 0);
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
        CHECK_INT(coordinator_groups(stage.coordinator), err == PYR_OK);
        CHECK(nth < 100);
    }
    stage_end(&stage);
}
