/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog profile`: fetches a profile from one of a node's /debug pages, and prints or saves it.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "admin/snapshot.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "client/http_auth.h"

enum { SECONDS_DEFAULT = 10 };

/* The first row of a kind has its default format. */
static const struct page {
    const char *kind;
    const char *format;
    const char *path;   /* Under /debug/. */
    const char *suffix; /* The default output file's suffix; NULL prints to stdout. */
    bool is_timed;      /* The profile needs a duration. */
} pages[] = {
    {"cpu", "svg", "pprof/profile", ".svg", true},
    {"cpu", "pprof", "pprof/profile", ".pb.gz", true},
    {"cpu", "collapsed", "pprof/profile", nullptr, true},
    {"heap", "text", "memory", nullptr, false},
    {"heap", "json", "memory", nullptr, false},
    {"heap", "svg", "pprof/heap", ".svg", false},
    {"heap", "pprof", "pprof/heap", ".pb.gz", false},
    {"heap", "collapsed", "pprof/heap", nullptr, false},
    {"locks", "text", "locks", nullptr, false},
    {"locks", "json", "locks", nullptr, false},
    {"locks", "svg", "locks", ".svg", false},
    {"locks", "dot", "locks", ".dot", false},
    {"locks", "pprof", "pprof/mutex", ".pb.gz", false},
    {"locks", "collapsed", "pprof/mutex", nullptr, false},
    {"io", "text", "io", nullptr, false},
    {"io", "json", "io", nullptr, false},
    {"cache", "text", "cache", nullptr, false},
    {"cache", "json", "cache", nullptr, false},
    {"cache", "csv", "cache", ".csv", true},
};

struct profile_options {
    int64_t node;
    int64_t duration_ns;
    int64_t hz;
    const char *format;
    const char *output;
    const char *http_address;
};

/* Return the page for @kind in the format that is given, or that the output's suffix implies. */
static const struct page *find_page(const char *kind,
                                    const struct profile_options *options,
                                    struct pyr_error *reterr)
{
    const char *format = options->format;
    const struct page *found = nullptr;
    const char *suffix = options->output ? strrchr(options->output, '.') : nullptr;
    char known[128] = "";
    for (const struct page *page = pages; page < pages + COUNT_OF(pages); page++) {
        if (strcmp(page->kind, kind) != 0) {
            continue;
        }
        bool is_implied = suffix && (strcmp(suffix + 1, page->format) == 0 ||
                                     (page->suffix && strstr(options->output, page->suffix)));
        if (format ? strcmp(format, page->format) == 0 : !found || is_implied) {
            found = page;
        }
        (void)snprintf(known + strlen(known), sizeof known - strlen(known), " %s", page->format);
    }
    if (!known[0]) {
        err_fill(reterr, PYR_ERR_INVALID, "unknown kind of profile '%s'; see --help", kind);
    } else if (!found) {
        err_fill(reterr, PYR_ERR_INVALID, "the formats of a %s profile are:%s", kind, known);
    }
    return found;
}

static enum pyr_err save(const char *path, struct bytes data, struct pyr_error *reterr)
{
    if (!path || strcmp(path, "-") == 0) {
        (void)fwrite(data.data, 1, data.count, stdout); /* args_finish reports a failure. */
        return PYR_OK;
    }
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, S_IRUSR | S_IWUSR);
    FILE *file = fd < 0 ? nullptr : fdopen(fd, "w");
    bool is_written = file && fwrite(data.data, 1, data.count, file) == data.count;
    if (!file || fclose(file) != 0 || !is_written) {
        return err_set_errno(reterr, errno, "write '%s'", path);
    }
    (void)printf("saved %s\n", path);
    return PYR_OK;
}

static enum pyr_err fetch(const char *address,
                          const struct cli_session *session,
                          const struct page *page,
                          const struct profile_options *options,
                          struct pyr_error *reterr)
{
    int seconds = (int)((options->duration_ns + NS_PER_S - 1) / NS_PER_S);
    seconds = seconds == 0 && page->is_timed ? SECONDS_DEFAULT : seconds;
    const struct http_port port = http_port_of(session->client, address);
    char query[128];
    char path[64];
    (void)snprintf(query, sizeof query, "/debug/%s?format=%s&seconds=%d&hz=%d", page->path,
                   page->format, seconds, (int)options->hz);
    (void)snprintf(path, sizeof path, "%s-node%d%s", page->kind, (int)options->node,
                   page->suffix ? page->suffix : "");
    if (seconds > 0) {
        (void)fprintf(stderr, "profiling node %d for %d s\n", (int)options->node, seconds);
    }
    struct http_page profile;
    TRY(http_port_get(&port, query,
                      (uint32_t)(seconds * MS_PER_S + client_wait_ms(session->client, 0)), &profile,
                      reterr));
    const char *fallback = page->suffix ? path : nullptr;
    enum pyr_err err = save(options->output ? options->output : fallback,
                            (struct bytes){(uint8_t *)profile.text, profile.bytes}, reterr);
    free(profile.text);
    return err;
}

static enum pyr_err profile_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct profile_options *options = session->options;
    char address[ADDRESS_BYTES_MAX + 1];
    if (session->is_json) {
        options->format = "json";
    }
    const struct page *page = find_page(session->args.operands[0], options, reterr);
    if (!page) {
        return reterr->code;
    }
    TRY(cli_connect(session, reterr));
    if (options->http_address) {
        return fetch(options->http_address, session, page, options, reterr);
    }
    TRY(view_find_http_address(session->client, (struct node_id){(int32_t)options->node}, address,
                               reterr));
    return fetch(address, session, page, options, reterr);
}

#define FIELD(name) .field = offsetof(struct profile_options, name)

static const struct args_option profile_table[] = {
    {"node", "NODE", "1", "the node to profile", ARGS_NUMBER, FIELD(node),
     .range = {1, EPOCH_NODES - 1}},
    {"http", "ADDRESS", nullptr,
     "profile the node at this HTTP address instead, such as a mapped port", ARGS_TEXT,
     FIELD(http_address)},
    {"duration", "TIME", nullptr,
     "how long to record (default: 10s for cpu and for a cache trace, otherwise the time since "
     "startup)",
     ARGS_DURATION, FIELD(duration_ns), .range = {NS_PER_S, 3600 * NS_PER_S}},
    {"hz", "N", "99", "samples per second of CPU time", ARGS_NUMBER, FIELD(hz), .range = {1, 1000}},
    {"format", "FORMAT", nullptr,
     "one of the kind's formats (default: the first, or that of the output's suffix)", ARGS_TEXT,
     FIELD(format), .short_name = 'f'},
    {"output", "FILE", nullptr,
     "where to save the profile, or - for stdout (default: stdout for text, "
     "otherwise a file such as cpu-node1.svg)",
     ARGS_TEXT, FIELD(output), .short_name = 'o'},
    CONNECT_ROWS("the same as --format=json"),
};

const struct args_command profile_command = {
    .words = "pyralog profile",
    .summary = "profile a running node",
    .usage = LINES("pyralog profile [options] KIND"),
    .about =
        LINES("Profiles a running node. The kind cpu shows where CPU time goes, as svg (a flame",
              "graph), pprof or collapsed stacks. The other kinds print text or json. The kind",
              "heap shows memory by subsystem and names leaks; its stacks come as svg, pprof or",
              "collapsed. The kind locks shows waits for locks and in queues, also as svg (a heat",
              "map), dot (a wait graph), pprof or collapsed. The kind io shows operations, bytes",
              "and latency by kind of file. The kind cache shows hits and the reasons for misses,",
              "or every lookup as csv."),
    OPTIONS(profile_table, struct profile_options),
    .operand = "KIND",
    .examples = LINES("pyralog profile cpu",
                      "pyralog profile cpu --node=2 --duration=30s -o cpu.pb.gz",
                      "pyralog profile heap --duration=5m",
                      "pyralog profile locks -o locks.svg"),
    .run = profile_run,
};

#undef FIELD
