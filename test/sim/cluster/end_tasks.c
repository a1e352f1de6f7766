/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends the scope of each task at each of its waits, without disturbing the test that runs.
 *
 * If PYRALOG_END_TASKS names a directory, the simulator looks at all tasks after each event. When a
 * task waits at a new place, the process forks once for each way to end the task's scope. The child
 * ends that scope, runs on for a while, destroys the cluster, and checks that no memory is left.
 * The parent continues as if nothing had happened, so every scenario can supply its rare waits.
 *
 * The directory gets one file for each place and ending, so that several programs share the work.
 * test/sim/scenarios/test_task_scopes.py compares those files with the steps in the source.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/time_units.h"
#include "node/internal.h"
#include "node/replica/lifecycle.h"
#include "sim/cluster/internal.h"

/* Long enough for the requests of an ended task to complete, and for a new leader to start over. */
#define AFTERMATH_NS (3 * NS_PER_S)

/* A task, and where it runs. */
struct found_task {
    struct cluster_sim_node *node;
    struct task *task;
};

/* -- In the child -- */

static void ignore_frame(void *, struct bytes)
{
}

static void ignore_exit(void *, int32_t, const struct pyr_error *)
{
}

/* The test does not expect what happens next, so it must not see it. */
static void detach_test(struct cluster_sim *cluster)
{
    struct cluster_sim_options *options = &cluster->options;

    cluster->task_directory = nullptr;
    options->on_response = nullptr;
    options->on_log = nullptr;
    options->on_peer_frame = nullptr;
    options->on_tick = nullptr;
    options->on_exit = ignore_exit;
    for (struct cluster_sim_connection *one = cluster->connections; one; one = one->next) {
        one->client.on_frame = ignore_frame;
        one->client.on_close = nullptr;
    }
}

static void end_epoch(struct found_task found)
{
    struct hosted_partition *hosted = found.task->hosted;
    int32_t epoch = 0;

    enum pyr_err err = epoch_next(found.task->epoch, hosted->self.node, &epoch);
    ASSERT(err == PYR_OK);
    replica_on_heartbeat_rejected(hosted->replica, &hosted->self, epoch);
    ASSERT(!task_is_in_scope(found.task));
    cluster_sim_wake(found.node->cluster, found.node->number);
}

/* Close the replica as the node does when its topic is deleted: again and again until that
 * works. */
static void close_replica(struct found_task found)
{
    enum { ATTEMPTS_MAX = 10000 };

    struct cluster_sim *cluster = found.node->cluster;
    struct broker_shard *broker = found.task->broker;
    struct hosted_partition *hosted = found.task->hosted;
    const struct log_id log = hosted->id;

    for (int attempt = 0; hosted && hosted_close(hosted) != PYR_OK; attempt++) {
        ASSERT(attempt < ATTEMPTS_MAX);
        ASSERT(list_is_empty(&hosted->tasks.scoped)); /* TSK-2 */
        cluster_sim_wake(cluster, found.node->number);
        cluster_sim_run(cluster, BROKER_POLL_NS);
        cluster_sim_wake(cluster, found.node->number);
        hosted = found.node->is_up ? hosted_find(broker, &log) : nullptr;
    }
    cluster_sim_wake(cluster, found.node->number);
}

static void end_scope(struct found_task found, enum task_scope scope)
{
    struct cluster_sim *cluster = found.node->cluster;

    detach_test(cluster);
    cluster_sim_wake(cluster, found.node->number);
    if (scope == TASK_SCOPE_EPOCH) {
        end_epoch(found);
    } else if (scope == TASK_SCOPE_REPLICA) {
        close_replica(found);
    } else {
        cluster_sim_crash(cluster, found.node->number);
    }
    cluster_sim_run(cluster, AFTERMATH_NS);
    cluster_sim_destroy(cluster); /* This asserts that each node has freed all its memory. */
}

/* -- In the test's process -- */

/* Return whether no process has claimed the name @place yet. */
static bool claim(const char *directory, const char *place)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof path, "%s/%s", directory, place);
    int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    return file >= 0 && close(file) == 0;
}

/* Return whether this cluster has not seen a task wait like @task yet. This saves system calls. */
static bool is_new_wait(struct cluster_sim *cluster, const struct task *task)
{
    const struct task_wait wait = {task->kind, task->step, task->state, task->request_count > 0};

    for (uint32_t index = 0; index < cluster->task_wait_count; index++) {
        const struct task_wait *seen = &cluster->task_waits[index];
        if (seen->kind == wait.kind && seen->step == wait.step && seen->state == wait.state &&
            seen->has_requests == wait.has_requests) {
            return false;
        }
    }
    ASSERT(cluster->task_wait_count < COUNT_OF(cluster->task_waits));
    cluster->task_waits[cluster->task_wait_count++] = wait;
    return true;
}

static void try_endings(struct found_task found)
{
    static const char *const endings[] = {[TASK_SCOPE_SHARD] = "shard",
                                          [TASK_SCOPE_REPLICA] = "replica",
                                          [TASK_SCOPE_EPOCH] = "epoch"};
    static const char *const states[] = {[TASK_STEPPING] = "in",
                                         [TASK_JOINING] = "before",
                                         [TASK_CLEARING] = "clearing",
                                         [TASK_PAUSED] = "paused"};
    const struct task *task = found.task;
    char place[NAME_MAX];

    /* The end of a wider scope ends the narrower ones too. */
    for (enum task_scope scope = TASK_SCOPE_SHARD; scope <= task->kind->scope; scope++) {
        (void)snprintf(place, sizeof place, "%s|%s|%u|%d|%s", task->kind->activity,
                       states[task->state], task->step, task->request_count > 0, endings[scope]);
        if (!claim(found.node->cluster->task_directory, place)) {
            continue;
        }
        int status = 0;
        (void)fflush(nullptr);
        pid_t child = fork();
        if (child == 0) {
            end_scope(found, scope);
            _exit(EXIT_SUCCESS);
        }
        if (child < 0 || waitpid(child, &status, 0) != child || status != 0) {
            (void)fprintf(stderr, "ending a task has failed: %s\n", place);
            abort();
        }
    }
}

static void visit_tasks(struct cluster_sim_node *node, struct list *scoped)
{
    LIST_FOREACH (link, scoped) {
        struct task *task = container_of(link, struct task, scope_link);
        if (is_new_wait(node->cluster, task)) {
            try_endings((struct found_task){node, task});
        }
    }
}

static void visit_shard(struct cluster_sim_node *node, struct broker_shard *broker)
{
    visit_tasks(node, &broker->tasks.scoped);
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        visit_tasks(node, &one->tasks.scoped);
    }
}

void end_tasks_in_copies(struct cluster_sim *cluster)
{
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        struct cluster_sim_node *node = &cluster->nodes[number];
        for (uint32_t index = 0; node->is_up && !node->is_paused && index < node->broker_count;
             index++) {
            visit_shard(node, node->brokers[index].broker);
        }
    }
}
