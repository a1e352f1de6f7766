/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the group coordinator: scripted scenarios, and a random walk that must never assign a
 * partition to two members.
 *
 * Covers group/classic.c, group/members.c, group/rebalance.c and group/group_record.c.
 *
 * A scenario is a list of steps. Each label is a member; lowercase labels are static members.
 *
 *     +A   join or rejoin           =A  sync; the leader assigns the only partition
 *     .A   heartbeat                !A  commit offsets
 *     -A   leave                    ~A  commit with the previous generation
 *     *a   restart and join         ^a  heartbeat from the process before the restart
 *     @A   ask for a member id      #a  restart with a different subscription
 *     250  let 250 ms pass          >   coordinator failover
 *
 * In the expected trace, A:1 means that A joined generation 1, A:1* that it is the leader, and A=x
 * that it was assigned the partition. A!, A. and A- are successes, and A? with a reason is a
 * rejection.
 */
#include <ctype.h>
#include <stdio.h>

#include "assign/consumer_protocol.h"
#include "base/prng.h"
#include "group/classic.h"
#include "group/group_limits.h"
#include "group/group_record.h"
#include "io/budget.h"
#include "io/testing.h"
#include "lib/io_case.h"

/* -- Fixture -- */

enum {
    LABELS = 128,
    MEMBERS = 16,
    RECORD_BYTES = 64 * 1024,
    TRACE_BYTES = 4096,
    SESSION_MS = 10000
};

#define MS UINT64_C(1000000)
#define DEFAULT_SETTINGS                                                                      \
    .bounds = {GROUP_SESSION_MS_MIN, GROUP_SESSION_MS_MAX, .members_max = GROUP_MEMBERS_MAX}, \
    .delay_ms = GROUP_DELAY_MS_DEFAULT

#define GROUP bytes_of_text("orders-app")

enum pending { PENDING_NONE, PENDING_JOIN, PENDING_SYNC };

struct consumer {
    char label;
    char id[8];
    uint32_t ids; /* Number of member ids generated so far. */
    char id_old[8];
    bool has_id;
    bool is_new; /* No response has been received for this id yet. */
    int32_t generation;
    int32_t generation_old;
    bool is_leader;
    bool reads_more; /* The member subscribes to a second topic. */
    enum pending pending;
    struct group_wait wait;
};

struct fixture {
    struct io *io;
    struct coordinator *coordinator;
    uint64_t now_ns;
    struct consumer consumers[LABELS];
    bool keeps_offsets;           /* Members ask for that when they join. */
    uint8_t record[RECORD_BYTES]; /* The latest committed group record. */
    size_t record_bytes;
    char trace[TRACE_BYTES];
    size_t trace_bytes;

    /* State for checking every response. */
    int32_t generation_max;
    char owner[1 << 12]; /* The owner of the only partition, by generation. */
};

static void fixture_init(struct fixture *fixture)
{
    *fixture = (struct fixture){.now_ns = 1000 * MS};
    fixture->io = case_io();
    CHECK_INT(coordinator_create(fixture->io, 1, &fixture->coordinator, nullptr), PYR_OK);
}

static void fixture_destroy(struct fixture *fixture)
{
    coordinator_destroy(fixture->coordinator);
    io_destroy(fixture->io);
}

__attribute__((format(printf, 2, 3))) static void trace_printf(struct fixture *fixture,
                                                               const char *format,
                                                               ...)
{
    va_list arguments;
    char *place = fixture->trace + fixture->trace_bytes;
    size_t space = sizeof fixture->trace - fixture->trace_bytes;
    va_start(arguments, format);
    int count = vsnprintf(place, space, format, arguments);
    va_end(arguments);
    CHECK(count > 0 && (size_t)count < space);
    fixture->trace_bytes += (size_t)count;
}

/* -- Responses -- */

static const char *reason_of(enum group_result result)
{
    static const char *const reasons[] = {"done", "wait",    "rejoin",   "unknown",
                                          "old",  "fenced",  "protocol", "session",
                                          "full", "members", "group",    "id"};
    CHECK(result < sizeof reasons / sizeof *reasons);
    return reasons[result];
}

