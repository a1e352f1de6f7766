/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The functions of channel.c that channel_timeouts.c also uses.
 */
#pragma once

#include "server/connection/channel.h"

/** Charge the memory of @channel and of its socket to the account of its current user. */
void channel_follow_account(struct channel *channel);

/** Return whether @channel must not read before its current frame is admitted or gets a buffer. */
bool channel_is_paused(const struct channel *channel);

/** Have the event loop call channel_flush() for @channel. */
void channel_schedule_flush(struct channel *channel);

/** Return whether the client has logged in, or needs no login. */
bool channel_is_logged_in(const struct channel *channel);

/** Log @reason, and stop delivering the requests of the channel @connection. It closes soon. */
void channel_disconnect(void *connection, const char *reason);

/** Queue @response on the channel @connection, which takes ownership of it. */
void channel_send(void *connection, struct response *response);
