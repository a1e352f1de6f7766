/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the comparisons of a statement in the program that EXPLAIN lists for it
 * (https://sqlite.org/opcode.html).
 *
 * One pass goes through the instructions in order, and keeps what is known about each register and
 * each column of a temporary table. It follows no loops, because SQLite emits the code that makes a
 * value before the code that uses it. The exception is the block of constants at the end, which
 * comes first here too.
 *
 * The opcodes are not a stable interface of SQLite. test/unit/sql/test_session.c shows whether a
 * version has changed one that matters.
 */
#include "sql/bytecode.h"

#include <stdlib.h>

#include "sql/times.h"

enum {
    AFFINITY_MASK = 0x47,
    AFFINITY_NUMERIC = 'C', /* The higher ones are INTEGER and REAL. */
};

/* -- State -- */

void *sql_element_at(struct program *program, struct growing *array, int index, size_t bytes)
{
    if (index >= array->count) {
        int count = index + (index / 2) + 1;
        char *data = sqlite3_realloc64(array->data, (size_t)count * bytes);
        if (!data) {
            program->err = sql_no_memory(program->error);
            return nullptr;
        }
        memset(data + ((size_t)array->count * bytes), 0, (size_t)(count - array->count) * bytes);
        *array = (struct growing){data, count};
    }
    return index < 0 ? nullptr : (char *)array->data + ((size_t)index * bytes);
}

static struct flow flow_at(const struct growing *flows, int index)
{
    bool exists = index >= 0 && index < flows->count;

    return exists ? ((const struct flow *)flows->data)[index] : (struct flow){.traits = 0};
}

struct flow sql_read_register(const struct program *program, int number)
{
    return flow_at(&program->registers, number);
}

void sql_write_register(struct program *program, int number, struct flow flow)
{
    struct flow *target = sql_element_at(program, &program->registers, number, sizeof flow);

    if (target) {
        *target = flow;
        target->written_at = program->address;
        program->last_written = number;
    }
}

static struct instruction *instruction_at(const struct program *program, int address)
{
    return (struct instruction *)program->instructions.data + address;
}

static int address_of(const struct program *program, const struct instruction *instruction)
{
    return (int)(instruction - instruction_at(program, 0));
}

/* Return the cursor that holds the rows of cursor @number, or NULL. */
static struct program_cursor *cursor_at(struct program *program, int number)
{
    struct program_cursor *cursor =
        sql_element_at(program, &program->cursors, number, sizeof *cursor);

    if (cursor && cursor->same_as > 0) {
        return sql_element_at(program, &program->cursors, cursor->same_as - 1, sizeof *cursor);
    }
    return cursor;
}

void sql_merge_flow(struct flow *into, const struct flow *other)
{
    bool is_empty = into->traits == 0 && into->origin_count == 0;

    if (is_empty) {
        into->literal = other->literal;
    }
    into->traits |= other->traits;
    for (int index = 0; index < other->origin_count; index++) {
        bool is_known = false;
        for (int own = 0; own < into->origin_count; own++) {
            is_known |= into->origins[own] == other->origins[index];
        }
        if (!is_known && into->origin_count < SQL_ORIGINS_MAX) {
            into->origins[into->origin_count++] = other->origins[index];
        }
    }
}

static void merge_at(struct program *program, struct growing *flows, int index, struct flow other)
{
    struct flow *into = sql_element_at(program, flows, index, sizeof other);

    if (into) {
        sql_merge_flow(into, &other);
    }
}

bool sql_is_listed(const char *names, const char *name, size_t bytes)
{
    char word[32];

    return strstr(names, sqlite3_snprintf(sizeof word, word, " %.*s ", (int)bytes, name)) !=
           nullptr;
}

/* -- Comparisons -- */

/* Return the values of @flow that come from its origin @index. */
static struct sql_operand operand_of(struct program *program, const struct flow *flow, int index)
{
    struct sql_operand operand = {.traits = flow->traits};

    if (index >= flow->origin_count) {
        return operand;
    }
    const struct sql_origin origin = sql_origin_of(program, flow, index);
    if (!origin.vtab) {
        operand.traits |= sql_sample_origin(program->catalog, &origin);
        return operand;
    }
    operand.watch = sql_watch_origin(&origin);
    if (!operand.watch) {
        program->err = sql_no_memory(program->error);
    }
    return operand;
}

void sql_compare_flows(struct program *program,
                       struct flow left,
                       struct flow right,
                       unsigned manner)
{
    int left_count = MAX(left.origin_count, left.traits != 0);
    int right_count = MAX(right.origin_count, right.traits != 0);

    for (int pair = 0; pair < left_count * right_count && program->err == PYR_OK; pair++) {
        const struct sql_operand operands[] = {operand_of(program, &left, pair / right_count),
                                               operand_of(program, &right, pair % right_count)};
        if (program->err == PYR_OK) {
            program->err = sql_add_comparison(program->catalog, operands, manner, program->error);
        }
    }
}

void sql_check_use(struct program *program, struct flow flow, enum sql_trait use)
{
    sql_compare_flows(program, flow, (struct flow){.traits = use}, 0);
}

unsigned sql_manner_of_collation(const struct program *program, const char *collation)
{
    size_t bytes = strcspn(collation, ",-)");
    bool is_binary = sql_is_listed(" B BINARY ", collation, bytes);

    return bytes == 0 || (is_binary && !program->catalog->is_binary_replaced) ? SQL_BY_BYTES : 0;
}

void sql_check_sorting(struct program *program, struct flow flow, unsigned manner)
{
    if ((manner & SQL_BY_BYTES) && flow.origin_count > 0) {
        sql_check_use(program, flow, SQL_USE_IN_SORTING);
    }
}

/* Return the manner in which @cursor compares its column @index, or 0 if that is not a key. */
static unsigned manner_of_key(const struct program *program,
                              const struct program_cursor *cursor,
                              int index)
{
    const char *at = cursor->key_info ? strchr(cursor->key_info, ',') : nullptr;
    bool bypasses_binary = cursor->is_sorter && index == 0;

    for (; at && index > 0; index--) {
        at = strchr(at + 1, ',');
    }
    if (!at) {
        return 0;
    }
    at += at[1] == '-' ? 2 : 1;
    if (bypasses_binary && sql_is_listed(" B ", at, strcspn(at, ",)"))) {
        return SQL_BY_BYTES;
    }
    return sql_manner_of_collation(program, strncmp(at, "N.", 2) == 0 ? at + 2 : at);
}

static void follow_comparison(struct program *program, struct instruction *instruction)
{
    unsigned manner = sql_manner_of_collation(program, instruction->p4);

    manner |= (instruction->p5 & AFFINITY_MASK) < AFFINITY_NUMERIC ? SQL_UNCONVERTED : 0;
    bool is_equality = strstr(instruction->opcode->names, " Eq ") != nullptr;
    bool wants_bytes = sqlite3_strlike(SQL_BYTES_COLLATION "%", instruction->p4, 0) == 0;
    manner |= is_equality || wants_bytes ? 0 : SQL_BY_ORDER;
    sql_compare_flows(program, sql_read_register(program, instruction->p3),
                      sql_read_register(program, instruction->p1), manner);
}

static struct flow flow_of_cursor(struct program *program,
                                  const struct program_cursor *cursor,
                                  int index)
{
    return cursor->root_page > 0 ? sql_flow_of_local(program, cursor, index)
                                 : flow_at(&cursor->columns, index);
}

/* IN and a search in an index look up P4 registers, from P3 on. */
static void follow_lookup(struct program *program, struct instruction *instruction)
{
    const struct program_cursor *cursor = cursor_at(program, instruction->p1);
    long count = strtol(instruction->p4, nullptr, 10);

    for (int index = 0; cursor && index < count; index++) {
        const struct flow key = sql_read_register(program, instruction->p3 + index);
        sql_compare_flows(program, key, flow_of_cursor(program, cursor, index),
                          manner_of_key(program, cursor, index) |
                              (key.is_converted ? 0 : SQL_UNCONVERTED));
    }
}

static void follow_affinity(struct program *program, struct instruction *instruction)
{
    for (int index = 0; instruction->p4[index]; index++) {
        struct flow flow = sql_read_register(program, instruction->p1 + index);
        flow.is_converted = instruction->p4[index] >= AFFINITY_NUMERIC;
        sql_write_register(program, instruction->p1 + index, flow);
    }
}

/* -- Literals and copies -- */

static void follow_number(struct program *program, struct instruction *instruction)
{
    sql_write_register(program, instruction->p2,
                       (struct flow){.traits = sql_traits_of_number(bytes_of_text(instruction->p4)),
                                     .literal = instruction->p4});
}

static void follow_integer(struct program *program, struct instruction *instruction)
{
    sqlite3_free(instruction->p4);
    instruction->p4 = sqlite3_mprintf("%d", instruction->p1);
    if (instruction->p4) {
        follow_number(program, instruction);
    } else {
        program->err = sql_no_memory(program->error);
    }
}

static void follow_string(struct program *program, struct instruction *instruction)
{
    sql_write_register(
        program, instruction->p2,
        (struct flow){.traits = sql_traits_of_text(bytes_of_text(instruction->p4), true),
                      .literal = instruction->p4});
}

static void follow_null(struct program *program, struct instruction *instruction)
{
    for (int number = instruction->p2; number <= MAX(instruction->p2, instruction->p3); number++) {
        sql_write_register(program, number, (struct flow){.traits = 0});
    }
}

static void forget_p2(struct program *program, struct instruction *instruction)
{
    sql_write_register(program, instruction->p2, (struct flow){.traits = 0});
}

static void forget_p3(struct program *program, struct instruction *instruction)
{
    sql_write_register(program, instruction->p3, (struct flow){.traits = 0});
}

/* P3 is the number of registers in a Move, and one less in a Copy. */
static void follow_copy(struct program *program, struct instruction *instruction)
{
    int count = instruction->p3 + (strstr(instruction->opcode->names, " Move ") ? 0 : 1);

    for (int index = 0; index < count; index++) {
        sql_write_register(program, instruction->p2 + index,
                           sql_read_register(program, instruction->p1 + index));
    }
}

/* -- Branches -- */

static void carry_register(struct program *program, const struct instruction *jump, int number)
{
    if (jump->p2 <= address_of(program, jump) || jump->p2 >= program->instruction_count) {
        return;
    }
    struct instruction *target = instruction_at(program, jump->p2);
    const struct flow flow = sql_read_register(program, number);

    if (target->merged_register != number) {
        target->merged_register = number;
        target->merged = (struct flow){.traits = 0};
    }
    sql_merge_flow(&target->merged, &flow);
}

/* Each branch of a CASE writes the result, and jumps to the end. */
static void follow_goto(struct program *program, struct instruction *instruction)
{
    carry_register(program, instruction, program->last_written);
}

/* coalesce() jumps to its end with the first value that is not NULL. */
static void follow_not_null(struct program *program, struct instruction *instruction)
{
    carry_register(program, instruction, instruction->p1);
}

/* Each part of a UNION ALL yields its rows in the same registers. */
static void follow_yield(struct program *program, struct instruction *instruction)
{
    for (int number = 0; instruction->p2 == 0 && number < program->registers.count; number++) {
        merge_at(program, &program->yielded, number, sql_read_register(program, number));
    }
}

static void follow_end_coroutine(struct program *program, struct instruction *)
{
    for (int number = 0; number < program->yielded.count; number++) {
        merge_at(program, &program->registers, number, flow_at(&program->yielded, number));
    }
    sqlite3_free(program->yielded.data);
    program->yielded = (struct growing){nullptr, 0};
}

/* -- Cursors -- */

/* Return the table or topic with @name, which is the P4 of a VOpen, or NULL. */
static const struct sql_vtab *find_vtab(const struct program *program, const char *name)
{
    char own[32];

    for (const struct sql_vtab *vtab = program->catalog->vtabs; vtab; vtab = vtab->next) {
        sqlite3_snprintf(sizeof own, own, "vtab:%p", (const void *)&vtab->base);
        if (strcmp(own, name) == 0) {
            return vtab;
        }
    }
    return nullptr;
}

static void follow_open_virtual(struct program *program, struct instruction *instruction)
{
    struct program_cursor *cursor = cursor_at(program, instruction->p1);

    if (!cursor) {
        return;
    }
    cursor->vtab = find_vtab(program, instruction->p4);
    if (!cursor->vtab && (program->reads_cluster || program->catalog->options)) {
        cursor->json_function = sql_find_json_function(program, instruction->p4);
    }
}

/* The registers from P3 on hold the plan, the number of arguments, and the arguments. */
static void follow_filter(struct program *program, struct instruction *instruction)
{
    struct program_cursor *cursor = cursor_at(program, instruction->p1);
    const char *count = sql_read_register(program, instruction->p3 + 1).literal;

    if (!cursor || !cursor->json_function || !count || strcmp(count, "0") == 0) {
        return;
    }
    cursor->json = sql_read_register(program, instruction->p3 + 2);
    if (strcmp(count, "1") != 0) {
        cursor->json =
            sql_follow_path(program, cursor->json, sql_read_register(program, instruction->p3 + 3));
        return;
    }
    cursor->json.traits = sql_is_headers(program, &cursor->json) ? SQL_IS_HEADER : 0;
}

static void follow_open_local(struct program *program, struct instruction *instruction)
{
    enum { ROOT_IS_REGISTER = 0x10 }; /* In P5: the statement creates the table or index. */

    struct program_cursor *cursor = cursor_at(program, instruction->p1);
    bool writes = strstr(instruction->opcode->names, " OpenWrite ") != nullptr;

    if (!cursor) {
        return;
    }
    cursor->root_page = writes && (instruction->p5 & ROOT_IS_REGISTER) ? 0 : instruction->p2;
    cursor->database = instruction->p3;
    /* In the extension, the application has chosen the order of its indexes. */
    cursor->key_info = writes && !program->catalog->options ? nullptr : instruction->p4;
}

static void follow_open_temporary(struct program *program, struct instruction *instruction)
{
    struct program_cursor *cursor = cursor_at(program, instruction->p1);

    if (cursor) {
        cursor->key_info = instruction->p4;
        cursor->is_sorter = strstr(instruction->opcode->names, " SorterOpen ") != nullptr;
    }
}

static void share_rows(struct program *program, int reader, int holder)
{
    struct program_cursor *cursor =
        sql_element_at(program, &program->cursors, reader, sizeof *cursor);

    if (cursor) {
        cursor->same_as = holder + 1;
    }
}

static void follow_open_duplicate(struct program *program, struct instruction *instruction)
{
    share_rows(program, instruction->p1, instruction->p2);
}

static void follow_sorter_data(struct program *program, struct instruction *instruction)
{
    share_rows(program, instruction->p3, instruction->p1);
    forget_p2(program, instruction);
}

static void follow_virtual_column(struct program *program, struct instruction *instruction)
{
    const struct program_cursor *cursor = cursor_at(program, instruction->p1);
    const struct sql_vtab *vtab = cursor ? cursor->vtab : nullptr;
    int column = instruction->p2;
    struct flow flow = {.traits = 0};

    if (cursor && cursor->json_function) {
        flow = sql_flow_of_members(program, cursor, column);
    } else if (vtab && column < vtab->column_count) {
        const char *name = vtab->columns[column].name;
        bool is_integer = !vtab->columns[column].is_field && column != vtab->source->key_column &&
                          column != vtab->source->key_column + 1 &&
                          column != vtab->source->headers_column;
        if (is_integer) {
            flow.traits = SQL_IS_NUMBER | (strcmp(name, "timestamp") == 0 ? SQL_IS_MILLIS : 0);
        } else {
            flow = sql_flow_of_column(program, vtab, column);
        }
    }
    sql_write_register(program, instruction->p3, flow);
}

static void follow_column(struct program *program, struct instruction *instruction)
{
    const struct program_cursor *cursor = cursor_at(program, instruction->p1);

    if (cursor) {
        sql_write_register(program, instruction->p3,
                           flow_of_cursor(program, cursor, instruction->p2));
    }
}

/* The record's registers still have their values when it is inserted. */
static void follow_make_record(struct program *program, struct instruction *instruction)
{
    sql_write_register(program, instruction->p3,
                       (struct flow){.record_at = address_of(program, instruction)});
}

static void follow_insert(struct program *program, struct instruction *instruction)
{
    struct program_cursor *cursor = cursor_at(program, instruction->p1);
    int record_at = sql_read_register(program, instruction->p2).record_at;
    const struct instruction *record = instruction_at(program, record_at);

    for (int index = 0; cursor && record_at > 0 && index < record->p2; index++) {
        const struct flow flow = sql_read_register(program, record->p1 + index);
        merge_at(program, &cursor->columns, index, flow);
        sql_check_sorting(program, flow, manner_of_key(program, cursor, index));
    }
}

/* -- Operators -- */

static void follow_cast(struct program *program, struct instruction *instruction)
{
    const struct flow flow = sql_read_register(program, instruction->p1);
    unsigned traits =
        instruction->p2 >= AFFINITY_NUMERIC ? SQL_IS_NUMBER | (flow.traits & SQL_UNITS) : 0;

    if (traits != 0) { /* CAST(at AS DATE) is numeric too, and leaves only the year. */
        sql_check_use(program, flow, SQL_USE_IN_ARITHMETIC);
    }
    sql_write_register(program, instruction->p1, (struct flow){.traits = traits});
}

/* Return the unit of a sum or difference that @own contributes. Two times make a duration. */
static unsigned unit_of_summand(const struct flow *own, const struct flow *other)
{
    bool may_be_time = other->traits == 0 || other->origin_count > 0 ||
                       (other->traits & (SQL_UNITS | SQL_MAY_BE_MILLIS));

    return may_be_time ? 0 : own->traits & SQL_UNITS;
}

/* The operands are P2 and P1, in that order. */
static void follow_arithmetic(struct program *program, struct instruction *instruction)
{
    const struct flow left = sql_read_register(program, instruction->p2);
    const struct flow right = sql_read_register(program, instruction->p1);
    const char *names = instruction->opcode->names;
    unsigned both = left.traits | right.traits;
    unsigned unit = 0;

    sql_check_use(program, left, SQL_USE_IN_ARITHMETIC);
    sql_check_use(program, right, SQL_USE_IN_ARITHMETIC);
    if (strstr(names, " Add ")) {
        const struct flow left_unit = {.traits = left.traits & SQL_UNITS};
        const struct flow right_unit = {.traits = right.traits & SQL_UNITS};
        sql_compare_flows(program, left_unit, right_unit, 0);
        unit = unit_of_summand(&left, &right) | unit_of_summand(&right, &left);
    } else if (strstr(names, " Multiply ") && (both & SQL_IS_THOUSAND)) {
        unit = both & SQL_IS_SECONDS ? SQL_IS_MILLIS : 0;
    } else if (strstr(names, " Divide ") && (right.traits & SQL_IS_THOUSAND)) {
        unit = left.traits & SQL_IS_MILLIS ? SQL_IS_SECONDS : 0;
    }
    sql_write_register(program, instruction->p3, (struct flow){.traits = SQL_IS_NUMBER | unit});
}

static void follow_collation(struct program *program, struct instruction *instruction)
{
    program->collation = instruction->p4;
}

static void follow_aggregate_value(struct program *program, struct instruction *instruction)
{
    sql_write_register(program, instruction->p3, sql_read_register(program, instruction->p1));
}

/* -- Programs -- */

static const struct opcode opcodes[] = {
    {" Eq Ne ", follow_comparison},
    {" Lt Le Gt Ge ", follow_comparison},
    {" Found NotFound SeekGE SeekGT SeekLE SeekLT IdxGE IdxGT IdxLE IdxLT ", follow_lookup},
    {" Affinity ", follow_affinity},
    {" Integer ", follow_integer},
    {" Int64 Real ", follow_number},
    {" String8 String ", follow_string},
    {" Null BeginSubrtn ", follow_null},
    {" Blob Variable Param Rowid IdxRowid NewRowid Sequence Count RowData Not BitNot IsTrue "
     "ZeroOrNull OffsetLimit ",
     forget_p2},
    {" And Or BitAnd BitOr ShiftLeft ShiftRight Offset ", forget_p3},
    {" Copy SCopy IntCopy ", follow_copy},
    {" Move ", follow_copy},
    {" Goto ", follow_goto},
    {" NotNull ", follow_not_null},
    {" Yield ", follow_yield},
    {" EndCoroutine ", follow_end_coroutine},
    {" VOpen ", follow_open_virtual},
    {" VFilter ", follow_filter},
    {" OpenRead ReopenIdx ", follow_open_local},
    {" OpenWrite ", follow_open_local},
    {" OpenEphemeral ", follow_open_temporary},
    {" SorterOpen ", follow_open_temporary},
    {" OpenDup ", follow_open_duplicate},
    {" SorterData ", follow_sorter_data},
    {" VColumn ", follow_virtual_column},
    {" Column ", follow_column},
    {" MakeRecord ", follow_make_record},
    {" Insert IdxInsert SorterInsert ", follow_insert},
    {" Cast ", follow_cast},
    {" Add Subtract ", follow_arithmetic},
    {" Multiply ", follow_arithmetic},
    {" Divide ", follow_arithmetic},
    {" Remainder ", follow_arithmetic},
    {" Concat ", sql_follow_concat},
    {" CollSeq ", follow_collation},
    {" Function PureFunc ", sql_follow_function},
    {" AggStep AggStep1 ", sql_follow_aggregate},
    {" AggValue ", follow_aggregate_value},
};

static void follow_instruction(struct program *program, int address)
{
    struct instruction *instruction = instruction_at(program, address);

    if (instruction->merged_register > 0) {
        merge_at(program, &program->registers, instruction->merged_register, instruction->merged);
        program->last_written = instruction->merged_register;
    }
    if (instruction->opcode && program->err == PYR_OK) {
        instruction->opcode->follow(program, instruction);
    }
}

/* Follow the instructions that have been added to @program, and then empty it. */
static void finish_program(struct program *program)
{
    int count = program->err == PYR_OK ? program->instruction_count : 0;
    /* The first instruction jumps to the constants, unless the program is that of a trigger. */
    int constants = count > 0 ? instruction_at(program, 0)->p2 : 0;

    constants = constants > 1 ? MIN(constants, count) : count;
    for (int address = constants; address < count; address++) {
        follow_instruction(program, address);
    }
    for (program->address = 1; program->address < constants; program->address++) {
        follow_instruction(program, program->address);
    }
    for (int address = 0; address < program->instruction_count; address++) {
        sqlite3_free(instruction_at(program, address)->p4);
    }
    for (int number = 0; number < program->cursors.count; number++) {
        sqlite3_free(((struct program_cursor *)program->cursors.data)[number].columns.data);
    }
    for (int index = 0; index < program->origin_count; index++) {
        sqlite3_free(((struct sql_origin *)program->origins.data)[index].query);
    }
    sqlite3_free(program->origins.data);
    sqlite3_free(program->instructions.data);
    sqlite3_free(program->registers.data);
    sqlite3_free(program->yielded.data);
    sqlite3_free(program->cursors.data);
    *program = (struct program){.catalog = program->catalog,
                                .collation = "",
                                .err = program->err,
                                .error = program->error};
}

/* Add the current row of @listing, whose columns are addr, opcode, p1, p2, p3, p4 and p5. */
static void add_instruction(struct program *program, sqlite3_stmt *listing)
{
    const char *name = (const char *)sqlite3_column_text(listing, 1);
    char *p4 = sqlite3_mprintf("%s", sqlite3_column_text(listing, 5));
    struct instruction *instruction = sql_element_at(
        program, &program->instructions, program->instruction_count, sizeof *instruction);
    char word[32];

    if (!name || !p4 || !instruction) {
        sqlite3_free(p4);
        program->err = sql_no_memory(program->error);
        return;
    }
    program->instruction_count++;
    *instruction = (struct instruction){.p1 = sqlite3_column_int(listing, 2),
                                        .p2 = sqlite3_column_int(listing, 3),
                                        .p3 = sqlite3_column_int(listing, 4),
                                        .p4 = p4,
                                        .p5 = sqlite3_column_int(listing, 6)};
    program->reads_cluster |= strcmp(name, "VOpen") == 0 && find_vtab(program, p4);
    sqlite3_snprintf(sizeof word, word, " %s ", name);
    for (size_t index = 0; index < COUNT_OF(opcodes) && !instruction->opcode; index++) {
        instruction->opcode = strstr(opcodes[index].names, word) ? &opcodes[index] : nullptr;
    }
}

/* Without plans, the virtual tables leave every comparison to the program. */
static int prepare_listing(struct sql_catalog *catalog,
                           const char *text,
                           sqlite3_stmt **ret_listing)
{
    char *explained = sqlite3_mprintf("EXPLAIN %s", text);

    catalog->is_listing = catalog->is_starting = true;
    int status = explained ? sqlite3_prepare_v2(catalog->db, explained, -1, ret_listing, nullptr)
                           : SQLITE_NOMEM;
    catalog->is_listing = catalog->is_starting = false;
    sqlite3_free(explained);
    return status;
}

enum pyr_err sql_inspect_bytecode(struct sql_catalog *catalog,
                                  sqlite3_stmt *statement,
                                  struct pyr_error *reterr)
{
    struct program program = {.catalog = catalog, .collation = "", .error = reterr};
    char *expanded = sqlite3_expanded_sql(statement); /* It has literals for the parameters. */
    sqlite3_stmt *listing = nullptr;

    int status = expanded ? prepare_listing(catalog, expanded, &listing) : SQLITE_ERROR;
    sqlite3_free(expanded);
    if (status == SQLITE_ERROR) { /* A literal is not valid in every place of a parameter. */
        status = prepare_listing(catalog, sqlite3_sql(statement), &listing);
    }
    if (status == SQLITE_ERROR) { /* Such as an EXPLAIN, which reads no rows. */
        return PYR_OK;
    }
    while (listing && program.err == PYR_OK && (status = sqlite3_step(listing)) == SQLITE_ROW) {
        if (sqlite3_column_int(listing, 0) == 0) { /* Each trigger has a program of its own. */
            finish_program(&program);
        }
        add_instruction(&program, listing);
    }
    if (program.err == PYR_OK && status != SQLITE_DONE) {
        program.err =
            err_set(reterr, status == SQLITE_NOMEM ? PYR_ERR_NO_MEMORY : PYR_ERR_CANCELED,
                    "cannot check the comparisons of the statement: %s", sqlite3_errstr(status));
    }
    finish_program(&program);
    (void)sqlite3_finalize(listing);
    return program.err;
}