/* Record the generation in a join response. */
static void on_joined(struct fixture *fixture, struct consumer *consumer)
{
    const struct group *group = coordinator_find(fixture->coordinator, GROUP);
    CHECK(group);
    const struct group_view view = group_get_description(group);
    consumer->generation_old =
        view.generation != consumer->generation ? consumer->generation : consumer->generation_old;
    consumer->generation = view.generation;
    consumer->is_leader = bytes_equal(view.leader, bytes_of_text(consumer->id));
    CHECK(view.generation >= fixture->generation_max); /* GRP-3 */
    fixture->generation_max = view.generation;
    trace_printf(fixture, " %c:%d%s", consumer->label, (int)view.generation,
                 consumer->is_leader ? "*" : "");
}

/* Record the assignment in a sync response, and check that the partition has one owner per
 * generation. */
static void assigned(struct fixture *fixture, struct consumer *consumer)
{
    const struct group *group = coordinator_find(fixture->coordinator, GROUP);
    struct group_member_view member;
    CHECK(group && group_member_find(group, bytes_of_text(consumer->id), &member));
    bool is_owner = member.assignment.count > 0;
    char *owner = &fixture->owner[(size_t)consumer->generation % sizeof fixture->owner];
    if (is_owner) {
        CHECK(*owner == 0 || *owner == consumer->label);
        *owner = consumer->label;
    }
    trace_printf(fixture, " %c=%s", consumer->label, is_owner ? "x" : "");
}

/* Deliver the response to the pending request of @consumer, if it has completed. */
static void deliver_response(struct fixture *fixture, struct consumer *consumer)
{
    enum pending pending = consumer->pending;
    enum group_result result = consumer->wait.result;
    if (pending == PENDING_NONE || result == GROUP_PENDING) {
        return;
    }
    consumer->pending = PENDING_NONE;
    consumer->is_new = false;
    if (result != GROUP_OK) {
        trace_printf(fixture, " %c?%s", consumer->label, reason_of(result));
        consumer->has_id = consumer->has_id && result != GROUP_UNKNOWN_MEMBER;
    } else if (pending == PENDING_JOIN) {
        on_joined(fixture, consumer);
    } else {
        assigned(fixture, consumer);
    }
}

/* Simulate committing the record of @group. */
static void save(struct fixture *fixture, struct group *group)
{
    size_t bytes = group_record_bytes(group);
    CHECK(bytes <= sizeof fixture->record);
    CHECK(bytes_equal(group_name(group), GROUP));
    group_record_put(group, fixture->record);
    fixture->record_bytes = bytes;
    coordinator_saved(fixture->coordinator, group, fixture->now_ns);
}

/* Run the coordinator until it is idle. */
static void settle(struct fixture *fixture)
{
    bool is_moving = true;
    while (is_moving) {
        (void)coordinator_step(fixture->coordinator, fixture->now_ns);
        struct group *group = coordinator_next_unsaved(fixture->coordinator);
        is_moving = group != nullptr;
        if (group) {
            save(fixture, group);
        }
        for (uint32_t index = 0; index < LABELS; index++) {
            deliver_response(fixture, &fixture->consumers[index]);
        }
    }
}

/* -- Steps -- */

static struct group_caller caller_of(const struct fixture *fixture, const struct consumer *consumer)
{
    struct group_caller caller = {.group = GROUP,
                                  .member = bytes_of_text(consumer->id),
                                  .generation = consumer->generation,
                                  .now_ns = fixture->now_ns};
    if (islower((unsigned char)consumer->label)) {
        caller.instance = (struct bytes){(const uint8_t *)&consumer->label, 1};
    }
    return caller;
}

/* Reload the group from its record if the coordinator has dropped it, as a node does. */
static void reload_group(struct fixture *fixture)
{
    if (fixture->record_bytes > 0) {
        struct bytes record = {fixture->record, fixture->record_bytes};
        CHECK_INT(
            coordinator_load(fixture->coordinator, GROUP, record, 0, fixture->now_ns, nullptr),
            PYR_OK);
    }
}

/* Cancel the pending request of @consumer, as a retrying client does. */
static void cancel_pending(struct fixture *fixture, struct consumer *consumer)
{
    if (consumer->pending != PENDING_NONE) {
        coordinator_cancel_wait(fixture->coordinator, &consumer->wait, fixture->now_ns);
        consumer->pending = PENDING_NONE;
    }
}

