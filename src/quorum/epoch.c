/* SPDX-License-Identifier: Apache-2.0 */
#include "quorum/epoch.h"

#include <inttypes.h>

#include "base/assert.h"

static_assert((int64_t)EPOCH_ROUNDS_MAX * EPOCH_NODES + EPOCH_NODES - 1 <= INT32_MAX,
              "the highest epoch must fit in 32 bits");

int32_t epoch_of(int32_t round, struct node_id node)
{
    ASSERT(round >= 1);
    ASSERT(round <= EPOCH_ROUNDS_MAX);
    /* QUO-1: the node id must be in range, so that it can be extracted from the epoch. */
    ASSERT(epoch_node_is_valid(node)); /* QUO-1 */
    return round * EPOCH_NODES + node.value;
}

int32_t epoch_round(int32_t epoch)
{
    return epoch > 0 ? epoch / EPOCH_NODES : 0;
}

enum pyr_err epoch_next(int32_t above, struct node_id node, int32_t *ret_epoch)
{
    ASSERT(epoch_node_is_valid(node));

    int32_t round = epoch_round(above);
    if (round >= EPOCH_ROUNDS_MAX) {
        return PYR_ERR_FAILED;
    }
    int32_t epoch = epoch_of(round + 1, node);
    ASSERT(epoch > above);                          /* QUO-1 */
    ASSERT(node_id_equal(epoch_node(epoch), node)); /* QUO-1 */
    *ret_epoch = epoch;
    return PYR_OK;
}

bool epoch_is_plausible(int32_t epoch, int32_t own)
{
    ASSERT(own == EPOCH_NONE || epoch_is_valid(own));

    int32_t rounds_left = EPOCH_ROUNDS_MAX - epoch_round(own);
    int32_t round_max = EPOCH_ROUNDS_MAX - (rounds_left / 4);

    return epoch_is_valid(epoch) && epoch_round(epoch) <= round_max; /* QUO-2 */
}

void epoch_put_text(struct strbuf *text, int32_t epoch)
{
    if (epoch == EPOCH_NONE) {
        strbuf_put(text, "none");
    } else if (epoch_is_valid(epoch)) {
        strbuf_format(text, "%" PRId32 ".%" PRId32, epoch_round(epoch), epoch_node(epoch).value);
    } else {
        strbuf_format(text, "invalid epoch %" PRId32, epoch);
    }
}
