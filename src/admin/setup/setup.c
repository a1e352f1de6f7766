/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/setup/setup.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "config/validate.h"
#include "io/by_path.h"
#include "security/certificate.h"
#include "security/credential.h"
#include "settings/load_config.h"

enum { CA_DAYS = 3650, PEM_BYTES = 8192, FILE_BYTES = 65536 };

/* The state for writing a new cluster's certificates and configuration files. After the first
 * error, all further writes are skipped. */
struct setup_writer {
    const struct setup *setup;
    struct io *io;
    struct pyr_error error;
    char root[PATH_MAX];    /* The absolute path of setup->dir. */
    char dir[2 * PATH_MAX]; /* The directory that is being written. */
    char path[3 * PATH_MAX];
    char path_new[4 * PATH_MAX];
    bool is_renewal;
    char ca_cert[PEM_BYTES];
    char ca_key[PEM_BYTES];
    char node_key[PEM_BYTES];
    char password[SECRET_BYTES_MAX];
    struct strbuf text; /* The contents of the file at `path`. */
    char data[FILE_BYTES];
};

/* -- Addresses -- */

static struct setup_text join_address(const char *host, int64_t port)
{
    struct setup_text address;
    bool is_ipv6 = strchr(host, ':') != nullptr;
    (void)snprintf(address.text, sizeof address.text, "%s%s%s:%" PRId64, is_ipv6 ? "[" : "", host,
                   is_ipv6 ? "]" : "", port);
    return address;
}

bool setup_is_local(const char *host)
{
    return config_is_local(join_address(host, 1).text);
}

size_t setup_place(const struct setup *setup, size_t index)
{
    const char *host = setup->hosts[index];
    size_t count = 0;
    for (size_t other = 0; other < index; other++) {
        if (setup_is_local(host) || strcmp(setup->hosts[other], host) == 0) {
            count++;
        }
    }
    return count;
}

static int64_t port_of(const struct setup *setup, size_t index, enum setup_port port)
{
    int64_t first = setup->port + PORT_STEP * (int64_t)setup_place(setup, index);
    bool is_usual = port == SETUP_PORT_KAFKA && setup->port == PORT_CLIENTS;
    return is_usual ? config_kafka_port(first) : first + port;
}

struct setup_text setup_address(const struct setup *setup, size_t index, enum setup_port port)
{
    return join_address(setup->hosts[index], port_of(setup, index, port));
}

/* Return the address on which node @index listens for @port. Unless its host is local, that is all
 * interfaces: on its own machine, the host name often resolves to a loopback address, or to the
 * public side of a NAT. */
static struct setup_text listener(const struct setup *setup, size_t index, enum setup_port port)
{
    const char *host = setup->hosts[index];
    const char *any = strchr(host, ':') ? "::" : "0.0.0.0";
    return join_address(setup_is_local(host) ? host : any, port_of(setup, index, port));
}

static void put_servers(struct setup_writer *writer, enum setup_port port)
{
    for (size_t index = 0; index < writer->setup->host_count; index++) {
        strbuf_format(&writer->text, "%s%s", index > 0 ? "," : "",
                      setup_address(writer->setup, index, port).text);
    }
}

/* -- Files -- */

/* Start to build the file @name in writer->text. Return whether it must be written: it is missing,
 * or is a certificate that is being renewed. */
static bool file_begin(struct setup_writer *writer, const char *name)
{
    struct io_stat stat;
    (void)snprintf(writer->path, sizeof writer->path, "%s/%s", writer->dir, name);
    writer->text = strbuf_of(writer->data, sizeof writer->data);
    bool is_renewed = writer->is_renewal && strstr(name, ".crt");
    return writer->error.code == PYR_OK &&
           (is_renewed || io_stat(writer->io, writer->path, &stat) != 0);
}

/* Write the file that file_begin() has started. This is atomic, because a running node may read the
 * file at any time. */
static void file_end(struct setup_writer *writer)
{
    if (writer->error.code != PYR_OK) {
        err_wrap(&writer->error, "cannot create '%s'", writer->path);
        return;
    }
    ASSERT(!writer->text.is_truncated);

    (void)snprintf(writer->path_new, sizeof writer->path_new, "%s.new", writer->path);
    writer->error.code = io_path_replace(writer->io, writer->path, writer->path_new,
                                         bytes_of_text(writer->data), true, &writer->error);
    if (writer->error.code == PYR_OK) {
        writer->error.code = err_check_errno(&writer->error, io_sync_dir(writer->io, writer->dir),
                                             "cannot sync '%s'", writer->dir);
    }
}

static void file_write(struct setup_writer *writer,
                       const char *name,
                       const char *contents,
                       const char *end)
{
    if (file_begin(writer, name)) {
        strbuf_format(&writer->text, "%s%s", contents, end);
        file_end(writer);
    }
}

