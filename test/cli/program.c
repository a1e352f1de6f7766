/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a program with fork and exec, capturing its output in temporary files.
 */
#include "program.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/case.h"

static void exec_program(const char *const *words)
{
    (void)signal(SIGHUP, SIG_DFL); /* In case the suite runs under nohup. */
    const char *dir = getenv("PYRALOG_PROGRAMS");
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/%s", dir ? dir : ".", words[0]);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);

    union {
        const char *const *in;
        char *const *out;
    } both = {.in = words};

    (void)execv(path, both.out);
    (void)fprintf(stderr, "exec '%s': %s\n", path, strerror(errno));
    _exit(127);
}

int program_wait(pid_t child)
{
    int status = 0;
    while (waitpid(child, &status, 0) < 0) {
        CHECK_INT(errno, EINTR);
    }
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

/* Read @file into @text and close it. */
static void read_output(FILE *file, char *text)
{
    rewind(file);
    size_t count = fread(text, 1, PROGRAM_TEXT_BYTES - 1, file);
    text[count] = '\0';
    (void)fclose(file);
}

struct program *program_run(const char *const *words)
{
    struct program *program = calloc(1, sizeof *program);
    FILE *out = tmpfile();
    FILE *err = tmpfile();
    CHECK(program && out && err);

    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        (void)dup2(fileno(out), STDOUT_FILENO);
        (void)dup2(fileno(err), STDERR_FILENO);
        exec_program(words);
    }
    program->status = program_wait(child);
    read_output(out, program->out);
    read_output(err, program->err);
    return program;
}

pid_t program_start(const char *const *words, int *ret_fd)
{
    int ends[2];
    CHECK_INT(pipe2(ends, O_CLOEXEC), 0);
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        (void)dup2(ends[1], STDOUT_FILENO);
        exec_program(words);
    }
    (void)close(ends[1]);
    *ret_fd = ends[0];
    return child;
}

void check_contains(const char *text, const char *part)
{
    if (!text || !strstr(text, part)) {
        CHECK_TEXT(text ? text : "", part);
    }
}

void check_end(struct program *program, int status, const char *message)
{
    if (program->status != status) {
        print_message("# stdout: %s\n# stderr: %s\n", program->out, program->err);
    }
    CHECK_INT(program->status, status);
    if (message[0] == '\0') {
        CHECK_TEXT(program->err, "");
    } else if (!strstr(program->err, message)) {
        CHECK_TEXT(program->err, message);
    }
    free(program);
}

char *file_read(const char *path)
{
    FILE *file = fopen(path, "r");
    if (!file) {
        return nullptr;
    }
    char *text = calloc(1, PROGRAM_TEXT_BYTES);
    CHECK(text != nullptr);
    CHECK(fread(text, 1, PROGRAM_TEXT_BYTES - 1, file) < PROGRAM_TEXT_BYTES);
    (void)fclose(file);
    return text;
}

void file_write(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    CHECK(file != nullptr);
    CHECK(fputs(text, file) >= 0);
    CHECK_INT(fclose(file), 0);
}
