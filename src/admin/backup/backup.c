/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the parts of the backup engine share.
 */
#include <string.h>

#include "admin/backup/internal.h"

enum pyr_err backup_fetch(struct backup *backup,
                          struct client_partition *partition,
                          struct wire_fetch fetch,
                          struct client_call *ret_call,
                          struct pyr_error *reterr)
{
    fetch.level = WIRE_LEVEL_LEADER;
    struct wire_message message = {.kind = WIRE_FETCH, .as.fetch = fetch};
    const struct client_route route = {.partition = partition};
    return client_run(backup->session->client, &route, &message, ret_call, reterr);
}

bool backup_is_selected(const struct backup *backup, const char *name)
{
    const struct args_list *names = &backup->options.topics;
    bool is_selected = names->count == 0;
    for (size_t index = 0; index < names->count; index++) {
        is_selected |= strcmp(names->texts[index], name) == 0;
    }
    return is_selected;
}

bool backup_is_wanted(const struct backup *backup, const cJSON *topic)
{
    return topic && backup_is_selected(backup, topic->string) &&
           (backup->options.topics.count > 0 || backup->options.includes_deleted ||
            !cJSON_IsTrue(manifest_get(topic, "is_deleted")));
}
