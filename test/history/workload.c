/* SPDX-License-Identifier: Apache-2.0 */
#include "history/workload.h"

#include "base/endian.h"

enum { NUMBER_BYTES = 8, HEADER_BYTES = NUMBER_BYTES + 2, KEY_BYTES = WORKLOAD_PREFIX_BYTES + 1 };

#define GROUP(tag) {"{" #tag "}0", "{" #tag "}1", "{" #tag "}2", "{" #tag "}3"}
static const char key_names[WORKLOAD_GROUPS_MAX][HISTORY_KEYS][KEY_BYTES + 1] = {
    GROUP(0), GROUP(1), GROUP(2), GROUP(3), GROUP(4),
    GROUP(5), GROUP(6), GROUP(7), GROUP(8), GROUP(9)};
#undef GROUP

/* Add a condition on @key to @op. It is often true, because it uses what @client saw last. */
static void draw_condition(struct workload_client *client, struct history_op *op, uint32_t key)
{
    const struct history_step *seen = &client->seen[op->group][key];
    if (prng_chance(&client->prng, 1, 4)) {
        history_add_step(op, HISTORY_EXISTS, key, 0);
    } else if (seen->value > 0 && seen->version >= 0) {
        history_add_step(op, HISTORY_READ, key, seen->value)->version = seen->version;
    } else {
        history_add_step(op, HISTORY_READ, key, 0);
    }
}

/* Add @count puts and deletes of distinct keys to @op. */
static void draw_writes(struct workload_client *client,
                        struct history_op *op,
                        uint64_t count,
                        bool has_conditions)
{
    uint64_t first = prng_below(&client->prng, WORKLOAD_COUNTER);
    for (uint64_t index = 0; index < count; index++) {
        uint32_t key = (uint32_t)((first + index) % WORKLOAD_COUNTER);
        int64_t value = ++client->value_count * WORKLOAD_CLIENTS_MAX + client->number;
        if (has_conditions && prng_chance(&client->prng, 1, 1 + count)) {
            draw_condition(client, op, key);
        }
        history_add_step(op, HISTORY_WRITE, key, prng_chance(&client->prng, 1, 5) ? 0 : value);
    }
}

void workload_read_group(uint32_t client,
                         uint32_t group,
                         uint32_t key_count,
                         struct history_op *ret_op)
{
    *ret_op = (struct history_op){.kind = HISTORY_OK, .group = group, .client = client};
    for (uint32_t key = 0; key < key_count; key++) {
        history_add_step(ret_op, HISTORY_READ, key, 0);
    }
}

enum workload_task workload_draw(struct workload_client *client, struct history_op *ret_op)
{
    static const enum workload_task tasks[] = {
        WORKLOAD_GET,   WORKLOAD_GET,   WORKLOAD_SCAN,    WORKLOAD_INDEX_SCAN,
        WORKLOAD_WRITE, WORKLOAD_WRITE, WORKLOAD_WRITE,   WORKLOAD_WRITE,
        WORKLOAD_ADD,   WORKLOAD_ADD,   WORKLOAD_TXN_GET, WORKLOAD_TXN_SCAN};
    struct prng *prng = &client->prng;
    enum workload_task task = tasks[prng_below(prng, sizeof tasks / sizeof *tasks)];
    /* The low groups have conflicts. The values of the high ones get old, and leave the caches. */
    uint32_t group = (uint32_t)prng_below(prng, 1 + prng_below(prng, client->group_count));
    uint32_t read_count = task == WORKLOAD_SCAN || task == WORKLOAD_TXN_SCAN ? HISTORY_KEYS : 0;
    workload_read_group(client->number, group,
                        task == WORKLOAD_INDEX_SCAN ? WORKLOAD_COUNTER : read_count, ret_op);
    if (task == WORKLOAD_GET || task == WORKLOAD_TXN_GET) {
        uint64_t first = prng_below(prng, HISTORY_KEYS);
        for (uint64_t count = 1 + prng_below(prng, HISTORY_KEYS); count > 0; count--) {
            history_add_step(ret_op, HISTORY_READ, (uint32_t)((first + count) % HISTORY_KEYS), 0);
        }
    }
    if (task == WORKLOAD_ADD) {
        history_add_step(ret_op, HISTORY_ADD, WORKLOAD_COUNTER, 0)->amount =
            prng_between(prng, 1, 1000);
    } else if (task == WORKLOAD_WRITE) {
        draw_writes(client, ret_op, 1 + prng_below(prng, 1 + prng_below(prng, WORKLOAD_COUNTER)),
                    true);
    } else if (task >= WORKLOAD_TXN_GET) {
        draw_writes(client, ret_op, prng_below(prng, WORKLOAD_COUNTER), false);
    }
    return task;
}

