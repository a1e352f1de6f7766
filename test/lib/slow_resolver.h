/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Slow name resolution. A program that has slow_resolver_dep among its dependencies gets this
 * getaddrinfo instead of the C library's. It is as fast as that one until a delay is set.
 */
#pragma once

#include <stdint.h>

/** Make each lookup of @host, or of every name and numeric address if it is NULL, take @delay_ms.
 * This also applies to lookups in progress, so 0 releases them. @host must stay valid. */
void slow_resolver_set(const char *host, uint32_t delay_ms);

/** Return the number of lookups that are being delayed now. */
uint32_t slow_resolver_waiting(void);
