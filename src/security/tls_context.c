/* SPDX-License-Identifier: Apache-2.0 */
#include "security/tls_context.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "base/bytes.h"
#include "base/checksum.h"
#include "security/internal.h"

/* The ciphers of TLS 1.2: only those with forward secrecy and authenticated encryption. */
#define CIPHERS "ECDHE+AESGCM:ECDHE+CHACHA20"
/* The cipher suites of TLS 1.3. OpenSSL would prefer AES-256, which is slower. */
#define CIPHER_SUITES "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"

/* The other end's certificates are parsed before they are verified, at up to 0.5 ms each. */
#define CHAIN_BYTES_MAX (16L << 10)

/* A certificate is due for renewal in its last 60 days, but only in the last quarter of its life.
 * Tools such as cert-manager renew a short-lived certificate before that. */
enum { RENEWAL_S_MAX = 60 * 86400, RENEWAL_LIFETIME_SHARE = 4 };

typedef int security_callback(const SSL *, const SSL_CTX *, int, int, int, void *, void *);

struct tls_context {
    struct tls_options options;
    BIO_METHOD *bio_method;
    security_callback *_Atomic is_secure; /* OpenSSL's own policy. */
    _Atomic uint32_t references;
    pthread_mutex_t lock; /* Guards the fields below. */
    struct tls_status status;
    SSL_CTX *current;
};

const char *tls_take_error(void)
{
    unsigned long code = ERR_get_error();
    const char *reason =
        ERR_SYSTEM_ERROR(code) ? strerror(ERR_GET_REASON(code)) : ERR_reason_error_string(code);
    ERR_clear_error();
    return reason ? reason : "unknown error";
}

/* Return whether @cert, which may be NULL, has the subject alternative name @uri, or with
 * @is_prefix one that starts with @uri. */
static bool has_uri(const X509 *cert, const char *uri, bool is_prefix)
{
    bool is_named = false;
    GENERAL_NAMES *names =
        cert ? X509_get_ext_d2i(cert, NID_subject_alt_name, nullptr, nullptr) : nullptr;
    for (int index = 0; index < sk_GENERAL_NAME_num(names) && !is_named; index++) {
        int type = 0;
        const ASN1_STRING *name =
            GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, index), &type);
        size_t count = type == GEN_URI ? (size_t)ASN1_STRING_length(name) : 0;
        is_named = (is_prefix ? count > strlen(uri) : count == strlen(uri)) &&
                   memcmp(ASN1_STRING_get0_data(name), uri, strlen(uri)) == 0;
    }
    GENERAL_NAMES_free(names);
    return is_named;
}

bool tls_context_is_node(const struct tls_context *context, const X509 *cert)
{
    char prefix[128];
    (void)snprintf(prefix, sizeof prefix, "pyralog://%s/node/", context->options.cluster_name);
    return has_uri(cert, prefix, true);
}

enum pyr_err tls_context_check_node(const struct tls_context *context,
                                    const X509 *cert,
                                    int32_t node,
                                    struct pyr_error *reterr)
{
    char uri[128];
    (void)snprintf(uri, sizeof uri, "pyralog://%s/node/%d", context->options.cluster_name, node);
    if (has_uri(cert, uri, false)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_FOREIGN,
                   "the certificate is not that of node %d: it lacks the subject "
                   "alternative name URI:%s",
                   node, uri);
}

static enum pyr_err load_key(SSL_CTX *ssl, const char *path, struct pyr_error *reterr)
{
    char no_password[] = ""; /* Without one, OpenSSL would prompt for it. */
    FILE *file = secret_open(path, "private key", reterr);
    if (!file) {
        return PYR_ERR_INVALID;
    }
    enum pyr_err err = PYR_OK;
    EVP_PKEY *key = PEM_read_PrivateKey(file, nullptr, nullptr, no_password);
    if (!key) {
        err = err_set(reterr, PYR_ERR_INVALID, "'%s' is not an unencrypted PEM private key", path);
    } else if (SSL_CTX_use_PrivateKey(ssl, key) != 1 || SSL_CTX_check_private_key(ssl) != 1) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "the private key '%s' does not belong to the certificate", path);
    }
    EVP_PKEY_free(key);
    (void)fclose(file);
    return err;
}

