/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/import/topics.h"

#include "base/limits.h"

uint32_t import_choose_replicas(uint32_t requested, uint32_t original, uint32_t node_count)
{
    return requested > 0 ? requested : MIN(MIN(original, node_count), REPLICATION_FACTOR_MAX);
}

uint32_t import_choose_write_quorum(struct quorum_rules defaults,
                                    uint32_t count,
                                    uint32_t original,
                                    uint32_t write_quorum)
{
    const struct quorum_rules saved = {.voter_count = (int32_t)original,
                                       .write_quorum = (int32_t)write_quorum};

    if (write_quorum == 0) {
        return 0;
    }
    int32_t kept = quorum_rules_inherit(saved, (int32_t)count).write_quorum;
    /* Someone has chosen a write quorum below a majority on purpose. */
    bool was_lowered = count == original && write_quorum <= original / 2;

    if (was_lowered || kept > quorum_rules_inherit(defaults, (int32_t)count).write_quorum) {
        return (uint32_t)kept;
    }
    return 0;
}

/* Remove @key from @change, and return whether it was there. */
static bool remove_setting(struct client_topic_change *change, enum topic_config key)
{
    for (uint32_t index = 0; index < change->config_count; index++) {
        if (topic_config_find(change->configs[index].name) == key) {
            change->configs[index] = change->configs[--change->config_count];
            return true;
        }
    }
    return false;
}

static enum pyr_err send_change(struct client *client,
                                const struct client_topic_change *change,
                                bool creates,
                                struct pyr_error *reterr)
{
    if (creates) {
        return client_topic_create(client, change, reterr);
    }
    bool is_empty = change->config_count == 0 && change->partition_count == 0;
    return is_empty ? PYR_OK : client_topic_alter(client, change, reterr);
}

enum pyr_err import_apply_change(struct client *client,
                                 struct client_topic_change *change,
                                 bool creates,
                                 struct pyr_error *ret_refusal,
                                 struct pyr_error *reterr)
{
    ret_refusal->code = PYR_OK;
    enum pyr_err err = send_change(client, change, creates, reterr);
    if (err != PYR_ERR_INVALID || !remove_setting(change, TOPIC_CONFIG_REMOTE_STORAGE)) {
        return err;
    }
    /* The setting remote.storage.enable was the cause if the same change succeeds without it. */
    const struct pyr_error refusal = *reterr;
    TRY(send_change(client, change, creates, reterr));
    *ret_refusal = refusal;
    return PYR_OK;
}
