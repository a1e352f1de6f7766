/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/metadata_view.h"

#include "metadata/view_publisher.h"
#include "node/internal.h"

const struct metadata_view *service_metadata(struct broker_shard *broker)
{
    return view_newest(broker->node->views);
}

bool service_controller_has_lease(struct broker_shard *broker)
{
    return broker->upcalls->controller_state(broker).has_lease;
}
