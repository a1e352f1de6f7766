/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of node/peer/codec.c and node/peer/bundle.c: replica messages survive wire encoding with
 * all their fields, alone and in bundles.
 */
#include "lib/case.h"
#include "node/peer/bundle.h"
#include "node/peer/codec.h"

enum { FRAME_BYTES = 1024, KINDS = CONSENSUS_MESSAGE_KINDS };

/* One message of each kind. All values differ, so swapped fields are detected. */
static const struct consensus_message messages[KINDS] = {
    [CONSENSUS_PREVOTE] = {.as.vote_request = {.log = {11, 12}, .transfer_epoch = 13}},
    [CONSENSUS_PREVOTE_RESPONSE] = {.as.vote_response = {.is_granted = false, .is_removed = true}},
    [CONSENSUS_VOTE] = {.as.vote_request = {.log = {14, 15}, .transfer_epoch = 16}},
    [CONSENSUS_VOTE_RESPONSE] = {.as.vote_response = {.is_granted = true, .committed = {65, 66}}},
    [CONSENSUS_APPEND] = {.as.batches = {{17, 18}, 19, 20, 21, 38, {true, 67}, true}},
    [CONSENSUS_APPEND_RESPONSE] =
        {.as.response = {CONSENSUS_OUTCOME_DIVERGED, 22, 23, 49, {24, 25}, 63, {68, 69}}},
    [CONSENSUS_GET_LOG_END] =
        {.as.log_end = {26, 27, {28, 29}, {39, 40}, 47, {50, 51}, {0, false}}},
    [CONSENSUS_GET_LOG_END_RESPONSE] =
        {.as.log_end = {30, 31, {32, 33}, {41, 42}, 48, {52, 53}, {58, true}}},
    [CONSENSUS_INSTALL_SNAPSHOT] = {.as.install_snapshot = {{34, 35}, 36, 37, 38}},
    [CONSENSUS_REPAIR] = {.as.repair = {REPAIR_SUBJECT_RANGE, 43, .offset_end = 44}},
    [CONSENSUS_REPAIR_RESPONSE] =
        {.as.repair =
             {REPAIR_SUBJECT_COPY, 45, 46, true, true, 54, 55, 56, 1, 57, {59, 60, 61, 62, 64}}},
};

static const struct consensus_envelope envelope = {.log = {{1, 2}},
                                                   .from = {{3}, {{4, 5}}},
                                                   .incarnation = 6,
                                                   .boot_id = 7};

/* Encode @msg as a frame of @version, and decode it again. */
static struct peer_msg round_trip(const struct peer_msg *msg, uint8_t version)
{
    static uint8_t frame[FRAME_BYTES];
    struct wire_message message = {.version = version};
    peer_msg_to_wire(msg, &message);
    if (message.kind == WIRE_REPAIR) {
        peer_msg_downgrade(&message, version);
    }
    size_t bytes = 0;
    struct bytes_mut space = {frame, sizeof frame};
    CHECK_INT(wire_encode(&message, space, &bytes, nullptr), PYR_OK);
    if (message.payload.count > 0) {
        memcpy(frame + bytes, message.payload.data, message.payload.count);
    }
    struct wire_arena rows = {0};
    struct wire_message decoded;
    struct bytes whole = {frame, bytes + message.payload.count};
    CHECK_INT(wire_decode(whole, &rows, &decoded, nullptr), PYR_OK);
    struct peer_msg found;
    CHECK(peer_msg_from_wire(&decoded, &found));
    return found;
}

static bool is_same_position(struct quorum_position left, struct quorum_position right)
{
    return left.epoch == right.epoch && left.end == right.end;
}

