/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches a list of topics or offsets in pages if it does not fit in one response. The client first
 * requests the whole list, because that gives a consistent result.
 */
#include <string.h>

#include "client/internal.h"

/* The number of topics or offsets per page. This many fit in a response even if all have the
 * maximum size. */
enum { PAGE_ROWS_MAX = 2048 };

static struct bytes rows_of(const struct wire_message *message)
{
    const struct wire_metadata_response *topics = &message->as.metadata_response;
    const struct wire_offsets_response *offsets = &message->as.offsets_response;

    if (message->kind == WIRE_METADATA_RESPONSE) {
        return (struct bytes){(const void *)topics->topics,
                              topics->topic_count * sizeof *topics->topics};
    }
    return (struct bytes){(const void *)offsets->offsets,
                          offsets->offset_count * sizeof *offsets->offsets};
}

/* Fetch the next page of the list that @request asks for, and add it to call->pages. The page
 * starts after the last row of the previous one, which must not be empty. */
static enum pyr_err fetch_page(struct client *client,
                               struct client_call *call,
                               struct wire_message request,
                               struct pyr_error *reterr)
{
    const struct wire_message *last = call->pages ? &call->pages->response : nullptr;
    struct client_call *page = io_alloc(client->io, sizeof *page, alignof(struct client_call));
    struct wire_topic_name name;

    if (!page) {
        err_fill(reterr, PYR_ERR_NO_MEMORY, "out of memory for a page of a list response");
        return PYR_ERR_NO_MEMORY;
    }
    if (last && request.kind == WIRE_METADATA) {
        const struct wire_metadata_response *body = &last->as.metadata_response;
        name.name = body->topics[body->topic_count - 1].name;
        request.as.metadata.topics = &name;
        request.as.metadata.topic_count = 1;
    } else if (last) {
        const struct wire_offsets_response *body = &last->as.offsets_response;
        request.as.offsets.offsets = &body->offsets[body->offset_count - 1];
        request.as.offsets.offset_count = 1;
    }
    *page = (struct client_call){.target = call->target,
                                 .partition = call->partition,
                                 .node = call->node,
                                 .needs_controller = call->needs_controller,
                                 .is_idempotent = true,
                                 .pages = call->pages};
    call->pages = page;
    return client_call_sync(client, page, &request, nullptr, reterr);
}

/* Join the pages of @call into one response. @bytes is the total size of their rows. */
static enum pyr_err join_pages(struct client *client,
                               struct client_call *call,
                               size_t bytes,
                               struct pyr_error *reterr)
{
    void *rows = io_alloc_raw(client->io, bytes + 1, alignof(max_align_t));
    size_t end = bytes;

    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a list of %zu bytes", bytes);
    }
    for (const struct client_call *page = call->pages->pages; page; page = page->pages) {
        struct bytes part = rows_of(&page->response);
        end -= part.count;
        memcpy((uint8_t *)rows + end, part.data, part.count);
    }
    call->error.code = PYR_OK;
    /* Take the response's other fields from the last page. That page has no rows of its own. */
    call->response = call->pages->response;
    call->response_rows = rows;
    if (call->response.kind == WIRE_METADATA_RESPONSE) {
        call->response.as.metadata_response.topics = rows;
        call->response.as.metadata_response.topic_count =
            (uint32_t)(bytes / sizeof(struct wire_topic));
    } else {
        call->response.as.offsets_response.offsets = rows;
        call->response.as.offsets_response.offset_count =
            (uint32_t)(bytes / sizeof(struct wire_group_offset));
    }
    return PYR_OK;
}

enum pyr_err client_call_list(struct client *client,
                              struct client_call *call,
                              struct wire_message *message,
                              struct pyr_error *reterr)
{
    struct wire_message request = *message;
    enum pyr_err err = client_call_sync(client, call, message, nullptr, reterr);
    size_t bytes = 0;

    if (err != PYR_ERR_TOO_LARGE) {
        return err;
    }
    if (request.kind == WIRE_METADATA && request.as.metadata.topic_count == 0) {
        request.as.metadata.page_count_max = PAGE_ROWS_MAX;
    } else if (request.kind == WIRE_OFFSETS_FETCH && request.as.offsets.offset_count == 0) {
        request.as.offsets.page_count_max = PAGE_ROWS_MAX;
    } else {
        return err;
    }
    client_call_release(client, call);
    do {
        TRY(fetch_page(client, call, request, reterr));
        bytes += rows_of(&call->pages->response).count;
    } while (rows_of(&call->pages->response).count > 0);
    return join_pages(client, call, bytes, reterr);
}
