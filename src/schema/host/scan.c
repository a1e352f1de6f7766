/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a range of the registry's table from a task, one page after another.
 */
#include "metadata/topics.h"
#include "node/shard/metadata_view.h"
#include "schema/host/host.h"

/* Pages are small, because every partition that requires a schema may read one at the same time. */
enum { SCAN_PAGE_BYTES = 16 << 10 };

static enum task_result ask_for_page(struct task *task,
                                     struct registry_scan *scan,
                                     struct bytes after)
{
    const struct metadata_view *view = service_metadata(task->broker);
    const struct view_topic *topic = view_topic_by_name(view, bytes_of_text(REGISTRY_TOPIC));

    if (!topic && !(view_is_ready(view) && view->is_current)) {
        err_fill(&scan->error, PYR_ERR_BUSY, "this node has not caught up with the controller");
    }
    if (!topic) {
        return TASK_NEXT;
    }
    const struct task_call call = {.kind = OP_TABLE_SCAN,
                                   .log = topic->partitions[0].log,
                                   .timeout_ms = scan->timeout_ms,
                                   .args.table_scan = {.query = {.log = topic->partitions[0].log,
                                                                 .level = READ_LEADER,
                                                                 .timeout_ms = scan->timeout_ms},
                                                       .prefix = bytes_of_text(scan->prefix.text),
                                                       .has_after = after.data != nullptr,
                                                       .after = after,
                                                       .bytes_max = SCAN_PAGE_BYTES}};
    TASK_TRY(task_call(task, &call));
    return TASK_WAIT;
}

enum task_result registry_scan_step(struct task *task, struct registry_scan *scan)
{
    const struct message_op *response = (const struct message_op *)task_response(task);

    if (!response) {
        return task->request_count > 0 ? TASK_WAIT : ask_for_page(task, scan, (struct bytes){0});
    }
    if (response->op.status != STATUS_OK) {
        err_fill(&scan->error, PYR_ERR_BUSY,
                 "cannot read the schema registry: %s; run 'pyralog why " REGISTRY_TOPIC "'",
                 response->op.status == STATUS_TIMEOUT ? "it has no leader that responds"
                                                       : response->op.message);
        return TASK_NEXT;
    }
    const struct wire_table_entries *page = &response->result.table_entries;
    for (uint32_t index = 0; index < page->row_count; index++) {
        scan->visit(task, page->rows[index].key, page->rows[index].value);
    }
    bool continues = page->has_more && scan->error.code == PYR_OK;
    return continues ? ask_for_page(task, scan, page->resume) : TASK_NEXT;
}
