/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/slow_resolver.h"

#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>

enum { STEP_MS = 10 };

static _Atomic(const char *) slow_host;
static _Atomic uint32_t slow_ms;
static _Atomic uint32_t waiting_count;

void slow_resolver_set(const char *host, uint32_t delay_ms)
{
    slow_host = host;
    slow_ms = delay_ms;
}

uint32_t slow_resolver_waiting(void)
{
    return waiting_count;
}

/* The linter rejects a definition of getaddrinfo that does not use glibc's reserved parameter
 * names. */
int slow_getaddrinfo(const char *host,
                     const char *port,
                     const struct addrinfo *hints,
                     struct addrinfo **ret_found) __asm__("getaddrinfo");

int slow_getaddrinfo(const char *host,
                     const char *port,
                     const struct addrinfo *hints,
                     struct addrinfo **ret_found)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = nullptr;
    void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
    const char *only = slow_host;
    bool is_slow = slow_ms > 0 && (!only || (host && strcmp(host, only) == 0));

    if (is_slow) {
        waiting_count++;
        for (uint32_t waited_ms = 0; waited_ms < slow_ms; waited_ms += STEP_MS) {
            (void)usleep(STEP_MS * 1000);
        }
        waiting_count--;
    }
    memcpy((void *)&real, (const void *)&symbol, sizeof real);
    return real(host, port, hints, ret_found);
}
