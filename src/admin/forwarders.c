/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/forwarders.h"

#include <cjson/cJSON.h>
#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/listing.h"
#include "client/admin/groups.h"

/* -- Notes -- */

/* Write the JSON field @name with @value, unless that is empty. Bytes outside printable ASCII
 * become '?', so that escaping cannot make the text too long for an offset's metadata. */
static void put_note_text(struct json *json, const char *name, const char *value)
{
    char plain[PYR_ERROR_MESSAGE_MAX];

    (void)snprintf(plain, sizeof plain, "%s", value);
    for (char *at = plain; *at; at++) {
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    if (plain[0]) {
        json_put_text(json, name, plain);
    }
}

void forward_note_put(struct strbuf *text, const struct forward_note *note)
{
    struct json json = json_to_strbuf(text);

    json_begin_object(&json, nullptr);
    json_put_uint(&json, "target", note->target_hash);
    json_put_uint(&json, "center", note->center_hash);
    json_put_int(&json, "partition", note->center_partition);
    if (note->receipt != 0) {
        json_put_format(&json, "receipt", "%016" PRIx64, note->receipt);
        json_put_int(&json, "count", note->doubtful_count);
        json_put_int(&json, "epoch", note->doubtful_epoch);
    }
    put_note_text(&json, FORWARD_NOTE_PROBLEM, note->problem);
    put_note_text(&json, "outage", note->outage);
    put_note_text(&json, "loss", note->loss);
    if (note->loss_ms != 0) {
        json_put_int(&json, FORWARD_NOTE_LOSS_MS, note->loss_ms);
    }
    json_end(&json);
    ASSERT(!text->is_truncated);
}

/* Return the numeric JSON field @name of @root if it is between 0 and @max, and otherwise 0. */
static int64_t get_note_number(const cJSON *root, const char *name, int64_t max)
{
    double number = cJSON_GetNumberValue(cJSON_GetObjectItemCaseSensitive(root, name));

    return number >= 0 && number <= (double)max ? (int64_t)number : 0;
}

static void get_note_text(const cJSON *root, const char *name, char ret_text[PYR_ERROR_MESSAGE_MAX])
{
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(root, name));

    (void)snprintf(ret_text, PYR_ERROR_MESSAGE_MAX, "%s", text ? text : "");
}

void forward_note_parse(struct bytes text, struct forward_note *ret_note)
{
    const int64_t exact_max = INT64_C(1) << 53; /* cJSON keeps numbers as doubles. */
    cJSON *root = cJSON_ParseWithLength((const char *)text.data, text.count);
    char receipt[PYR_ERROR_MESSAGE_MAX];

    get_note_text(root, "receipt", receipt);
    *ret_note = (struct forward_note){
        .target_hash = (uint32_t)get_note_number(root, "target", UINT32_MAX),
        .center_hash = (uint32_t)get_note_number(root, "center", UINT32_MAX),
        .center_partition = (int32_t)get_note_number(root, "partition", INT32_MAX),
        .receipt = strtoull(receipt, nullptr, 16),
        .doubtful_count = get_note_number(root, "count", exact_max),
        .doubtful_epoch = (int32_t)get_note_number(root, "epoch", INT32_MAX),
        .loss_ms = get_note_number(root, FORWARD_NOTE_LOSS_MS, exact_max)};
    get_note_text(root, FORWARD_NOTE_PROBLEM, ret_note->problem);
    get_note_text(root, "outage", ret_note->outage);
    get_note_text(root, "loss", ret_note->loss);
    cJSON_Delete(root);
}

/* -- Reading the forwarders -- */

static void merge_note(struct forwarder_status *status, struct bytes text)
{
    struct forward_note *merged = &status->notes;
    struct forward_note note;

    forward_note_parse(text, &note);
    if (note.problem[0] && status->stopped_count++ == 0) {
        memcpy(merged->problem, note.problem, sizeof note.problem);
    }
    if (note.outage[0]) {
        memcpy(merged->outage, note.outage, sizeof note.outage);
    }
    if (note.loss_ms > merged->loss_ms) {
        merged->loss_ms = note.loss_ms;
        memcpy(merged->loss, note.loss, sizeof note.loss);
    }
}

/* Read the metadata of the committed offsets of @group, in which a forwarder stores its state, and
 * merge it into @status. *@ret_has_notes is set if there is any; an ordinary consumer group has
 * none. */
