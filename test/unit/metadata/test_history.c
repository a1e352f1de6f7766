/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs random histories of topic requests, retries and lost batches, and compares the result with a
 * simple list of topics. Covers metadata/topics.c and metadata/periodic.c.
 */
#include <stdio.h>

#include "lib/case.h"
#include "metadata_case.h"

/* -- The model -- */

enum { NAMES = 5, TOPICS_MAX = 2000, ASKED_MAX = 8, GRACE_MS = 50000 };

enum model_state { MODEL_ALIVE, MODEL_DELETED, MODEL_GONE };

struct model_topic {
    int32_t name;
    enum model_state state;
    int64_t since_ms;
    struct topic_id id;
};

/* A request that a client has sent and may retry. */
struct asked {
    enum cluster_action action;
    int32_t name;
    uint32_t id; /* The request id; 0 if the slot is unused. */
    bool is_done;
    int32_t topic; /* Index of the topic that it created, deleted or restored. */
};

struct history {
    struct town *town;
    struct prng prng;
    struct model_topic topics[TOPICS_MAX];
    int32_t topic_count;
    struct asked asked[ASKED_MAX];
    uint32_t request_next;
    uint32_t repeats;
    uint32_t restores;
};

static const char *const names[NAMES] = {"a", "b", "c", "d", "e"};

/* Return the topic called @name that most recently entered @state, or -1. */
static int32_t find(const struct history *history, int32_t name, enum model_state state)
{
    int32_t found = -1;
    for (int32_t index = 0; index < history->topic_count; index++) {
        const struct model_topic *topic = &history->topics[index];
        if (topic->name == name && topic->state == state &&
            (found < 0 || topic->since_ms >= history->topics[found].since_ms)) {
            found = index;
        }
    }
    return found;
}

/* Apply @asked to the model and return the expected result. */
static enum pyr_err expect(struct history *history, struct asked *asked)
{
    int32_t alive = find(history, asked->name, MODEL_ALIVE);
    int32_t deleted = find(history, asked->name, MODEL_DELETED);
    int64_t now_ms = history->town->now_ms;
    if (asked->is_done) {
        history->repeats++;
        return PYR_OK;
    }
    if (asked->action == CLUSTER_ACTION_CREATE) {
        if (alive >= 0) {
            return PYR_ERR_EXISTS;
        }
        asked->topic = history->topic_count++;
        CHECK(asked->topic < TOPICS_MAX);
        history->topics[asked->topic] =
            (struct model_topic){.name = asked->name, .state = MODEL_ALIVE, .since_ms = now_ms};
    } else if (asked->action == CLUSTER_ACTION_DELETE) {
        if (alive < 0) {
            return PYR_ERR_NOT_FOUND;
        }
        asked->topic = alive;
        history->topics[alive].state = MODEL_DELETED;
        history->topics[alive].since_ms = now_ms;
    } else {
        if (deleted < 0) {
            return PYR_ERR_NOT_FOUND;
        }
        if (alive >= 0) {
            return PYR_ERR_EXISTS;
        }
        history->restores++;
        asked->topic = deleted;
        history->topics[deleted].state = MODEL_ALIVE;
        history->topics[deleted].since_ms = now_ms;
    }
    asked->is_done = true;
    return PYR_OK;
}

/* -- The real controller -- */

static enum pyr_err decide(struct history *history,
                           const struct asked *asked,
                           struct cluster_decision *ret_decision)
{
    struct cluster_desk desk = town_desk(history->town);
    struct cluster_choice choice = {.request = town_request(asked->id), .name = names[asked->name]};
    if (asked->action == CLUSTER_ACTION_DELETE) {
        return cluster_topic_delete(&desk, &choice, ret_decision, NULL);
    }
    if (asked->action == CLUSTER_ACTION_RESTORE) {
        return cluster_topic_restore(&desk, &choice, ret_decision, NULL);
    }
    struct cluster_creation creation = {.request = choice.request,
                                        .name = choice.name,
                                        .partition_count = 1 + asked->name};
    return cluster_topic_create(&desk, &creation, ret_decision, NULL);
}

