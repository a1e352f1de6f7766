/* SPDX-License-Identifier: Apache-2.0 */
#include "profile/symbols.h"

#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"

struct symbols {
    struct profile_symbol *rows;
    size_t count;
};

size_t profile_symbols_find(const struct profile_symbol *symbols, size_t count, uintptr_t address)
{
    size_t low = 0;
    while (low < count) {
        size_t middle = low + (count - low) / 2;
        if (symbols[middle].address < address) {
            low = middle + 1;
        } else {
            count = middle;
        }
    }
    return low;
}

/* Return those of @all that lie in the @bytes bytes from @start. */
static struct symbols symbols_within(struct symbols all, uintptr_t start, size_t bytes)
{
    size_t end = profile_symbols_find(all.rows, all.count, start + bytes);
    size_t first = profile_symbols_find(all.rows, end, start);
    return (struct symbols){all.rows + first, end - first};
}

/* Return a table of @bytes bytes at @position, or NULL if it does not lie within @file. */
static const void *file_part(struct bytes file, uint64_t position, uint64_t bytes)
{
    return position <= file.count && bytes <= file.count - position ? file.data + position
                                                                    : nullptr;
}

static void name_function(struct symbols symbols, const char *name)
{
    /* Drop suffixes such as ".isra.0". Of aliases (write, __write), keep the shortest. */
    size_t bytes = strcspn(name, ".");
    for (size_t index = 0; index < symbols.count && bytes > 0; index++) {
        struct profile_symbol *symbol = &symbols.rows[index];
        if (symbol->name[0] == '[' || bytes < strlen(symbol->name)) {
            (void)snprintf(symbol->name, sizeof symbol->name, "%.*s", (int)bytes, name);
        }
    }
}

static void read_symbol_table(struct symbols symbols,
                              struct bytes file,
                              uintptr_t base,
                              const Elf64_Shdr *table,
                              const Elf64_Shdr *strings)
{
    const Elf64_Sym *rows = file_part(file, table->sh_offset, table->sh_size);
    const char *names = file_part(file, strings->sh_offset, strings->sh_size);
    if (!rows || !names || strings->sh_size == 0 || names[strings->sh_size - 1] != '\0') {
        return;
    }
    size_t count = table->sh_size / sizeof *rows;
    for (const Elf64_Sym *row = rows; row < rows + count; row++) {
        if (ELF64_ST_TYPE(row->st_info) == STT_FUNC && row->st_name < strings->sh_size) {
            name_function(symbols_within(symbols, base + row->st_value, row->st_size),
                          names + row->st_name);
        }
    }
}

static void read_symbol_tables(struct symbols symbols, struct bytes file, uintptr_t base)
{
    const Elf64_Ehdr *header = file_part(file, 0, sizeof *header);
    if (!header || memcmp(header->e_ident, ELFMAG, SELFMAG) != 0) {
        return;
    }
    const Elf64_Shdr *sections =
        file_part(file, header->e_shoff, header->e_shnum * sizeof *sections);
    for (size_t index = 0; sections && index < header->e_shnum; index++) {
        const Elf64_Shdr *table = &sections[index];
        if ((table->sh_type == SHT_SYMTAB || table->sh_type == SHT_DYNSYM) &&
            table->sh_link < header->e_shnum) {
            read_symbol_table(symbols, file, base, table, &sections[table->sh_link]);
        }
    }
}

static void read_file(struct symbols symbols, const char *path, uintptr_t base)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    size_t bytes = (size_t)lseek(fd, 0, SEEK_END);
    void *data = mmap(nullptr, bytes, PROT_READ, MAP_PRIVATE, fd, 0);
    (void)close(fd);
    if (data != MAP_FAILED) {
        read_symbol_tables(symbols, (struct bytes){data, bytes}, base);
        (void)munmap(data, bytes);
    }
}

static int resolve_object(struct dl_phdr_info *object, size_t, void *ctx)
{
    bool is_program = object->dlpi_name[0] == '\0';
    const char *file_name =
        is_program ? program_invocation_short_name : basename(object->dlpi_name);
    for (size_t index = 0; index < object->dlpi_phnum; index++) {
        const Elf64_Phdr *segment = &object->dlpi_phdr[index];
        struct symbols symbols = symbols_within(
            *(struct symbols *)ctx, object->dlpi_addr + segment->p_vaddr, segment->p_memsz);
        if (segment->p_type != PT_LOAD || !(segment->p_flags & PF_X) || symbols.count == 0) {
            continue;
        }
        for (size_t row = 0; row < symbols.count; row++) {
            (void)snprintf(symbols.rows[row].name, sizeof symbols.rows->name, "[%s]", file_name);
        }
        /* /proc/self/exe is the running program even after an upgrade has replaced its file. */
        read_file(symbols, is_program ? "/proc/self/exe" : object->dlpi_name, object->dlpi_addr);
    }
    return 0;
}

void profile_symbols_resolve(struct profile_symbol *symbols, size_t count)
{
    (void)dl_iterate_phdr(resolve_object, &(struct symbols){symbols, count});
}
