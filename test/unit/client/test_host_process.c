/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a client's effect on its host process: memory, threads, signals and fork.
 *
 * Covers client/api.c and io/fork_guard.c. This is a separate executable because ThreadSanitizer
 * does not support fork with threads.
 */
#include <dirent.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"

enum { NAME_BYTES = 64, THREADS_MAX = 2, HEAP_BYTES_MAX = 1 << 20 };

/* Opening succeeds because a client does not connect until its first request. */
static struct pyr_client *client_without_server(void)
{
    struct pyr_client *client = nullptr;
    CHECK_INT(pyr_client_open("127.0.0.1:1", nullptr, &client, nullptr), PYR_OK);
    return client;
}

/* Read /proc/self/task/@task/@name into @text. */
static void task_read(const char *task, const char *name, char *text, size_t bytes)
{
    char path[2 * NAME_BYTES + 256];
    (void)snprintf(path, sizeof path, "/proc/self/task/%s/%s", task, name);
    FILE *file = fopen(path, "r");
    CHECK(file != nullptr);
    size_t count = fread(text, 1, bytes - 1, file);
    text[count] = '\0';
    (void)fclose(file);
}

/* Count the threads other than pollers, and check that all but the main thread block SIGTERM. */
static int threads_count(void)
{
    int count = 0;
    char self[NAME_BYTES];
    char name[NAME_BYTES];
    static char status[1 << 14];
    (void)snprintf(self, sizeof self, "%ld", (long)getpid());
    DIR *tasks = opendir("/proc/self/task");
    CHECK(tasks != nullptr);
    for (const struct dirent *task = readdir(tasks); task; task = readdir(tasks)) {
        if (task->d_name[0] == '.') {
            continue;
        }
        task_read(task->d_name, "comm", name, sizeof name);
        count += strncmp(name, "pyr-poller", strlen("pyr-poller")) != 0;
        task_read(task->d_name, "status", status, sizeof status);
        const char *blocked = strstr(status, "SigBlk:\t");
        CHECK(blocked != nullptr);
        uint64_t mask = strtoull(blocked + strlen("SigBlk:\t"), nullptr, 16);
        bool is_main = strcmp(task->d_name, self) == 0;
        CHECK(is_main || (mask & UINT64_C(1) << (SIGTERM - 1)) != 0);
    }
    (void)closedir(tasks);
    return count;
}

/* A program may have many mostly idle clients. */
TEST(host_process, idle_client_is_small)
{
    struct pyr_client *first = client_without_server();
    int threads = threads_count();
    struct mallinfo2 before = mallinfo2();

    struct pyr_client *second = client_without_server();

    struct mallinfo2 after = mallinfo2();
    CHECK(threads_count() - threads <= THREADS_MAX);
    CHECK(after.uordblks + after.hblkhd - before.uordblks - before.hblkhd < HEAP_BYTES_MAX);
    CHECK_INT(pyr_client_close(second, nullptr), PYR_OK);
    CHECK_INT(pyr_client_close(first, nullptr), PYR_OK);
}

/* Return whether a request to a closed port fails with an error that names the address. */
static bool reports_unreachable_node(void)
{
    struct pyr_client_options options = {0};
    struct pyr_client *client = nullptr;
    struct pyr_cluster *cluster = nullptr;
    struct pyr_error error;
    options.timeout_ms = 200;
    if (pyr_client_open("127.0.0.1:1", &options, &client, nullptr) != PYR_OK) {
        return false;
    }
    /* On a slow machine, a request can time out before the connection is refused. */
    enum pyr_err err = PYR_OK;
    for (int attempt = 0; attempt < 300 && err != PYR_ERR_UNREACHABLE; attempt++) {
        err = pyr_cluster_read(client, nullptr, &cluster, &error);
    }
    CHECK_INT(pyr_client_close(client, nullptr), PYR_OK);
    return err == PYR_ERR_UNREACHABLE && strstr(error.message, "127.0.0.1:1") != nullptr;
}

/* A child lacks its parent's threads, so calls must fail instead of hanging. It can open a new
 * client. */
TEST(host_process, forked_child_is_refused)
{
    struct pyr_client *client = client_without_server();
    struct pyr_consumer *consumer = nullptr;
    CHECK_INT(pyr_consumer_open(client, nullptr, &consumer, nullptr), PYR_OK);
    CHECK(reports_unreachable_node());

    pid_t child = fork();
    if (child == 0) {
        struct pyr_cluster *cluster = nullptr;
        struct pyr_producer *producer = nullptr;
        struct pyr_batch batch;
        bool is_refused =
            pyr_cluster_read(client, nullptr, &cluster, nullptr) == PYR_ERR_FORKED &&
            pyr_producer_open(client, "orders", nullptr, &producer, nullptr) == PYR_ERR_FORKED &&
            pyr_consumer_poll(consumer, -1, &batch, nullptr) == PYR_ERR_FORKED;
        pyr_consumer_pause(consumer, "orders", PYR_PARTITION_ALL);
        pyr_consumer_wake(consumer);
        CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_ERR_FORKED);
        CHECK_INT(pyr_client_close(client, nullptr), PYR_ERR_FORKED);
        _exit(is_refused && reports_unreachable_node() ? 0 : 1);
    }

    int status = -1;
    CHECK(child > 0);
    CHECK_INT(waitpid(child, &status, 0), child);
    CHECK_INT(status, 0);
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_client_close(client, nullptr), PYR_OK);
}
