/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds function names in the ELF symbol tables of the running program and its shared libraries.
 *
 * A stripped file still names the functions that it exports. Any other address is named after its
 * file, such as "[libc.so.6]". Nothing is cached, so symbols take up no memory between reports.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct profile_symbol {
    uintptr_t address;
    char name[120];
};

/** Return the index of the first of the sorted @symbols that is at or after @address. */
size_t profile_symbols_find(const struct profile_symbol *symbols, size_t count, uintptr_t address);

/** Name those @symbols, sorted by address, that lie in loaded code. Others keep their name. */
void profile_symbols_resolve(struct profile_symbol *symbols, size_t count);
