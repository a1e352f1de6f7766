/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The query parameters with which a fetch or a tail selects records: key, text and header. They
 * match a record as the API and the console show it, so after decoding with its schema.
 */
#pragma once

#include "pyralog.h"

#include "protocol/http/route.h"

/** Find out whether @record matches all filters of @request. Fails if that depends on a schema,
 * and the registry does not respond. */
enum pyr_err record_filter_apply(const struct http_request *request,
                                 const struct pyr_record *record,
                                 bool *ret_matches,
                                 struct pyr_error *reterr);
