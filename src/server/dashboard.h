/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The contents of dashboard.html, embedded at build time.
 */
#ifndef SERVER_DASHBOARD_H
#define SERVER_DASHBOARD_H

#include <stddef.h>

extern const size_t dashboard_bytes;
extern const unsigned char dashboard_page[];

#endif /* SERVER_DASHBOARD_H */
