/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts the handles that use a table, so that pyr_kv_close can refuse to free it under them.
 */
#pragma once

struct pyr_kv;

enum kv_child { KV_CHILD_READER, KV_CHILD_WATCH, KV_CHILD_VIEW, KV_CHILD_QUERY, KV_CHILD_KINDS };

/** Count a new handle of the kind @child that uses @kv, which may be NULL. Thread-safe. */
void kv_add_child(struct pyr_kv *kv, enum kv_child child);

/** Undo kv_add_child. This must be the handle's last use of @kv. Thread-safe. */
void kv_remove_child(struct pyr_kv *kv, enum kv_child child);
