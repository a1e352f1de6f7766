/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compatibility levels and modes, for the whole registry and for single subjects. Each is stored as
 * the object that a GET returns.
 */
#include <strings.h>

#include "protocol/registry/internal.h"

#define LEVEL_DEFAULT "BACKWARD"

static const char *const level_names[] = {
    "NONE", "BACKWARD",       "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE",
    "FULL", "FULL_TRANSITIVE"};
static const char *const mode_names[MODE_COUNT] = {"READWRITE", "READONLY", "READONLY_OVERRIDE",
                                                   "IMPORT"};

/* Return the index of @value among the @count @names, in any case, or @count. */
static size_t find_name(const struct json_node *value, const char *const *names, size_t count)
{
    const struct bytes text = json_text(value);
    size_t index = 0;

    while (index < count && (text.count != strlen(names[index]) ||
                             strncasecmp((const char *)text.data, names[index], text.count) != 0)) {
        index++;
    }
    return index;
}

/* A setting of @kind: that of the request's subject, and the global one. Either may be NULL. For a
 * request without a subject, they are the same. */
struct setting {
    struct json_node *own;
    struct json_node *global;
};

static enum pyr_err setting_read(struct registry_call *call,
                                 const char *kind,
                                 struct setting *ret_setting,
                                 struct pyr_error *reterr)
{
    TRY(storage_get_json(call, key_of_subject(kind, bytes_of_text("")), &ret_setting->global,
                         reterr));
    return storage_get_json(call, key_of_subject(kind, call->subject), &ret_setting->own, reterr);
}

static const struct json_node *setting_get(const struct setting *setting, const char *name)
{
    const struct json_node *own = json_get(setting->own, name);

    return own ? own : json_get(setting->global, name);
}

enum pyr_err settings_read(struct registry_call *call,
                           struct subject_settings *ret_settings,
                           struct pyr_error *reterr)
{
    struct setting config;
    struct setting mode;

    TRY(setting_read(call, "config", &config, reterr));
    TRY(setting_read(call, "mode", &mode, reterr));
    size_t level =
        find_name(setting_get(&config, "compatibilityLevel"), level_names, COUNT_OF(level_names));
    size_t chosen = find_name(setting_get(&mode, "mode"), mode_names, MODE_COUNT);
    if (json_text_is(json_get(mode.global, "mode"), mode_names[MODE_READONLY_OVERRIDE])) {
        chosen = MODE_READONLY_OVERRIDE;
    }
    *ret_settings = (struct subject_settings){
        .mode = chosen < MODE_COUNT ? (enum registry_mode)chosen : MODE_READWRITE,
        .level = level < COUNT_OF(level_names) ? level_names[level] : LEVEL_DEFAULT,
        .normalizes = json_is(setting_get(&config, "normalize"), JSON_TRUE)};
    return PYR_OK;
}

enum pyr_err settings_require_writable(struct registry_call *call,
                                       struct subject_settings *ret_settings,
                                       struct pyr_error *reterr)
{
    TRY(settings_read(call, ret_settings, reterr));
    if (ret_settings->mode != MODE_READONLY && ret_settings->mode != MODE_READONLY_OVERRIDE) {
        return PYR_OK;
    }
    return registry_refuse(
        call, REFUSAL_NOT_PERMITTED, reterr,
        "Subject '%.*s' is in read-only mode. Change that with 'pyralog schema config --mode'.",
        TEXT_ARGS(call->subject));
}

/* Add the writes that store the response as the setting @kind of the request's subject. */
static enum pyr_err setting_write(struct registry_call *call,
                                  const char *kind,
                                  struct pyr_error *reterr)
{
    const struct registry_key key = key_of_subject(kind, call->subject);

    storage_put(call, key, outbuf_bytes(&call->response));
    return owners_add_setting(call, key, reterr);
}

enum pyr_err settings_remove(struct registry_call *call, const char *kind, struct pyr_error *reterr)
{
    const struct registry_key key = key_of_subject(kind, call->subject);

    storage_put(call, key, (struct bytes){0});
    return owners_remove(call, key, reterr);
}

