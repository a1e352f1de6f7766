/* SPDX-License-Identifier: Apache-2.0 */
#include "profile/stacks.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/checksum.h"

/* A frame pointer that is further than this from the previous one is taken for garbage. */
#define STACK_FRAME_BYTES_MAX ((uintptr_t)1 << 20)

/* A copy of an aligned part of the stack. It never spans two pages. */
struct window {
    pid_t thread;
    uintptr_t start;
    uintptr_t words[256];
};

static bool read_word(struct window *window, uintptr_t address, uintptr_t *ret_word)
{
    uintptr_t start = align_down(address, sizeof window->words);
    if (start != window->start) {
        /* Two struct iovec. The raw system call keeps sanitizers from checking the source. */
        const uintptr_t to[] = {(uintptr_t)window->words, sizeof window->words};
        const uintptr_t from[] = {start, sizeof window->words};
        if (syscall(SYS_process_vm_readv, window->thread, to, 1UL, from, 1UL, 0UL) <= 0) {
            return false;
        }
        window->start = start;
    }
    *ret_word = window->words[(address - start) / sizeof(uintptr_t)];
    return true;
}

void profile_stack_walk(struct profile_stack *stack, uintptr_t frame)
{
    struct window window = {.thread = gettid(), .start = UINTPTR_MAX};
    /* A frame starts with the caller's frame pointer and the return address. */
    uintptr_t next = 0;
    uintptr_t address = 0;
    while (stack->depth < PROFILE_DEPTH_MAX && frame % sizeof frame == 0 &&
           read_word(&window, frame, &next) && read_word(&window, frame + sizeof frame, &address) &&
           address != 0) {
        /* The return address may already belong to the next function. */
        stack->addresses[stack->depth++] = address - 1;
        if (next <= frame || next - frame > STACK_FRAME_BYTES_MAX) {
            break;
        }
        frame = next;
    }
}

struct profile_table *profile_table_create(void)
{
    struct profile_table *table =
        mmap(nullptr, sizeof *table, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (table == MAP_FAILED) {
        return nullptr;
    }
    (void)madvise(table, sizeof *table, MADV_NOHUGEPAGE); /* Only saves memory. */
    table->rows[0].stack = (struct profile_stack){.label = "[too many stacks]"};
    atomic_store(&table->rows[0].is_ready, true);
    atomic_store(&table->row_count, 1);
    return table;
}

void profile_table_destroy(struct profile_table *table)
{
    if (table) {
        (void)munmap(table, sizeof *table);
    }
}

/* Return the number of a new row for @stack, or 0 if @table is full. */
static uint32_t add_row(struct profile_table *table, const struct profile_stack *stack)
{
    uint32_t number = atomic_load(&table->row_count);
    do {
        if (number == PROFILE_ROWS_MAX) {
            return 0;
        }
    } while (!atomic_compare_exchange_weak(&table->row_count, &number, number + 1));
    table->rows[number].stack = *stack;
    atomic_store(&table->rows[number].is_ready, true);
    return number;
}

struct profile_row *profile_table_find(struct profile_table *table,
                                       const struct profile_stack *stack)
{
    /* At most half of the buckets are in use, so the search ends. */
    for (uint64_t hash = checksum_hash64(0, (struct bytes){(const uint8_t *)stack, sizeof *stack});;
         hash++) {
        _Atomic uint32_t *bucket = &table->buckets[hash % (UINT64_C(2) * PROFILE_ROWS_MAX)];
        uint32_t number = atomic_load(bucket);
        if (number == 0) {
            /* If two threads race for a bucket, one of their stacks gets a second row later.
             * Reports add up the rows of equal stacks. */
            number = add_row(table, stack);
            (void)atomic_compare_exchange_strong(bucket, &(uint32_t){0}, number);
            return &table->rows[number];
        }
        if (memcmp(&table->rows[number].stack, stack, sizeof *stack) == 0) {
            return &table->rows[number];
        }
    }
}
