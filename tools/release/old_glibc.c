/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the wheel's extension module run with a C library that is older than glibc 2.38.
 *
 * The headers of glibc 2.38 and later rename strtol() to __isoc23_strtol(), which also accepts the
 * prefix "0b". Debian's static libraries were compiled with those headers. wheel.py links this file
 * into the module, so that their calls reach the functions that every glibc has.
 *
 * Compile this file as C17 without _GNU_SOURCE, or the headers rename the calls below too.
 */
#include <stdlib.h>

#pragma GCC visibility push(hidden)

long __isoc23_strtol(const char *text, char **ret_end, int base)
{
    return strtol(text, ret_end, base);
}

long long __isoc23_strtoll(const char *text, char **ret_end, int base)
{
    return strtoll(text, ret_end, base);
}

unsigned long __isoc23_strtoul(const char *text, char **ret_end, int base)
{
    return strtoul(text, ret_end, base);
}

unsigned long long __isoc23_strtoull(const char *text, char **ret_end, int base)
{
    return strtoull(text, ret_end, base);
}
