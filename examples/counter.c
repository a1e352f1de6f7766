/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A counter that several programs share. Each increment returns a number that no other one gets.
 *
 *     cc -pthread counter.c $(pkg-config --cflags --libs pyralog) -o counter
 *     for i in 1 2 3; do ./counter 127.0.0.1:9192 100 & done; wait
 *
 * The leader adds the amount, so concurrent increments never conflict. If the leader fails, the
 * library resends the increment, and the cluster still counts it only once. Only after
 * PYR_ERR_OUTCOME_UNKNOWN is it unknown whether an increment was counted.
 *
 * On SIGTERM, the program exits at once, even while the cluster does not respond.
 */
#include <inttypes.h>
#include <pthread.h>
#include <pyralog.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static sigset_t stop_signals;

/* A signal handler must not call the library, so this thread waits for the signal instead. */
static void *cancel_on_signal(void *client)
{
    int number;

    sigwait(&stop_signals, &number);
    pyr_client_cancel(client);
    return NULL;
}

/* Connect to the table "counters", and create it if it does not exist. */
static enum pyr_err open_table(struct pyr_client *client,
                               struct pyr_kv **ret_kv,
                               struct pyr_error *error)
{
    struct pyr_topic_options options = {.is_table = true};
    enum pyr_err err = pyr_topic_create(client, "counters", &options, error);
    if (err != PYR_OK && err != PYR_ERR_EXISTS) {
        return err;
    }
    return pyr_kv_connect(client, "counters", NULL, ret_kv, error);
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    long count = argument_count > 2 ? strtol(arguments[2], NULL, 10) : 1;
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_kv *kv = NULL;
    pthread_t thread;

    sigemptyset(&stop_signals);
    sigaddset(&stop_signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &stop_signals, NULL);
    if (pyr_client_open(addresses, NULL, &client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    if (pthread_create(&thread, NULL, cancel_on_signal, client) != 0) {
        return 1;
    }

    enum pyr_err err = open_table(client, &kv, &error);
    for (long done = 0; done < count && err == PYR_OK; done++) {
        int64_t sum = 0;
        err = pyr_kv_add(kv, "tickets", 7, 1, &sum, &error);
        if (err == PYR_OK) {
            printf("%" PRId64 "\n", sum);
            fflush(stdout);
        }
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    kill(getpid(), SIGTERM); /* End the thread, which must not use a closed client. */
    pthread_join(thread, NULL);
    if (pyr_kv_close(kv, &error) != PYR_OK || pyr_client_close(client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