static int64_t seconds_of(const ASN1_TIME *date)
{
    struct tm parts;

    return ASN1_TIME_to_tm(date, &parts) == 1 ? timegm(&parts) : 0;
}

/* Make @status describe @cert, if that expires first. */
static void note_expiry(struct tls_status *status, const X509 *cert, bool is_issuer)
{
    int64_t expiry_s = seconds_of(X509_get0_notAfter(cert));
    int64_t lifetime_s = expiry_s - seconds_of(X509_get0_notBefore(cert));

    if (expiry_s < status->expiry_s) {
        status->expiry_s = expiry_s;
        status->renewal_s = expiry_s - MIN(lifetime_s / RENEWAL_LIFETIME_SHARE, RENEWAL_S_MAX);
        status->is_issuer_first = is_issuer;
    }
}

/* Describe the verification @error of a node's own certificate. */
static enum pyr_err refuse_own(int error, struct pyr_error *reterr)
{
    const char *reason = X509_verify_cert_error_string(error);

    switch (error) {
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return err_set(reterr, PYR_ERR_BUSY, "%s; check this machine's clock", reason);
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s; replace it, for example with 'pyralog cluster renew'", reason);
    case X509_V_ERR_INVALID_PURPOSE:
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s; a node needs the extended key usages serverAuth and clientAuth",
                       reason);
    default:
        return err_set(reterr, PYR_ERR_INVALID, "%s", reason);
    }
}

/* Verify a node's own certificate for @purpose, as the other end would, and note in @status when
 * its chain expires. */
static enum pyr_err verify_own(SSL_CTX *ssl,
                               int purpose,
                               struct tls_status *status,
                               struct pyr_error *reterr)
{
    STACK_OF(X509) *chain = nullptr;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    bool is_ready = check && SSL_CTX_get0_chain_certs(ssl, &chain) == 1 &&
                    X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(ssl),
                                        SSL_CTX_get0_certificate(ssl), chain) == 1 &&
                    X509_STORE_CTX_set_purpose(check, purpose) == 1;
    if (!is_ready || X509_verify_cert(check) != 1) {
        int error = is_ready ? X509_STORE_CTX_get_error(check) : X509_V_ERR_OUT_OF_MEM;
        X509_STORE_CTX_free(check);
        return refuse_own(error, reterr);
    }
    chain = X509_STORE_CTX_get0_chain(check);
    for (int index = 0; index < sk_X509_num(chain); index++) {
        note_expiry(status, sk_X509_value(chain, index), index > 0);
    }
    X509_STORE_CTX_free(check);
    return PYR_OK;
}

static enum pyr_err load_files(const struct tls_context *context,
                               SSL_CTX *ssl,
                               struct tls_status *status,
                               struct pyr_error *reterr)
{
    const struct tls_options *options = &context->options;
    const struct tls_files *files = &options->files;
    if (SSL_CTX_load_verify_file(ssl, files->ca) != 1) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot load the CA certificates '%s': %s",
                       files->ca, tls_take_error());
    }
    if (!files->cert) {
        return PYR_OK;
    }
    if (SSL_CTX_use_certificate_chain_file(ssl, files->cert) != 1) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot load the certificate '%s': %s", files->cert,
                       tls_take_error());
    }
    TRY(load_key(ssl, files->key, reterr));
    if (!options->cluster_name) {
        note_expiry(status, SSL_CTX_get0_certificate(ssl), false);
        return PYR_OK;
    }
    enum pyr_err err = verify_own(ssl, X509_PURPOSE_SSL_SERVER, status, reterr);
    if (err == PYR_OK && options->node != 0) {
        err = verify_own(ssl, X509_PURPOSE_SSL_CLIENT, status, reterr);
        if (err == PYR_OK) {
            err = tls_context_check_node(context, SSL_CTX_get0_certificate(ssl), options->node,
                                         reterr);
        }
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "cannot use the certificate '%s' with the CA '%s'", files->cert,
                 files->ca);
    }
    return err;
}

