/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"

struct err_row {
    enum pyr_err err;
    bool can_retry;
    int exit_status;
    const char *name;
    const char *text;
};

static const struct err_row err_rows[] = {
#define ERR(name, text, can_retry, exit_status) {name, can_retry, exit_status, #name, text},
#include "base/err.def"
#undef ERR
};

static const struct err_row *err_row_find(enum pyr_err err)
{
    static const struct err_row unknown = {.exit_status = 1,
                                           .name = "PYR_ERR_UNKNOWN",
                                           .text = "unknown error"};
    for (size_t index = 0; index < COUNT_OF(err_rows); index++) {
        if (err_rows[index].err == err) {
            return &err_rows[index];
        }
    }
    return &unknown;
}

const char *err_name(enum pyr_err err)
{
    return err_row_find(err)->name;
}

const char *err_text(enum pyr_err err)
{
    return err_row_find(err)->text;
}

bool err_can_retry(enum pyr_err err)
{
    return err_row_find(err)->can_retry;
}

bool err_is_shortage(enum pyr_err err)
{
    return err == PYR_ERR_NO_MEMORY || err == PYR_ERR_NO_FILES;
}

int err_exit_status(enum pyr_err err)
{
    return err_row_find(err)->exit_status;
}

enum pyr_err err_set(struct pyr_error *reterr, enum pyr_err err, const char *format, ...)
{
    if (reterr) {
        va_list arguments;
        va_start(arguments, format);
        (void)vsnprintf(reterr->message, sizeof reterr->message, format, arguments);
        va_end(arguments);
        reterr->code = err;
    }
    return err;
}

void err_wrap(struct pyr_error *reterr, const char *format, ...)
{
    if (!reterr) {
        return;
    }

    char message[PYR_ERROR_MESSAGE_MAX];
    va_list arguments;
    va_start(arguments, format);
    int written = vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    size_t used = written < 0 ? 0 : (size_t)written;
    if (used < sizeof message) {
        (void)snprintf(message + used, sizeof message - used, ": %s", reterr->message);
    }
    memcpy(reterr->message, message, sizeof message);
}

enum pyr_err err_recode(struct pyr_error *reterr, enum pyr_err err)
{
    ASSERT(err != PYR_OK);

    if (reterr) {
        reterr->code = err;
    }
    return err;
}

enum pyr_err err_from_errno(int errnum)
{
    ASSERT(errnum >= 0);

    switch (errnum) {
    case 0:
        return PYR_OK;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
        return PYR_ERR_DISK_FULL;
    case ENOMEM:
        return PYR_ERR_NO_MEMORY;
    case EMFILE:
    case ENFILE:
        return PYR_ERR_NO_FILES;
    case ENOENT:
        return PYR_ERR_NOT_FOUND;
    case EEXIST:
        return PYR_ERR_EXISTS;
    case EINVAL:
        return PYR_ERR_INVALID;
    case EAGAIN:
        return PYR_ERR_BUSY;
    case EOPNOTSUPP:
    case ENOSYS:
        return PYR_ERR_UNSUPPORTED;
    default:
        return PYR_ERR_IO;
    }
}

static const char *errno_advice(int errnum)
{
    if (errnum == EMFILE) {
        return "; raise the limit (ulimit -n, or LimitNOFILE in systemd)";
    }
    if (errnum == ENODATA || errnum == EILSEQ) { /* Their texts do not suggest a disk. */
        return "; the disk may have a bad sector";
    }
    return errnum == ENFILE ? "; raise the limit (sysctl fs.file-max)" : "";
}

enum pyr_err err_set_errno(struct pyr_error *reterr, int errnum, const char *format, ...)
{
    ASSERT(errnum > 0);

    enum pyr_err err = err_from_errno(errnum);
    if (reterr) {
        char text[128];
        /* GNU strerror_r may return a static string instead of filling the buffer. */
        const char *reason = strerror_r(errnum, text, sizeof text);
        va_list arguments;
        va_start(arguments, format);
        int written = vsnprintf(reterr->message, sizeof reterr->message, format, arguments);
        va_end(arguments);
        size_t used = written < 0 ? 0 : (size_t)written;
        if (used < sizeof reterr->message) {
            (void)snprintf(reterr->message + used, sizeof reterr->message - used, ": %s%s", reason,
                           errno_advice(errnum));
        }
        reterr->code = err;
    }
    return err;
}

enum pyr_err err_check_errno(struct pyr_error *reterr, int errnum, const char *format, ...)
{
    if (errnum == 0) {
        return PYR_OK;
    }
    char text[PYR_ERROR_MESSAGE_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    return err_set_errno(reterr, errnum, "%s", text);
}
