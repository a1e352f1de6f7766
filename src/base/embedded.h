/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that are compiled into a program. At build time, embed.py turns a list of files into an
 * array of struct embedded_file, which ends with an entry whose name is NULL.
 */
#pragma once

#include "base/bytes.h"

struct embedded_file {
    const char *name;     /* The file's name without its directory. */
    struct bytes content; /* Followed by a NUL byte, which is not counted. */
};
