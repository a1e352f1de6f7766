/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/data/produce_input.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "cli/common/terminal.h"

#define SHOW_NS           UINT64_C(200000000)
#define PROGRESS_DELAY_NS NS_PER_S /* Progress is shown only after this delay. */
/* Minimum sleep when throttling input, so that records are still sent in batches at high rates. */
#define BURST_NS UINT64_C(10000000)

enum { BAR_COLUMNS = 20 };

enum pyr_err input_open(struct io *io,
                        const struct interrupt *interrupt,
                        const char *const *paths,
                        size_t count,
                        struct input *ret_input,
                        struct pyr_error *reterr)
{
    static const char *const only[] = {"-"};
    struct input input = {.io = io, .interrupt = interrupt, .start_ns = io_now_mono_ns(io)};
    bool is_known = true;
    ASSERT(count <= ARGS_OPERANDS_MAX);
    paths = count > 0 ? paths : only;
    count = count > 0 ? count : 1;
    for (size_t index = 0; index < count; index++) {
        struct stat status;
        bool is_stdin = strcmp(paths[index], "-") == 0;
        int file = is_stdin ? STDIN_FILENO : open(paths[index], O_RDONLY | O_CLOEXEC);
        if (file < 0) {
            enum pyr_err err = err_set_errno(reterr, errno, "open '%s'", paths[index]);
            input_close(&input);
            return err;
        }
        input.files[input.file_count++] = file;
        is_known = is_known && fstat(file, &status) == 0 && S_ISREG(status.st_mode);
        input.bytes_total += is_known ? (uint64_t)status.st_size : 0;
    }
    input.bytes_total = is_known ? input.bytes_total : 0;
    input.is_live = terminal_can_redraw(stderr) && isatty(input.files[0]) != 1;
    *ret_input = input;
    return PYR_OK;
}

void input_close(struct input *input)
{
    ASSERT(input->file_count <= ARGS_OPERANDS_MAX);
    if (input->shown_ns > 0) {
        (void)fputs("\r\x1b[K", stderr);
    }
    for (size_t index = 0; index < input->file_count; index++) {
        if (input->files[index] != STDIN_FILENO) {
            (void)close(input->files[index]);
        }
    }
    *input = (struct input){.io = input->io};
}

enum pyr_err input_read(struct input *input,
                        struct bytes_mut buffer,
                        size_t *ret_count,
                        struct pyr_error *reterr)
{
    ssize_t count = 0;
    *ret_count = 0;
    interrupt_wait(input->interrupt, input_is_over(input) ? -1 : input->files[input->file], -1);
    if (input_is_over(input)) {
        return PYR_OK;
    }
    do {
        count = read(input->files[input->file], buffer.data, buffer.count);
    } while (count < 0 && errno == EINTR);
    if (count < 0) {
        return err_set_errno(reterr, errno, "read the input");
    }
    input->file += count == 0;
    input->bytes += (uint64_t)count;
    *ret_count = (size_t)count;
    return PYR_OK;
}

bool input_is_over(const struct input *input)
{
    ASSERT(input->file <= input->file_count);
    return input->file == input->file_count || interrupt_is_requested(input->interrupt);
}

bool input_is_ready(const struct input *input)
{
    struct pollfd file = {.fd = input_is_over(input) ? -1 : input->files[input->file],
                          .events = POLLIN};
    return poll(&file, 1, 0) > 0;
}

void input_show_progress(struct input *input, uint64_t lines)
{
    uint64_t now_ns = io_now_mono_ns(input->io);
    uint64_t since_ns = now_ns - input->start_ns;
    ASSERT(now_ns >= input->start_ns);
    if (!input->is_live || since_ns < PROGRESS_DELAY_NS || now_ns - input->shown_ns < SHOW_NS) {
        return;
    }
    input->shown_ns = now_ns;
    (void)fprintf(stderr, "\r%s, %s, %s lines/s", plural(lines, "line").text,
                  format_bytes(input->bytes).text,
                  format_count((uint64_t)((double)lines * NS_PER_S / (double)since_ns)).text);
    if (input->bytes_total > 0) {
        (void)fprintf(
            stderr, " [%-*s] %.0f%%", BAR_COLUMNS,
            format_bar((double)input->bytes, (double)input->bytes_total, BAR_COLUMNS).text,
            100.0 * (double)input->bytes / (double)input->bytes_total);
    }
    (void)fputs("\x1b[K", stderr);
    (void)fflush(stderr);
}

uint64_t input_throttle_ns(const struct input *input, uint64_t lines, int64_t rate)
{
    ASSERT(rate >= 0);
    if (rate == 0) {
        return 0;
    }
    uint64_t due_ns = input->start_ns + (uint64_t)((double)lines * NS_PER_S / (double)rate);
    uint64_t now_ns = io_now_mono_ns(input->io);
    return due_ns > now_ns + BURST_NS ? due_ns - now_ns : 0;
}

void input_sleep(struct input *input, uint64_t lines, uint64_t ns)
{
    input_show_progress(input, lines);
    interrupt_wait(input->interrupt, -1, (int)((ns + NS_PER_MS - 1) / NS_PER_MS));
}
