/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The features of C23 that Pyralog uses. meson.build and tools/compiler.sh accept a compiler that compiles this file.
 *
 * It includes no header of the C library, because tools/setup.sh tries it before that library is installed.
 */
#include <stdckdint.h>

enum [[nodiscard]] result : unsigned char { RESULT_OK, RESULT_OVERFLOW };

static_assert(sizeof(nullptr) == sizeof(void *));

constexpr unsigned char FIRST_BYTE =
#embed "c23_probe.c" limit(1)
    ;

enum result probe(int *ret_sum, void *)
{
    return ckd_add(ret_sum, *ret_sum, FIRST_BYTE) ? RESULT_OVERFLOW : RESULT_OK;
}
