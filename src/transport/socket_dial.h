/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects a plain socket on a dedicated thread.
 *
 * Name resolution can block for many seconds and cannot be canceled, so each attempt has its own
 * thread and memory. An abandoned attempt finishes on its own.
 */
#pragma once

#include "transport/stream.h"

/** Implement stream_ops.dial. */
enum pyr_err socket_dial(struct stream_dialer *dialer, const char *url);

/** Implement stream_ops.dialer_abort. */
void socket_dial_abort(struct stream_dialer *dialer);

/** Implement stream_ops.dialer_close. */
void socket_dial_close(struct stream_dialer *dialer);
