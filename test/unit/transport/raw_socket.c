/* SPDX-License-Identifier: Apache-2.0 */
#include "raw_socket.h"

#include "io/io.h"
#include "lib/case.h"

struct transport *bare_create(uint64_t bytes_max)
{
    struct transport *transport = calloc(1, sizeof *transport);
    struct io *io = NULL;

    CHECK(transport);
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX, .seed = 1}, &io, NULL),
              PYR_OK);
    transport->io = io;
    pool_init(&transport->pool, io, bytes_max);
    return transport;
}

void bare_destroy(struct transport *transport)
{
    pool_deinit(&transport->pool);
    io_destroy(transport->io);
    free(transport);
}