static void join(struct fixture *fixture, struct consumer *consumer, bool only_reserves_id)
{
    if (!consumer->has_id) {
        memcpy(consumer->id_old, consumer->id, sizeof consumer->id);
        (void)snprintf(consumer->id, sizeof consumer->id, "%c%u", consumer->label,
                       consumer->ids++ % 100);
        consumer->has_id = true;
        consumer->is_new = true;
    }
    /* As with real clients, the subscription of a restarted process has different bytes. */
    const struct bytes topics[] = {bytes_of_text("orders"), bytes_of_text("bills")};
    const struct subscription subscription = {.topics = topics,
                                              .topic_count = 1 + consumer->reads_more,
                                              .generation = (int32_t)consumer->ids};
    uint8_t data[64];
    const struct bytes metadata = {data, subscription_put(&subscription, data)};
    const struct wire_group_protocol protocols[] = {{bytes_of_text("sticky"), metadata},
                                                    {bytes_of_text("range"), metadata}};
    const struct group_join_request joining = {
        DEFAULT_SETTINGS,
        .caller = caller_of(fixture, consumer),
        .is_new = consumer->is_new,
        .only_reserves_id = only_reserves_id,
        .host = bytes_of_text("10.0.0.7"),
        .client = bytes_of_text("teller"),
        .session_ms = SESSION_MS,
        .rebalance_ms = SESSION_MS / 2,
        .type = bytes_of_text("consumer"),
        .keeps_offsets = fixture->keeps_offsets,
        .protocols = islower((unsigned char)consumer->label) ? &protocols[1] : protocols,
        .protocol_count = islower((unsigned char)consumer->label) ? 1 : 2};
    cancel_pending(fixture, consumer);
    reload_group(fixture);
    CHECK(coordinator_join(fixture->coordinator, &joining, &consumer->wait));
    consumer->pending = PENDING_JOIN;
}

/* Send a sync request. The leader assigns the partition to the last member. */
static void sync(struct fixture *fixture, struct consumer *consumer)
{
    struct group_member_view members[MEMBERS];
    const struct group *group = coordinator_find(fixture->coordinator, GROUP);
    const struct group_caller caller = caller_of(fixture, consumer);
    struct wire_group_assignment share = {.member = caller.member,
                                          .assignment = bytes_of_text("x")};
    uint32_t count = group && consumer->is_leader ? group_get_description(group).member_count : 0;
    CHECK(count <= MEMBERS);
    if (count > 0) {
        group_members(group, members);
        share.member = members[count - 1].member;
    }
    cancel_pending(fixture, consumer);
    CHECK(coordinator_sync(fixture->coordinator, &caller, &share, count > 0, &consumer->wait));
    consumer->pending = PENDING_SYNC;
}

/* Send a request that completes immediately. */
static void call(struct fixture *fixture, struct consumer *consumer, char word)
{
    struct group_caller caller = caller_of(fixture, consumer);
    struct group_wait wait;
    bool is_taken = false;
    if (caller.member.count == 0) {
        return; /* The member has never joined. */
    }
    switch (word) {
    case '^':
        caller.member = bytes_of_text(consumer->id_old);
        is_taken = coordinator_heartbeat(fixture->coordinator, &caller, &wait);
        break;
    case '.':
        is_taken = coordinator_heartbeat(fixture->coordinator, &caller, &wait);
        break;
    case '-':
        is_taken = coordinator_leave(fixture->coordinator, &caller, &wait);
        consumer->has_id = false;
        break;
    default:
        caller.generation = word == '~' ? consumer->generation_old : caller.generation;
        is_taken = coordinator_validate_commit(fixture->coordinator, &caller, &wait);
        CHECK(word != '~' || wait.result != GROUP_OK); /* GRP-4 */
        break;
    }
    CHECK(is_taken);
    if (wait.result == GROUP_OK) {
        trace_printf(fixture, " %c%c", consumer->label, word);
    } else {
        trace_printf(fixture, " %c?%s", consumer->label, reason_of(wait.result));
        consumer->has_id = consumer->has_id && wait.result != GROUP_UNKNOWN_MEMBER;
    }
}

/* Fail over to a new coordinator. Pending requests get no response. */
static void fail_over(struct fixture *fixture)
{
    coordinator_clear(fixture->coordinator);
    for (uint32_t index = 0; index < LABELS; index++) {
        fixture->consumers[index].pending = PENDING_NONE;
    }
    reload_group(fixture);
}