void workload_remember(struct workload_client *client, const struct history_op *op)
{
    bool has_results = op->kind == HISTORY_OK || op->kind == HISTORY_LOCAL;
    for (uint32_t index = 0; has_results && index < op->step_count; index++) {
        client->seen[op->group][op->steps[index].key] = op->steps[index];
    }
}

void workload_set_versions(struct history_op *op, int64_t first, int64_t end)
{
    int64_t count = 0;
    for (uint32_t index = 0; index < op->step_count; index++) {
        count += op->steps[index].action >= HISTORY_WRITE;
    }
    /* Deleting a missing key writes no record, and the receipt does not say which key that was. */
    for (uint32_t index = 0; end - first == count && index < op->step_count; index++) {
        if (op->steps[index].action >= HISTORY_WRITE) {
            op->steps[index].version = first++;
        }
    }
}

struct bytes workload_key(uint32_t group, uint32_t key)
{
    return bytes_of_text(key_names[group][key]);
}

bool workload_parse_key(struct bytes name, uint32_t *ret_group, uint32_t *ret_key)
{
    if (name.count != KEY_BYTES) {
        return false;
    }
    uint32_t group = name.data[1] - (uint32_t)'0';
    uint32_t key = name.data[WORKLOAD_PREFIX_BYTES] - (uint32_t)'0';
    if (group >= WORKLOAD_GROUPS_MAX || key >= HISTORY_KEYS ||
        !bytes_equal(name, workload_key(group, key))) {
        return false;
    }
    *ret_group = group;
    *ret_key = key;
    return true;
}

struct bytes workload_value(uint32_t group, const struct history_step *step, uint8_t *memory)
{
    if (step->value == 0) {
        return (struct bytes){0};
    }
    put_be64(memory, (uint64_t)step->value);
    if (step->key == WORKLOAD_COUNTER) {
        return (struct bytes){memory, NUMBER_BYTES};
    }
    struct prng prng = prng_of((uint64_t)step->value, step->key);
    size_t count = (size_t)prng_between(&prng, HEADER_BYTES, WORKLOAD_VALUE_BYTES_MAX);
    prng_fill(&prng, (struct bytes_mut){memory + NUMBER_BYTES, count - NUMBER_BYTES});
    memory[NUMBER_BYTES] = (uint8_t)group;
    return (struct bytes){memory, count};
}

void workload_set_value(uint32_t group,
                        struct history_step *step,
                        struct bytes value,
                        int64_t version)
{
    uint8_t memory[WORKLOAD_VALUE_BYTES_MAX];
    step->version = version;
    step->value = value.data && value.count >= NUMBER_BYTES ? (int64_t)get_be64(value.data) : 0;
    if (value.data &&
        (step->value == 0 || !bytes_equal(value, workload_value(group, step, memory)))) {
        step->value = -1;
    }
}

bool workload_set_entry(struct history_op *op,
                        struct bytes name,
                        struct bytes value,
                        int64_t version)
{
    uint32_t group = 0;
    uint32_t key = 0;
    if (!workload_parse_key(name, &group, &key) || group != op->group || key >= op->step_count ||
        op->steps[key].action != HISTORY_READ || op->steps[key].value != 0) {
        return false;
    }
    workload_set_value(group, &op->steps[key], value, version);
    return true;
}
