/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Three replicas whose first segments can be damaged, for the tests of repair.
 */
#pragma once

#include "fault/replica_case.h"

enum { RECORDS = 150, SEGMENT_BYTES = 8192, DAMAGE = 5000, READ_BYTES = 64 << 10 };

#define FIRST_SEGMENT "00000000000000000000"

/** Start three replicas with segments of @segment_bytes, append to them, and return the leader. */
int repair_case_begin_with(uint64_t segment_bytes);

/** Like repair_case_begin_with(), with segments of SEGMENT_BYTES. */
int repair_case_begin(void);

/** Flip a bit at @position of replica @number's first segment, or truncate the file there. */
void repair_case_corrupt(int number, int64_t position, bool truncates);

/** Flip the bit at DAMAGE in replica @number's first segment. */
void repair_case_damage(int number);

/** Read replica @number's first segment from disk. Return the first corrupt offset, or -1. */
int64_t repair_case_find_damage(int number);

/** Run until *@counter reaches @wanted. */
void repair_case_await_count(const uint64_t *counter, uint64_t wanted);

/** Run until replica @number has completed one repair. */
void repair_case_await_repair(int number);
