/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal structs and functions of the simulated I/O backend.
 */
#pragma once

#include "io/loop.h"
#include "io/ops.h"
#include "sim/io/io.h"
#include "sim/io/random.h"

enum { FAULTS_MAX = 16 };

struct fault {
    struct sim_fault rule;
    uint64_t seen; /* Matching operations so far. */
};

/* The fault, if any, chosen for one operation. */
struct outcome {
    bool is_fault;
    enum sim_effect effect;
    int error;
    uint64_t delay_ns;
};

/* An operation completion or a job, scheduled at a virtual time. */
struct event {
    uint64_t time_ns;
    uint64_t order; /* Creation order; breaks ties in time_ns. */
    struct io_loop *loop;
    struct io_op *op;        /* Or NULL. */
    struct io_job *job;      /* Or NULL. */
    struct sim_write *write; /* For writes. */
    size_t count;            /* Bytes that a write may store. */
    uint64_t sync_point;     /* For syncs. */
    struct outcome outcome;
};

struct mapping {
    struct mapping *next;
    uint32_t number;
    size_t count;
    uint8_t *data;
};

struct sim {
    struct io base;
    struct sim_options options;
    struct sim_disk *disk;
    uint64_t now_ns;
    int64_t wall_step_ms;
    uint64_t slept_ns;
    uint64_t sync_with_flag_ns; /* See sim_set_sync_latency(). */
    uint64_t sync_separate_ns;
    uint64_t drop_count;
    uint64_t bad_sector_errors; /* How many have been returned, other than to buffered reads. */
    bool is_cold;
    const char *stale_name; /* See sim_set_stale(). */

    struct sim_random latency_random; /* One generator per subsystem. */
    struct sim_random fault_random;

    size_t event_count; /* A binary heap. */
    size_t event_capacity;
    struct event *events;
    uint64_t event_order;

    uint64_t counts[SIM_KIND_END];
    uint64_t read_bytes;
    uint64_t write_bytes;
    uint64_t fault_count;
    size_t rule_count;
    struct fault rules[FAULTS_MAX];

    struct mapping *mappings;
    uint64_t trace;
};

struct sim_file {
    struct io_file base;
    uint32_t number;
    uint32_t flags;
    bool is_lock;
    int64_t loaded_position; /* The last asynchronous read, which the page cache is said to hold. */
    char *path;
};

struct sim_loop {
    struct io_loop base;
    uint32_t ops_max;
    uint32_t ops_in_flight;
    struct io_op *waiting_first; /* Queued beyond ops_max, oldest first. */
    struct io_op *waiting_last;
};

/** Return the simulated file that contains @file. */
struct sim_file *sim_file_of(struct io_file *file);

/** Count an operation and choose its fault, if any. */
struct outcome sim_decide(struct sim *sim,
                          enum sim_kind kind,
                          const char *path,
                          int64_t position,
                          size_t count);

/** Mix @value into the trace hash. */
void sim_trace_mix(struct sim *sim, uint64_t value);

/** Return how much of @count bytes a short transfer moves. */
size_t sim_short_count(struct sim *sim, size_t count);

/** Validate a transfer on @file. Return an errno value, or 0 and the number of bytes that fit. */
int sim_transfer_check(struct sim *sim,
                       struct sim_file *file,
                       bool is_write,
                       struct bytes span,
                       int64_t position,
                       size_t *ret_count);

/** Complete a write according to @outcome. Return the error, and store the byte count to report. */
int sim_write_finish(struct sim *sim,
                     uint32_t number,
                     struct sim_write *write,
                     size_t count,
                     const struct outcome *outcome,
                     size_t *ret_count);

/** Update the memory mappings of file @number with its current contents. */
void sim_mappings_refresh(struct sim *sim, uint32_t number, int64_t position, size_t count);

/* The backend's implementations of the I/O interface. */
int sim_file_open(struct io *io, const char *path, uint32_t flags, struct io_file **ret_file);
void sim_file_close(struct io *io, struct io_file *base);
int sim_file_read_at(struct io *io,
                     struct io_file *base,
                     struct bytes_mut span,
                     int64_t position,
                     size_t *ret_count);
int sim_file_read_resident(struct io *io,
                           struct io_file *base,
                           struct bytes_mut span,
                           int64_t position,
                           size_t *ret_count);
int sim_file_write_at(struct io *io,
                      struct io_file *base,
                      struct bytes span,
                      int64_t position,
                      bool is_durable,
                      size_t *ret_count);
int sim_file_sync(struct io *io, struct io_file *base);
int sim_file_write_back(struct io *io, struct io_file *base, int64_t position, int64_t bytes);
int sim_file_allocate(struct io *io, struct io_file *base, int64_t bytes);
int sim_file_truncate(struct io *io, struct io_file *base, int64_t bytes);
bool sim_file_is_last_reference(struct io *io, struct io_file *file);
int sim_file_look_up(struct io *io, const char *path, struct io_file *file);
int sim_file_bytes(struct io *io, struct io_file *file, int64_t *ret_bytes);
int sim_file_map(struct io *io, struct io_file *base, size_t count, const uint8_t **ret_data);
void sim_file_unmap(struct io *io, const uint8_t *data, size_t count);
bool sim_file_map_is_resident(struct io *io, struct bytes span);
int sim_file_rename(struct io *io, const char *from, const char *to);
int sim_file_remove(struct io *io, const char *path);
int sim_file_make_dir(struct io *io, const char *path);
int sim_file_sync_dir(struct io *io, const char *path);
int sim_file_list(struct io *io, const char *path, struct io_entries *ret_entries);
int sim_file_stat(struct io *io, const char *path, struct io_stat *ret_stat);
int sim_file_space(struct io *io, const char *path, struct io_space *ret_space);
int sim_file_lock(struct io *io, const char *path, int64_t *ret_holder, struct io_file **ret_file);
int sim_loop_create(struct io *io,
                    const struct io_loop_options *options,
                    struct io_loop **ret_loop);
void sim_loop_destroy(struct io_loop *base);
void sim_submit(struct io_loop *base, struct io_op *op);
void sim_flush(struct io_loop *loop);
void sim_wait(struct io_loop *loop, uint64_t deadline_ns);
void sim_reap(struct io_loop *loop);
void sim_kick(struct io_loop *loop);
void sim_job_start(struct io_loop *loop, struct io_job *job);
