/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file `ballast` in a data directory holds disk space that a node gives back when its disk is
 * full. node/data/disk_space.h decides its size. All functions block.
 */
#pragma once

#include "partition/datadir/datadir.h"

/** Return the size of the ballast in @dir, or 0 if there is none. */
int64_t ballast_bytes(const struct dir *dir);

/** Make the ballast @bytes large. Errors are ignored: the node also works without a ballast. */
void ballast_resize(const struct dir *dir, int64_t bytes);

/** Free half of the ballast in @dir, so that a node can start on a full disk. */
void ballast_shrink(const struct dir *dir);
