/* SPDX-License-Identifier: Apache-2.0 */
#include "console/assets.h"

#include <string.h>

/* The console loads nothing external, and runs no inline script or style. With Trusted Types, the
 * browser also refuses to parse a string as markup (see chart.js). */
#define CONSOLE_POLICY                                                                             \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src "        \
    "'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'; trusted-types default; " \
    "require-trusted-types-for 'script'"

static const struct {
    const char *suffix;
    const char *content_type;
} types[] = {{".html", "text/html; charset=utf-8"},
             {".css", "text/css; charset=utf-8"},
             {".js", "text/javascript; charset=utf-8"},
             {".svg", "image/svg+xml"}};

enum pyr_err console_serve(struct http_request *request, struct pyr_error *reterr)
{
    const char *name = request->args[0] ? request->args[0] : "index.html";
    const struct embedded_file *file = console_files;
    while (file->name && strcmp(file->name, name) != 0) {
        file++;
    }
    if (!file->name) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the console has no file '%.100s'", name);
    }
    for (size_t index = 0; index < COUNT_OF(types); index++) {
        if (strcmp(strrchr(file->name, '.'), types[index].suffix) == 0) {
            request->content_type = types[index].content_type;
        }
    }
    request->policy = CONSOLE_POLICY;
    (void)fwrite(file->content.data, 1, file->content.count, request->out);
    return PYR_OK;
}