static void run_step(struct fixture *fixture, const char *word)
{
    struct consumer *consumer = &fixture->consumers[(unsigned char)word[1] % LABELS];
    consumer->label = word[1];
    switch (word[0]) {
    case '+':
        join(fixture, consumer, false);
        break;
    case '*':
    case '#':
    case '@':
        consumer->has_id = false;
        consumer->reads_more = consumer->reads_more != (word[0] == '#');
        join(fixture, consumer, word[0] == '@');
        break;
    case '=':
        sync(fixture, consumer);
        break;
    case '>':
        fail_over(fixture);
        break;
    case '.':
    case '^':
    case '-':
    case '!':
    case '~':
        call(fixture, consumer, word[0]);
        break;
    default:
        CHECK(isdigit((unsigned char)word[0]));
        fixture->now_ns += strtoul(word, nullptr, 10) * MS;
        break;
    }
    settle(fixture);
}

/* -- Scenarios -- */

static const struct {
    const char *title;
    const char *words;
    const char *expected; /* The expected trace. */
} scenarios[] = {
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
    {"A rejected sync does not save a leader that sends no assignments.",
     "+A +B 250 +C =A +A +B =B =C 6000", " A:1* B:1 A?rejoin A:2* B:2 C:2 B?rejoin C?rejoin"},
    {"A commit from an earlier generation is rejected.", "+A 250 =A +B +A =B =A ~A !A",
     " A:1* A=x A:2* B:2 A= B=x A?old A!"},
    {"Commits are rejected until the assignments are known.", "+A +B 250 !A =A !A",
     " A:1* B:1 A?rejoin A= A!"},
    {"A restarted static member keeps its assignment without a rebalance.",
     "+a +B 250 =B =a *a =a .B", " B:1 a:1* B=x a= a:1* a= B."},
    {"A static member that restarts with other topics causes a rebalance.",
     "+a +B 250 =B =a #a .B +B", " B:1 a:1* B=x a= B?rejoin B:2 a:2*"},
    {"A static member that restarts before the assignment causes a rebalance.",
     "+a +B 250 =B *a +B", " B:1 a:1* B?rejoin B:2 a:2*"},
    {"A reserved id is not a member, and starts no rebalance.", "+A 250 =A @B .A .B",
     " A:1* A=x B?id A. B?unknown"},
    {"A rebalance waits for a client that has reserved an id.", "@A @B +A 1000 +B",
     " A?id B?id A:1* B:1"},
    {"A client that never uses its id delays a rebalance only briefly.", "@A @B +A 3100",
     " A?id B?id A:1*"},
    {"A client that leaves releases its id.", "@A @B +A 250 -B", " A?id B?id B- A:1*"},
    {"A reserved id expires with the session.", "@A 9000 @B 2000 +A +B 250",
     " A?id B?id A?unknown B:1*"},
    {"A reserved id survives the last member, but not a failover.",
     "+A 250 =A @B @C -A +B 3100 > +C", " A:1* A=x B?id C?id A- B:3* C?unknown"},
    {"The previous process of a static member is fenced.", "+a 250 =a *a ^a .a",
     " a:1* a=x a:1* a?fenced a."},
    {"A coordinator failover causes no rebalance.", "+A +B 250 =B =A > .A .B !A =B 20000",
     " A:1* B:1 A= B=x A. B. A! B=x"},
    {"The coordinator fails before the leader has sent assignments.", "+A +B 250 > =B =A",
     " A:1* B:1 A= B=x"},
    {"The coordinator fails during a rebalance, and the members rejoin.",
     "+A +B 250 =B =A +C > +C +A +B =A =B =C", " A:1* B:1 A= B=x A:2* B:2 C:2 A= B= C=x"},
};

TEST(coordinator, scenarios_produce_expected_traces)
{
    static struct fixture fixture;
    int wrong = 0;
    for (size_t index = 0; index < sizeof scenarios / sizeof *scenarios; index++) {
        char words[256];
        char *rest = words;
        fixture_init(&fixture);
        (void)snprintf(words, sizeof words, "%s", scenarios[index].words);
        for (char *word = strtok_r(rest, " ", &rest); word; word = strtok_r(rest, " ", &rest)) {
            run_step(&fixture, word);
        }
        if (strcmp(fixture.trace, scenarios[index].expected) != 0) {
            print_message("# %s\n# actual   %s\n# expected %s\n", scenarios[index].title,
                          fixture.trace, scenarios[index].expected);
        }
        wrong += strcmp(fixture.trace, scenarios[index].expected) != 0;
        fixture_destroy(&fixture);
    }
    CHECK_INT(wrong, 0);
}

