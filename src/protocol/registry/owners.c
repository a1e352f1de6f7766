/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records who pays for the registry's keys. Replicas charge the totals (schema/host/charges.c).
 *
 * Each version and each setting belongs to the account that created it, until it is removed for
 * good. A version pays for all keys of its schema, even if other versions share that schema,
 * because any of them may be the last to go.
 */
#include "protocol/registry/internal.h"

/* A key takes about KEY_OVERHEAD_BYTES besides its text; values are a cache. A table reuses the
 * memory of deleted keys, but does not return it. With KEY_CHARGE_FACTOR, an owner that fills its
 * share and deletes everything leaves only a quarter of that share behind. */
enum { KEY_OVERHEAD_BYTES = 64, KEY_CHARGE_FACTOR = 4 };

static uint64_t key_charge(struct registry_key key)
{
    return KEY_CHARGE_FACTOR * (KEY_OVERHEAD_BYTES + strlen(key.text));
}

static void write_charge(struct registry_call *call,
                         struct registry_key key,
                         struct owner_charge charge)
{
    uint8_t value[OWNER_CHARGE_BYTES];

    owner_charge_put(charge, value);
    storage_put(call, key,
                charge.bytes > 0 ? (struct bytes){value, sizeof value} : (struct bytes){0});
}

/* Read the total of @account, which the caller must write back. */
static enum pyr_err take_total(struct registry_call *call,
                               uint64_t account,
                               struct owner_charge *ret_total,
                               struct pyr_error *reterr)
{
    struct bytes value;

    if (!storage_take_write(call, key_of_account(account), &value)) {
        TRY(storage_get(call, key_of_account(account), &value, reterr));
    }
    *ret_total = (struct owner_charge){account, owner_charge_get(value).bytes};
    return PYR_OK;
}

/* Charge the caller for @key and @other_bytes, unless the key has an owner. */
static enum pyr_err add_owner(struct registry_call *call,
                              struct registry_key key,
                              uint64_t other_bytes,
                              struct pyr_error *reterr)
{
    const struct registry_key owner_key = key_of_owner(key);
    const struct owner_charge charge = {call->request->account,
                                        key_charge(key) + key_charge(owner_key) + other_bytes};
    struct owner_charge total;
    struct bytes value;

    TRY(storage_get(call, owner_key, &value, reterr));
    if (value.data) {
        return PYR_OK;
    }
    TRY(take_total(call, charge.account, &total, reterr));
    total.bytes += charge.bytes;
    write_charge(call, key_of_account(total.account), total);
    write_charge(call, owner_key, charge);
    return PYR_OK;
}

enum pyr_err owners_add_setting(struct registry_call *call,
                                struct registry_key key,
                                struct pyr_error *reterr)
{
    /* The few global settings must not disappear with the user who happened to set them first. */
    return call->subject.count > 0 ? add_owner(call, key, 0, reterr) : PYR_OK;
}

enum pyr_err owners_add_version(struct registry_call *call,
                                const struct subject_version *version,
                                const struct json_node *schema,
                                struct pyr_error *reterr)
{
    int32_t id = version->id.number;
    uint64_t bytes = key_charge(key_of_use(id, version)) + key_charge(key_of_id("schema", id)) +
                     key_charge(key_of_id("layout", id)) + key_charge(key_of_compiler(id)) +
                     key_charge(key_of_guid(version->id.guid));

    JSON_FOREACH (reference, json_get(schema, "references")) {
        bytes += key_charge(key_of_reference(json_text(json_get(reference, "subject")), 1, id));
    }
    return add_owner(call, key_of_version(version->subject, version->number), bytes, reterr);
}

enum pyr_err owners_remove(struct registry_call *call,
                           struct registry_key key,
                           struct pyr_error *reterr)
{
    struct owner_charge total;
    struct bytes value;

    TRY(storage_get(call, key_of_owner(key), &value, reterr));
    if (!value.data) {
        return PYR_OK;
    }
    const struct owner_charge charge = owner_charge_get(value);
    TRY(take_total(call, charge.account, &total, reterr));
    total.bytes -= MIN(charge.bytes, total.bytes);
    write_charge(call, key_of_account(total.account), total);
    storage_put(call, key_of_owner(key), (struct bytes){0});
    return PYR_OK;
}
