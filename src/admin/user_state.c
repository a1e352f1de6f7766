/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/user_state.h"

#include <stdlib.h>
#include <string.h>

#include "admin/listing.h"
#include "admin/transactions.h"
#include "client/admin/groups.h"
#include "client/api.h"
#include "client/consumer/group_member.h"
#include "io/account.h"
#include "metadata/group_config.h"
#include "wire/topic_row.h"
#include "wire/txn.h"

/* -- Listing -- */

struct owner_search {
    uint64_t account;
    struct user_state *state;
};

enum pyr_err user_state_add(struct user_state *state,
                            enum owned_kind kind,
                            struct bytes name,
                            const char *activity,
                            struct pyr_error *reterr)
{
    struct owned_item *item = calloc(1, sizeof *item + name.count + 1);
    if (!item) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing the state of a user");
    }
    item->kind = kind;
    item->state = activity;
    item->name_bytes = name.count;
    memcpy(item->name, name.data, name.count);
    *(state->last ? &state->last->next : &state->first) = item;
    state->last = item;
    state->counts[kind]++;
    return PYR_OK;
}

/* Add an item to the result of @search, if its owner @account (a user or a client address) is the
 * one being searched for. */
static enum pyr_err add_owned(const struct owner_search *search,
                              uint64_t account,
                              enum owned_kind kind,
                              struct bytes name,
                              const char *activity,
                              struct pyr_error *reterr)
{
    struct user_state *state = search->state;
    if (account == ACCOUNT_NODE) {
        state->has_hidden_owners = true;
        return PYR_OK;
    }
    if (account != search->account) {
        return PYR_OK;
    }
    return user_state_add(state, kind, name, activity, reterr);
}

static enum pyr_err find_owned_ids(struct client *client,
                                   const struct owner_search *search,
                                   struct pyr_error *reterr)
{
    const struct transaction_query query = {.count_max = SIZE_MAX};
    struct transaction_list list = {0};
    enum pyr_err err = transactions_read(client, &query, &list, reterr);

    for (size_t index = 0; err == PYR_OK && index < list.count; index++) {
        const struct wire_txn_row *row = list.rows[index];
        err = add_owned(search, row->account, OWNED_TXN_ID, row->id,
                        txn_state_is_open(row->state) ? "has an open transaction" : "idle", reterr);
    }
    transactions_release(&list);
    return err;
}

static enum pyr_err add_owned_group(void *search,
                                    const struct wire_group_row *row,
                                    struct pyr_error *reterr)
{
    return add_owned(search, row->account, OWNED_GROUP, row->group,
                     row->members > 0 ? "has members" : "idle", reterr);
}

static enum pyr_err find_owned_configs(void *search,
                                       const struct wire_group_config_response *page,
                                       struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < page->row_count; index++) {
        const struct wire_group_setting *row = &page->rows[index];
        if (index == 0 || !bytes_equal(row->group, row[-1].group)) {
            TRY(add_owned(search, row->account, OWNED_GROUP_CONFIG, row->group, "set", reterr));
        }
    }
    return PYR_OK;
}

static enum pyr_err find_owned_topics(struct client *client,
                                      const struct owner_search *search,
                                      struct pyr_error *reterr)
{
    struct client_call call;
    const struct wire_metadata_response *cluster = &call.response.as.metadata_response;
    enum pyr_err err = api_fetch_metadata(client, nullptr, &call, reterr);

    for (uint32_t index = 0; err == PYR_OK && index < cluster->topic_count; index++) {
        const struct wire_topic *topic = &cluster->topics[index];
        err = add_owned(search, topic->account, OWNED_TOPIC, topic->name,
                        topic_is_table(topic) ? "serves a table" : "exists", reterr);
    }
    client_call_release(client, &call);
    return err;
}

enum pyr_err user_state_read(struct pyr_client *client,
                             uint64_t account,
                             struct user_state *state,
                             struct pyr_error *reterr)
{
    struct owner_search search = {account, state};

    TRY(find_owned_ids(client->client, &search, reterr));
    TRY(client_groups_visit(client, add_owned_group, &search, reterr));
    TRY(client_group_configs_visit(client->client, find_owned_configs, &search, reterr));
    return find_owned_topics(client->client, &search, reterr);
}