static void pem_read(struct setup_writer *writer, const char *name, char pem[PEM_BYTES])
{
    size_t bytes = 0;
    (void)file_begin(writer, name);
    int error = io_path_read(writer->io, writer->path,
                             (struct bytes_mut){(uint8_t *)pem, PEM_BYTES - 1}, 0, &bytes);
    pem[bytes] = '\0';
    if (error != 0 && writer->error.code == PYR_OK) {
        err_fill_errno(&writer->error, error, "cannot read '%s'", writer->path);
    }
}

/* Issue the certificate for @request, and write it to the file @name. Its private key is in the
 * file @key_name, which is created first if it is missing. */
static void write_certificate(struct setup_writer *writer,
                              const char *name,
                              const char *key_name,
                              struct certificate_request request)
{
    if (!file_begin(writer, name)) {
        return;
    }
    if (file_begin(writer, key_name)) {
        writer->error.code = certificate_create_key(&writer->text, &writer->error);
        file_end(writer);
    }
    pem_read(writer, key_name, writer->node_key);
    request.key = writer->node_key;
    if (file_begin(writer, name)) {
        writer->error.code = certificate_issue(&request, &writer->text, &writer->error);
        file_end(writer);
    }
}

/* -- Parts -- */

static void write_ca_certificate(struct setup_writer *writer)
{
    write_certificate(writer, "ca.crt", "ca.key",
                      (struct certificate_request){.subject = "Pyralog CA", .days = CA_DAYS});
}

static void write_authority(struct setup_writer *writer)
{
    write_ca_certificate(writer);
    if (file_begin(writer, "admin.password")) {
        if (!secret_generate("", &writer->text)) {
            err_fill(&writer->error, PYR_ERR_FAILED, "OpenSSL has no random numbers");
        }
        strbuf_put(&writer->text, "\n");
        file_end(writer);
    }
}

static void write_profile(struct setup_writer *writer)
{
    if (file_begin(writer, "profile.json")) {
        struct json json = {.text = &writer->text, .indented_levels = 1};
        json_begin_object(&json, nullptr);
        json_put_raw(&json, "servers", "\"");
        put_servers(writer, SETUP_PORT_CLIENTS);
        strbuf_put(&writer->text, "\"");
        json_begin_object(&json, "tls");
        json_put_text(&json, "ca_file", "ca.crt");
        json_end(&json);
        json_put_text(&json, "user", "admin");
        json_put_text(&json, "password_file", "admin.password");
        json_finish(&json);
        file_end(writer);
    }
}

static void write_kafka_client(struct setup_writer *writer, bool is_java)
{
    if (!file_begin(writer, is_java ? "kafka.properties" : "kcat.conf")) {
        return;
    }
    strbuf_put(&writer->text, "bootstrap.servers=");
    put_servers(writer, SETUP_PORT_KAFKA);
    strbuf_put(&writer->text, "\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n");
    strbuf_format(&writer->text,
                  is_java
                      ? "ssl.truststore.type=PEM\nssl.truststore.location=%s/ca.crt\n"
                        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule "
                        "required username=\"admin\" password=\"%s\";\n"
                      : "ssl.ca.location=%s/ca.crt\nsasl.username=admin\nsasl.password=%s\n",
                  writer->root, writer->password);
    file_end(writer);
}

/* Write the certificate, the key, the CA certificate and the admin password of node @index. Every
 * certificate also names the loopback interface, for tools on the node's own machine and for
 * forwarded ports. */
static void write_node_secrets(struct setup_writer *writer, size_t index)
{
    const struct setup *setup = writer->setup;
    const char *host = setup->hosts[index];
    struct in_addr ipv4;
    struct setup_text subject;
    struct setup_text names;
    bool is_ip = strchr(host, ':') || inet_pton(AF_INET, host, &ipv4) == 1;

    (void)snprintf(subject.text, sizeof subject.text, "pyralog-node-%zu", index + 1);
    struct strbuf list = strbuf_of(names.text, sizeof names.text);
    strbuf_format(&list, "%s:%s,DNS:localhost,IP:127.0.0.1,URI:pyralog://%s/node/%zu",
                  is_ip ? "IP" : "DNS", host, setup->name, index + 1);
    if (setup->alt_name) {
        strbuf_format(&list, ",DNS:%s", setup_path(setup->alt_name, index + 1).text);
    }
    write_certificate(writer, "node.crt", "node.key",
                      (struct certificate_request){.subject = subject.text,
                                                   .days = (int)setup->days,
                                                   .names = names.text,
                                                   .ca_cert = writer->ca_cert,
                                                   .ca_key = writer->ca_key});
    file_write(writer, "ca.crt", writer->ca_cert, "");
    file_write(writer, "admin.password", writer->password, "\n");
}

struct setup_text setup_path(const char *pattern, size_t id)
{
    struct setup_text path = {.text = ""};
    struct strbuf text = strbuf_of(path.text, sizeof path.text);
    for (const char *mark = nullptr; (mark = strstr(pattern, "%n")); pattern = mark + 2) {
        strbuf_format(&text, "%.*s%zu", (int)(mark - pattern), pattern, id);
    }
    strbuf_put(&text, pattern);
    return path;
}

