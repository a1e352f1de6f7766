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

struct console_file {
    const char *name;
    const uint8_t *text; /* Ends with a NUL byte. */
};

/* The word __TIME__ keeps ccache, which does not know #embed, from reusing a stale object file. */
/* clang-format off */
static const struct console_file files[] = {
    {"index.html", (const uint8_t[]){
#embed "index.html" suffix(, 0)
    }},
    {"console.css", (const uint8_t[]){
#embed "console.css" suffix(, 0)
    }},
    {"logo.svg", (const uint8_t[]){
#embed "logo.svg" suffix(, 0)
    }},
    {"api.js", (const uint8_t[]){
#embed "api.js" suffix(, 0)
    }},
    {"chart.js", (const uint8_t[]){
#embed "chart.js" suffix(, 0)
    }},
    {"dom.js", (const uint8_t[]){
#embed "dom.js" suffix(, 0)
    }},
    {"flame.js", (const uint8_t[]){
#embed "flame.js" suffix(, 0)
    }},
    {"form.js", (const uint8_t[]){
#embed "form.js" suffix(, 0)
    }},
    {"format.js", (const uint8_t[]){
#embed "format.js" suffix(, 0)
    }},
    {"groups.js", (const uint8_t[]){
#embed "groups.js" suffix(, 0)
    }},
    {"health.js", (const uint8_t[]){
#embed "health.js" suffix(, 0)
    }},
    {"history.js", (const uint8_t[]){
#embed "history.js" suffix(, 0)
    }},
    {"login.js", (const uint8_t[]){
#embed "login.js" suffix(, 0)
    }},
    {"main.js", (const uint8_t[]){
#embed "main.js" suffix(, 0)
    }},
    {"nodes.js", (const uint8_t[]){
#embed "nodes.js" suffix(, 0)
    }},
    {"overview.js", (const uint8_t[]){
#embed "overview.js" suffix(, 0)
    }},
    {"page.js", (const uint8_t[]){
#embed "page.js" suffix(, 0)
    }},
    {"payload.js", (const uint8_t[]){
#embed "payload.js" suffix(, 0)
    }},
    {"profiler.js", (const uint8_t[]){
#embed "profiler.js" suffix(, 0)
    }},
    {"records.js", (const uint8_t[]){
#embed "records.js" suffix(, 0)
    }},
    {"schemas.js", (const uint8_t[]){
#embed "schemas.js" suffix(, 0)
    }},
    {"settings.js", (const uint8_t[]){
#embed "settings.js" suffix(, 0)
    }},
    {"slow.js", (const uint8_t[]){
#embed "slow.js" suffix(, 0)
    }},
    {"table.js", (const uint8_t[]){
#embed "table.js" suffix(, 0)
    }},
    {"tables.js", (const uint8_t[]){
#embed "tables.js" suffix(, 0)
    }},
    {"topics.js", (const uint8_t[]){
#embed "topics.js" suffix(, 0)
    }},
    {"sql.js", (const uint8_t[]){
#embed "sql.js" suffix(, 0)
    }},
    {"transactions.js", (const uint8_t[]){
#embed "transactions.js" suffix(, 0)
    }},
    {"users.js", (const uint8_t[]){
#embed "users.js" suffix(, 0)
    }},
    {"dygraph.min.js", (const uint8_t[]){
#if __has_embed(DYGRAPHS_PATH) /* Without the library, the console has no charts. */
#embed DYGRAPHS_PATH suffix(,)
#endif
    0}},
    {nullptr, nullptr},
};
/* clang-format on */

enum pyr_err console_serve(struct http_request *request, struct pyr_error *reterr)
{
    const char *name = request->args[0] ? request->args[0] : "index.html";
    const struct console_file *file = files;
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
    (void)fwrite(file->text, 1, strlen((const char *)file->text), request->out);
    return PYR_OK;
}
