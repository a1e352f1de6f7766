/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated I/O backend: a virtual disk and a virtual clock, driven by a seed.
 *
 *      struct sim_disk *disk = sim_disk_create();
 *      struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 7});
 *      ... pass sim_io(sim) wherever a struct io is needed; paths start at "/" ...
 *      sim_destroy(sim);
 *
 * Operations and jobs become events in virtual time. io_loop_wait() advances the clock to the next
 * event and runs it, so a run never sleeps and is deterministic. Latencies are random, so
 * completions arrive in any order. Blocking calls take no virtual time unless a fault slows them. A
 * wait that can never end aborts the program.
 *
 * Faults are either rules (struct sim_fault: "fail the third write to a path containing 'wal' with
 * EIO") or probabilities per million operations. Operations are counted by kind, so a test can fail
 * the nth one for every n. See io/testing.h for allocation failures, and disk.h for full disks and
 * crashes.
 *
 * When a write completes, its buffer is compared with the contents at submission. This always
 * catches a buffer modified in flight, which a real device exposes only rarely.
 *
 * Single-threaded. The caller owns the disk, which must outlive the environment.
 */
#pragma once

#include "io/io.h"
#include "sim/io/disk.h"

struct sim;

/* The wall clock's default start: 2026-01-01. */
#define SIM_WALL_MS INT64_C(1767225600000)

/* Operation kinds for counters and faults, covering both async and blocking calls. */
enum sim_kind {
    SIM_OPEN,
    SIM_READ,
    SIM_WRITE,
    SIM_SYNC,
    SIM_ALLOCATE,
    SIM_TRUNCATE,
    SIM_MAP,
    SIM_RENAME,
    SIM_REMOVE,
    SIM_MAKE_DIR,
    SIM_SYNC_DIR,
    SIM_LIST,
    SIM_STAT,
    SIM_LOCK,
    SIM_WRITE_BACK,
    SIM_KIND_END,
};

enum sim_effect {
    /* Fail with the rule's error. A failed write may store any prefix. A failed sync drops the
     * dirty data, and the next sync succeeds; cached reads still see the data, but direct reads do
     * not. */
    SIM_FAIL,
    SIM_SHORT,       /* A short read or write. */
    SIM_LOST,        /* A write reports success but is not stored. */
    SIM_MISDIRECTED, /* A write lands on another block of its file. */
    SIM_FLIP,        /* A write lands with one bit flipped. */
    SIM_SLOW,        /* The operation takes delay_ns longer. */
    SIM_HANG,        /* The operation takes a day. */
};

/* A fault rule: affects @times matching operations, starting with the @nth from now. */
struct sim_fault {
    enum sim_kind kind;
    const char *name;       /* Path substring, or NULL for any. Must stay valid until cleared. */
    int64_t position_first; /* Match only transfers that overlap this byte range. */
    int64_t position_end;   /* 0: no limit. */
    uint64_t nth;           /* 0 and 1 both mean the next operation. */
    uint64_t times;         /* 0: once; UINT64_MAX: forever. */
    enum sim_effect effect;
    int error; /* For SIM_FAIL; 0 is EIO. */
    uint64_t delay_ns;
};

/* Fault probabilities, per million operations. */
struct sim_chances {
    uint32_t read_error;
    uint32_t write_error;
    uint32_t sync_error;
    uint32_t short_transfer;
    uint32_t lost_write;
    uint32_t misdirected_write;
    uint32_t bit_flip;
    uint32_t slow; /* Up to one second. */
};

struct sim_options {
    struct sim_disk *disk; /* Must outlive the environment. */
    uint64_t seed;
    bool without_direct;     /* As in struct io_options. */
    uint32_t block_bytes;    /* As in struct io_options. */
    uint64_t latency_ns_min; /* For async operations; both 0: 50 to 150 us. */
    uint64_t latency_ns_max;
    int64_t wall_ms; /* The wall clock at the start; 0 is SIM_WALL_MS. */
    uint64_t now_ns; /* The virtual clock at the start; 0 is one second. */
    struct sim_chances chances;
};

/** Create an environment. Free it with sim_destroy(). */
struct sim *sim_create(const struct sim_options *options);

/** Free @sim, which may be NULL. Close its files and loops first. */
void sim_destroy(struct sim *sim);

/** Return the I/O interface of @sim. Calling io_destroy() on it equals sim_destroy(). */
struct io *sim_io(struct sim *sim);

/** Return the environment that implements @io, which must be simulated. */
struct sim *sim_of(struct io *io);

/** Add the rule @fault; at most 16. */
void sim_fault_add(struct sim *sim, const struct sim_fault *fault);

/** Remove all fault rules. Fault probabilities are unchanged. */
void sim_faults_clear(struct sim *sim);

/** Return the number of operations of @kind so far. */
uint64_t sim_count(const struct sim *sim, enum sim_kind kind);

/** Return the total size of all writes so far. */
uint64_t sim_write_bytes(const struct sim *sim);

/** Return the total size of all reads so far. */
uint64_t sim_read_bytes(const struct sim *sim);

/** Return how many faults were injected. */
uint64_t sim_fault_count(const struct sim *sim);

/** Advance the virtual clock by @ns. Events that become due run at the next wait or dispatch. */
void sim_advance(struct sim *sim, uint64_t ns);

/* To run several environments on one clock, ask each for its next event time, move the earliest
 * one's clock to that time, and dispatch it. */

/** Return the virtual clock. */
uint64_t sim_now_ns(const struct sim *sim);

/** Move the virtual clock to @now_ns, or leave it if it is past that. */
void sim_set_now(struct sim *sim, uint64_t now_ns);

/** Return when @loop, the only loop of @sim, next has work: 0 for now, or IO_TIME_NEVER. */
uint64_t sim_next_ns(struct sim *sim, struct io_loop *loop);

/** Return whether no operation or job is in progress. */
bool sim_is_idle(const struct sim *sim);

/** Set the latency range of later operations to @ns_min through @ns_max. */
void sim_set_latency(struct sim *sim, uint64_t ns_min, uint64_t ns_max);

/** Make later durable writes take @with_flag_ns longer, or @separate_ns if they sync separately. */
void sim_set_sync_latency(struct sim *sim, uint64_t with_flag_ns, uint64_t separate_ns);

/** Suspend the machine for @ns: the wall clock advances but the monotonic clock does not. */
void sim_suspend(struct sim *sim, uint64_t ns);

/** Step the wall clock by @ms, which may be negative. */
void sim_step_wall(struct sim *sim, int64_t ms);

/** Make io_map_is_resident() return false, as for a file that is not in the page cache. */
void sim_set_cold(struct sim *sim, bool is_cold);

/** Return how often io_drop_cached() was called. */
uint64_t sim_drop_count(const struct sim *sim);

/** Make cached reads return zeros for paths containing @name, as if the page cache had missed
 * direct writes. NULL turns this off. @name must stay valid until the next call. */
void sim_set_stale(struct sim *sim, const char *name);

/** Return a hash of all events. The same seed and program produce the same hash. */
uint64_t sim_trace(const struct sim *sim);

/** End the current turn (io/turn.h), if there is one, and abort if it made a blocking call. */
void sim_turn_end(void);
