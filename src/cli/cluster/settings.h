/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What other commands share with `pyralog config`.
 */
#pragma once

#include "cli/common/session.h"

/** List the defaults that the topic @name follows, if they limit its retention or were set with
 * `pyralog config set`. Only warn if they cannot be read. */
void settings_print_defaults_of(struct cli_session *session, const char *name);
