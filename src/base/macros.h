/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Small macros that C lacks. They evaluate their arguments twice, so that they also work in
 * constant expressions. Do not pass an argument that has side effects.
 */
#pragma once

#define MIN(left, right) ((left) < (right) ? (left) : (right))
#define MAX(left, right) ((left) > (right) ? (left) : (right))

/* The number of elements in an array. */
#define COUNT_OF(array) (sizeof(array) / sizeof *(array))