/* Send a new request or retry a recent one. Sometimes the controller's batch is lost. */
static void ask(struct history *history)
{
    struct asked *asked = &history->asked[prng_below(&history->prng, ASKED_MAX)];
    if (asked->id == 0 || prng_chance(&history->prng, 2, 3)) {
        *asked = (struct asked){
            .action = prng_chance(&history->prng, 1, 2)   ? CLUSTER_ACTION_CREATE
                      : prng_chance(&history->prng, 2, 3) ? CLUSTER_ACTION_DELETE
                                                          : CLUSTER_ACTION_RESTORE,
            .name = (int32_t)prng_below(&history->prng, NAMES),
            .id = ++history->request_next,
        };
    }
    struct cluster_decision decision;
    enum pyr_err err = decide(history, asked, &decision);
    if (err == PYR_OK && prng_chance(&history->prng, 1, 10)) {
        return; /* The controller lost leadership before committing. */
    }

    CHECK_INT(err, expect(history, asked));
    if (err == PYR_OK) {
        CHECK(town_commit(history->town, &decision));
        struct model_topic *topic = &history->topics[asked->topic];
        if (asked->action == CLUSTER_ACTION_CREATE && topic->id.value[0] == 0) {
            topic->id = decision.topic.id;
        }
        CHECK(topic_id_equal(&topic->id, &decision.topic.id)); /* TOP-2 */
    }
}

/* Purge an expired topic, in both the controller and the model. */
static void sweep(struct history *history)
{
    struct cluster_desk desk = town_desk(history->town);
    struct cluster_decision decision;
    CHECK_INT(cluster_topics_sweep(&desk, GRACE_MS, &decision, NULL), PYR_OK);
    if (!decision.batch.data) {
        return;
    }
    CHECK(town_commit(history->town, &decision));
    for (int32_t index = 0; index < history->topic_count; index++) {
        struct model_topic *topic = &history->topics[index];
        if (topic_id_equal(&topic->id, &decision.topic.id)) {
            CHECK_INT(topic->state, MODEL_DELETED);
            CHECK(topic->since_ms <= history->town->now_ms - GRACE_MS);
            topic->state = MODEL_GONE;
        }
    }
}

/* Check that the image has the same topics as the model (TOP-1, TOP-3). */
static void check_alike(const struct history *history)
{
    const struct cluster_meta *meta = history->town->meta;
    uint32_t alive = 0;
    uint32_t partitions = 0;
    for (int32_t index = 0; index < history->topic_count; index++) {
        const struct model_topic *topic = &history->topics[index];
        struct cluster_topic found;
        CHECK(cluster_meta_topic(meta, &topic->id, &found));
        CHECK_INT(found.state, (int)topic->state + (int)CLUSTER_TOPIC_ALIVE);
        CHECK_TEXT(found.name, names[topic->name]);
        alive += topic->state == MODEL_ALIVE;
        partitions += topic->state == MODEL_GONE ? 0 : (uint32_t)topic->name + 1;
        if (topic->state == MODEL_ALIVE) {
            CHECK(cluster_meta_topic_named(meta, names[topic->name], &found));
            CHECK(topic_id_equal(&found.id, &topic->id));
        }
    }
    struct cluster_counts counts = cluster_meta_counts(meta);
    CHECK_INT(counts.topics, history->topic_count);
    CHECK_INT(counts.topics_alive, alive);
    CHECK_INT(counts.partitions, partitions);
}

static void live(struct history *history, uint64_t seed)
{
    memset(history, 0, sizeof *history);
    history->town = town_create(seed, 4, 2);
    history->prng = prng_of(seed, 1);
    for (uint32_t step = 0; step < 1500; step++) {
        history->town->now_ms += prng_between(&history->prng, 1, 2000);
        if (prng_chance(&history->prng, 1, 10)) {
            sweep(history);
        } else {
            ask(history);
        }
        if (step % 100 == 0) {
            check_alike(history);
        }
    }
}

/* Checks TOP-1, TOP-2, TOP-3 and META-2. */
TEST(cluster_history, is_what_a_plain_list_says)
{
    struct history *history = calloc(1, sizeof *history);
    uint32_t repeats = 0;
    uint32_t restores = 0;
    for (uint64_t seed = 1; seed <= case_scale(10); seed++) {
        live(history, seed);

        check_alike(history);
        repeats += history->repeats;
        restores += history->restores;
        town_destroy(history->town);
    }
    CHECK(repeats > 0);
    CHECK(restores > 0);
    free(history);
}
