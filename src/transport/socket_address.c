/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/socket_address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "transport/transport.h"

#define IPC_PREFIX "ipc://"
#define ABSTRACT   "abstract://"
#define TCP6       "tcp6://" /* Same length as "tcp4://". */

static bool url_is(const char *url, const char *scheme)
{
    return strncmp(url, scheme, strlen(scheme)) == 0;
}

const char *socket_path(const char *url)
{
    return url_is(url, IPC_PREFIX) ? url + strlen(IPC_PREFIX) : nullptr;
}

/* Build the Unix socket address for @name. */
static int local_address(const char *name, bool is_abstract, struct socket_address *ret_address)
{
    struct sockaddr_un local = {.sun_family = AF_UNIX};
    size_t first =
        is_abstract ? 1 : 0; /* Abstract names start with a NUL and have no terminator. */
    size_t count = strlen(name);

    if (first + count >= sizeof local.sun_path) {
        return ENAMETOOLONG;
    }
    memcpy(local.sun_path + first, name, count);
    size_t bytes = offsetof(struct sockaddr_un, sun_path) + first + count + (is_abstract ? 0 : 1);
    memcpy(&ret_address->storage, &local, bytes);
    ret_address->bytes = (socklen_t)bytes;
    return 0;
}

int socket_resolve_tcp(const char *text, int family, struct socket_addresses *ret_addresses)
{
    char host[TRANSPORT_ADDRESS_BYTES_MAX];
    const struct addrinfo hints = {.ai_family = family, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = nullptr;
    const char *colon = strrchr(text, ':');
    ASSERT(colon);

    int bracket = text[0] == '[' && colon[-1] == ']' ? 1 : 0;
    (void)snprintf(host, sizeof host, "%.*s", (int)(colon - text) - 2 * bracket, text + bracket);
    ret_addresses->count = 0; /* Stays 0 if resolution fails. */

    int error = getaddrinfo(host, colon + 1, &hints, &found);
    if (error != 0) {
        return error == EAI_SYSTEM ? errno : error;
    }
    for (struct addrinfo *at = found; at && ret_addresses->count < SOCKET_ADDRESSES_MAX;
         at = at->ai_next) {
        struct socket_address *address = &ret_addresses->addresses[ret_addresses->count++];
        memcpy(&address->storage, at->ai_addr, at->ai_addrlen);
        address->bytes = at->ai_addrlen;
    }
    freeaddrinfo(found);
    return 0;
}

int socket_addresses_resolve(const char *url, struct socket_addresses *ret_addresses)
{
    bool is_abstract = url_is(url, ABSTRACT);
    if (is_abstract || url_is(url, IPC_PREFIX)) {
        const char *name = is_abstract ? url + strlen(ABSTRACT) : socket_path(url);
        ret_addresses->count = 1;
        return local_address(name, is_abstract, &ret_addresses->addresses[0]);
    }
    int family = url_is(url, TCP6) ? AF_INET6 : AF_INET;
    return socket_resolve_tcp(url + strlen(TCP6), family, ret_addresses);
}

int socket_create(const struct socket_address *address)
{
    const int on = 1;
    int family = address->storage.ss_family;

    int fd = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && family != AF_UNIX) {
        /* Nagle's algorithm would delay small frames. A failure only costs latency. */
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    }
    return fd;
}

/* Return whether the socket file at @address was left behind by a dead process. */
static bool socket_file_is_stale(const struct socket_address *address)
{
    int fd = socket_create(address);
    bool is_dead = fd >= 0 &&
                   connect(fd, (const struct sockaddr *)&address->storage, address->bytes) != 0 &&
                   errno == ECONNREFUSED;

    if (fd >= 0) {
        (void)close(fd);
    }
    return is_dead;
}

