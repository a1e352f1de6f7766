/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adapts a statically linked program to the host before main() runs.
 *
 * The C library and OpenSSL were built for Debian. They would look for certificates in Debian's
 * directories, and load the modules that the host's configuration names. Those modules belong to
 * the host's own libraries, and would crash this program.
 */
#include <nss.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/macros.h"

/* Where Debian, Red Hat, SUSE and Alpine keep their certificate authorities. */
static const char *const authority_files[] = {
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
};

__attribute__((constructor)) static void adapt_to_host(void)
{
    /* These two sources of host names are built into the C library. */
    (void)__nss_configure_lookup("hosts", "files dns");
    (void)__nss_configure_lookup("services", "files");
    (void)__nss_configure_lookup("passwd", "files");

    (void)setenv("OPENSSL_CONF", "/dev/null", true);
    for (size_t index = 0; index < COUNT_OF(authority_files); index++) {
        if (access(authority_files[index], R_OK) == 0) {
            (void)setenv("SSL_CERT_FILE", authority_files[index], false);
        }
    }
}