/* Refuse the finite-field groups of TLS 1.3, with which a client can make one handshake cost
 * 200 ms. Setting a list of groups instead would override the system's configuration. */
/* NOLINTNEXTLINE(readability-function-size): the parameters are OpenSSL's. */
static int is_allowed(const SSL *ssl,
                      const SSL_CTX *ssl_context,
                      int operation,
                      int bits,
                      int nid,
                      void *other,
                      void *ctx)
{
    const struct tls_context *context = ctx;
    return (nid < NID_ffdhe2048 || nid > NID_ffdhe8192) &&
           context->is_secure(ssl, ssl_context, operation, bits, nid, other, nullptr);
}

/* Restrict the versions, ciphers and features of @ssl. */
static bool apply_policy(struct tls_context *context, SSL_CTX *ssl)
{
    context->is_secure = SSL_CTX_get_security_callback(ssl);
    SSL_CTX_set0_security_ex_data(ssl, context);
    SSL_CTX_set_security_callback(ssl, is_allowed);
    (void)SSL_CTX_set_max_cert_list(ssl, CHAIN_BYTES_MAX);
    /* Without resumption, every connection is verified against the current files. */
    (void)SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    (void)SSL_CTX_set_options(ssl,
                              SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    /* Keep the minimum version from the system's OpenSSL configuration if it is higher. */
    return SSL_CTX_set_cipher_list(ssl, CIPHERS) == 1 &&
           SSL_CTX_set_ciphersuites(ssl, CIPHER_SUITES) == 1 &&
           SSL_CTX_set_num_tickets(ssl, 0) == 1 &&
           (SSL_CTX_get_min_proto_version(ssl) >= TLS1_2_VERSION ||
            SSL_CTX_set_min_proto_version(ssl, TLS1_2_VERSION) == 1);
}

enum pyr_err tls_context_reload(struct tls_context *context, struct pyr_error *reterr)
{
    struct tls_status status = {.files = &context->options.files,
                                .files_version = tls_files_version(&context->options.files),
                                .expiry_s = INT64_MAX};
    ERR_clear_error();
    SSL_CTX *ssl = SSL_CTX_new(TLS_method());
    if (!ssl || !apply_policy(context, ssl)) {
        SSL_CTX_free(ssl);
        return err_set(reterr, PYR_ERR_FAILED, "cannot initialize OpenSSL: %s", tls_take_error());
    }
    (void)SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS);
    (void)SSL_CTX_set_read_ahead(ssl, 1);
    /* Receive several records with one system call. */
    SSL_CTX_set_default_read_buffer_len(ssl, TLS_READ_BUFFER_BYTES);
    enum pyr_err err = load_files(context, ssl, &status, reterr);
    if (err == PYR_OK) {
        (void)pthread_mutex_lock(&context->lock);
        SSL_CTX *previous = context->current;
        context->current = ssl;
        ssl = previous; /* OpenSSL keeps the old context until its connections have closed. */
        context->status = status;
        (void)pthread_mutex_unlock(&context->lock);
    }
    SSL_CTX_free(ssl);
    ERR_clear_error();
    return err;
}

