/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of a forwarder's state that a node reads for its metrics.
 *
 * A forwarder (admin/forwarders.h) commits its positions as the offsets of a group. The metadata of
 * each offset is a note: a JSON object without white space.
 */
#pragma once

/* The forwarder's name follows this in the name of its group. */
#define FORWARDER_GROUP_PREFIX "forward."

/* A note has this member only while its partition is stopped. */
#define FORWARD_NOTE_PROBLEM "problem"

/* When the forwarder last found that records were deleted before it had sent them. */
#define FORWARD_NOTE_LOSS_MS "loss_ms"
