/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs random histories of topic requests, retries and lost batches, and compares the result with a
 * simple list of topics. Covers metadata/topics.c and metadata/periodic.c.
 */
#include <stdio.h>

#include "lib/case.h"
#include "metadata_case.h"

/* -- The model -- */

enum { NAMES = 5, TOPICS_MAX = 2000, SENT_MAX = 8, GRACE_MS = 50000 };

enum model_state { MODEL_ACTIVE, MODEL_DELETED, MODEL_PURGED };

struct model_topic {
    int32_t name;
    enum model_state state;
    int64_t since_ms;
    struct topic_id id;
};

/* A request that a client has sent and may retry. */
struct sent {
    enum cluster_action action;
    int32_t name;
    uint32_t id; /* The request id; 0 if the slot is unused. */
    bool is_done;
    int32_t topic; /* Index of the topic that it created, deleted or restored. */
};

struct history {
    struct fixture *fixture;
    struct prng prng;
    struct model_topic topics[TOPICS_MAX];
    int32_t topic_count;
    struct sent sent[SENT_MAX];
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

/* Apply @sent to the model and return the expected result. */
static enum pyr_err expect(struct history *history, struct sent *sent)
{
    int32_t alive = find(history, sent->name, MODEL_ACTIVE);
    int32_t deleted = find(history, sent->name, MODEL_DELETED);
    int64_t now_ms = history->fixture->now_ms;
    if (sent->is_done) {
        history->repeats++;
        return PYR_OK;
    }
    if (sent->action == CLUSTER_ACTION_CREATE) {
        if (alive >= 0) {
            return PYR_ERR_EXISTS;
        }
        sent->topic = history->topic_count++;
        CHECK(sent->topic < TOPICS_MAX);
        history->topics[sent->topic] =
            (struct model_topic){.name = sent->name, .state = MODEL_ACTIVE, .since_ms = now_ms};
    } else if (sent->action == CLUSTER_ACTION_DELETE) {
        if (alive < 0) {
            return PYR_ERR_NOT_FOUND;
        }
        sent->topic = alive;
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
        sent->topic = deleted;
        history->topics[deleted].state = MODEL_ACTIVE;
        history->topics[deleted].since_ms = now_ms;
    }
    sent->is_done = true;
    return PYR_OK;
}

/* -- The real controller -- */

static enum pyr_err run_operation(struct history *history,
                                  const struct sent *sent,
                                  struct controller_result *ret_decision)
{
    struct controller_ctx ctx = fixture_controller_ctx(history->fixture);
    struct cluster_topic_selector choice = {.request = fixture_request_id(sent->id),
                                            .name = names[sent->name]};
    if (sent->action == CLUSTER_ACTION_DELETE) {
        return cluster_topic_delete(&ctx, &choice, ret_decision, nullptr);
    }
    if (sent->action == CLUSTER_ACTION_RESTORE) {
        return cluster_topic_restore(&ctx, &choice, ret_decision, nullptr);
    }
    struct cluster_create_request creation = {.request = choice.request,
                                              .name = choice.name,
                                              .partition_count = 1 + sent->name};
    return cluster_topic_create(&ctx, &creation, ret_decision, nullptr);
}

/* Send a new request or retry a recent one. Sometimes the controller's batch is lost. */
static void send_request(struct history *history)
{
    struct sent *sent = &history->sent[prng_below(&history->prng, SENT_MAX)];
    if (sent->id == 0 || prng_chance(&history->prng, 2, 3)) {
        *sent = (struct sent){
            .action = prng_chance(&history->prng, 1, 2)   ? CLUSTER_ACTION_CREATE
                      : prng_chance(&history->prng, 2, 3) ? CLUSTER_ACTION_DELETE
                                                          : CLUSTER_ACTION_RESTORE,
            .name = (int32_t)prng_below(&history->prng, NAMES),
            .id = ++history->request_next,
        };
    }
    struct controller_result result;
    enum pyr_err err = run_operation(history, sent, &result);
    if (err == PYR_OK && prng_chance(&history->prng, 1, 10)) {
        return; /* The controller lost leadership before committing. */
    }

    CHECK_INT(err, expect(history, sent));
    if (err == PYR_OK) {
        CHECK(fixture_commit(history->fixture, &result));
        struct model_topic *topic = &history->topics[sent->topic];
        if (sent->action == CLUSTER_ACTION_CREATE && topic->id.value[0] == 0) {
            topic->id = result.topic.id;
        }
        CHECK(topic_id_equal(&topic->id, &result.topic.id)); /* TOP-2 */
    }
}

/* Purge an expired topic, in both the controller and the model. */
static void purge_expired(struct history *history)
{
    struct controller_ctx ctx = fixture_controller_ctx(history->fixture);
    struct controller_result result;
    CHECK_INT(cluster_purge_expired_topics(&ctx, GRACE_MS, &result, nullptr), PYR_OK);
    if (!result.batch.data) {
        return;
    }
    CHECK(fixture_commit(history->fixture, &result));
    for (int32_t index = 0; index < history->topic_count; index++) {
        struct model_topic *topic = &history->topics[index];
        if (topic_id_equal(&topic->id, &result.topic.id)) {
            CHECK_INT(topic->state, MODEL_DELETED);
            CHECK(topic->since_ms <= history->fixture->now_ms - GRACE_MS);
            topic->state = MODEL_PURGED;
        }
    }
}

/* Check that the image has the same topics as the model (TOP-1, TOP-3). */
static void check_matches_model(const struct history *history)
{
    const struct metadata_image *meta = history->fixture->meta;
    uint32_t alive = 0;
    uint32_t partitions = 0;
    for (int32_t index = 0; index < history->topic_count; index++) {
        const struct model_topic *topic = &history->topics[index];
        struct cluster_topic found;
        CHECK(metadata_image_topic(meta, &topic->id, &found));
        CHECK_INT(found.state, (int)topic->state + (int)CLUSTER_TOPIC_ACTIVE);
        CHECK_TEXT(found.name, names[topic->name]);
        alive += topic->state == MODEL_ACTIVE;
        partitions += topic->state == MODEL_PURGED ? 0 : (uint32_t)topic->name + 1;
        if (topic->state == MODEL_ACTIVE) {
            CHECK(metadata_image_topic_by_name(meta, names[topic->name], &found));
            CHECK(topic_id_equal(&found.id, &topic->id));
        }
    }
    struct cluster_counts counts = metadata_image_counts(meta);
    CHECK_INT(counts.topics, history->topic_count);
    CHECK_INT(counts.topics_active, alive);
    CHECK_INT(counts.partitions, partitions);
}

static void run_history(struct history *history, uint64_t seed)
{
    memset(history, 0, sizeof *history);
    history->fixture = fixture_create(seed, 4, 2);
    history->prng = prng_of(case_seed(seed), 1);
    for (uint32_t step = 0; step < 1500; step++) {
        history->fixture->now_ms += prng_between(&history->prng, 1, 2000);
        if (prng_chance(&history->prng, 1, 10)) {
            purge_expired(history);
        } else {
            send_request(history);
        }
        if (step % 100 == 0) {
            check_matches_model(history);
        }
    }
}

/* Checks TOP-1, TOP-2, TOP-3 and META-2. */
TEST(cluster_history, matches_the_model)
{
    struct history *history = calloc(1, sizeof *history);
    uint32_t repeats = 0;
    uint32_t restores = 0;
    for (uint64_t seed = 1; seed <= case_scale(10); seed++) {
        run_history(history, seed);

        check_matches_model(history);
        repeats += history->repeats;
        restores += history->restores;
        fixture_destroy(history->fixture);
    }
    CHECK(repeats > 0);
    CHECK(restores > 0);
    free(history);
}
