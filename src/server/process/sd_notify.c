/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/sd_notify.h"

#include <errno.h>
#include <stddef.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/parse.h"

enum { USEC_A_HALF_MS = 2000 };

enum pyr_err notify_send(const char *address, const char *state, struct pyr_error *reterr)
{
    size_t count = address ? strlen(address) : 0;
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    if (count == 0) {
        return PYR_OK;
    }
    if (count >= sizeof to.sun_path || (address[0] != '/' && address[0] != '@')) {
        return err_set(reterr, PYR_ERR_INVALID, "NOTIFY_SOCKET: '%s' is not a valid socket address",
                       address);
    }
    memcpy(to.sun_path, address, count);
    if (address[0] == '@') {
        to.sun_path[0] = '\0'; /* Abstract socket. */
    }
    int file = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (file < 0) {
        return err_set_errno(reterr, errno, "cannot notify the service manager");
    }
    socklen_t bytes = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + count);
    ssize_t sent = sendto(file, state, strlen(state), MSG_DONTWAIT | MSG_NOSIGNAL,
                          (const struct sockaddr *)&to, bytes);
    int error = sent < 0 ? errno : 0;
    (void)close(file);
    return err_check_errno(reterr, error, "cannot notify the service manager at '%s'", address);
}

uint64_t notify_watchdog_ms(const char *watchdog_usec)
{
    int64_t usec = 0;
    struct parse_range range = {.min = 1, .max = INT64_MAX};
    if (!watchdog_usec || parse_number(watchdog_usec, range, &usec, nullptr) != PYR_OK) {
        return 0;
    }
    uint64_t half_ms = (uint64_t)usec / USEC_A_HALF_MS;
    return half_ms > 0 ? half_ms : 1;
}