static bool is_same(const struct consensus_message *left, const struct consensus_message *right)
{
    const struct consensus_batches *batches[] = {&left->as.batches, &right->as.batches};
    const struct consensus_append_response *responses[] = {&left->as.response, &right->as.response};
    const struct consensus_log_end *tails[] = {&left->as.log_end, &right->as.log_end};
    switch (left->kind) {
    case CONSENSUS_PREVOTE:
    case CONSENSUS_VOTE:
        return is_same_position(left->as.vote_request.log, right->as.vote_request.log) &&
               left->as.vote_request.transfer_epoch == right->as.vote_request.transfer_epoch;
    case CONSENSUS_PREVOTE_RESPONSE:
    case CONSENSUS_VOTE_RESPONSE:
        return left->as.vote_response.is_granted == right->as.vote_response.is_granted &&
               left->as.vote_response.is_removed == right->as.vote_response.is_removed &&
               is_same_position(left->as.vote_response.committed,
                                right->as.vote_response.committed);
    case CONSENSUS_APPEND:
        return is_same_position(batches[0]->before, batches[1]->before) &&
               batches[0]->epoch == batches[1]->epoch &&
               batches[0]->offset_end == batches[1]->offset_end &&
               batches[0]->committed == batches[1]->committed &&
               batches[0]->durable == batches[1]->durable &&
               batches[0]->counts_all_voters == batches[1]->counts_all_voters &&
               batches[0]->divergence.is_found == batches[1]->divergence.is_found &&
               batches[0]->divergence.offset == batches[1]->divergence.offset;
    case CONSENSUS_APPEND_RESPONSE:
        return responses[0]->outcome == responses[1]->outcome &&
               responses[0]->position == responses[1]->position &&
               responses[0]->durable == responses[1]->durable &&
               responses[0]->committed == responses[1]->committed &&
               responses[0]->hash.end == responses[1]->hash.end &&
               responses[0]->hash.value == responses[1]->hash.value &&
               is_same_position(responses[0]->epoch_end, responses[1]->epoch_end);
    case CONSENSUS_GET_LOG_END:
    case CONSENSUS_GET_LOG_END_RESPONSE:
        return tails[0]->boot_id == tails[1]->boot_id && tails[0]->number == tails[1]->number &&
               is_same_position(tails[0]->log, tails[1]->log) &&
               is_same_position(tails[0]->reported, tails[1]->reported) &&
               tails[0]->reported_batch_epoch == tails[1]->reported_batch_epoch;
    case CONSENSUS_INSTALL_SNAPSHOT:
        return is_same_position(left->as.install_snapshot.position,
                                right->as.install_snapshot.position) &&
               left->as.install_snapshot.digest == right->as.install_snapshot.digest &&
               left->as.install_snapshot.committed == right->as.install_snapshot.committed;
    case CONSENSUS_REPAIR:
    case CONSENSUS_REPAIR_RESPONSE:
        return left->as.repair.offset == right->as.repair.offset &&
               left->as.repair.offset_end == right->as.repair.offset_end &&
               left->as.repair.subject == right->as.repair.subject &&
               left->as.repair.is_compacted == right->as.repair.is_compacted &&
               left->as.repair.is_missing == right->as.repair.is_missing &&
               left->as.repair.checksum == right->as.repair.checksum &&
               left->as.repair.cleaned_to == right->as.repair.cleaned_to &&
               left->as.repair.marker_span == right->as.repair.marker_span &&
               left->as.repair.purged_to == right->as.repair.purged_to;
    case CONSENSUS_TIMEOUT_NOW:
    case CONSENSUS_MESSAGE_NONE:
    case CONSENSUS_MESSAGE_KINDS:
        return true;
    }
    return false;
}

TEST(msg, round_trips)
{
    for (int kind = CONSENSUS_PREVOTE; kind < CONSENSUS_MESSAGE_KINDS; kind++) {
        struct peer_msg msg = {.envelope = envelope, .message = messages[kind]};
        msg.message.kind = (enum consensus_message_kind)kind;
        msg.message.epoch = 8;
        msg.message.promised_epoch = 9;
        msg.message.config_end = 10;
        msg.message.reported = (struct quorum_position){70, 71};
        msg.message.recipient = 72;
        bool has_batches = kind == CONSENSUS_APPEND || kind == CONSENSUS_INSTALL_SNAPSHOT ||
                           kind == CONSENSUS_REPAIR_RESPONSE;
        msg.batches = bytes_of_text(has_batches ? "batches" : "");

        struct peer_msg found = round_trip(&msg, WIRE_VERSION);

        CHECK_INT(found.message.kind, kind);
        CHECK_INT(found.message.epoch, 8);
        CHECK_INT(found.message.promised_epoch, 9);
        CHECK(is_same_position(found.message.reported, msg.message.reported));
        CHECK_INT(found.message.recipient, 72);
        CHECK_INT(found.message.config_end, 10);
        CHECK(is_same(&found.message, &msg.message));
        CHECK(bytes_equal(found.batches, msg.batches));
        CHECK(log_id_equal(&found.envelope.log, &envelope.log));
        CHECK(replica_id_equal(&found.envelope.from, &envelope.from));
        CHECK_INT(found.envelope.incarnation, 6);
        CHECK_INT(found.envelope.boot_id, 7);
    }
}