/* Bind @fd, replacing a stale socket file. Return 0 or an errno value. */
static int socket_bind(int fd, const struct socket_address *address)
{
    const char *path = (const char *)&address->storage + offsetof(struct sockaddr_un, sun_path);
    bool is_file = address->storage.ss_family == AF_UNIX && path[0] != '\0';
    const int on = 1;
    const int off = 0;
    const struct sockaddr *name = (const struct sockaddr *)&address->storage;

    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (address->storage.ss_family == AF_INET6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
    }
    /* The Unix socket file that bind() creates inherits this mode. */
    if (is_file && fchmod(fd, S_IRUSR | S_IWUSR) != 0) {
        return errno;
    }
    if (bind(fd, name, address->bytes) == 0) {
        return 0;
    }
    int error = errno;
    if (error == EADDRINUSE && is_file && socket_file_is_stale(address) && unlink(path) == 0) {
        return bind(fd, name, address->bytes) == 0 ? 0 : errno;
    }
    return error;
}

/* Make the connections that @listener accepts send TCP keepalives. A NAT or load balancer may drop
 * a silent connection after four minutes, and Kafka's protocol has no keepalive of its own. */
static void enable_keepalive(int listener)
{
    const int on = 1;
    const int idle_s = 60;

    (void)setsockopt(listener, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    (void)setsockopt(listener, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof idle_s);
    (void)setsockopt(listener, IPPROTO_TCP, TCP_KEEPINTVL, &idle_s, sizeof idle_s);
}

int socket_open_at(const struct socket_address *address, bool is_listener, int *ret_fd)
{
    int fd = socket_create(address);
    if (fd < 0) {
        return errno;
    }
    int error = socket_bind(fd, address);
    if (is_listener && address->storage.ss_family != AF_UNIX) {
        enable_keepalive(fd);
    }
    if (error == 0 && is_listener && listen(fd, SOMAXCONN) != 0) {
        error = errno;
    }
    if (error != 0) {
        (void)close(fd);
        return error;
    }
    *ret_fd = fd;
    return 0;
}

int socket_listen_at(const char *url, int *ret_fd)
{
    struct socket_addresses found = {0};
    TRY_ERRNO(socket_addresses_resolve(url, &found));
    return socket_open_at(&found.addresses[0], true, ret_fd);
}

struct socket_address socket_local_address(int fd)
{
    struct socket_address address = {.bytes = sizeof address.storage};
    int result = getsockname(fd, (struct sockaddr *)&address.storage, &address.bytes);
    ASSERT(result == 0);
    return address;
}

uint16_t socket_port(const struct socket_address *address)
{
    struct sockaddr_in6 six;
    /* This also works for IPv4: the port has the same offset in sockaddr_in and sockaddr_in6. */
    memcpy(&six, &address->storage, sizeof six);
    return six.sin6_family == AF_UNIX ? 0 : ntohs(six.sin6_port);
}

bool socket_is_ipv4_localhost(const struct socket_address *address)
{
    struct sockaddr_in four;
    memcpy(&four, &address->storage, sizeof four);
    uint32_t host = ntohl(four.sin_addr.s_addr);

    return four.sin_family == AF_INET && (host == INADDR_LOOPBACK || host == INADDR_ANY);
}

void socket_address_text(const struct socket_address *address, char *text, size_t text_bytes)
{
    char host[INET6_ADDRSTRLEN] = "";
    struct sockaddr_in four;
    struct sockaddr_in6 six;

    if (address->storage.ss_family == AF_INET) {
        memcpy(&four, &address->storage, sizeof four);
        (void)inet_ntop(AF_INET, &four.sin_addr, host, sizeof host);
        (void)snprintf(text, text_bytes, "%s:%u", host, ntohs(four.sin_port));
    } else if (address->storage.ss_family == AF_INET6) {
        memcpy(&six, &address->storage, sizeof six);
        (void)inet_ntop(AF_INET6, &six.sin6_addr, host, sizeof host);
        (void)snprintf(text, text_bytes, "[%s]:%u", host, ntohs(six.sin6_port));
    } else {
        (void)snprintf(text, text_bytes, "local");
    }
}

const char *socket_error_text(int error)
{
    if (error == ECONNRESET || error == EPIPE) {
        return "closed by the other end";
    }
    if (error == EMFILE) {
        return err_text(PYR_ERR_NO_FILES);
    }
    return error < 0 ? gai_strerror(error) : strerrordesc_np(error);
}