enum pyr_err tls_context_open(const struct tls_options *options,
                              struct tls_context **ret_context,
                              struct pyr_error *reterr)
{
    const struct tls_files *files = &options->files;
    if (!files->cert != !files->key) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "TLS needs a certificate and its private key together; only one was given");
    }
    if (!files->ca && files->cert) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "TLS needs a file with the CA certificates to trust; none was given");
    }
    if (!files->ca) {
        *ret_context = nullptr;
        return PYR_OK;
    }
    struct tls_context *context = OPENSSL_malloc(sizeof *context);
    if (context) {
        *context = (struct tls_context){.options = *options,
                                        .bio_method = tls_bio_method_create(),
                                        .references = 1,
                                        .lock = PTHREAD_MUTEX_INITIALIZER};
    }
    enum pyr_err err;
    if (context && context->bio_method) {
        err = tls_context_reload(context, reterr);
    } else {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a TLS context");
    }
    if (err != PYR_OK) {
        tls_context_release(context);
        return err;
    }
    *ret_context = context;
    return PYR_OK;
}

SSL *tls_context_new_ssl(struct tls_context *context)
{
    (void)pthread_mutex_lock(&context->lock);
    SSL *ssl = SSL_new(context->current);
    (void)pthread_mutex_unlock(&context->lock);
    return ssl;
}

bool tls_context_configure_client(struct tls_context *context, struct bytes host, void *ssl_context)
{
    SSL_CTX *ssl = ssl_context;
    STACK_OF(X509) *chain = nullptr;
    X509_VERIFY_PARAM *parameters = SSL_CTX_get0_param(ssl);
    char *name = OPENSSL_strndup((const char *)host.data, host.count);
    X509_VERIFY_PARAM_set_hostflags(parameters, TLS_HOST_FLAGS);
    bool is_set = name && (X509_VERIFY_PARAM_set1_ip_asc(parameters, name) == 1 ||
                           X509_VERIFY_PARAM_set1_host(parameters, name, 0) == 1);
    OPENSSL_free(name);
    SSL_CTX_set_keylog_callback(ssl, nullptr);

    (void)pthread_mutex_lock(&context->lock);
    SSL_CTX *own = context->current;
    X509 *cert = SSL_CTX_get0_certificate(own);
    /* The other library may add certificates and flags to the main store, but not to these two. */
    is_set = is_set && SSL_CTX_set1_verify_cert_store(ssl, SSL_CTX_get_cert_store(own)) == 1 &&
             SSL_CTX_set1_chain_cert_store(ssl, SSL_CTX_get_cert_store(own)) == 1 &&
             SSL_CTX_set_min_proto_version(ssl, SSL_CTX_get_min_proto_version(own)) == 1;
    if (is_set && cert) {
        is_set = SSL_CTX_get0_chain_certs(own, &chain) == 1 &&
                 SSL_CTX_use_cert_and_key(ssl, cert, SSL_CTX_get0_privatekey(own), chain, 1) == 1;
    }
    (void)pthread_mutex_unlock(&context->lock);
    return is_set && apply_policy(context, ssl);
}

const BIO_METHOD *tls_context_bio_method(const struct tls_context *context)
{
    return context->bio_method;
}

struct tls_status tls_context_status(struct tls_context *context)
{
    (void)pthread_mutex_lock(&context->lock);
    const struct tls_status status = context->status;
    (void)pthread_mutex_unlock(&context->lock);
    return status;
}

uint64_t tls_files_version(const struct tls_files *files)
{
    const char *const paths[] = {files->ca, files->cert, files->key};
    uint64_t version = 0;

    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        struct stat file;
        if (paths[index] && stat(paths[index], &file) == 0) {
            const int64_t facts[] = {(int64_t)file.st_ino, file.st_size, file.st_ctim.tv_sec,
                                     file.st_ctim.tv_nsec};
            version =
                checksum_hash64(version, (struct bytes){(const uint8_t *)facts, sizeof facts});
        }
    }
    return version;
}

struct tls_context *tls_context_retain(struct tls_context *context)
{
    if (context) {
        (void)atomic_fetch_add(&context->references, 1);
    }
    return context;
}

void tls_context_release(struct tls_context *context)
{
    if (context && atomic_fetch_sub(&context->references, 1) == 1) {
        SSL_CTX_free(context->current);
        BIO_meth_free(context->bio_method);
        (void)pthread_mutex_destroy(&context->lock);
        OPENSSL_free(context);
    }
}