/* Begin a request for the setting @kind, of the subject in the path or else the global one. */
static enum pyr_err begin_setting(struct registry_call *call,
                                  const char *kind,
                                  struct setting *ret_setting,
                                  struct pyr_error *reterr)
{
    bool is_read = strcmp(call->request->method, "GET") == 0;

    if (call->request->args[0]) {
        TRY(registry_take_subject(call, is_read ? ACL_DESCRIBE : ACL_ALTER_CONFIGS, reterr));
    } else if (!is_read) {
        TRY(registry_require(call, ACL_ALTER_CONFIGS, call->subject, reterr));
    }
    return setting_read(call, kind, ret_setting, reterr);
}

static bool lacks_own(const struct registry_call *call, const struct setting *setting)
{
    return !setting->own && call->subject.count > 0 && !registry_flag(call, "defaultToGlobal");
}

/* -- Compatibility -- */

/* Append an object with @level and @normalize, each of which may be NULL. */
static void put_config(struct outbuf *out,
                       const char *level_key,
                       const char *level,
                       const struct json_node *normalize)
{
    outbuf_put_text(out, "{");
    if (json_is(normalize, JSON_TRUE) || json_is(normalize, JSON_FALSE)) {
        outbuf_format(out, "\"normalize\":%s%s", normalize->kind == JSON_TRUE ? "true" : "false",
                      level ? "," : "");
    }
    if (level) {
        outbuf_format(out, "\"%s\":\"%s\"", level_key, level);
    }
    outbuf_put_text(out, "}");
}

enum pyr_err registry_get_config(struct registry_call *call, struct pyr_error *reterr)
{
    struct setting config;
    struct subject_settings settings;

    TRY(begin_setting(call, "config", &config, reterr));
    if (lacks_own(call, &config)) {
        return registry_refuse(
            call, REFUSAL_NO_CONFIG, reterr,
            "Subject '%.*s' does not have subject-level compatibility configured",
            TEXT_ARGS(call->subject));
    }
    TRY(settings_read(call, &settings, reterr));
    put_config(&call->response, "compatibilityLevel", settings.level,
               setting_get(&config, "normalize"));
    return PYR_OK;
}

/* A setting that would change what the registry accepts must not be ignored. */
static enum pyr_err refuse_unknown_config(struct registry_call *call, struct pyr_error *reterr)
{
    static const char *const names[] = {
        "alias",           "compatibilityGroup", "compatibilityPolicy",
        "defaultMetadata", "overrideMetadata",   "defaultRuleSet",
        "overrideRuleSet", "validateFields"};

    for (size_t index = 0; index < COUNT_OF(names); index++) {
        const struct json_node *value = json_get(call->body, names[index]);
        if (json_first(value) || json_text(value).count > 0 || json_is(value, JSON_TRUE)) {
            return registry_refuse(call, REFUSAL_NOT_PERMITTED, reterr,
                                   "Pyralog's schema registry has no setting '%s'. It has "
                                   "'compatibility' and 'normalize'.",
                                   names[index]);
        }
    }
    return PYR_OK;
}

enum pyr_err registry_set_config(struct registry_call *call, struct pyr_error *reterr)
{
    const struct json_node *given = json_get(call->body, "compatibility");
    const struct json_node *normalize = json_get(call->body, "normalize");
    bool has_level = given && given->kind != JSON_NULL;
    bool has_normalize = json_is(normalize, JSON_TRUE) || json_is(normalize, JSON_FALSE);
    struct setting config;
    struct subject_settings settings;

    TRY(begin_setting(call, "config", &config, reterr));
    TRY(refuse_unknown_config(call, reterr));
    size_t index = find_name(has_level ? given : json_get(config.own, "compatibilityLevel"),
                             level_names, COUNT_OF(level_names));
    const char *level = index < COUNT_OF(level_names) ? level_names[index] : nullptr;
    if (has_level ? !level : !has_normalize) {
        return registry_refuse(
            call, REFUSAL_BAD_LEVEL, reterr,
            "Invalid compatibility level. Valid values are none, backward, forward, full, "
            "backward_transitive, forward_transitive, and full_transitive");
    }
    TRY(settings_require_writable(call, &settings, reterr));
    put_config(&call->response, "compatibilityLevel", level,
               has_normalize ? normalize : json_get(config.own, "normalize"));
    TRY(setting_write(call, "config", reterr));
    call->response.count = 0;
    put_config(&call->response, "compatibility", has_level ? level : nullptr, normalize);
    return PYR_OK;
}