/* -- Validation -- */

static void run_steps(struct fixture *fixture, const char *const *words)
{
    for (; *words; words++) {
        run_step(fixture, *words);
    }
}

static enum group_result commit_as(struct fixture *fixture,
                                   const char *member,
                                   const char *instance,
                                   int32_t generation)
{
    const struct group_caller caller = {.group = GROUP,
                                        .member = bytes_of_text(member),
                                        .instance = bytes_of_text(instance),
                                        .generation = generation,
                                        .now_ns = fixture->now_ns};
    struct group_wait wait;
    CHECK(coordinator_validate_commit(fixture->coordinator, &caller, &wait));
    return wait.result;
}

TEST(coordinator, accepts_commits_of_outsiders_only_without_members)
{
    static struct fixture fixture;
    fixture_init(&fixture);
    run_step(&fixture, "@B");

    CHECK_INT(commit_as(&fixture, "", "", -1), GROUP_OK);
    CHECK_INT(commit_as(&fixture, "", "", 0), GROUP_OK);
    CHECK_INT(commit_as(&fixture, "former", "", -1), GROUP_OK);
    CHECK_INT(commit_as(&fixture, "former", "", 1), GROUP_UNKNOWN_MEMBER);
    CHECK_INT(commit_as(&fixture, "", "", 1), GROUP_UNKNOWN_MEMBER);
    run_steps(&fixture, (const char *[]){"+a", "3100", "=a", nullptr});
    CHECK_INT(commit_as(&fixture, "", "", -1), GROUP_NOT_EMPTY);
    CHECK_INT(commit_as(&fixture, "a0", "a", -1), GROUP_STALE_GENERATION);
    CHECK_INT(commit_as(&fixture, "a0", "a", 1), GROUP_OK);
    CHECK_INT(commit_as(&fixture, "a0", "", 1), GROUP_OK);
    CHECK_INT(commit_as(&fixture, "a0", "b", 1), GROUP_UNKNOWN_MEMBER);
    fixture_destroy(&fixture);
}

TEST(coordinator, rejects_a_sync_for_another_protocol)
{
    static struct fixture fixture;
    struct group_wait wait;
    fixture_init(&fixture);
    run_steps(&fixture, (const char *[]){"+A", "250", "=A", nullptr});
    struct group_caller caller = caller_of(&fixture, &fixture.consumers['A']);
    static const char *const cases[][2] = {{"consumer", "sticky"},
                                           {"connect", "sticky"},
                                           {"consumer", "range"}};

    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        caller.type = bytes_of_text(cases[index][0]);
        caller.protocol = bytes_of_text(cases[index][1]);
        CHECK(coordinator_sync(fixture.coordinator, &caller, nullptr, 0, &wait));
        CHECK_INT(wait.result, index == 0 ? GROUP_OK : GROUP_NO_COMMON_PROTOCOL);
    }
    fixture_destroy(&fixture);
}

/* Kafka's strings can be much longer than the coordinator's buffers. */
TEST(coordinator, rejects_oversized_names)
{
    static struct fixture fixture;
    static const uint8_t text[GROUP_ID_BYTES_MAX + 1];
    fixture_init(&fixture);

    for (size_t index = 0; index < 4; index++) {
        struct bytes names[] = {{text, 1}, {text, 1}, {text, 1}, {text, 1}};
        names[index].count = sizeof text;
        const struct wire_group_protocol protocol = {.name = names[0]};
        const struct group_join_request joining = {
            DEFAULT_SETTINGS,
            .caller = {.group = GROUP, .member = names[2], .instance = names[3]},
            .is_new = true,
            .session_ms = SESSION_MS,
            .type = names[1],
            .protocols = &protocol,
            .protocol_count = 1};
        struct group_wait wait;
        CHECK(coordinator_join(fixture.coordinator, &joining, &wait));
        CHECK_INT(wait.result, index < 2 ? GROUP_NO_COMMON_PROTOCOL : GROUP_UNKNOWN_MEMBER);
    }
    fixture_destroy(&fixture);
}

