/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/kafka/librdkafka.h"

#include <ctype.h>
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"

#ifdef PYR_STATIC
enum pyr_err librdkafka_load(struct librdkafka *rd, struct pyr_error *)
{
#define FUNCTION(name) rd->name = rd_kafka_##name;
#include "admin/kafka/librdkafka.def"
#undef FUNCTION
    return PYR_OK;
}
#else
enum pyr_err librdkafka_load(struct librdkafka *rd, struct pyr_error *reterr)
{
    static const struct {
        const char *name;
        size_t field;
    } functions[] = {

#define FUNCTION(name) {"rd_kafka_" #name, offsetof(struct librdkafka, name)},
#include "admin/kafka/librdkafka.def"
#undef FUNCTION
    };
    void *library = dlopen("librdkafka.so.1", RTLD_NOW);
    for (size_t index = 0; index < COUNT_OF(functions); index++) {
        void *function = library ? dlsym(library, functions[index].name) : nullptr;
        if (!function) {
            return err_set(reterr, PYR_ERR_UNSUPPORTED,
                           "cannot load librdkafka.so.1; install librdkafka 2.0.2 or later (on "
                           "Debian, librdkafka1)");
        }
        memcpy((char *)rd + functions[index].field, &function, sizeof function);
    }
    return PYR_OK;
}
#endif

static char *trim_spaces(char *text)
{
    for (size_t count = strlen(text); count > 0 && isspace((uint8_t)text[count - 1]); count--) {
        text[count - 1] = '\0';
    }
    return text + strspn(text, " \t");
}

enum pyr_err librdkafka_set(const struct librdkafka *rd,
                            rd_kafka_conf_t *conf,
                            const char *name,
                            const char *value,
                            struct pyr_error *reterr)
{
    char problem[256];
    if (rd->conf_set(conf, name, value, problem, sizeof problem) != RD_KAFKA_CONF_OK) {
        return err_set(reterr, PYR_ERR_INVALID, "%s", problem);
    }
    return PYR_OK;
}

enum pyr_err librdkafka_read_properties(const struct librdkafka *rd,
                                        rd_kafka_conf_t *conf,
                                        const char *path,
                                        struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    char *line = nullptr;
    size_t capacity = 0;
    FILE *file = fopen(path, "re");
    if (!file) {
        return err_set_errno(reterr, errno, "cannot open '%s'", path);
    }
    for (int number = 1; err == PYR_OK && getline(&line, &capacity, file) >= 0; number++) {
        char *value = line;
        const char *name = trim_spaces(strsep(&value, "="));
        bool is_setting = name[0] && name[0] != '#';
        if (is_setting && value) {
            err = librdkafka_set(rd, conf, name, trim_spaces(value), reterr);
        } else if (is_setting) {
            err = err_set(reterr, PYR_ERR_INVALID, "expected NAME=VALUE");
        }
        if (err != PYR_OK) {
            err_wrap(reterr, "%s:%d", path, number);
        }
    }
    free(line);
    (void)fclose(file);
    return err;
}
