/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The expiry clock: the one time by which everything in a data directory ages and expires.
 *
 * While the process runs, the clock advances with the kernel's boot clock, which counts suspends
 * and cannot be set. The wall clock is used only at startup, to measure the downtime.
 *
 * Normally the expiry clock equals the wall clock. A step of the wall clock leaves a difference,
 * the skew. It is saved in the file pyralog.clock, or the next start would take it for downtime. A
 * data directory that has never seen a step has no such file.
 *
 * A wall clock that has gone back may return while the process is stopped, and that is not downtime
 * either. The file therefore also has skews that the wall clock has gone back from. A downtime
 * counts only if a return to one of them cannot explain it.
 *
 * At startup, the clock resumes at the latest time that the file or any log has recorded. The time
 * that includes the downtime is only an estimate until the owner confirms it. An embedded store or
 * a single node does that at once, and other nodes ask their peers (node/peer/cluster_clock.h).
 *
 * On a node with peers, the boot clock is not trusted either: a virtual machine can resume with any
 * time. The expiry clock then runs only to the end of a lease, which the node renews every second.
 * If the boot clock jumps past that end, the jump is treated like a downtime. The clock continues
 * where it stopped, and the time that includes the jump is an estimate, which needs confirmation.
 *
 * Invariants:
 *   CLK-1  a step of the wall clock that the process observes ages nothing, even after a restart
 *   CLK-2  on a node with peers, a jump of its own clocks ages data by at most CLOCK_LEASE_MS
 *
 * Threads: any, except that only one thread at a time may load or save the clock, and only one may
 * renew its lease.
 */
#pragma once

#include "io/io.h"

#define EXPIRY_CLOCK_FILE_NAME "pyralog.clock"

/* Two clocks that differ by no more than this count as equal. */
#define CLOCK_TOLERANCE_MS INT64_C(2000)

/* How far the clock of a node with peers may run after a renewal of its lease. */
#define CLOCK_LEASE_MS INT64_C(5000)

/* The range of the expiry clock, from 2025 to 9999. An earlier wall clock has not been set. */
#define EXPIRY_CLOCK_MS_MIN INT64_C(1735689600000)
#define EXPIRY_CLOCK_MS_MAX INT64_C(253370764800000)

/* The contents of the file. All fields are 0 if there is none. */
struct expiry_clock_file {
    int64_t time_ms;
    int64_t skew_ms;
    /* The last and the highest skew that the wall clock has gone back from. Either can belong to
     * the correct time: the first if the clock was once ahead, the second if it went back twice. */
    int64_t last_skew_ms;
    int64_t highest_skew_ms;
};

/* A part of struct io. Only expiry_clock.c uses the fields. */
struct expiry_clock {
    /* The expiry clock minus the boot clock, or 0 if no data directory has been opened. */
    _Atomic int64_t offset_ms;
    /* The same, if the estimated downtime or jump is right. */
    _Atomic int64_t estimate_offset_ms;
    _Atomic int64_t lease_end_ms; /* The time at which the clock stops, or 0 if it has no lease. */
    _Atomic int64_t jumped_ms;    /* The boot clock when its last jump was noticed, or 0. */
    _Atomic bool is_confirmed;
    int64_t loaded_ms;           /* The boot clock when the data directory was opened. */
    int64_t loaded_skew_ms;      /* The skew that the file had at that time. */
    _Atomic int64_t recorded_ms; /* The latest time that the file or a log had recorded by then. */
    struct expiry_clock_file saved;
};

/** Start the clock of the data directory @dir, unconfirmed. If both copies of its file are
 * damaged, the downtime does not count. Blocks. */
enum pyr_err expiry_clock_load(struct io *io,
                               const char *dir,
                               bool is_read_only,
                               struct pyr_error *reterr);

/** Return the time in milliseconds. It never decreases. Without a data directory, as in a client,
 * this is the wall clock. */
int64_t expiry_clock_now_ms(struct io *io);

/** Return the wall clock minus the expiry clock, or 0 if they count as equal. */
int64_t expiry_clock_skew_ms(struct io *io);

/** Return the time including the estimated downtime or jump, or just the time once it is
 * confirmed. */
int64_t expiry_clock_estimate_ms(struct io *io);

/** Advance the clock to @time_ms, unless that is in its past or outside its range. */
void expiry_clock_advance(struct io *io, int64_t time_ms);

/** Return @time_ms, or the time that the wall clock suggests if that clock is set and earlier. */
int64_t expiry_clock_cap_at_wall(struct io *io, int64_t time_ms);

/** At startup, take into account that a log has recorded @time_ms. A leader of version 0.4.0 may
 * have had a wrong clock, so a time beyond the wall clock's estimate is only an estimate too. */
void expiry_clock_recall(struct io *io, int64_t time_ms);

/** Advance the clock to @time_ms and discard the estimate, unless it is already confirmed. */
void expiry_clock_confirm(struct io *io, int64_t time_ms);

/** Return whether the downtime, and any later jump, has been decided. Until then, the clock may be
 * far behind. */
bool expiry_clock_is_confirmed(struct io *io);

/** Let the clock run for CLOCK_LEASE_MS from now, and no further. Call expiry_clock_check_lease()
 * first, unless the clock has no lease yet. */
void expiry_clock_renew_lease(struct io *io);

/** Let the clock run freely, as on a node without peers. */
void expiry_clock_drop_lease(struct io *io);

/** Discard the time that has passed since the end of the lease. If that is more than
 * CLOCK_TOLERANCE_MS, it is a jump: keep it in the estimate, and return true. */
bool expiry_clock_check_lease(struct io *io);

/** Return whether the clock is unconfirmed because of a jump in the last @age_ms_max. */
bool expiry_clock_has_just_jumped(struct io *io, int64_t age_ms_max);

/** Return whether appends must wait for the decision on a jump. If the jump is confirmed, their
 * records would age by all of it. The wait is limited, because the peers may be down. */
bool expiry_clock_delays_appends(struct io *io);

/** Return the time since the data directory was opened. */
int64_t expiry_clock_uptime_ms(struct io *io);

/** Return the latest time that the data directory had recorded when it was opened, or 0. */
int64_t expiry_clock_recorded_ms(struct io *io);

/** Return how far the wall clock has fallen behind since the last run, not counting an earlier
 * skew. If that clock is correct, data has aged too much. Returns 0 if it is not set. */
int64_t expiry_clock_setback_ms(struct io *io);

/** Catch up with a wall clock that is ahead by at most CLOCK_TOLERANCE_MS, so that small
 * corrections do not add up to a skew. */
void expiry_clock_align(struct io *io);

/** Forget all skews of the file. Only the thread that saves the clock may call this. */
void expiry_clock_forget_steps(struct io *io);

/** Return whether the skew has changed, or the file exists and is over @age_ms_max old. */
bool expiry_clock_needs_save(struct io *io, int64_t age_ms_max);

/** Durably replace the clock's file in the data directory @dir. Blocks. */
enum pyr_err expiry_clock_save(struct io *io, const char *dir, struct pyr_error *reterr);
