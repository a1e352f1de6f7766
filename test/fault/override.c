/* SPDX-License-Identifier: Apache-2.0 */
#include "fault/override.h"

enum { OVERRIDES_MAX = 8, FIELD_BYTES_MAX = 32 };

static struct saved_field {
    void *field;
    size_t bytes;
    uint8_t value[FIELD_BYTES_MAX];
} saved[OVERRIDES_MAX];

static int saved_count;

void override_save(void *field, size_t bytes)
{
    CHECK(saved_count < OVERRIDES_MAX && bytes <= FIELD_BYTES_MAX);

    saved[saved_count] = (struct saved_field){.field = field, .bytes = bytes};
    memcpy(saved[saved_count++].value, field, bytes);
}

bool override_restore(bool result)
{
    while (saved_count > 0) {
        const struct saved_field *last = &saved[--saved_count];
        memcpy(last->field, last->value, last->bytes);
    }
    return result;
}
