/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/queue.h"

#include "base/time_units.h"
#include "client/client.h"
#include "io/system.h"

/* Nothing signals that memory has become free, or that a client has gone. */
#define QUEUE_POLL_NS (50 * NS_PER_MS)

static uint64_t account_at(struct list_node *link)
{
    return container_of(link, struct http_ticket, link)->request->account;
}

size_t http_queue_account_count(const struct http_queue *queue, const struct http_ticket *ticket)
{
    size_t count = 0;

    LIST_FOREACH (link, &queue->admitted) {
        if (account_at(link) == ticket->request->account) {
            count++;
        }
    }
    return count;
}

/* Move the waiting tickets of @account to the end, in their order. */
static void end_turn(struct http_queue *queue, uint64_t account)
{
    const struct list_node *last = list_last(&queue->waiting);

    LIST_FOREACH (link, &queue->waiting) {
        if (account_at(link) == account) {
            list_remove(link);
            list_push_back(&queue->waiting, link);
        }
        if (link == last) {
            break;
        }
    }
}

/* Return whether a ticket could be admitted. */
static bool admit_one(struct http_queue *queue)
{
    LIST_FOREACH (link, &queue->waiting) {
        struct http_ticket *ticket = container_of(link, struct http_ticket, link);
        if (ticket->try_admit(queue, ticket)) {
            list_remove(link);
            list_push_back(&queue->admitted, link);
            queue->admitted_count++;
            ticket->is_admitted = true;
            (void)pthread_cond_signal(&ticket->wakeup);
            end_turn(queue, ticket->request->account);
            return true;
        }
    }
    return false;
}

static void admit_all(struct http_queue *queue)
{
    while (admit_one(queue)) {
    }
}

bool http_queue_enter(struct http_queue *queue, struct http_ticket *ticket, uint64_t timeout_ms)
{
    uint64_t deadline_ns = kernel_now_mono_ns(nullptr) + (timeout_ms * NS_PER_MS);

    client_cond_init(&ticket->wakeup);
    (void)pthread_mutex_lock(&queue->lock);
    list_push_back(&queue->waiting, &ticket->link);
    admit_all(queue);
    while (!ticket->is_admitted) {
        uint64_t now_ns = kernel_now_mono_ns(nullptr);
        if (now_ns >= deadline_ns || !http_sleep(ticket->request, 0)) {
            list_remove(&ticket->link);
            break;
        }
        (void)client_cond_wait(&ticket->wakeup, &queue->lock, now_ns + QUEUE_POLL_NS);
        if (list_first(&queue->waiting) == &ticket->link) { /* One thread polls for all. */
            admit_all(queue);
        }
    }
    (void)pthread_mutex_unlock(&queue->lock);
    (void)pthread_cond_destroy(&ticket->wakeup);
    return ticket->is_admitted;
}

void http_queue_leave(struct http_queue *queue, struct http_ticket *ticket)
{
    if (!ticket->is_admitted) {
        return;
    }
    (void)pthread_mutex_lock(&queue->lock);
    list_remove(&ticket->link);
    queue->admitted_count--;
    ticket->is_admitted = false;
    end_turn(queue, ticket->request->account);
    admit_all(queue);
    (void)pthread_mutex_unlock(&queue->lock);
}
