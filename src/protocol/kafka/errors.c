/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/call.h"

int16_t kafka_error_of(enum status status)
{
    static const int16_t errors[STATUS_COUNT] = {
#define STATUS(name, err, kafka, text) KAFKA_##kafka,
#include "node/service/status.def"
#undef STATUS
    };
    return errors[status];
}
