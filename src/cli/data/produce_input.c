/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/data/produce_input.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/time_units.h"
#include "cli/common/terminal.h"

#define SHOW_NS           UINT64_C(200000000)
#define PROGRESS_DELAY_NS NS_PER_S /* Progress is shown only after this delay. */
/* Minimum sleep when throttling input, so that records are still sent in batches at high rates. */
#define BURST_NS UINT64_C(10000000)

enum { BAR_COLUMNS = 20 };

static void input_show_progress(struct input *input)
{
    uint64_t now_ns = io_now_mono_ns(input->session->io);
    uint64_t since_ns = now_ns - input->start_ns;
    if (!input->is_live || since_ns < PROGRESS_DELAY_NS || now_ns - input->shown_ns < SHOW_NS) {
        return;
    }
    input->shown_ns = now_ns;
    (void)fprintf(
        stderr, "\r%s, %s, %s lines/s", plural(input->lines, "line").text,
        format_bytes(input->bytes).text,
        format_count((uint64_t)((double)input->lines * NS_PER_S / (double)since_ns)).text);
    if (input->bytes_total > 0) {
        (void)fprintf(
            stderr, " [%-*s] %.0f%%", BAR_COLUMNS,
            format_bar((double)input->bytes, (double)input->bytes_total, BAR_COLUMNS).text,
            100.0 * (double)input->bytes / (double)input->bytes_total);
    }
    (void)fputs("\x1b[K", stderr);
    (void)fflush(stderr);
}

enum pyr_err input_open(struct input *input, struct pyr_error *reterr)
{
    const struct args_found *args = &input->session->args;
    bool is_known = true;
    input->start_ns = io_now_mono_ns(input->session->io);
    input->unit = bytes_equal(input->delimiter, bytes_of_text("\n")) ? "line" : "record";
    /* Only the pages that long lines need are ever touched. */
    input->buffer = malloc(input->line_bytes_max + INPUT_READ_BYTES);
    if (!input->buffer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the input buffer");
    }
    input->rest.data = input->buffer;
    for (size_t index = 1; index < MAX(args->operand_count, 2); index++) {
        const char *path = args->operands[index] ? args->operands[index] : "-";
        struct stat status;
        int file = STDIN_FILENO;
        if (strcmp(path, "-") != 0) {
            file = open(path, O_RDONLY | O_CLOEXEC);
        }
        if (file < 0) {
            return err_set_errno(reterr, errno, "open '%s'", path);
        }
        input->files[input->file_count++] = file;
        is_known = is_known && fstat(file, &status) == 0 && S_ISREG(status.st_mode);
        input->bytes_total = is_known ? input->bytes_total + (uint64_t)status.st_size : 0;
    }
    input->is_live = terminal_can_redraw(stderr) && isatty(input->files[0]) != 1;
    return PYR_OK;
}

void input_close(struct input *input)
{
    if (input->shown_ns > 0) {
        (void)fputs("\r\x1b[K", stderr);
    }
    for (size_t index = 0; index < input->file_count; index++) {
        if (input->files[index] != STDIN_FILENO) {
            (void)close(input->files[index]);
        }
    }
    free(input->buffer);
}

enum pyr_err input_read(struct input *input, struct pyr_error *reterr)
{
    struct bytes *rest = &input->rest;
    ssize_t count = 0;
    if (rest->count > input->line_bytes_max) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "%s %" PRIu64 " of the input exceeds the maximum batch size of %s",
                       input->unit, input->lines + 1, format_bytes(BATCH_BYTES_MAX).text);
    }
    rest->data = memmove(input->buffer, rest->data, rest->count);
    input_show_progress(input);
    interrupt_wait(&input->session->interrupt,
                   input_is_over(input) ? -1 : input->files[input->file], -1);
    if (input_is_over(input)) {
        return PYR_OK;
    }
    do {
        count = read(input->files[input->file], input->buffer + rest->count, INPUT_READ_BYTES);
    } while (count < 0 && errno == EINTR);
    if (count < 0) {
        return err_set_errno(reterr, errno, "read the input");
    }
    if (count == 0) {
        input->file++;
        input->is_file_end = true;
    }
    input->bytes += (uint64_t)count;
    rest->count += (size_t)count;
    return PYR_OK;
}

bool input_next(struct input *input, struct bytes *ret_line)
{
    const struct bytes delimiter = input->delimiter;
    struct bytes *rest = &input->rest;
    const uint8_t *end = nullptr;
    if (interrupt_is_requested(&input->session->interrupt)) {
        return false; /* The signal may have cut the last line short. */
    }
    if (delimiter.count > 0) {
        end = memmem(rest->data + input->scanned, rest->count - input->scanned, delimiter.data,
                     delimiter.count);
    }
    if (!end) {
        bool has_last_line = input->is_file_end && (rest->count > 0 || delimiter.count == 0);
        input->is_file_end = false;
        input->scanned = rest->count - MIN(rest->count, delimiter.count);
        if (!has_last_line) {
            return false;
        }
    }
    *ret_line = (struct bytes){rest->data, end ? (size_t)(end - rest->data) : rest->count};
    size_t used = end ? ret_line->count + delimiter.count : rest->count;
    *rest = (struct bytes){rest->data + used, rest->count - used};
    input->scanned = 0;
    input->lines++;
    return true;
}

bool input_is_over(const struct input *input)
{
    return input->file == input->file_count || interrupt_is_requested(&input->session->interrupt);
}

bool input_is_ready(const struct input *input)
{
    struct pollfd file = {.fd = input_is_over(input) ? -1 : input->files[input->file],
                          .events = POLLIN};
    return poll(&file, 1, 0) > 0;
}

uint64_t input_throttle_ns(const struct input *input, int64_t rate)
{
    if (rate == 0) {
        return 0;
    }
    uint64_t due_ns = input->start_ns + (uint64_t)((double)input->lines * NS_PER_S / (double)rate);
    uint64_t now_ns = io_now_mono_ns(input->session->io);
    return due_ns > now_ns + BURST_NS ? due_ns - now_ns : 0;
}

void input_sleep(struct input *input, uint64_t ns)
{
    input_show_progress(input);
    interrupt_wait(&input->session->interrupt, -1, (int)((ns + NS_PER_MS - 1) / NS_PER_MS));
}
