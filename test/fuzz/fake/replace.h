/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces a function of the product in a fuzz target, which must be linked with --wrap=NAME. Only
 * the calls from other files than the function's own are replaced.
 */
#pragma once

/* Declare fake_NAME as the replacement of @name, with the same type. */
#define REPLACE(name) typeof(name) fake_##name __asm__("__wrap_" #name)
