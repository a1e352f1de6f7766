/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of node/peer/codec.c: replica messages survive wire encoding with all their fields.
 */
#include "lib/case.h"
#include "node/peer/codec.h"

enum { FRAME_BYTES = 1024, KINDS = REPLICA_MESSAGE_KINDS };

/* One message of each kind. All values differ, so swapped fields are detected. */
static const struct replica_message messages[KINDS] = {
    [REPLICA_PREVOTE] = {.as.candidacy = {.log = {11, 12}, .handed_over = 13}},
    [REPLICA_PREVOTE_ANSWER] = {.as.ballot = {.is_granted = false, .is_removed = true}},
    [REPLICA_VOTE] = {.as.candidacy = {.log = {14, 15}, .handed_over = 16}},
    [REPLICA_VOTE_ANSWER] = {.as.ballot = {.is_granted = true, .is_removed = false}},
    [REPLICA_APPEND] = {.as.batches = {{17, 18}, 19, 20, 21, 38}},
    [REPLICA_APPEND_ANSWER] = {.as.answer = {REPLICA_OUTCOME_FORK, 22, 23, 49, {24, 25}}},
    [REPLICA_TAIL] = {.as.tail = {26, 27, {28, 29}, {39, 40}, 47, {50, 51}}},
    [REPLICA_TAIL_ANSWER] = {.as.tail = {30, 31, {32, 33}, {41, 42}, 48, {52, 53}}},
    [REPLICA_HEAD] = {.as.head = {{34, 35}, 36, 37}},
    [REPLICA_MEND] = {.as.mend = {43, 44}},
    [REPLICA_MEND_ANSWER] = {.as.mend = {45, 46}},
};

static const struct replica_envelope envelope = {.log = {{1, 2}},
                                                 .from = {{3}, {{4, 5}}},
                                                 .incarnation = 6,
                                                 .run = 7};

/* Encode @letter as a frame and decode it again. */
static struct member_letter pass(const struct member_letter *letter)
{
    static uint8_t frame[FRAME_BYTES];
    struct wire_message message = {.version = WIRE_VERSION};
    letter_to_wire(letter, &message);
    size_t bytes = 0;
    struct bytes_mut room = {frame, sizeof frame};
    CHECK_INT(wire_encode(&message, room, &bytes, NULL), PYR_OK);
    if (message.payload.count > 0) {
        memcpy(frame + bytes, message.payload.data, message.payload.count);
    }
    struct wire_room rows = {0};
    struct wire_message heard;
    struct bytes whole = {frame, bytes + message.payload.count};
    CHECK_INT(wire_decode(whole, &rows, &heard, NULL), PYR_OK);
    struct member_letter found;
    CHECK(letter_from_wire(&heard, &found));
    return found;
}

static bool is_same_position(struct quorum_position left, struct quorum_position right)
{
    return left.epoch == right.epoch && left.end == right.end;
}

static bool is_same(const struct replica_message *left, const struct replica_message *right)
{
    const struct replica_batches *batches[] = {&left->as.batches, &right->as.batches};
    const struct replica_answer *answers[] = {&left->as.answer, &right->as.answer};
    const struct replica_tail *tails[] = {&left->as.tail, &right->as.tail};
    switch (left->kind) {
    case REPLICA_PREVOTE:
    case REPLICA_VOTE:
        return is_same_position(left->as.candidacy.log, right->as.candidacy.log) &&
               left->as.candidacy.handed_over == right->as.candidacy.handed_over;
    case REPLICA_PREVOTE_ANSWER:
    case REPLICA_VOTE_ANSWER:
        return left->as.ballot.is_granted == right->as.ballot.is_granted &&
               left->as.ballot.is_removed == right->as.ballot.is_removed;
    case REPLICA_APPEND:
        return is_same_position(batches[0]->before, batches[1]->before) &&
               batches[0]->epoch == batches[1]->epoch &&
               batches[0]->offset_end == batches[1]->offset_end &&
               batches[0]->committed == batches[1]->committed &&
               batches[0]->durable == batches[1]->durable;
    case REPLICA_APPEND_ANSWER:
        return answers[0]->outcome == answers[1]->outcome &&
               answers[0]->place == answers[1]->place &&
               answers[0]->durable == answers[1]->durable &&
               is_same_position(answers[0]->fork, answers[1]->fork);
    case REPLICA_TAIL:
    case REPLICA_TAIL_ANSWER:
        return tails[0]->run == tails[1]->run && tails[0]->number == tails[1]->number &&
               is_same_position(tails[0]->log, tails[1]->log) &&
               is_same_position(tails[0]->seen, tails[1]->seen) &&
               tails[0]->seen_batch == tails[1]->seen_batch;
    case REPLICA_HEAD:
        return is_same_position(left->as.head.place, right->as.head.place) &&
               left->as.head.digest == right->as.head.digest &&
               left->as.head.committed == right->as.head.committed;
    case REPLICA_MEND:
    case REPLICA_MEND_ANSWER:
        return left->as.mend.offset == right->as.mend.offset &&
               left->as.mend.offset_end == right->as.mend.offset_end;
    case REPLICA_HAND_OVER:
    case REPLICA_MESSAGE_NONE:
    case REPLICA_MESSAGE_KINDS:
        return true;
    }
    return false;
}

TEST(letter, comes_as_it_went)
{
    for (int kind = REPLICA_PREVOTE; kind < REPLICA_MESSAGE_KINDS; kind++) {
        struct member_letter letter = {.envelope = envelope, .message = messages[kind]};
        letter.message.kind = (enum replica_message_kind)kind;
        letter.message.epoch = 8;
        letter.message.promise = 9;
        letter.message.config_end = 10;
        bool has_batches =
            kind == REPLICA_APPEND || kind == REPLICA_HEAD || kind == REPLICA_MEND_ANSWER;
        letter.batches = bytes_of_text(has_batches ? "batches" : "");

        struct member_letter found = pass(&letter);

        CHECK_INT(found.message.kind, kind);
        CHECK_INT(found.message.epoch, 8);
        CHECK_INT(found.message.promise, 9);
        CHECK_INT(found.message.config_end, 10);
        CHECK(is_same(&found.message, &letter.message));
        CHECK(bytes_equal(found.batches, letter.batches));
        CHECK(log_id_equal(&found.envelope.log, &envelope.log));
        CHECK(quorum_member_equal(&found.envelope.from, &envelope.from));
        CHECK_INT(found.envelope.incarnation, 6);
        CHECK_INT(found.envelope.run, 7);
    }
}

/* Other frame kinds and out-of-range values must not reach the consensus state machine. */
TEST(letter, is_not_made_of_anything_else)
{
    struct member_letter letter;
    struct wire_message message = {.kind = WIRE_BEAT};
    CHECK(!letter_from_wire(&message, &letter));

    message.kind = WIRE_APPEND_ANSWER;
    message.as.append_answer.outcome = REPLICA_OUTCOME_UNKNOWN + 1;
    CHECK(!letter_from_wire(&message, &letter));
    message.as.append_answer.outcome = REPLICA_OUTCOME_UNKNOWN;
    CHECK(letter_from_wire(&message, &letter));
}
