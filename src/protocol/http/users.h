/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of the HTTP API that manages users, tokens, quotas and ACLs.
 */
#pragma once

#include "protocol/http/route.h"

/* The context of these routes is a struct http_api. They need http_api_prepare. */
extern const struct http_route http_user_routes[];
