/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/process/sd_notify.c against a local socket.
 */
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/case.h"
#include "server/process/sd_notify.h"

/* Bind to @address; a leading zero byte makes it abstract. */
static int listen_at(const char *address, size_t count)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    int file = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    assert_true(count < sizeof at.sun_path);
    memcpy(at.sun_path, address, count);
    socklen_t bytes = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + count);
    assert_int_equal(bind(file, (const struct sockaddr *)&at, bytes), 0);
    return file;
}

static void check_received(int file, const char *expected)
{
    char received[256] = {0};
    CHECK_INT(recv(file, received, sizeof received - 1, MSG_DONTWAIT), strlen(expected));
    CHECK_TEXT(received, expected);
    (void)close(file);
}

TEST(notify, sends_its_lines_as_one_datagram)
{
    /* A socket's path has at most 107 bytes, and that of the test's directory may be longer. */
    int directory = open(case_dir(), O_PATH | O_CLOEXEC);
    CHECK(directory >= 0);
    char path[100];
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d/notify", directory);
    int file = listen_at(path, strlen(path));

    CHECK_INT(notify_send(path, "READY=1\nSTATUS=leads 3", nullptr), PYR_OK);

    check_received(file, "READY=1\nSTATUS=leads 3");
    CHECK_INT(close(directory), 0);
}

TEST(notify, supports_abstract_sockets)
{
    char name[100];
    (void)snprintf(name, sizeof name, "@pyralog-test-%d", (int)getpid());
    size_t count = strlen(name);
    name[0] = '\0';
    int file = listen_at(name, count);
    name[0] = '@';

    CHECK_INT(notify_send(name, "STOPPING=1", nullptr), PYR_OK);

    check_received(file, "STOPPING=1");
}

/* Running without systemd is normal; a bad socket is only an error code. */
TEST(notify, does_nothing_without_a_socket)
{
    struct pyr_error error;
    CHECK_INT(notify_send(nullptr, "READY=1", nullptr), PYR_OK);
    CHECK_INT(notify_send("", "READY=1", nullptr), PYR_OK);
    CHECK_INT(notify_send("/nowhere/notify", "READY=1", &error), PYR_ERR_NOT_FOUND);
    CHECK_INT(notify_send("notify", "READY=1", &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "NOTIFY_SOCKET: 'notify' is not a valid socket address");
}

TEST(notify, computes_the_watchdog_interval)
{
    CHECK_INT(notify_watchdog_ms(nullptr), 0);
    CHECK_INT(notify_watchdog_ms("30000000"), 15000);
    CHECK_INT(notify_watchdog_ms("1"), 1);
    CHECK_INT(notify_watchdog_ms("soon"), 0);
}
