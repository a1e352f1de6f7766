/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster init`: writes the files of a secure cluster (admin/setup/setup.h).
 * `pyralog cluster renew` replaces the certificates among them.
 *
 * The directory's file `arguments` has the options and hosts, one per line. --update appends to it,
 * so that a later node gets the same name, ports and paths as the first ones.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/setup/setup.h"
#include "base/limits.h"
#include "cli/commands.h"
#include "io/by_path.h"

#define PACKAGE_DIR     "/etc/pyralog"
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

enum { SAVED_OPTIONS = 6, SAVED_BYTES = 32768, NAME_BYTES_MAX = 64 };

struct init {
    struct setup setup;
    bool is_update;
    bool if_not_exists;
    struct args_found found;
    size_t old_count; /* The hosts that the directory had already. */
    char arguments_path[PATH_BYTES_MAX];
    char saved[SAVED_BYTES]; /* The text of that file, which the options point into. */
    struct setup_text own_dirs[2];
};

static bool is_name(const char *text, size_t bytes_max)
{
    size_t bytes = strspn(text, NAME_CHARACTERS);
    return bytes > 0 && bytes <= bytes_max && text[bytes] == '\0' && text[0] != '.' &&
           text[0] != '-';
}

static bool shares_machine(const struct setup *setup)
{
    bool is_shared = false;
    for (size_t index = 0; index < setup->host_count; index++) {
        is_shared |= setup_place(setup, index) > 0;
    }
    return is_shared;
}

static enum pyr_err check_hosts(const struct setup *setup, struct pyr_error *reterr)
{
    if (setup->host_count == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "missing HOST; give one for each node");
    }
    if (!is_name(setup->name, NAME_BYTES_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--name must have 1 to 64 letters, digits, '.', '-' or '_'");
    }
    if (setup->alt_name && !is_name(setup_path(setup->alt_name, 1).text, SETUP_TEXT_BYTES_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--alt-name must be a host name, such as node%%n.example");
    }
    for (size_t index = 0; index < setup->host_count; index++) {
        const char *host = setup->hosts[index];
        struct in6_addr ipv6;
        if (!is_name(host, SETUP_TEXT_BYTES_MAX) && inet_pton(AF_INET6, host, &ipv6) != 1) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "'%s' is not a host name or IP address; use --port to choose ports",
                           host);
        }
        if (setup_is_local(host) != setup_is_local(setup->hosts[0])) {
            return err_set(
                reterr, PYR_ERR_INVALID,
                "'%s' and '%s' cannot reach each other, because one is a loopback address",
                setup->hosts[0], host);
        }
    }
    return PYR_OK;
}

/* Fill in the default paths, and check them. */
static enum pyr_err choose_paths(struct init *init, struct pyr_error *reterr)
{
    struct setup *setup = &init->setup;
    const char **paths[] = {&setup->config_dir, &setup->data_dir};
    const char *const options[] = {"--config-dir", "--data-dir"};
    const char *const packaged[] = {PACKAGE_DIR, "/var/lib/pyralog/data"};
    bool is_shared = shares_machine(setup);
    char start[PATH_BYTES_MAX] = "";

    if (setup->dir[0] != '/' && !getcwd(start, sizeof start)) {
        return err_set_errno(reterr, errno, "cannot find the working directory");
    }
    for (size_t index = 0; index < 2; index++) {
        struct strbuf own = strbuf_of(init->own_dirs[index].text, sizeof init->own_dirs->text);
        strbuf_format(&own, "%s%s%s/node%%n%s", start, start[0] ? "/" : "", setup->dir,
                      index ? "/data" : "");
        const char *standard =
            is_shared || setup_is_local(setup->hosts[0]) ? own.data : packaged[index];
        const char *path = *paths[index] = *paths[index] ? *paths[index] : standard;
        if (!path[0] || strlen(path) > SETUP_TEXT_BYTES_MAX || strpbrk(path, "\"\\\n\r\t")) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "%s must have 1 to %d bytes, without quotes or backslashes: '%s'",
                           options[index], SETUP_TEXT_BYTES_MAX, path);
        }
        if (is_shared && !strstr(path, "%n")) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "two nodes on one host would share '%s'; that needs %%n in %s", path,
                           options[index]);
        }
    }
    return PYR_OK;
}

/* Replace the options with the saved ones, and put the saved hosts before the new ones. */
static enum pyr_err load_arguments(struct init *init, char **argv, struct pyr_error *reterr)
{
    const char *words[SAVED_OPTIONS + 2 * ARGS_OPERANDS_MAX];
    const char *dir = init->setup.dir;
    size_t count = 0;
    char *rest = nullptr;

    for (int index = 0; argv[index]; index++) {
        if (strncmp(argv[index], "--", 2) == 0 && strncmp(argv[index], "--dir", 5) != 0 &&
            strcmp(argv[index], "--update") != 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--update keeps the options of the first run; remove '%s'", argv[index]);
        }
    }
    FILE *file = fopen(init->arguments_path, "re");
    if (!file) {
        return err_set_errno(
            reterr, errno,
            "--dir must name a directory from pyralog cluster init: cannot read '%s'",
            init->arguments_path);
    }
    init->saved[fread(init->saved, 1, SAVED_BYTES - 1, file)] = '\0';
    (void)fclose(file);
    for (char *line = strtok_r(init->saved, "\n", &rest);
         line && count < SAVED_OPTIONS + ARGS_OPERANDS_MAX; line = strtok_r(nullptr, "\n", &rest)) {
        words[count++] = line;
    }
    size_t new_count = init->found.operand_count;
    memcpy(words + count, init->found.operands, new_count * sizeof *words);
    enum pyr_err err = args_parse(&cluster_init_command, (int)(count + new_count), words, init,
                                  &init->found, reterr);
    init->setup.dir = dir;
    init->old_count = init->found.operand_count - new_count;
    return err;
}

static enum pyr_err create_empty_dir(const char *path, struct pyr_error *reterr)
{
    if (mkdir(path, S_IRWXU) != 0 && errno != EEXIST) {
        return err_set_errno(reterr, errno, "cannot create '%s'", path);
    }
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct io *io = nullptr;
    TRY(io_create(&options, &io, reterr));

    struct io_entries entries = {0};
    enum pyr_err err = io_dir_list(io, path, &entries, reterr);
    bool is_empty = true;
    for (size_t index = 0; index < entries.count; index++) {
        if (entries.rows[index].name[0] != '.') {
            is_empty = false;
        }
    }
    io_entries_free(io, &entries);
    io_destroy(io);
    if (err != PYR_OK || is_empty) {
        return err;
    }
    return err_set(reterr, PYR_ERR_EXISTS,
                   "'%s' is not empty; choose another with --dir, or add a node with --update",
                   path);
}

static enum pyr_err save_arguments(const struct init *init, struct pyr_error *reterr)
{
    const struct setup *setup = &init->setup;
    int file =
        open(init->arguments_path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);
    bool is_saved =
        file >= 0 && (init->is_update || dprintf(file,
                                                 "--name=%s\n--port=%" PRId64 "\n--days=%" PRId64
                                                 "\n--config-dir=%s\n--data-dir=%s\n",
                                                 setup->name, setup->port, setup->days,
                                                 setup->config_dir, setup->data_dir) > 0);
    if (setup->alt_name && !init->is_update) {
        is_saved = is_saved && dprintf(file, "--alt-name=%s\n", setup->alt_name) > 0;
    }
    for (size_t index = init->old_count; index < setup->host_count; index++) {
        is_saved = is_saved && dprintf(file, "%s\n", setup->hosts[index]) > 0;
    }
    enum pyr_err err = PYR_OK;
    if (!is_saved || fsync(file) != 0) {
        err = err_set_errno(reterr, errno, "cannot write '%s'", init->arguments_path);
    }
    if (file >= 0) {
        (void)close(file);
    }
    return err;
}

static void print_steps(const struct init *init)
{
    const struct setup *setup = &init->setup;
    const char *dir = setup->dir;
    /* choose_paths() has computed the default, even if the path comes from an earlier run. */
    bool is_here = strcmp(setup->config_dir, init->own_dirs[0].text) == 0;

    (void)printf("Wrote the %sfiles for %s to %s/. Keep this directory private.\n",
                 init->is_update ? "missing " : "", plural(setup->host_count, "node").text, dir);
    if (init->old_count == setup->host_count) {
        return;
    }
    (void)printf("\nStart each %snode:\n\n", init->is_update ? "new " : "");
    for (size_t index = init->old_count; index < setup->host_count; index++) {
        if (is_here) {
            (void)printf("  pyralog serve --config=%s/node%zu/node.json\n", dir, index + 1);
        } else {
            (void)printf("  %s/node%zu/* goes to %s:%s/\n", dir, index + 1, setup->hosts[index],
                         setup_path(setup->config_dir, index + 1).text);
        }
    }
    if (strcmp(setup->config_dir, PACKAGE_DIR) == 0) {
        (void)printf("\n  With the Debian package, on each host:\n"
                     "    sudo install -g pyralog -m 640 nodeN/* " PACKAGE_DIR "\n"
                     "    sudo systemctl enable --now pyralog\n");
    }
    (void)printf("\nThen, as the user admin:\n\n  export PYRALOG_PROFILE=%s/profile.json\n", dir);
    for (size_t index = init->old_count; init->is_update && index < setup->host_count; index++) {
        (void)printf("  pyralog cluster add %zu %s >/dev/null\n", index + 1,
                     setup_address(setup, index, SETUP_PORT_PEERS).text);
    }
    (void)printf("  pyralog cluster status\n  kcat -F %s/kcat.conf -L\n\n"
                 "Kafka's tools take --command-config %s/kafka.properties.\n"
                 "The console is at https://%s/. The password is in %s/admin.password.\n",
                 dir, dir, setup_address(setup, 0, SETUP_PORT_HTTP).text, dir);
}

static enum pyr_err init_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct init *init = session->options;
    struct setup *setup = &init->setup;
    init->found = session->args;
    (void)snprintf(init->arguments_path, sizeof init->arguments_path, "%s/arguments", setup->dir);
    if (init->if_not_exists && access(init->arguments_path, F_OK) == 0) {
        (void)printf("%s has the files of a cluster already\n", setup->dir);
        return PYR_OK;
    }
    if (init->is_update) {
        TRY(load_arguments(init, session->argv, reterr));
    }
    setup->hosts = init->found.operands;
    setup->host_count = init->found.operand_count;
    TRY(check_hosts(setup, reterr));
    TRY(choose_paths(init, reterr));
    if (!init->is_update) {
        /* An update never replaces the CA or the password, which the running nodes have. */
        TRY(create_empty_dir(setup->dir, reterr));
        TRY(setup_write(setup, SETUP_AUTHORITY, reterr));
    }
    TRY(save_arguments(init, reterr));
    TRY(setup_write(setup, SETUP_CERTIFICATES | SETUP_CONFIGS | SETUP_CLIENTS, reterr));
    print_steps(init);
    return PYR_OK;
}

/* Return the inode of the CA's certificate, which changes when that file is replaced. */
static ino_t authority_inode(const struct setup *setup)
{
    char path[PATH_BYTES_MAX];
    struct stat file;

    (void)snprintf(path, sizeof path, "%s/ca.crt", setup->dir);
    return stat(path, &file) == 0 ? file.st_ino : 0;
}

static void print_renewal_steps(const struct init *init)
{
    const struct setup *setup = &init->setup;

    (void)printf("Renewed %s for %s.\n", plural(setup->host_count, "certificate").text,
                 plural((uint64_t)setup->days, "day").text);
    if (strcmp(setup->config_dir, init->own_dirs[0].text) != 0) {
        (void)printf("\n");
        for (size_t index = 0; index < setup->host_count; index++) {
            (void)printf("  %s/node%zu/*.crt goes to %s:%s/\n", setup->dir, index + 1,
                         setup->hosts[index], setup_path(setup->config_dir, index + 1).text);
        }
        (void)printf("\n");
    }
    if (strcmp(setup->config_dir, PACKAGE_DIR) == 0) {
        (void)printf("  With the Debian package, on each host:\n"
                     "    sudo install -g pyralog -m 640 nodeN/*.crt " PACKAGE_DIR "\n\n");
    }
    (void)printf("A running node loads its new files within a few seconds.\n");
}

static enum pyr_err renew_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct init *init = session->options;
    struct setup *setup = &init->setup;

    (void)snprintf(init->arguments_path, sizeof init->arguments_path, "%s/arguments", setup->dir);
    TRY(load_arguments(init, session->argv, reterr));
    setup->hosts = init->found.operands;
    setup->host_count = init->found.operand_count;
    TRY(check_hosts(setup, reterr));
    TRY(choose_paths(init, reterr));

    ino_t old_authority = authority_inode(setup);
    TRY(setup_write(setup, SETUP_CERTIFICATES | SETUP_RENEWAL, reterr));
    print_renewal_steps(init);
    if (authority_inode(setup) != old_authority) {
        (void)printf("\nThe certificate authority was extended too. Give %s/ca.crt to all\n"
                     "clients before their copy of it expires.\n",
                     setup->dir);
    }
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct init, name)

static const struct args_option init_table[] = {
    {"dir", "DIR", "pyralog-cluster", "directory to write", ARGS_TEXT, FIELD(setup.dir)},
    {"update", nullptr, nullptr,
     "add each HOST as a new node to an existing directory, and write any deleted files again",
     ARGS_FLAG, FIELD(is_update)},
    {"if-not-exists", nullptr, nullptr, "do nothing if the directory has the files of a cluster",
     ARGS_FLAG, FIELD(if_not_exists)},
    {"name", "NAME", "pyralog", "name of the cluster", ARGS_TEXT, FIELD(setup.name)},
    {"config-dir", "DIR", nullptr,
     "where a node finds its files; %n is its id (default: /etc/pyralog)", ARGS_TEXT,
     FIELD(setup.config_dir)},
    {"data-dir", "DIR", nullptr,
     "where a node keeps its data; %n is its id (default: /var/lib/pyralog/data)", ARGS_TEXT,
     FIELD(setup.data_dir)},
    {"port", "PORT", "9192",
     "client port; the peer, HTTP and Kafka ports follow it, except that 9192 goes with Kafka port "
     "9092",
     ARGS_NUMBER, FIELD(setup.port), .range = {1024, 64000}},
    {"alt-name", "NAME", nullptr, "further host name in a node's certificate; %n is its id",
     ARGS_TEXT, FIELD(setup.alt_name)},
    {"days", "N", "825", "days until the nodes' certificates expire", ARGS_NUMBER,
     FIELD(setup.days), .range = {1, 3650}},
};

const struct args_command cluster_init_command = {
    .words = "pyralog cluster init",
    .summary = "write certificates and configurations for a new cluster",
    .usage = LINES("pyralog cluster init [options] HOST...",
                   "pyralog cluster init --update [--dir=DIR] [HOST]..."),
    .about =
        LINES("Writes the files for a cluster with TLS and authentication, with one node on each",
              "HOST: a certificate authority, the password of the user admin, a certificate and a",
              "configuration for each node, and settings for clients. It never overwrites a file.",
              "If a HOST is repeated or is localhost, the nodes run from the directory itself,",
              "and each further node's ports are 10 higher."),
    OPTIONS(init_table, struct init),
    .operand = "HOST",
    .is_operand_optional = true,
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog cluster init a.example b.example c.example",
                      "pyralog cluster init --update d.example",
                      "pyralog cluster init --dir=trial localhost localhost localhost"),
    .run = init_run,
};

static const struct args_option renew_table[] = {
    {"dir", "DIR", "pyralog-cluster", "directory that pyralog cluster init wrote", ARGS_TEXT,
     FIELD(setup.dir)},
};

const struct args_command cluster_renew_command = {
    .words = "pyralog cluster renew",
    .summary = "renew the certificates that cluster init wrote",
    .usage = LINES("pyralog cluster renew [--dir=DIR]"),
    .about = LINES("Replaces each node's certificate in DIR, also after it has expired, and says",
                   "where to copy the files. The keys stay the same, and no node needs a restart."),
    OPTIONS(renew_table, struct init),
    .examples = LINES("pyralog cluster renew --dir=pyralog-cluster"),
    .run = renew_run,
};

#undef FIELD
