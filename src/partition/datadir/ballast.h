/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ballast is a file in the data directory that only reserves disk space. When the disk is full,
 * the node shrinks the file to get space to work in. node/data/disk_space.h decides its size. All
 * functions block.
 */
#pragma once

#include "partition/datadir/datadir.h"

/** Return the size of the ballast, the file that reserves disk space in @dir, or 0 if there is
 * none. */
int64_t ballast_bytes(const struct dir *dir);

/** Resize the ballast, the file that reserves disk space in @dir, to @bytes. Errors are ignored,
 * because the node also works without that file. */
void ballast_resize(const struct dir *dir, int64_t bytes);
