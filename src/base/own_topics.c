/* SPDX-License-Identifier: Apache-2.0 */
#include "base/own_topics.h"

#include <string.h>

#include "base/macros.h"

enum own_topic own_topic_by_name(struct bytes name)
{
    static const char *const names[] = {[OWN_TOPIC_METADATA] = METADATA_TOPIC,
                                        [OWN_TOPIC_REGISTRY] = REGISTRY_TOPIC,
                                        [OWN_TOPIC_OFFSETS] = OFFSETS_TOPIC,
                                        [OWN_TOPIC_TXN] = TXN_TOPIC};

    for (size_t topic = OWN_TOPIC_NONE + 1; topic < COUNT_OF(names); topic++) {
        if (bytes_equal(name, bytes_of_text(names[topic]))) {
            return (enum own_topic)topic;
        }
    }
    return OWN_TOPIC_NONE;
}

enum own_topic own_topic_by_log_name(const char *name)
{
    const char *dash = strrchr(name, '-');
    if (!dash) {
        return OWN_TOPIC_NONE;
    }
    return own_topic_by_name((struct bytes){(const uint8_t *)name, (size_t)(dash - name)});
}
