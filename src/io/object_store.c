/* SPDX-License-Identifier: Apache-2.0 */
#include "io/object_store.h"

#include "base/checksum.h"

void object_store_start(struct object_store *store,
                        struct io_loop *loop,
                        struct object_request *request)
{
    request->count = 0;
    request->error = (struct pyr_error){.code = PYR_OK};
    request->loop = loop;
    request->next = nullptr;
    store->start(store, loop, request);
}

void object_store_finish(struct object_store *store, struct object_request *request)
{
    enum pyr_err err = request->error.code;
    store->requests[request->verb]++;
    if (err == PYR_OK && request->verb == OBJECT_GET) {
        request->crc = checksum_crc32c(0, (struct bytes){request->data.data, request->count});
        store->bytes[OBJECT_GET] += request->count;
    } else if (err == PYR_OK) {
        store->bytes[OBJECT_PUT] += request->verb == OBJECT_PUT ? request->data.count : 0;
    } else if (err != PYR_ERR_NOT_FOUND && err != PYR_ERR_EXISTS && err != PYR_ERR_CLOSED) {
        store->failures++;
    }
}
