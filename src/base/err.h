/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Error codes and messages.
 *
 * Functions take a caller-owned `reterr`, which may be NULL, as their last argument. The function
 * that detects an error sets it, and callers may prefix context: "open segment 'p3/000..': read
 * header: input/output error".
 */
#pragma once

#include "base/macros.h"
#include "pyralog/base.h"

#define ERR_PRINTF(format_index, first_index) \
    __attribute__((format(printf, format_index, first_index)))

/* Evaluate @call once, and return its error from the calling function if it fails. A function that
 * has something to release jumps to its cleanup with `goto` instead. The loop gives the variable a
 * scope without braces, which would count against the caller's limit on nesting. */
#define TRY(call) RETURN_IF(enum pyr_err try_err = (call), try_err != PYR_OK, try_err)
#define RETURN_IF(declaration, condition, result)                                \
    /* NOLINTNEXTLINE(readability-braces-*,bugprone-infinite-loop): see above */ \
    for (declaration; condition;)                                                \
    return result

/* Like TRY, but on failure first call err_wrap() with the remaining arguments, which are evaluated
 * only then. */
#define TRY_WRAP(call, ...) \
    RETURN_IF(enum pyr_err try_err = (call), try_err != PYR_OK, (err_wrap(__VA_ARGS__), try_err))

/* Like TRY, where @call and the calling function return 0 or an errno value. */
#define TRY_ERRNO(call) RETURN_IF(int try_errnum = (call), try_errnum != 0, try_errnum)

/* Evaluate @call and discard its error. @reason is a string literal that says why that is safe.
 * This is the only way to drop an error: tools/tidy.py rejects a cast to void. */
#define IGNORE_ERROR(call, reason) ((void)sizeof("" reason), (void)!(call))

/** Return the name of @err, such as "PYR_ERR_CORRUPT"; "PYR_ERR_UNKNOWN" for a number not in the
 * table. */
const char *err_name(enum pyr_err err);

/** Return the one-line text of @err. */
const char *err_text(enum pyr_err err);

/** Return whether retrying the same call later may succeed. */
bool err_can_retry(enum pyr_err err);

/** Return whether @err is a lack of memory or of file descriptors. Either can pass, and says
 * nothing about the disk or its data. */
bool err_is_shortage(enum pyr_err err);

/** Return the process exit status for @err. */
int err_exit_status(enum pyr_err err);

/** Store @err and a formatted message in @reterr (which may be NULL), and return @err. */
enum pyr_err err_set(struct pyr_error *reterr, enum pyr_err err, const char *format, ...)
    ERR_PRINTF(3, 4);

/** Prefix the message in @reterr (which may be NULL) with formatted text and ": ", truncating the
 * end if necessary. */
void err_wrap(struct pyr_error *reterr, const char *format, ...) ERR_PRINTF(2, 3);

/** Change the code in @reterr (which may be NULL) to @err, keeping the message. Returns @err. */
enum pyr_err err_recode(struct pyr_error *reterr, enum pyr_err err);

/** Return the error code for the errno value @errnum (PYR_OK for 0). */
enum pyr_err err_from_errno(int errnum);

/**
 * Fill @reterr (which may be NULL) from the errno value @errnum: "<formatted text>: <system's
 * text>". Return err_from_errno(@errnum).
 */
enum pyr_err err_set_errno(struct pyr_error *reterr, int errnum, const char *format, ...)
    ERR_PRINTF(3, 4);

/* Like err_set() and err_set_errno(), for a caller that does not return the code. */
#define err_fill(...)       IGNORE_ERROR(err_set(__VA_ARGS__), "the message has the code")
#define err_fill_errno(...) IGNORE_ERROR(err_set_errno(__VA_ARGS__), "the message has the code")

/** Return PYR_OK if @errnum is 0, and otherwise act like err_set_errno(). */
enum pyr_err err_check_errno(struct pyr_error *reterr, int errnum, const char *format, ...)
    ERR_PRINTF(3, 4);
