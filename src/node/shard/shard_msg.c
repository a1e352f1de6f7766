/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/shard_msg.h"

#include "node/internal.h"

bool shard_msg_send(struct broker_shard *broker, const struct shard_msg *contents)
{
    struct shard_msg *msg = io_alloc(broker->io, sizeof *msg, alignof(struct shard_msg));
    if (!msg) {
        return false;
    }
    *msg = *contents;
    if (broker->index == 0) {
        broker->upcalls->receive_msg(broker, msg);
    } else if (!broker->env.post_shard_msg(broker->env.ctx, 0, msg)) {
        shard_msg_free(broker, msg);
        return false;
    }
    return true;
}

void shard_msg_free(struct broker_shard *broker, struct shard_msg *msg)
{
    io_free(broker->io, msg);
}