enum pyr_err registry_delete_config(struct registry_call *call, struct pyr_error *reterr)
{
    struct setting config;
    struct subject_settings settings;

    TRY(begin_setting(call, "config", &config, reterr));
    if (lacks_own(call, &config)) {
        return registry_refuse(call, REFUSAL_NO_SUBJECT, reterr,
                               "Subject '%.*s' has no configuration of its own.",
                               TEXT_ARGS(call->subject));
    }
    TRY(settings_require_writable(call, &settings, reterr));
    TRY(settings_remove(call, "config", reterr));
    put_config(&call->response, "compatibilityLevel", settings.level,
               setting_get(&config, "normalize"));
    return PYR_OK;
}

/* -- Modes -- */

static enum pyr_err put_mode(struct registry_call *call, struct pyr_error *reterr)
{
    struct subject_settings settings;

    TRY(settings_read(call, &settings, reterr));
    outbuf_format(&call->response, "{\"mode\":\"%s\"}", mode_names[settings.mode]);
    return PYR_OK;
}

enum pyr_err registry_get_mode(struct registry_call *call, struct pyr_error *reterr)
{
    struct setting mode;

    TRY(begin_setting(call, "mode", &mode, reterr));
    if (lacks_own(call, &mode)) {
        return registry_refuse(call, REFUSAL_NO_MODE, reterr,
                               "Subject '%.*s' does not have subject-level mode configured",
                               TEXT_ARGS(call->subject));
    }
    return put_mode(call, reterr);
}

/* An import chooses ids, which all subjects share. */
static enum pyr_err check_import(struct registry_call *call, struct pyr_error *reterr)
{
    struct subject_version version;
    bool has_version = false;

    TRY(registry_require(call, ACL_ALTER_CONFIGS, bytes_of_text(""), reterr));
    if (registry_flag(call, "force")) {
        return PYR_OK;
    }
    storage_scan(call, call->subject.count > 0 ? key_of_version(call->subject, KEY_ALL)
                                               : key_of_subject("version", call->subject));
    for (struct bytes key, value; !has_version && storage_next(call, &key, &value);) {
        has_version = subject_version_get(key, value, &version) && !version.is_deleted;
    }
    TRY(storage_scan_error(call, reterr));
    return has_version ? registry_refuse(
                             call, REFUSAL_NOT_PERMITTED, reterr,
                             "Cannot import since found existing subjects. To import next to them, "
                             "use pyralog migrate --from-registry, or PUT /mode?force=true.")
                       : PYR_OK;
}

enum pyr_err registry_set_mode(struct registry_call *call, struct pyr_error *reterr)
{
    size_t chosen = find_name(json_get(call->body, "mode"), mode_names, MODE_COUNT);
    struct setting mode;

    TRY(begin_setting(call, "mode", &mode, reterr));
    if (chosen == MODE_COUNT) {
        return registry_refuse(
            call, REFUSAL_BAD_MODE, reterr,
            "Invalid mode. Set 'mode' to READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.");
    }
    if (chosen == MODE_IMPORT &&
        !json_text_is(setting_get(&mode, "mode"), mode_names[MODE_IMPORT])) {
        TRY(check_import(call, reterr));
    }
    outbuf_format(&call->response, "{\"mode\":\"%s\"}", mode_names[chosen]);
    return setting_write(call, "mode", reterr);
}

enum pyr_err registry_delete_mode(struct registry_call *call, struct pyr_error *reterr)
{
    struct setting mode;

    TRY(begin_setting(call, "mode", &mode, reterr));
    if (lacks_own(call, &mode)) {
        return registry_refuse(call, REFUSAL_NO_SUBJECT, reterr,
                               "Subject '%.*s' has no mode of its own.", TEXT_ARGS(call->subject));
    }
    TRY(settings_remove(call, "mode", reterr));
    return put_mode(call, reterr);
}
