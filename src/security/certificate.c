/* SPDX-License-Identifier: Apache-2.0 */
#include "security/certificate.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "security/internal.h"

enum {
    SERIAL_BITS = 128,
    BACKDATE_S = 86400, /* A node's clock may be behind that of the machine that issues. */
    CLOCK_SET_S_MIN = 1577836800, /* A clock before 2020 has not been set. */
};

/* Append the contents of @bio to @pem, and free @bio. */
static enum pyr_err take_pem(BIO *bio,
                             bool is_written,
                             struct strbuf *pem,
                             struct pyr_error *reterr)
{
    char *data = nullptr;
    long bytes = is_written ? BIO_get_mem_data(bio, &data) : 0;
    if (bytes > 0) {
        strbuf_put_bytes(pem, (struct bytes){(const uint8_t *)data, (size_t)bytes});
    }
    BIO_free(bio);
    return bytes > 0 ? PYR_OK : err_set(reterr, PYR_ERR_INVALID, "OpenSSL: %s", tls_take_error());
}

enum pyr_err certificate_create_key(struct strbuf *pem, struct pyr_error *reterr)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256");
    BIO *bio = BIO_new(BIO_s_mem());
    bool is_written =
        key && bio && PEM_write_bio_PrivateKey(bio, key, nullptr, nullptr, 0, nullptr, nullptr);
    EVP_PKEY_free(key);
    return take_pem(bio, is_written, pem, reterr);
}

static EVP_PKEY *parse_key(const char *pem)
{
    char no_password[] = ""; /* Without one, OpenSSL would prompt for it. */
    BIO *bio = BIO_new_mem_buf(pem, -1);
    EVP_PKEY *key = bio ? PEM_read_bio_PrivateKey(bio, nullptr, nullptr, no_password) : nullptr;
    BIO_free(bio);
    return key;
}

static X509 *parse_cert(const char *pem)
{
    BIO *bio = BIO_new_mem_buf(pem, -1);
    X509 *cert = bio ? PEM_read_bio_X509(bio, nullptr, nullptr, nullptr) : nullptr;
    BIO_free(bio);
    return cert;
}

bool certificate_expires_within(const char *pem, int days)
{
    X509 *cert = parse_cert(pem);
    int days_left = 0;
    int seconds = 0;

    bool is_known = cert && ASN1_TIME_diff(&days_left, &seconds, nullptr, X509_get0_notAfter(cert));
    X509_free(cert);
    return is_known && days_left < days;
}

static bool add_extension(X509 *cert, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context = {0};
    X509V3_set_ctx(&context, issuer, cert, nullptr, nullptr, 0);
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(nullptr, &context, nid, value);
    bool is_added = extension && X509_add_ext(cert, extension, -1);
    X509_EXTENSION_free(extension);
    return is_added;
}

static bool fill(X509 *cert, X509 *issuer, EVP_PKEY *key, const struct certificate_request *request)
{
    BIGNUM *serial = BN_new();
    bool is_filled =
        serial && BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
        BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(cert)) &&
        X509_set_version(cert, X509_VERSION_3) && X509_set_pubkey(cert, key) &&
        X509_time_adj_ex(X509_getm_notBefore(cert), 0, -BACKDATE_S, nullptr) &&
        X509_time_adj_ex(X509_getm_notAfter(cert), request->days, 0, nullptr) &&
        X509_NAME_add_entry_by_NID(X509_get_subject_name(cert), NID_commonName, MBSTRING_UTF8,
                                   (const unsigned char *)request->subject, -1, -1, 0) &&
        X509_set_issuer_name(cert, X509_get_subject_name(issuer)) &&
        add_extension(cert, issuer, NID_subject_key_identifier, "hash");
    BN_free(serial);
    if (cert == issuer) {
        return is_filled &&
               add_extension(cert, issuer, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
               add_extension(cert, issuer, NID_key_usage, "critical,keyCertSign,cRLSign");
    }
    return is_filled && add_extension(cert, issuer, NID_authority_key_identifier, "keyid") &&
           add_extension(cert, issuer, NID_basic_constraints, "critical,CA:FALSE") &&
           add_extension(cert, issuer, NID_key_usage, "critical,digitalSignature") &&
           add_extension(cert, issuer, NID_ext_key_usage, "serverAuth,clientAuth") &&
           add_extension(cert, issuer, NID_subject_alt_name, request->names);
}

/* Return whether the clock is unset, or older than the @authority, which may be NULL. */
static bool clock_is_in_the_past(const X509 *authority)
{
    ASN1_TIME *earliest = ASN1_TIME_set(nullptr, CLOCK_SET_S_MIN);
    bool is_unset = earliest && X509_cmp_current_time(earliest) > 0;

    ASN1_TIME_free(earliest);
    return is_unset || (authority && X509_cmp_current_time(X509_get0_notBefore(authority)) > 0);
}

/* Check the @key to certify, and the @signer's key. The @authority is NULL for a new one. */
static enum pyr_err check_inputs(const EVP_PKEY *key,
                                 const EVP_PKEY *signer,
                                 const X509 *authority,
                                 struct pyr_error *reterr)
{
    if (!key) {
        return err_set(reterr, PYR_ERR_INVALID, "its key file is damaged or encrypted");
    }
    if (!signer) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the key file of the certificate authority is damaged or encrypted");
    }
    if (clock_is_in_the_past(authority)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "this machine's clock is in the past, so the certificate would expire too "
                       "early; set the clock first");
    }
    return PYR_OK;
}

enum pyr_err certificate_issue(const struct certificate_request *request,
                               struct strbuf *pem,
                               struct pyr_error *reterr)
{
    bool is_ca = !request->names;
    EVP_PKEY *key = parse_key(request->key);
    EVP_PKEY *signer = parse_key(is_ca ? request->key : request->ca_key);
    X509 *authority = is_ca ? nullptr : parse_cert(request->ca_cert);
    X509 *cert = X509_new();
    X509 *issuer = is_ca ? cert : authority;
    BIO *bio = BIO_new(BIO_s_mem());

    enum pyr_err err = check_inputs(key, signer, authority, reterr);
    bool is_written = err == PYR_OK && cert && issuer && bio && fill(cert, issuer, key, request) &&
                      X509_check_private_key(issuer, signer) &&
                      X509_sign(cert, signer, EVP_sha256()) > 0 && PEM_write_bio_X509(bio, cert);
    X509_free(cert);
    X509_free(authority);
    EVP_PKEY_free(signer);
    EVP_PKEY_free(key);
    if (err != PYR_OK) {
        BIO_free(bio);
        ERR_clear_error();
        return err;
    }
    return take_pem(bio, is_written, pem, reterr);
}
