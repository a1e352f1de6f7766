/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What other commands share with `pyralog config`.
 */
#pragma once

#include "cli/common/session.h"
#include "wire/topic_config.h"

#define SETTINGS_DELETION_WARNING                                                                 \
    "If the new settings keep fewer records, the others are deleted, a whole segment at a time. " \
    "A partition can exceed a size limit by one segment, and existing segments keep their size. " \
    "Changing the settings back does not restore any records."
#define SETTINGS_UNDO_SUBJECT "the change of settings, but not any deletion of records"

/** Return whether a change to the topic setting @key can delete records. */
bool settings_key_deletes_records(enum topic_config key);

/** Print that @change replaces the value @old, as one line. */
void settings_print_change(FILE *out, const struct wire_config_change *change, const char *old);

/** List the defaults that the topic @name follows, if they limit its retention or were set with
 * `pyralog config set`. Only warn if they cannot be read. */
void settings_print_defaults_of(struct cli_session *session, const char *name);
