/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists the settings that groups override.
 */
#include "group/host/coordinator.h"
#include "node/internal.h"
#include "node/service/op.h"
#include "node/service/settings.h"

/* The maximum number of groups in one response. */
#define PAGE_GROUPS_MAX 4096U

/* Store the overrides of @stored in @rows, and return their number. */
static uint32_t list_overrides(struct owner_names *names,
                               const struct cluster_group_config *stored,
                               struct wire_group_setting *rows)
{
    struct op *op = names->op;
    const struct listed_owner owner = owner_names_find(names, stored->owner.account);
    struct bytes group = region_copy(&op->results, stored->group);
    uint32_t count = 0;

    for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
        const struct group_setting setting =
            group_config_describe(&(struct group_config){0}, stored->overrides, key);
        if (setting.is_set) {
            struct bytes value = region_copy(&op->results, bytes_of_text(setting.value.text));
            rows[count++] = (struct wire_group_setting){group, bytes_of_text(setting.name), value,
                                                        owner.account, owner.label};
        }
    }
    return count;
}

void group_settings_list_start(struct broker_shard *broker, struct op *op)
{
    const struct metadata_view *view = service_metadata(broker);
    struct message_op *list = (struct message_op *)op;
    struct wire_group_config_response *result = &list->result.group_config_response;
    struct bytes wanted = list->args.group_config_list.group;
    const struct cluster_group_config named = view_group_config(view, wanted);
    uint32_t first = view_group_config_after(view, list->args.group_config_list.after);
    uint32_t count = wanted.count > 0 ? 1 : view->group_config_count - first;
    uint32_t listed_count = 0;
    struct owner_names names = owner_names_of(op, broker);
    enum status status = STATUS_OK;

    if (!settings_check_controller(broker, op)) {
        return;
    }
    size_t row_count_max = (size_t)MIN(count, PAGE_GROUPS_MAX) * GROUP_CONFIG_COUNT;
    struct wire_group_setting *rows = region_alloc(&op->results, row_count_max, sizeof *rows);
    result->rows = rows;
    for (uint32_t index = 0; rows && index < count && listed_count < PAGE_GROUPS_MAX; index++) {
        const struct cluster_group_config *config =
            wanted.count > 0 ? &named : view->group_configs[first + index];
        if (session_may(op->session, broker, op_permission(op->kind, config->group))) {
            result->row_count += list_overrides(&names, config, rows + result->row_count);
            listed_count++;
        } else if (wanted.count > 0) {
            status = STATUS_GROUP_DENIED;
        }
    }
    result->has_more = listed_count == PAGE_GROUPS_MAX;
    op_complete(broker, op, status);
}
