/* SPDX-License-Identifier: Apache-2.0 */
/*
 * End-to-end tests of pyralog-sim.
 *
 * Covers test/sim/runner/main.c, test/sim/runner/single_seed.c, test/sim/runner/sweep.c,
 * test/sim/runner/workers.c and test/sim/runner/report.c.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/case.h"
#include "program.h"

/* A short run: few batches and few faults. */
#define LIGHT "--acknowledged-wanted=50", "--faults-wanted=2", "--fault-phase-max=2s", "--quiet"

/* A network slower than every timeout: no leader is ever elected, which is a violation. */
#define HOPELESS "--link-min=20s", "--link-max=20s", "--fault-phase-max=1s", "--quiet"

enum { WORDS_MAX = 128 };

/* -- Helpers -- */

/* Check that the last line of @text is @line. */
static void check_last(const char *text, const char *line)
{
    size_t bytes = strlen(text);
    CHECK(bytes > 1 && text[bytes - 1] == '\n');
    size_t first = bytes - 1;
    while (first > 0 && text[first - 1] != '\n') {
        first--;
    }
    char last[1024];
    (void)snprintf(last, sizeof last, "%.*s", (int)(bytes - 1 - first), text + first);
    CHECK_TEXT(last, line);
}

/* Return the rest of the line that follows @begin in @text. */
static const char *value_after(const char *text,
                               const char *begin,
                               char *buffer,
                               size_t buffer_bytes)
{
    const char *at = strstr(text, begin);
    CHECK(at != nullptr);
    at += strlen(begin);
    (void)snprintf(buffer, buffer_bytes, "%.*s", (int)strcspn(at, "\n"), at);
    return buffer;
}

/* -- Arguments -- */

TEST(sim, rejects_invalid_arguments)
{
    check_end(PROGRAM("pyralog-sim"), 2, "--seed=N, --seeds=A-B or --duration=TIME is missing");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--duration=1s"), 2, "are mutually exclusive");
    check_end(PROGRAM("pyralog-sim", "--duration=1s", "--resume=x"), 2, "requires --seeds");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--simulator=cluster", "--nodes=3"), 2,
              "draws all its settings from the seed");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--seeds=1-2"), 2, "are mutually exclusive");
    check_end(PROGRAM("pyralog-sim", "--sed=1"), 2,
              "pyralog-sim: unknown option '--sed', did you mean '--seed'?\n");
    check_end(PROGRAM("pyralog-sim", "--seeds=5-2"), 2, "'5-2' ends before it starts");
    check_end(PROGRAM("pyralog-sim", "--seeds=5"), 2, "write A-B, such as 1-2000");
    check_end(PROGRAM("pyralog-sim", "--seeds=1-x"), 2, "--seeds: 'x' is not");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--nodes=8"), 2, "--nodes: '8' is above 7");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--nodes=3", "--write-quorum", "4"), 2,
              "--write-quorum must not exceed --nodes");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--link-min=1s", "--link-max=1ms"), 2,
              "--link-min must not exceed --link-max");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--timeout=10"), 2, "'10' has no unit");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--resume=x"), 2, "omit --jobs, --resume");
    check_end(PROGRAM("pyralog-sim", "--seeds=1-2", "--history"), 2, "require --seed");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--weight-crash=-1"), 2, "--weight-crash: '-1'");
    check_end(PROGRAM("pyralog-sim", "--seed=1", "--config=/nowhere"), 1,
              "--config: open '/nowhere'");
}

/* -- One seed -- */

/* Run @text, a command over several lines as pyralog-sim prints it. */
static struct program *command_run(char *text)
{
    const char *words[WORDS_MAX + 1];
    size_t count = 0;
    char *rest = text;
    while (*rest && count < WORDS_MAX) {
        rest += strspn(rest, " \\\n");
        size_t bytes = strcspn(rest, " \\\n");
        if (bytes > 0) {
            words[count++] = rest;
        }
        rest += bytes;
        *rest = '\0';
        rest += 1;
    }
    words[count] = nullptr;
    return program_run(words);
}

/* The printed command alone must reproduce the run. */
TEST(sim_one, prints_a_command_that_repeats_the_run)
{
    char hash[64];
    char again[64];
    char *text = calloc(1, PROGRAM_TEXT_BYTES);
    struct program *first = PROGRAM("pyralog-sim", "--seed=7", LIGHT, "--nodes=5", "--delay=30");
    const char *begin = strstr(first->out, "pyralog-sim --seed=7 --nodes=5 ");
    const char *end = begin ? strstr(begin, "\n  acknowledged") : nullptr;
    CHECK(end != nullptr);
    (void)snprintf(text, PROGRAM_TEXT_BYTES, "%.*s ", (int)(end - begin), begin);

    struct program *second = command_run(text);

    check_contains(first->out, " --delay=30 ");
    CHECK_TEXT(value_after(second->out, "\nhash ", again, sizeof again),
               value_after(first->out, "\nhash ", hash, sizeof hash));
    CHECK(strstr(second->out, "\n[") == nullptr);
    check_last(second->out, "1 seed, 0 counted, no violation");
    check_end(first, 0, "");
    check_end(second, 0, "");
    free(text);
}

