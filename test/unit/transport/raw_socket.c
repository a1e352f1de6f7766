/* SPDX-License-Identifier: Apache-2.0 */
#include "raw_socket.h"

#include "io/io.h"
#include "lib/case.h"

struct transport *bare_create(uint64_t bytes_max)
{
    struct transport *transport =
        aligned_alloc(alignof(struct transport), sizeof *transport + sizeof(struct lane));
    struct io *io = nullptr;

    CHECK(transport);
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX, .seed = 1}, &io, nullptr),
              PYR_OK);
    memset(transport, 0, sizeof *transport + sizeof(struct lane));
    transport->io = io;
    transport->budget.bytes_max = bytes_max;
    transport->lane_count = 1;
    pool_init(&transport->lanes[0].pool, io, &transport->budget, 1);
    return transport;
}

void bare_destroy(struct transport *transport)
{
    pool_deinit(&transport->lanes[0].pool);
    CHECK_INT(transport->budget.bytes, 0);
    io_destroy(transport->io);
    free(transport);
}