static enum pyr_err read_notes(struct client *client,
                               const char *group,
                               struct forwarder_status *status,
                               bool *ret_has_notes,
                               struct pyr_error *reterr)
{
    struct client_coordinator coordinator;

    TRY(client_find_coordinator(client, group, false, 0, &coordinator, reterr));
    struct client_call call = {.target = CLIENT_LEADER,
                               .partition = coordinator.partition,
                               .is_idempotent = true};
    struct wire_message message = {
        .kind = WIRE_OFFSETS_FETCH,
        .as.offsets = {.group = bytes_of_text(group), .log = coordinator.log}};
    const struct wire_offsets_response *response = &call.response.as.offsets_response;

    enum pyr_err err = client_call_list(client, &call, &message, reterr);
    for (uint32_t index = 0; err == PYR_OK && index < response->offset_count; index++) {
        const struct bytes text = response->offsets[index].metadata;
        if (text.count > 0) {
            *ret_has_notes = true;
        }
        merge_note(status, text);
    }
    client_call_release(client, &call);
    client_topic_close(client, coordinator.topic);
    return err;
}

static enum pyr_err read_forwarder(struct pyr_client *client,
                                   const char *name,
                                   struct forwarder_list *list,
                                   struct pyr_error *reterr)
{
    struct forwarder_status status = {.lag = 0};
    struct pyr_group *group = nullptr;
    bool has_notes = false;

    TRY(read_notes(client->client, name, &status, &has_notes, reterr));
    if (!has_notes) {
        return PYR_OK;
    }
    TRY(pyr_group_read(client, name, &group, reterr));
    (void)snprintf(status.name, sizeof status.name, "%s", name + strlen(FORWARDER_GROUP_PREFIX));
    status.is_running = group->member_count > 0;
    for (size_t index = 0; index < group->partition_count; index++) {
        status.lag += MAX(group->partitions[index].lag, 0);
        status.lag_ms = MAX(group->partitions[index].lag_ms, status.lag_ms);
    }
    pyr_group_free(group);

    struct forwarder_status *rows = reallocarray(list->rows, list->count + 1, sizeof *rows);
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the list of forwarders");
    }
    rows[list->count++] = status;
    list->rows = rows;
    return PYR_OK;
}

enum pyr_err forwarders_read(struct pyr_client *client,
                             struct forwarder_list *list,
                             struct pyr_error *reterr)
{
    /* Limit the work, because any user can create groups whose names look like a forwarder's. */
    enum { FORWARDERS_MAX = 16 };
    struct pyr_groups *groups = nullptr;
    enum pyr_err err = PYR_OK;
    size_t read_count = 0;

    TRY(pyr_groups_read(client, &groups, reterr));
    for (size_t index = 0;
         index < groups->group_count && read_count < FORWARDERS_MAX && err == PYR_OK; index++) {
        const char *name = groups->groups[index].name;
        if (strncmp(name, FORWARDER_GROUP_PREFIX, strlen(FORWARDER_GROUP_PREFIX)) == 0) {
            read_count++;
            err = read_forwarder(client, name, list, reterr);
        }
    }
    pyr_groups_free(groups);
    return err;
}

void forwarders_put(FILE *out, struct json *json, const struct forwarder_list *list)
{
    static const struct listing_column columns[] = {
        {"site", "FORWARDER", -32, CELL_TEXT},
        {"state", "STATE", -11, CELL_TEXT},
        {"lag", "LAG", 12, CELL_COUNT},
        {"lag_ms", "TIME LAG", 10, CELL_NUMBER},
        {"stopped_partitions", "STOPPED", 8, CELL_NUMBER},
        {0},
    };
    const struct listing listing = listing_begin(out, json, "forwarders", columns);

    for (size_t index = 0; index < list->count; index++) {
        const struct forwarder_status *status = &list->rows[index];
        const struct formatted age = format_span((uint64_t)status->lag_ms);
        const char *state = status->notes.outage[0] ? "waiting" : "running";
        LISTING_ROW(&listing, {.text = status->name},
                    {.text = status->is_running ? state : "not running"}, {.number = status->lag},
                    {.number = status->lag_ms, .text = status->lag_ms > 0 ? age.text : nullptr},
                    {.number = status->stopped_count});
    }
    listing_end(&listing);
}
