/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The support archive of `pyralog why --bundle`. It takes no page that holds keys or values of
 * records. A page that cannot be read is replaced with NAME.error, which has the reason.
 */
#pragma once

#include "admin/health/diagnosis.h"

/** Write the findings of the deep @diagnosis, and the pages of its nodes, to the new .tar.gz
 * file @path. Fails only if that file cannot be written. */
enum pyr_err bundle_write(const char *path,
                          const struct diagnosis *diagnosis,
                          struct pyr_error *reterr);
