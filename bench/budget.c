/* SPDX-License-Identifier: Apache-2.0 */
#include "budget.h"

#include <stdlib.h>
#include <string.h>

#include "base/checksum.h"

/* 64 MiB of batches exceeds the last-level cache. The WAL and segment buffers are small and stay
 * cached, as in the real log. */
enum { BATCHES = 64, WAL_BATCHES = 4 };

void budget_open(struct budget *budget)
{
    *budget = (struct budget){.batches = bench_memory(BATCHES * BUDGET_BATCH_BYTES),
                              .cache = bench_memory(BATCHES * BUDGET_BATCH_BYTES),
                              .wal = bench_memory(WAL_BATCHES * BUDGET_BATCH_BYTES),
                              .segment = bench_memory(BUDGET_BATCH_BYTES)};
    for (int batch = 0; batch < BATCHES; batch++) {
        budget_pass(budget);
    }
}

void budget_pass(struct budget *budget)
{
    size_t place = budget->next % BATCHES * BUDGET_BATCH_BYTES;
    uint8_t *cached = budget->cache + place;
    uint8_t *wal = budget->wal + budget->next % WAL_BATCHES * BUDGET_BATCH_BYTES;

    memcpy(cached, budget->batches + place, BUDGET_BATCH_BYTES);
    bench_use(checksum_crc32c(0, (struct bytes){.data = cached, .count = BUDGET_BATCH_BYTES}));
    memcpy(wal, cached, BUDGET_BATCH_BYTES);
    bench_use(wal[BUDGET_BATCH_BYTES - 1]);
    memcpy(budget->segment, cached, BUDGET_BATCH_BYTES);
    bench_use(budget->segment[BUDGET_BATCH_BYTES - 1]);
    budget->next++;
}

void budget_close(struct budget *budget)
{
    free(budget->batches);
    free(budget->cache);
    free(budget->wal);
    free(budget->segment);
}
