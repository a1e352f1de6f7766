/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/binding.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/object_store.h"
#include "node/controller/metadata_manager.h"
#include "node/shard/metadata_view.h"
#include "tier/host/state.h"

static enum task_result register_in_store(struct task *task)
{
    struct broker_shard *broker = task->broker;
    struct tier_binding *binding = &tier_shard_of(broker)->binding;
    uint64_t check = MAX(tier_owner_recent_check(broker), binding->first_check);
    ASSERT(!binding->is_registered);

    TASK_TRY(tier_owner_confirm(task, check, &binding->generation));
    binding->is_registered = true;
    binding->record_end = 0;
    if (!binding->was_bound) { /* Uploads wait for the binding, so a controller must not pause. */
        broker->manager->periodic_ns = broker->now_ns;
    }
    return TASK_DONE;
}

static void stop_registration(struct task *task)
{
    tier_shard_of(task->broker)->binding.registration = nullptr;
}

static const struct task_kind registration_task = {
    .activity = "registering in the object store",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct task),
    .steps = {register_in_store},
    .stop = stop_registration,
    .retry_ns_max = 5 * NS_PER_S,
    .is_only_logged = true, /* The uploads that it delays are in the status. */
};

static bool was_any_topic_tiered(const struct metadata_view *view)
{
    for (uint32_t index = 0; index < view->topic_count; index++) {
        if (topic_config_override(&view->topics[index]->topic, TOPIC_CONFIG_TIER_PHASE)) {
            return true;
        }
    }
    return false;
}

static void cancel_registration(struct tier_binding *binding)
{
    if (binding->registration) {
        task_cancel(binding->registration);
    }
}

void tier_binding_poll(struct broker_shard *broker)
{
    const struct metadata_view *view = service_metadata(broker);
    struct tier_binding *binding = &tier_shard_of(broker)->binding;

    broker->node->remote.store->expects_owner = view->is_bound_to_store;
    if (binding->was_bound && !view->is_bound_to_store) { /* The store may have been emptied. */
        cancel_registration(binding);
        binding->is_registered = false;
        binding->first_check = tier_owner_next_check(broker);
        binding->registration_end = 0;
    }
    binding->was_bound = view->is_bound_to_store;
    if (binding->is_registered || binding->registration_end == view->applied_end) {
        return;
    }
    if (!was_any_topic_tiered(view)) {
        cancel_registration(binding);
    } else if (!binding->registration) {
        binding->registration = task_start_on_shard(&registration_task, broker);
        if (!binding->registration) {
            return; /* The next poll tries again. */
        }
    }
    binding->registration_end = view->applied_end;
}

enum pyr_err tier_update_binding(struct broker_shard *broker,
                                 const struct controller_ctx *ctx,
                                 struct controller_result *change,
                                 struct pyr_error *reterr)
{
    struct tier_binding *binding = &tier_shard_of(broker)->binding;
    struct metadata_record record = {.kind = METADATA_RECORD_SETTING,
                                     .as.setting = {.name = STORE_BOUND_SETTING}};
    /* The record holds the claim's generation, which is negated once the binding has ended. */
    int64_t recorded = metadata_image_store_binding(ctx->meta);
    bool is_bound = recorded > 0;

    if (binding->record_end == metadata_image_end(ctx->meta) ||
        (!is_bound && !binding->is_registered)) {
        return PYR_OK;
    }
    int64_t generation = MAX((int64_t)llabs(recorded), (int64_t)binding->generation);
    int64_t wanted = metadata_image_has_tiered_topic(ctx->meta) ? generation : -generation;
    if (wanted == recorded) {
        binding->record_end = metadata_image_end(ctx->meta);
        return PYR_OK;
    }
    (void)snprintf(record.as.setting.value, sizeof record.as.setting.value, "%lld",
                   (long long)wanted);
    return cluster_write_record(ctx, &record, change, reterr);
}