TEST(msg, tells_an_old_peer_the_subject_by_the_range)
{
    enum { VERSION_OF_0_5_0 = 12 };

    static const struct {
        struct consensus_repair sent;
        int64_t offset; /* The offset by which version 0.5.0 knows that subject. */
    } rows[] = {
        {{.subject = REPAIR_SUBJECT_RANGE, .offset = 5, .offset_end = 9}, 5},
        {{.subject = REPAIR_SUBJECT_COPY, .offset = 5, .offset_end = 9}, 5},
        {{.subject = REPAIR_SUBJECT_SNAPSHOT, .offset = 5, .offset_end = 5}, 5},
        {{.subject = REPAIR_SUBJECT_PROGRESS}, -1},
        {{.subject = REPAIR_SUBJECT_NOTICE}, -2},
        {{.subject = REPAIR_SUBJECT_HASH, .offset_end = 9}, -3},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        const struct peer_msg msg = {
            .envelope = envelope,
            .message = {.kind = CONSENSUS_REPAIR, .as.repair = rows[row].sent}};

        const struct peer_msg found = round_trip(&msg, VERSION_OF_0_5_0);

        CHECK_INT(found.message.as.repair.offset, rows[row].offset);
        CHECK_INT(found.message.as.repair.subject, rows[row].sent.subject);
    }
}

/* Other frame kinds and out-of-range values must not reach the consensus state machine. */
TEST(msg, rejects_invalid_frames)
{
    struct peer_msg msg;
    struct wire_message message = {.kind = WIRE_HEARTBEAT};
    CHECK(!peer_msg_from_wire(&message, &msg));

    message.kind = WIRE_APPEND_RESPONSE;
    message.as.append_response.outcome = CONSENSUS_OUTCOME_UNKNOWN + 1;
    CHECK(!peer_msg_from_wire(&message, &msg));
    message.as.append_response.outcome = CONSENSUS_OUTCOME_UNKNOWN;
    CHECK(peer_msg_from_wire(&message, &msg));
    message.as.append_response.replica.seen.end = -1;
    CHECK(!peer_msg_from_wire(&message, &msg));
}

/* -- Bundles -- */

static struct wire_message wire_form(enum consensus_message_kind kind, const char *batches)
{
    struct peer_msg msg = {envelope, messages[kind], bytes_of_text(batches)};
    struct wire_message message = {0};

    msg.message.kind = kind;
    peer_msg_to_wire(&msg, &message);
    return message;
}

static void check_bundle(uint8_t version)
{
    static uint8_t data[FRAME_BYTES];
    const struct wire_message sent[] = {wire_form(CONSENSUS_APPEND, "batches"),
                                        wire_form(CONSENSUS_APPEND_RESPONSE, ""),
                                        wire_form(CONSENSUS_APPEND, "")};
    struct wire_message found = {.version = version};
    struct bytes rest = {data, 0};
    for (size_t index = 0; index < COUNT_OF(sent); index++) {
        bundle_put(&sent[index], version, data + rest.count);
        rest.count += bundle_message_bytes(&sent[index], version);
    }

    for (size_t index = 0; index < COUNT_OF(sent); index++) {
        struct peer_msg msg = {0};
        CHECK(bundle_take(&rest, &found) && peer_msg_from_wire(&found, &msg));
        CHECK_INT(found.kind, sent[index].kind);
        CHECK(bytes_equal(msg.batches, sent[index].payload));
        CHECK(log_id_equal(&msg.envelope.log, &envelope.log));
        CHECK(memcmp(&found.sender.storage, &envelope.from.storage, sizeof(struct storage_id)) ==
              0);
    }
    CHECK(rest.count == 0 && !bundle_take(&rest, &found));
}

TEST(bundle, returns_its_messages_in_order_in_every_version)
{
    for (uint8_t version = WIRE_VERSION_MIN; version <= WIRE_VERSION; version++) {
        check_bundle(version);
    }
}

TEST(bundle, takes_only_small_appends_and_responses)
{
    struct wire_message append = wire_form(CONSENSUS_APPEND, "batches");
    const struct wire_message vote = wire_form(CONSENSUS_VOTE, "");

    CHECK_INT(bundle_message_bytes(&vote, WIRE_VERSION), 0);
    append.payload.count = BUNDLE_BATCH_BYTES_MAX + 1;
    CHECK_INT(bundle_message_bytes(&append, WIRE_VERSION), 0);
}

TEST(bundle, rejects_truncated_and_forged_messages)
{
    static uint8_t data[FRAME_BYTES];
    const struct wire_message append = wire_form(CONSENSUS_APPEND, "batches");
    struct wire_message found = {.version = WIRE_VERSION};
    size_t bytes = bundle_message_bytes(&append, WIRE_VERSION);
    bundle_put(&append, WIRE_VERSION, data);

    for (size_t count = 0; count < bytes; count++) {
        CHECK(!bundle_take(&(struct bytes){data, count}, &found));
    }
    for (int kind = 0; kind <= UINT8_MAX; kind++) { /* No other kind may have batches. */
        data[0] = (uint8_t)kind;
        CHECK_INT(bundle_take(&(struct bytes){data, sizeof data}, &found), kind == WIRE_APPEND);
    }
}
