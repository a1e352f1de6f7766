/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the first record at or after a timestamp. The store is unlocked while the search reads.
 */
#include "embed/log.h"
#include "kv/time_search.h"

enum pyr_err pyr_log_find_time(struct pyr_log *log,
                               int64_t timestamp_ms,
                               struct pyr_position *ret_position,
                               struct pyr_error *reterr)
{
    struct pyr_store *store = log->store;
    struct time_search search;
    TRY(store_check_fork(store, reterr));
    store_lock(store);
    time_search_begin(&search, store->io, log->partition, timestamp_ms);
    while (time_search_next(&search)) {
        store_unlock(store);
        time_search_scan(&search);
        store_lock(store);
    }
    if (search.error.code == PYR_OK) {
        ret_position->segment = segment_log_segment_of(log->partition->segments, search.offset);
        ret_position->offset = search.offset;
    } else if (reterr) {
        *reterr = search.error;
    }
    store_unlock(store);
    return search.error.code;
}