/* A sweep over both simulators names only the seed, so the seed alone must select the simulator. */
SLOW_TEST(sim_one, replays_a_seed_of_the_cluster_simulator)
{
    char hash[64];
    char again[64];

    struct program *first = PROGRAM("pyralog-sim", "--seed=3");
    struct program *second = PROGRAM("pyralog-sim", "--simulator=cluster", "--seed=3");

    check_contains(first->out, "\npyralog-sim --simulator=cluster --seed=3\n");
    CHECK_TEXT(value_after(second->out, "\nhash ", again, sizeof again),
               value_after(first->out, "\nhash ", hash, sizeof hash));
    check_end(first, 0, "");
    check_end(second, 0, "");
}

/* A failing run prints its history even without --history. */
SLOW_TEST(sim_one, prints_the_history)
{
    struct program *program = PROGRAM("pyralog-sim", "--seed=3", LIGHT, "--nodes=3", "--history");
    check_contains(program->out, "node 1 is up");
    check_contains(program->out, ": leads");
    check_contains(program->out, "| 3 F ");
    CHECK(strstr(program->out, " sent: ") == nullptr);
    check_end(program, 0, "");

    program = PROGRAM("pyralog-sim", "--seed=3", LIGHT, "--history", "--messages");
    check_contains(program->out, " sent: ");
    check_end(program, 0, "");

    program = PROGRAM("pyralog-sim", "--seed=3", HOPELESS);
    check_contains(program->out, "node 1 is up");
    check_contains(program->out, "\nseed 3: the core does not converge\n");
    check_last(program->out, "1 of 1 seed violated: 3");
    check_end(program, 1, "");
}

TEST(sim_one, enforces_the_seed_timeout)
{
    struct program *program =
        PROGRAM("pyralog-sim", "--seeds=1-1", "--seed-timeout=300ms", "--quiet",
                "--acknowledged-wanted=1000000", "--fault-phase-max=1000h");

    check_contains(program->out, "seed 1: the run exceeded --seed-timeout\n");
    check_last(program->out, "1 of 1 seed violated: 1");
    check_end(program, 1, "");
}

TEST(sim_one, takes_quorums_from_a_configuration)
{
    CHECK_INT(chdir(case_dir()), 0);
    file_write("own.json", "{\"replication\": {\"quorum\": {\"replication_factor\": 5, // five\n"
                           "\"write_quorum\": 4, \"read_quorum\": 2}}}\n");
    file_write("bad.json", "{\"replication\": {\"quorum\": {\"write_quorom\": 4}}}\n");

    struct program *program = PROGRAM("pyralog-sim", "--seed=1", LIGHT, "--config=own.json");
    check_contains(program->out, "--nodes=5 --write-quorum=4 --read-quorum=2 ");
    check_end(program, 0, "");

    program = PROGRAM("pyralog-sim", "--seed=1", LIGHT, "--config=own.json", "--write-quorum=5");
    check_contains(program->out, "--nodes=5 --write-quorum=5 --read-quorum=2 ");
    check_end(program, 0, "");

    check_end(PROGRAM("pyralog-sim", "--seed=1", "--config=bad.json"), 2, "write_quorom");
}

/* -- Sweeps -- */

/* Scripts parse the last line. */
SLOW_TEST(sim_sweep, ends_with_its_verdict)
{
    CHECK_INT(chdir(case_dir()), 0);

    struct program *program =
        PROGRAM("pyralog-sim", "--seeds=98-103", LIGHT, "--results=page.md", "--jobs=2");

    check_contains(program->out, "\n1 seeds were run twice;");
    check_last(program->out, "6 seeds, 0 counted, no violation");
    check_end(program, 0, "");
    char *page = file_read("page.md");
    check_contains(page, "| verdict | **6 seeds, 0 counted, no violation** |\n");
    check_contains(page, "| command | `pyralog-sim --seeds=98-103 --simulator=replica "
                         "--acknowledged-wanted=50 --faults-wanted=2 --fault-phase-max=2s` |\n");
    check_contains(page, "| seeds done | 98-103 |\n");
    check_contains(page, "## Events per seed\n");
    free(page);
}

SLOW_TEST(sim_sweep, runs_both_simulators)
{
    struct program *program = PROGRAM("pyralog-sim", "--seeds=2-4", "--duration=1h", "--quiet");

    check_contains(program->out, "\nreplica simulator: 2 seeds; cluster simulator: 1 seeds\n");
    check_end(program, 0, "");
}

TEST(sim_sweep, stops_after_its_duration)
{
    struct program *program = PROGRAM("pyralog-sim", "--duration=100ms", LIGHT);

    check_contains(program->out, "000000 and up ");
    check_contains(program->out, " counted, no violation\n");
    check_end(program, 0, "");
}

