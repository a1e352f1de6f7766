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
    const char *literal; /* The text, if the value is one literal. */
    int written_at;      /* The address of the latest write, or 0 for a constant. */
    int record_at;       /* The address of the MakeRecord, if the value is a record. */
    int origin_count;
    /* The addresses of the bytecode instructions that have read this value from a table's row. */
    int origins[SQL_ORIGINS_MAX];
};

struct instruction {
    const struct opcode *opcode; /* NULL if the instruction has no effect on values. */
    int p1;
    int p2;
    int p3;
    int p5;
    char *p4;
    /* If the instruction is an origin: the column that it reads, and the JSON path in it. */
    const struct sql_vtab *vtab;
    int column;
    const char *path;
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
    struct growing columns; /* Of struct flow. */
};

struct program {
    struct sql_catalog *catalog;
    struct growing instructions;
    int instruction_count;
    struct growing registers;
    struct growing yielded; /* The registers at each Yield of the current coroutine. */
    struct growing cursors;
    int address; /* 0 in the block of constants. */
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

/** Follow @call, which is a step of an aggregate. */
void sql_follow_aggregate(struct program *program, struct instruction *call);

/** Return the instruction at @address. */
struct instruction *sql_instruction_at(const struct program *program, int address);

/** Return the address of @instruction. */
int sql_address_of(const struct program *program, const struct instruction *instruction);
