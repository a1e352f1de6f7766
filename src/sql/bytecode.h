/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of the pass over a statement's program, which bytecode.c explains.
 */
#pragma once

#include "sql/time_checks.h"

enum {
    SQL_ORIGINS_MAX = 8,
    SQL_UNITS = SQL_IS_MILLIS | SQL_IS_SECONDS | SQL_IS_DAYS,
};

/* What is known about the values of a register, or of a column of a temporary table. */
struct flow {
    unsigned traits;
    bool is_converted;   /* SQLite has turned a numeric text into a number. */
    const char *literal; /* The text or the digits, if the value is one literal. */
    int written_at;      /* The address of the latest write, or 0 for a constant. */
    int record_at;       /* The address of the MakeRecord, if the value is a record. */
    int origin_count;
    int origins[SQL_ORIGINS_MAX]; /* Positions in program.origins. */
};

struct instruction {
    const struct opcode *opcode; /* NULL if the instruction has no effect on values. */
    int p1;
    int p2;
    int p3;
    int p5;
    char *p4;
    /* A register that has another value if a jump leads here, as at the end of a CASE. */
    int merged_register;
    struct flow merged;
};

/* An array that grows when an element is used. New elements are zeroed. */
struct growing {
    void *data;
    int count;
};

/* A cursor of the program. */
struct program_cursor {
    const struct sql_vtab *vtab; /* NULL unless it reads a table or topic. */
    int same_as;                 /* One more than the cursor whose rows it reads, or 0. */
    const char *key_info;        /* The collations of its keys, as in "k(2,-B,NOCASE)". */
    bool is_sorter;
    int root_page; /* Of a local table or index, in the database `database`; otherwise 0. */
    int database;
    const char *json_function; /* "json_each" or "json_tree" if the cursor is one, or NULL. */
    struct flow json;          /* The argument of that function. */
    struct growing columns;    /* Of struct flow. */
};

struct program {
    struct sql_catalog *catalog;
    struct growing instructions;
    int instruction_count;
    struct growing registers;
    struct growing yielded; /* The registers at each Yield of the current coroutine. */
    struct growing cursors;
    struct growing origins; /* Of struct sql_origin. */
    int origin_count;
    bool reads_cluster; /* It opens a table or topic. */
    int address;        /* 0 in the block of constants. */
    int last_written;
    const char *collation; /* Of the next call of min or max. */
    enum pyr_err err;
    struct pyr_error *error;
};

struct opcode {
    const char *names; /* Each has a space on both sides. */
    void (*follow)(struct program *program, struct instruction *instruction);
};

/** Return what is known about the register @number. */
struct flow sql_read_register(const struct program *program, int number);

/** Replace what is known about the register @number. */
void sql_write_register(struct program *program, int number, struct flow flow);

/** Add the values of @other to @into. */
void sql_merge_flow(struct flow *into, const struct flow *other);

/** Return whether @names, which has a space on both sides of each, has the @bytes of @name. */
bool sql_is_listed(const char *names, const char *name, size_t bytes);

/** Pass each pair of values of @left and @right to sql_add_comparison. */
void sql_compare_flows(struct program *program,
                       struct flow left,
                       struct flow right,
                       unsigned manner);

/** Check that the values of @flow are fit for @use. */
void sql_check_use(struct program *program, struct flow flow, enum sql_trait use);

/** Return SQL_BY_BYTES unless the @collation, which ends at one of ",-)", compares times or was
 * chosen by the user. EXPLAIN shortens BINARY to B in the keys of a cursor. */
unsigned sql_manner_of_collation(const struct program *program, const char *collation);

/** Check that the times in @flow are sorted by their instant. */
void sql_check_sorting(struct program *program, struct flow flow, unsigned manner);

/** Follow @call, which calls a scalar function. */
void sql_follow_function(struct program *program, struct instruction *call);

/** Follow @instruction, which is the operator ||. */
void sql_follow_concat(struct program *program, struct instruction *instruction);

/** Return the values at @path in @json. If the path is not a literal, they are unknown, and any
 * part of @json may be converted. */
struct flow sql_follow_path(struct program *program, struct flow json, struct flow path);

/** Return whether @flow is the column `headers`. */
bool sql_is_headers(const struct program *program, const struct flow *flow);

/** Follow @call, which is a step of an aggregate. */
void sql_follow_aggregate(struct program *program, struct instruction *call);

/** Return element @index of @array, or NULL if it is negative or memory runs out. This moves the
 * elements. */
void *sql_element_at(struct program *program, struct growing *array, int index, size_t bytes);

/* -- bytecode_origins.c. If memory runs out, these set program->err and return no origins. -- */

/** Return the origin @index of @flow. */
struct sql_origin sql_origin_of(const struct program *program, const struct flow *flow, int index);

/** Return the values of @column in the table or topic @vtab. */
struct flow sql_flow_of_column(struct program *program, const struct sql_vtab *vtab, int column);

/** Return the values of column @index of the local table or index that @cursor reads. */
struct flow sql_flow_of_local(struct program *program,
                              const struct program_cursor *cursor,
                              int index);

/** Return the values at @path, which is a literal, in those of @json. */
struct flow sql_flow_at_path(struct program *program, struct flow json, struct flow path);

/** Return the results of the SQL expression @before X @after, where X is each value of @flow. */
struct flow sql_flow_through(struct program *program,
                             struct flow flow,
                             const char *before,
                             const char *after);

/** Return the values of @column of @cursor, which has a `json_function`. */
struct flow sql_flow_of_members(struct program *program,
                                const struct program_cursor *cursor,
                                int column);

/** Return "json_each" or "json_tree" if @name, the P4 of a VOpen, is that function, or NULL. */
const char *sql_find_json_function(const struct program *program, const char *name);

/** Watch @json for numbers and texts that lose a part in @conversion. */
void sql_watch_conversion(struct program *program,
                          struct flow json,
                          enum sql_conversion conversion);

/** Append the literal of @flow to @text as SQL. */
void sql_append_literal(sqlite3_str *text, const struct flow *flow);