TEST(coordinator, knows_hosts_and_topics_after_a_failover)
{
    static struct fixture fixture;
    struct group_member_view member;
    fixture_init(&fixture);
    run_steps(&fixture, (const char *[]){"+A", "#B", "250", "=A", ">", nullptr});
    const struct group *group = coordinator_find(fixture.coordinator, GROUP);

    CHECK(group && group_member_find(group, bytes_of_text("A0"), &member));
    CHECK(bytes_equal(member.host, bytes_of_text("10.0.0.7")));
    bool is_subscribed[4] = {0};
    struct group_topic topics[] = {{bytes_of_text("bills"), &is_subscribed[0]},
                                   {bytes_of_text("bill"), &is_subscribed[1]},
                                   {bytes_of_text("bills"), &is_subscribed[2]},
                                   {bytes_of_text("bilks"), &is_subscribed[3]}};
    group_find_subscribed(group, topics, 4);
    CHECK(is_subscribed[0] && !is_subscribed[1] && is_subscribed[2] && !is_subscribed[3]);
    fixture_destroy(&fixture);
}

/* The record of the empty group decides whether it expires (GRP-2). */
TEST(coordinator, remembers_across_a_failover_that_a_group_keeps_its_offsets)
{
    static struct fixture fixture;
    struct group_record_head head;
    fixture_init(&fixture);
    fixture.keeps_offsets = true;
    run_steps(&fixture, (const char *[]){"+A", "250", "=A", ">", "-A", nullptr});

    CHECK_INT(
        group_record_head((struct bytes){fixture.record, fixture.record_bytes}, &head, nullptr),
        PYR_OK);
    CHECK(head.members == 0 && head.keeps_offsets);
    fixture_destroy(&fixture);
}

/* A client that keeps asking for ids neither fills memory nor locks others out. */
TEST(coordinator, drops_the_oldest_reserved_id)
{
    static struct fixture fixture;
    fixture_init(&fixture);
    run_steps(&fixture, (const char *[]){"@A", "@B", nullptr});
    const struct wire_group_protocol protocol = {.name = bytes_of_text("range")};
    for (uint32_t count = 2; count <= GROUP_MEMBERS_MAX; count++) {
        const struct group_join_request joining = {
            DEFAULT_SETTINGS,
            .caller = {.group = GROUP,
                       .member = {(const uint8_t *)&count, sizeof count},
                       .now_ns = fixture.now_ns},
            .is_new = true,
            .only_reserves_id = true,
            .session_ms = SESSION_MS,
            .type = bytes_of_text("consumer"),
            .protocols = &protocol,
            .protocol_count = 1};
        struct group_wait wait;
        CHECK(coordinator_join(fixture.coordinator, &joining, &wait));
        CHECK_INT(wait.result, GROUP_ID_RESERVED);
    }

    run_steps(&fixture, (const char *[]){"+A", "+B", "3100", nullptr});
    CHECK_TEXT(fixture.trace, " A?id B?id A?unknown B:1*");
    fixture_destroy(&fixture);
}

/* -- Random walks -- */

static void random_step(struct fixture *fixture, struct prng *prng)
{
    static const char labels[] = "ABCde";
    static const char words[] = "+++===..!!~~^*-@#";
    char word[8] = {words[prng_below(prng, sizeof words - 1)],
                    labels[prng_below(prng, sizeof labels - 1)]};
    uint64_t chance = prng_below(prng, 20);
    if (chance < 5) {
        (void)snprintf(word, sizeof word, "%u", (unsigned)prng_below(prng, SESSION_MS / 2));
    } else if (chance == 5) {
        (void)snprintf(word, sizeof word, ">");
    }
    run_step(fixture, word);
    fixture->trace_bytes = 0;
}

/* After every response of a random walk, check that generations increase, that the partition has
 * one owner per generation, and that stale requests are rejected. At the end, check that the group
 * still becomes stable. */
TEST(coordinator, never_assigns_a_partition_twice)
{
    static struct fixture fixture;
    static const char *const end[] = {"20000", "20000", "+A",  "+B", "+C", "+A",
                                      "+B",    "+C",    "250", "=A", "=B", "=C"};
    for (uint64_t seed = 1; seed <= case_scale(300); seed++) {
        struct prng prng = prng_of(case_seed(seed), 0);
        fixture_init(&fixture);
        for (int step = 0; step < 300; step++) {
            random_step(&fixture, &prng);
        }
        for (uint32_t index = 0; index < LABELS; index++) {
            cancel_pending(&fixture, &fixture.consumers[index]);
        }
        for (size_t index = 0; index < sizeof end / sizeof *end; index++) {
            run_step(&fixture, end[index]);
        }
        const struct group *group = coordinator_find(fixture.coordinator, GROUP);
        if (!group || group_get_description(group).state != GROUP_STATE_STABLE) {
            print_message("# seed %llu ends: %s\n", (unsigned long long)seed, fixture.trace);
        }
        CHECK(group);
        CHECK_INT(group_get_description(group).state, GROUP_STATE_STABLE);
        fixture_destroy(&fixture);
    }
}