TEST(sim_sweep, names_the_seeds_that_violate)
{
    struct program *program = PROGRAM("pyralog-sim", "--seeds=3-5", HOPELESS);

    check_contains(program->out, "seed 4: the core does not converge\n");
    check_contains(program->out, "\npyralog-sim --seed=3 --nodes=");
    check_contains(program->out, "node 1 is up");
    check_last(program->out, "3 of 3 seeds violated: 3, 4, 5");
    check_end(program, 1, "");
}

/* -- Resuming -- */

/* Return the number of completed seeds in the resume file @path, or 0 if it does not exist. */
static long done_of(const char *path)
{
    char *text = file_read(path);
    long done = 0;
    for (const char *line = text; line; line = strchr(line, '\n')) {
        line += line[0] == '\n' ? 1 : 0;
        if (strncmp(line, "done ", 5) == 0) {
            char *end = nullptr;
            long first = strtol(line + 5, &end, 10);
            done += strtol(end, nullptr, 10) - first + 1;
        }
    }
    free(text);
    return done;
}

/* Start a long sweep with --resume, send it the signal @number, and return its exit status. */
static int sweep_end_by(int number)
{
    const char *const words[] = {"pyralog-sim", "--seeds=1-1000000", LIGHT, "--resume=kept",
                                 nullptr};
    int fd = -1;
    pid_t child = program_start(words, &fd);
    char text[256];
    CHECK(read(fd, text, sizeof text) > 0); /* The sweep has started. */
    if (number == SIGKILL) {
        while (done_of("kept") == 0) {
            CHECK(usleep(20000) == 0);
        }
    }
    CHECK_INT(kill(child, number), 0);
    while (read(fd, text, sizeof text) > 0) {
    }
    (void)close(fd);
    return program_wait(child);
}

SLOW_TEST(sim_resume, resumes_after_a_kill)
{
    CHECK_INT(chdir(case_dir()), 0);

    CHECK_INT(sweep_end_by(SIGKILL), 128 + SIGKILL);
    long killed = done_of("kept");
    CHECK(killed > 0);
    CHECK_INT(sweep_end_by(SIGINT), 1);
    long interrupted = done_of("kept");
    CHECK(interrupted >= killed);

    /* A resumed sweep gives the same totals as an uninterrupted one. */
    CHECK_INT(unlink("kept"), 0);
    check_end(PROGRAM("pyralog-sim", "--seeds=1-3", LIGHT, "--resume=kept"), 0, "");
    struct program *program = PROGRAM("pyralog-sim", "--seeds=1-9", LIGHT, "--resume=kept");
    check_contains(program->out, "\n3 seeds were already completed\n");
    check_last(program->out, "9 seeds, 0 counted, no violation");
    check_end(program, 0, "");
    check_end(PROGRAM("pyralog-sim", "--seeds=1-9", LIGHT, "--resume=once"), 0, "");
    char *parts = file_read("kept");
    char *once = file_read("once");
    CHECK(parts && once && strstr(parts, "\ncount "));
    CHECK_TEXT(strstr(parts, "\ncount "), strstr(once, "\ncount "));
    free(parts);
    free(once);
}

TEST(sim_resume, reports_progress_when_interrupted)
{
    CHECK_INT(chdir(case_dir()), 0);
    const char *const words[] = {"pyralog-sim", "--seeds=1-1000000", LIGHT, nullptr};
    int fd = -1;
    pid_t child = program_start(words, &fd);
    char text[4096];
    size_t count = 0;
    ssize_t more = read(fd, text, sizeof text - 1);
    CHECK(more > 0);
    CHECK_INT(kill(child, SIGINT), 0);
    while (more > 0 && count + (size_t)more < sizeof text - 1) {
        count += (size_t)more;
        more = read(fd, text + count, sizeof text - 1 - count);
    }
    text[count] = '\0';
    (void)close(fd);

    CHECK_INT(program_wait(child), 1);
    check_contains(text, "\ninterrupted: ");
    check_contains(text, " of 1000000 seeds, ");
}

/* Results from different builds or options must not be combined. */
SLOW_TEST(sim_resume, rejects_a_mismatched_resume_file)
{
    CHECK_INT(chdir(case_dir()), 0);
    check_end(PROGRAM("pyralog-sim", "--seeds=4-5", LIGHT, "--resume=kept"), 0, "");

    check_end(PROGRAM("pyralog-sim", "--seeds=4-5", "--resume=kept"), 2,
              "was written with a different set of options");
    check_end(PROGRAM("pyralog-sim", "--seeds=5-9", LIGHT, "--resume=kept"), 2,
              "contains seeds outside --seeds=5-9");
    file_write("other", "pyralog-sim resume 1\nbuild 0.0.0 0123456789ab\noptions\nend\n");
    check_end(PROGRAM("pyralog-sim", "--seeds=4-5", "--resume=other"), 2,
              "was written with a different build ('0.0.0 0123456789ab', this is '0.");
    file_write("none", "hello\n");
    check_end(PROGRAM("pyralog-sim", "--seeds=4-5", "--resume=none"), 2,
              "'none', line 1: not a valid resume file");
    check_end(PROGRAM("pyralog-sim", "--seeds=4-5", "--resume=no/dir"), 1, "create");
}
