/* SPDX-License-Identifier: Apache-2.0 */
#include "config/errors.h"

enum { PRINTABLE_MIN = 0x20, DELETE = 0x7F, CONTINUATION_MASK = 0xC0, CONTINUATION_BITS = 0x80 };

void config_problem_add(struct config_problems *problems, const struct strbuf *message)
{
    if (problems->count < CONFIG_PROBLEMS_MAX) {
        struct config_problem *problem = &problems->list[problems->count];
        struct strbuf kept = strbuf_of(problem->message, sizeof problem->message);
        strbuf_put(&kept, message->data);
    }
    problems->count++; /* CFG-3 */
}

size_t config_problems_stored(const struct config_problems *problems)
{
    return MIN(problems->count, CONFIG_PROBLEMS_MAX);
}

enum pyr_err config_problems_result(const struct config_problems *problems,
                                    struct pyr_error *reterr)
{
    if (problems->count == 0) {
        return PYR_OK;
    }
    if (problems->count == 1) {
        return err_set(reterr, PYR_ERR_INVALID, "%s", problems->list[0].message);
    }
    return err_set(reterr, PYR_ERR_INVALID, "%s (and %zu more)", problems->list[0].message,
                   problems->count - 1);
}

void config_put_sanitized(struct strbuf *text, struct bytes bytes)
{
    size_t end = bytes.count;
    if (end > CONFIG_SHOWN_BYTES_MAX) {
        end = CONFIG_SHOWN_BYTES_MAX;
        while (end > 0 && (bytes.data[end] & CONTINUATION_MASK) == CONTINUATION_BITS) {
            end--;
        }
    }
    for (size_t at = 0; at < end; at++) {
        bool is_control = bytes.data[at] < PRINTABLE_MIN || bytes.data[at] == DELETE;
        uint8_t shown = is_control ? '?' : bytes.data[at];
        strbuf_put_bytes(text, (struct bytes){.data = &shown, .count = 1});
    }
    strbuf_put(text, end < bytes.count ? "..." : "");
}