static void write_config(struct setup_writer *writer, size_t index)
{
    const struct setup *setup = writer->setup;
    const struct setup_text dir = setup_path(setup->config_dir, index + 1);
    struct settings *settings = nullptr;

    write_profile(writer);
    if (!file_begin(writer, "node.json")) {
        return;
    }
    struct json json = {.text = &writer->text, .indented_levels = 3};
    json_begin_object(&json, nullptr);
    json_begin_object(&json, "node");
    json_put_uint(&json, "node_id", index + 1);
    json_put_text(&json, "data_dir", setup_path(setup->data_dir, index + 1).text);
    json_put_text(&json, "cluster_name", setup->name);
    json_begin_array(&json, "cluster_nodes");
    for (size_t other = 0; other < setup->host_count; other++) {
        json_begin_object(&json, nullptr);
        json_put_uint(&json, "id", other + 1);
        json_put_text(&json, "address", setup_address(setup, other, SETUP_PORT_PEERS).text);
        json_end(&json);
    }
    json_end_to(&json, 1);
    json_begin_object(&json, "network");
    json_put_text(&json, "peer_address", listener(setup, index, SETUP_PORT_PEERS).text);
    json_put_text(&json, "client_address", listener(setup, index, SETUP_PORT_CLIENTS).text);
    json_put_text(&json, "advertised_address",
                  setup_address(setup, index, SETUP_PORT_CLIENTS).text);
    json_put_text(&json, "kafka_address", listener(setup, index, SETUP_PORT_KAFKA).text);
    json_put_text(&json, "kafka_advertised_address",
                  setup_address(setup, index, SETUP_PORT_KAFKA).text);
    json_put_text(&json, "http_address", listener(setup, index, SETUP_PORT_HTTP).text);
    json_end(&json);
    json_begin_object(&json, "tls");
    json_put_format(&json, "ca_file", "%s/ca.crt", dir.text);
    json_put_format(&json, "cert_file", "%s/node.crt", dir.text);
    json_put_format(&json, "key_file", "%s/node.key", dir.text);
    json_end(&json);
    json_begin_object(&json, "auth");
    json_put_bool(&json, "enabled", true);
    json_put_format(&json, "admin_password_file", "%s/admin.password", dir.text);
    json_finish(&json);
    file_end(writer);
    if (writer->error.code == PYR_OK) {
        writer->error.code = settings_load(&(struct settings_sources){.file = writer->path},
                                           &settings, &writer->error);
        settings_free(settings);
    }
}

static void write_parts(struct setup_writer *writer, uint32_t parts)
{
    (void)snprintf(writer->dir, sizeof writer->dir, "%s", writer->root);
    if (parts & SETUP_AUTHORITY) {
        write_authority(writer);
    }
    pem_read(writer, "ca.crt", writer->ca_cert);
    pem_read(writer, "ca.key", writer->ca_key);
    writer->is_renewal = parts & SETUP_RENEWAL;
    if (writer->is_renewal &&
        certificate_expires_within(writer->ca_cert, (int)writer->setup->days)) {
        write_ca_certificate(writer);
        pem_read(writer, "ca.crt", writer->ca_cert);
    }
    (void)file_begin(writer, "admin.password");
    if (writer->error.code == PYR_OK) {
        writer->error.code = secret_read_file(writer->path, writer->password, &writer->error);
    }
    size_t node_count =
        parts & (SETUP_CERTIFICATES | SETUP_CONFIGS) ? writer->setup->host_count : 0;
    for (size_t index = 0; index < node_count && writer->error.code == PYR_OK; index++) {
        struct strbuf dir = strbuf_of(writer->dir, sizeof writer->dir);
        strbuf_format(&dir, "%s/node%zu", writer->root, index + 1);
        int error = io_create_dir(writer->io, writer->dir);
        if (error == 0 || error == EEXIST) {
            error = io_sync_dir(writer->io, writer->root);
        }
        writer->error.code =
            err_check_errno(&writer->error, error, "cannot create '%s'", writer->dir);
        if (parts & SETUP_CERTIFICATES) {
            write_node_secrets(writer, index);
        }
        if (parts & SETUP_CONFIGS) {
            write_config(writer, index);
        }
    }
    (void)snprintf(writer->dir, sizeof writer->dir, "%s", writer->root);
    if (parts & SETUP_CLIENTS) {
        write_profile(writer);
        write_kafka_client(writer, true);
        write_kafka_client(writer, false);
    }
}

enum pyr_err setup_write(const struct setup *setup, uint32_t parts, struct pyr_error *reterr)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct setup_writer *writer = calloc(1, sizeof *writer);
    if (!writer || !realpath(setup->dir, writer->root)) {
        enum pyr_err err =
            err_set_errno(reterr, errno, "cannot use the directory '%s'", setup->dir);
        free(writer);
        return err;
    }
    writer->setup = setup;
    enum pyr_err err = io_create(&options, &writer->io, reterr);
    if (err == PYR_OK) {
        write_parts(writer, parts);
        *reterr = writer->error;
        err = reterr->code;
    }
    io_destroy(writer->io);
    secret_erase(writer, sizeof *writer);
    free(writer);
    return err;
}
