/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keywords of C23, for compilers that implement only its draft.
 *
 * Pyralog is C23, and is developed with GCC 16. It must also build on a fresh Debian 12, and as a
 * package for it, where the compilers are GCC 12 and clang 14. The code therefore uses only the
 * parts of C23 that those accept, and the keywords that this header can supply.
 */
#pragma once

#if __STDC_VERSION__ < 202311L
#include <stdalign.h>
#include <stdbool.h>

#undef static_assert /* <assert.h> may have defined it. */
#define static_assert(...) _Static_assert(__VA_ARGS__)
#define thread_local       _Thread_local
#define typeof             __typeof__
#endif