/* -- Memory limits -- */

/* Save all pending group records and return the result of @wait. */
static enum group_result save_all(struct fixture *fixture, const struct group_wait *wait)
{
    struct group *group = nullptr;
    fixture->now_ns += 250 * MS;
    (void)coordinator_step(fixture->coordinator, fixture->now_ns);
    while ((group = coordinator_next_unsaved(fixture->coordinator)) != nullptr) {
        coordinator_saved(fixture->coordinator, group, fixture->now_ns);
    }
    return wait->result;
}

/* Join and sync as the only member of group @name, with the metadata @metadata and the assignment
 * @assigned. Returns the last result. */
static enum group_result join_and_sync_alone(struct fixture *fixture,
                                             struct bytes name,
                                             struct bytes metadata,
                                             struct bytes assigned)
{
    const struct wire_group_protocol protocol = {bytes_of_text("range"), metadata};
    const struct wire_group_assignment share = {bytes_of_text("m"), assigned};
    struct group_wait wait;
    struct group_join_request joining = {
        DEFAULT_SETTINGS,
        .caller = {.group = name, .member = bytes_of_text("m"), .now_ns = fixture->now_ns},
        .is_new = true,
        .session_ms = GROUP_SESSION_MS_MAX,
        .rebalance_ms = SESSION_MS,
        .type = bytes_of_text("consumer"),
        .protocols = &protocol,
        .protocol_count = 1};
    CHECK(coordinator_join(fixture->coordinator, &joining, &wait));
    if (wait.result != GROUP_PENDING) {
        return wait.result;
    }
    CHECK_INT(save_all(fixture, &wait), GROUP_OK);
    joining.caller.now_ns = fixture->now_ns;
    joining.caller.generation =
        group_get_description(coordinator_find(fixture->coordinator, name)).generation;
    CHECK(coordinator_sync(fixture->coordinator, &joining.caller, &share, 1, &wait));
    return wait.result == GROUP_PENDING ? save_all(fixture, &wait) : wait.result;
}

/* A rejoining member's old metadata does not count against the limit. */
TEST(coordinator, lets_a_member_rejoin_near_the_limit)
{
    static struct fixture fixture;
    static const uint8_t text[GROUP_BYTES_MAX];
    fixture_init(&fixture);

    for (uint32_t round = 0; round < 3; round++) {
        CHECK_INT(join_and_sync_alone(&fixture, GROUP,
                                      (struct bytes){text, GROUP_BYTES_MAX * 3 / 4},
                                      (struct bytes){text, GROUP_BYTES_MAX / 8}),
                  GROUP_OK);
    }
    fixture_destroy(&fixture);
}

/* The budget applies even when a group is within its own limit. */
TEST(coordinator, limits_total_assignment_bytes)
{
    static struct fixture fixture;
    static const uint8_t text[GROUP_BYTES_MAX];

    const struct bytes none = {0};

    fixture_init(&fixture);
    budget_configure(fixture.io, (struct budget_options){BUDGET_BYTES_MIN, .is_exact = true});

    CHECK_INT(
        join_and_sync_alone(&fixture, bytes_of_text("a"), none, (struct bytes){text, 3 * MIB}),
        GROUP_NO_SPACE);
    CHECK_INT(join_and_sync_alone(&fixture, bytes_of_text("b"), none, (struct bytes){text, MIB}),
              GROUP_OK);
    fixture_destroy(&fixture);
}

