/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A snapshot of a simulated machine with its memory, as a hypervisor takes one.
 *
 * An image has a copy of the struct sim, of every block from io_alloc(), and of the disk. Pointers
 * stay valid because everything is restored at its old address: a block of an image is not given
 * back to the C library while the image exists, even if its process has ended.
 */
#pragma once

#include "sim/io/io.h"

/* The memory of one machine, across the restarts of its process. It has at most one image. */
struct sim_memory;

/** Create a machine's memory. Free it with sim_memory_destroy(), after the last struct sim. */
struct sim_memory *sim_memory_create(void);

void sim_memory_destroy(struct sim_memory *memory);

/** Let @sim, which was just created, allocate from @memory. */
void sim_memory_attach(struct sim_memory *memory, struct sim *sim);

/** Replace the image of @memory with one of @sim, which must be idle. */
void sim_memory_save(struct sim_memory *memory, struct sim *sim);

/** Bring the saved process back, after the current one was destroyed. Return its disk, which the
 * caller then owns. The image is used up. */
struct sim_disk *sim_memory_restore(struct sim_memory *memory);