void user_state_print(FILE *out, struct json *json, const struct user_state *state)
{
    static const char *const kinds[OWNED_KIND_COUNT] = {"transactional id", "group",
                                                        "group settings", "topic", "schema"};
    static const struct listing_column columns[] = {
        {"kind", "KIND", -17, CELL_TEXT},
        {"name", "NAME", -40, CELL_TEXT},
        {"state", "STATE", 0, CELL_TEXT},
        {0},
    };
    const struct listing listing = listing_begin(out, json, "items", columns);

    for (const struct owned_item *item = state->first; item; item = item->next) {
        LISTING_ROW(&listing, {.text = kinds[item->kind]},
                    {.bytes = {(const uint8_t *)item->name, item->name_bytes}},
                    {.text = item->state});
    }
    listing_end(&listing);
}

void user_state_release(struct user_state *state)
{
    while (state->first) {
        struct owned_item *item = state->first;
        state->first = item->next;
        free(item);
    }
}

/* -- Deleting -- */

/* Unset all settings of @group. Returns PYR_ERR_CONDITION instead if the group exists, because it
 * may depend on them. */
static enum pyr_err delete_owned_config(struct client *client,
                                        struct bytes group,
                                        struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_GROUP_DESCRIBE, .as.group_request.group = group};
    struct wire_config_change changes[GROUP_CONFIG_COUNT];

    enum pyr_err err = client_run(client, nullptr, &message, nullptr, reterr);
    if (err != PYR_ERR_NOT_FOUND) {
        return err == PYR_OK ? err_set(reterr, PYR_ERR_CONDITION, "the group exists") : err;
    }
    for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
        const struct group_setting setting =
            group_config_describe(&(struct group_config){0}, (struct bytes){0}, key);
        changes[key] = topic_config_pair(setting.name, nullptr);
    }
    message = (struct wire_message){.kind = WIRE_GROUP_CONFIG_ALTER,
                                    .as.group_config_alter = {.group = group,
                                                              .configs = changes,
                                                              .config_count = GROUP_CONFIG_COUNT}};
    return client_run(client, nullptr, &message, nullptr, reterr);
}

static enum pyr_err delete_owned(struct pyr_client *client,
                                 const struct owned_item *item,
                                 struct pyr_error *reterr)
{
    const struct bytes name = {(const uint8_t *)item->name, item->name_bytes};

    if (item->kind == OWNED_TXN_ID) {
        return transaction_delete(client->client, name, true, reterr);
    }
    return item->kind == OWNED_GROUP ? pyr_group_delete(client, item->name, reterr)
                                     : delete_owned_config(client->client, name, reterr);
}

static enum pyr_err delete_items(struct pyr_client *client,
                                 struct user_state *state,
                                 struct pyr_error *reterr)
{
    static const char *const reasons[OWNED_KIND_COUNT] = {
        "kept: has an open transaction", "kept: has members", "kept: the group exists"};

    for (struct owned_item *item = state->first; item; item = item->next) {
        /* Never delete a topic, because other users may depend on its records. */
        if (item->kind == OWNED_TOPIC) {
            item->state = "kept";
            continue;
        }
        enum pyr_err err = delete_owned(client, item, reterr);
        if (err != PYR_OK && err != PYR_ERR_NOT_FOUND && err != PYR_ERR_CONDITION) {
            err_wrap(reterr, "cannot delete '%.64s'", item->name);
            return err;
        }
        if (err == PYR_ERR_CONDITION) {
            item->state = reasons[item->kind];
            state->kept_count++;
        } else {
            item->state = "deleted";
        }
    }
    return PYR_OK;
}

enum pyr_err user_state_purge(struct pyr_client *client,
                              struct user_state *state,
                              struct pyr_error *reterr)
{
    struct client_topic *txns = nullptr;
    struct client_topic *groups = nullptr;

    /* Keep the coordinators' topics open, or each deletion would wait for their metadata. */
    IGNORE_ERROR(client_topic_open(client->client, TXN_TOPIC, 0, &txns, nullptr),
                 "the topic may not exist");
    IGNORE_ERROR(client_topic_open(client->client, OFFSETS_TOPIC, 0, &groups, nullptr),
                 "the topic may not exist");
    enum pyr_err err = delete_items(client, state, reterr);
    client_topic_close(client->client, groups);
    client_topic_close(client->client, txns);
    return err;
}