/* The member and group structs count against the limit too. */
TEST(coordinator, limits_members_without_metadata)
{
    enum { LEAST_BYTES = 256 };
    static struct fixture fixture;
    static struct group_wait waits[8 * MIB / LEAST_BYTES];
    const struct wire_group_protocol protocol = {bytes_of_text("r"), {0}};
    uint32_t count = 0;
    enum group_result result = GROUP_PENDING;
    fixture_init(&fixture);
    budget_configure(fixture.io, (struct budget_options){BUDGET_BYTES_MIN, .is_exact = true});

    while (result == GROUP_PENDING && count < sizeof waits / sizeof *waits) {
        const struct bytes name = {(const uint8_t *)&count, sizeof count};
        const struct group_join_request joining = {DEFAULT_SETTINGS,
                                                   .caller = {.group = name,
                                                              .member = bytes_of_text("m"),
                                                              .now_ns = fixture.now_ns,
                                                              .account = 2},
                                                   .is_new = true,
                                                   .session_ms = SESSION_MS,
                                                   .type = bytes_of_text("t"),
                                                   .protocols = &protocol,
                                                   .protocol_count = 1};
        CHECK(coordinator_join(fixture.coordinator, &joining, &waits[count]));
        result = waits[count++].result;
    }

    CHECK_INT(result, GROUP_NO_SPACE);

    const struct group_join_request other = {DEFAULT_SETTINGS,
                                             .caller = {.group = GROUP,
                                                        .member = bytes_of_text("m"),
                                                        .now_ns = fixture.now_ns,
                                                        .account = 1},
                                             .is_new = true,
                                             .session_ms = SESSION_MS,
                                             .type = bytes_of_text("t"),
                                             .protocols = &protocol,
                                             .protocol_count = 1};
    CHECK(coordinator_join(fixture.coordinator, &other, &waits[count]));
    CHECK_INT(waits[count].result, GROUP_PENDING);
    fixture_destroy(&fixture);
}

/* -- Records -- */

/* Set up @fixture with a saved group of three members. */
static void fixture_init_with_record(struct fixture *fixture)
{
    static const char *const words[] = {"+A", "+b", "+C", "250", "=A", "=b", "=C"};
    fixture_init(fixture);
    for (size_t index = 0; index < sizeof words / sizeof *words; index++) {
        run_step(fixture, words[index]);
    }
    CHECK(fixture->record_bytes > GROUP_RECORD_HEAD_BYTES);
}

/* A corrupt record either loads or fails cleanly, and whatever loads is encoded back
 * identically. */
TEST(group_record, survives_bit_flips_and_truncation)
{
    static struct fixture fixture;
    static uint8_t again[RECORD_BYTES];
    uint32_t taken = 0;
    fixture_init_with_record(&fixture);
    for (size_t bit = 0; bit < fixture.record_bytes * 8; bit++) {
        struct bytes record = {fixture.record, fixture.record_bytes};
        coordinator_clear(fixture.coordinator);
        fixture.record[bit / 8] ^= (uint8_t)(1U << bit % 8);
        if (coordinator_load(fixture.coordinator, GROUP, record, 0, fixture.now_ns, nullptr) ==
            PYR_OK) {
            const struct group *group = coordinator_find(fixture.coordinator, GROUP);
            CHECK_INT(group_record_bytes(group), record.count);
            group_record_put(group, again);
            CHECK_BYTES(again, record.data, record.count);
            taken++;
        }
        fixture.record[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    CHECK(taken > 0);
    coordinator_clear(fixture.coordinator);
    for (size_t count = 0; count < fixture.record_bytes; count++) {
        struct bytes record = {fixture.record, count};
        CHECK_INT(coordinator_load(fixture.coordinator, GROUP, record, 0, fixture.now_ns, nullptr),
                  PYR_ERR_CORRUPT);
    }
    CHECK_INT(coordinator_group_count(fixture.coordinator), 0);
    fixture_destroy(&fixture);
}

/* A failed allocation must not leave a partially loaded group. */
TEST(group_record, is_loaded_whole_or_not_at_all)
{
    static struct fixture fixture;
    enum pyr_err err = PYR_ERR_NO_MEMORY;
    fixture_init_with_record(&fixture);
    struct bytes record = {fixture.record, fixture.record_bytes};
    for (uint64_t nth = 1; err != PYR_OK; nth++) {
        coordinator_clear(fixture.coordinator);
        io_testing_fail_allocation(fixture.io, nth);
        err = coordinator_load(fixture.coordinator, GROUP, record, 0, fixture.now_ns, nullptr);
        io_testing_fail_allocation(fixture.io, 0);
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
        CHECK_INT(coordinator_group_count(fixture.coordinator), err == PYR_OK);
        CHECK(nth < 100);
    }
    fixture_destroy(&fixture);
}
