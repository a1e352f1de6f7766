/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the columns. If the first record has an Avro or Protobuf schema from the topic's subject,
 * they come from all versions of that subject. Otherwise all records are read for them.
 */
#include "arrow/internal.h"
#include "arrow/learner.h"
#include "base/assert.h"

enum { MESSAGE_NAME_BYTES_MAX = 1024 };

/* -- The columns that every result has -- */

enum root_use { FOR_TOPIC = 1, FOR_TABLE = 2, FOR_BOTH = 3, IF_DECODED = 4, IF_ERRORS_KEPT = 8 };

static const struct {
    const char *name;
    struct column_type type;
    unsigned uses;
} root_columns[ROOT_COUNT] = {
    [ROOT_PARTITION] = {"_partition", {.kind = COLUMN_INT32}, FOR_TOPIC},
    [ROOT_OFFSET] = {"_offset", {.kind = COLUMN_INT64}, FOR_TOPIC},
    [ROOT_VERSION] = {"_version", {.kind = COLUMN_INT64}, FOR_TABLE},
    [ROOT_TIMESTAMP] = {"_timestamp", {.kind = COLUMN_TIMESTAMP, .scale = 3}, FOR_TOPIC},
    [ROOT_KEY] = {"_key", {.kind = COLUMN_UNKNOWN}, FOR_BOTH},
    [ROOT_HEADERS] = {"_headers", {.kind = COLUMN_LIST}, FOR_TOPIC},
    [ROOT_TYPE] = {"_type", {.kind = COLUMN_STRING}, FOR_BOTH | IF_DECODED},
    [ROOT_ERROR] = {"_error", {.kind = COLUMN_STRING}, FOR_BOTH | IF_ERRORS_KEPT},
    [ROOT_RAW_KEY] = {"_raw_key", {.kind = COLUMN_BINARY}, FOR_TOPIC | IF_ERRORS_KEPT},
    [ROOT_RAW_VALUE] = {"_raw_value", {.kind = COLUMN_BINARY}, FOR_BOTH | IF_ERRORS_KEPT},
    [ROOT_VALUE] = {"value", {.kind = COLUMN_UNKNOWN}, FOR_BOTH},
};

/* Add the field @name to @parent, unless memory has run out. */
static void add_header_field(struct columns *columns,
                             struct column *parent,
                             const char *name,
                             enum column_kind kind)
{
    struct column *field = columns->region.has_failed
                               ? nullptr
                               : columns_get_child(columns, parent, bytes_of_text(name));

    if (field) {
        field->type.kind = kind;
    }
}

enum pyr_err arrow_add_roots(struct pyr_arrow *arrow, struct pyr_error *reterr)
{
    const struct pyr_arrow_options *options = &arrow->source.options;
    struct columns *columns = &arrow->columns;

    for (size_t index = 0; index < ROOT_COUNT; index++) {
        unsigned uses = root_columns[index].uses;
        bool is_used = (uses & (arrow->source.kv ? FOR_TABLE : FOR_TOPIC)) &&
                       (!(uses & IF_DECODED) || !options->is_raw) &&
                       (!(uses & IF_ERRORS_KEPT) || options->keeps_errors);
        if (is_used) {
            arrow->roots[index] =
                columns_add(columns, root_columns[index].name, root_columns[index].type);
        }
    }
    if (arrow->roots[ROOT_HEADERS]) { /* A list and not a map, because names can repeat. */
        struct column *header = arrow->roots[ROOT_HEADERS]->child;
        header->type.kind = COLUMN_STRUCT;
        add_header_field(columns, header, "key", COLUMN_STRING);
        add_header_field(columns, header, "value", COLUMN_BINARY);
    }
    if (columns->region.has_failed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the columns");
    }
    return PYR_OK;
}

/* -- The registry -- */

/* Return the type of the records of @layout, or NULL. In Protobuf, that is the message @name, or
 * the first message if @name is empty. */
static const struct layout_type *find_record_type(const struct layout *layout, const char *name)
{
    if (layout->format != SCHEMA_PROTOBUF) {
        return layout->format == SCHEMA_AVRO ? layout->root : nullptr;
    }
    if (!name[0]) {
        return layout->root->member_count > 0 ? layout->root->members[0].type : nullptr;
    }
    for (const struct layout_type *type = layout->first; type; type = type->next) {
        if (type->kind == KIND_MESSAGE && bytes_equal(type->name, bytes_of_text(name))) {
            return type;
        }
    }
    return nullptr;
}

struct subject_name {
    char text[TOPIC_NAME_BYTES_MAX + sizeof "-value"];
};

static struct subject_name subject_of(const struct pyr_arrow *arrow, enum field_kind kind)
{
    struct subject_name subject = {""};
    struct strbuf text = strbuf_of(subject.text, sizeof subject.text);

    strbuf_format(&text, "%s-%s", arrow->source.name, kind == FIELD_KEY ? "key" : "value");
    return subject;
}

/* A user who may not read a subject may still read those of the records' schemas. */
static bool is_missing_subject(enum pyr_err err)
{
    return err == PYR_ERR_NOT_FOUND || err == PYR_ERR_DENIED;
}

/* Widen the column of the field @kind for all versions of its subject. The first record has the
 * schema @used_id, or 0, and the Protobuf @message. */
static enum pyr_err add_subject(struct pyr_arrow *arrow,
                                enum field_kind kind,
                                int32_t used_id,
                                const char *message,
                                struct pyr_error *reterr)
{
    struct field_survey *survey = &arrow->fields[kind];
    const struct subject_name subject = subject_of(arrow, kind);
    const struct layout *layout = nullptr;
    bool has_used_id = false;
    bool has_json = false;
    int32_t id = 0;
    enum pyr_err err = PYR_OK;

    survey->has_asked = true;
    while ((err = decoder_next_version(arrow->scan.decoder, subject.text, &id, &layout, reterr)) ==
           PYR_OK) {
        const struct layout_type *type = find_record_type(layout, message);
        if (type) {
            TRY(columns_add_type(&arrow->columns, arrow_column_of(arrow, kind), type, reterr));
        }
        survey->is_decoded |= type != nullptr;
        has_used_id |= id == used_id;
        has_json |= layout->format == SCHEMA_JSON;
    }
    survey->has_its_types = has_used_id && !has_json;
    return is_missing_subject(err) ? PYR_OK : err;
}

/* -- The records -- */

/* The sink that only checks whether a value can be decoded, so that garbage widens no column. */
struct trial {
    struct sink sink;
    size_t event_count;
    char message[MESSAGE_NAME_BYTES_MAX]; /* The name of the value's type. */
};

static enum pyr_err try_event(struct sink *sink,
                              const struct event *event,
                              struct pyr_error *reterr)
{
    struct trial *trial = container_of(sink, struct trial, sink);

    if (trial->event_count == 0 && event->type) {
        struct strbuf name = strbuf_of(trial->message, sizeof trial->message);
        strbuf_put_bytes(&name, event->type->name);
    }
    if (++trial->event_count > ARROW_RECORD_BYTES_MAX / ARROW_VALUE_BYTES) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "the record has too many values");
    }
    return PYR_OK;
}

static enum pyr_err survey_field(struct pyr_arrow *arrow,
                                 const struct pyr_record *record,
                                 enum field_kind kind,
                                 struct pyr_error *reterr)
{
    struct field_survey *survey = &arrow->fields[kind];
    struct arrow_field field = {0};
    struct trial trial = {.sink = {.put = try_event}};
    struct learner learner;

    if (!arrow_field_is_encoded(&arrow->scan, record, kind)) {
        return PYR_OK;
    }
    survey->is_decoded = true;
    TRY(arrow_field_open(&arrow->scan, record, kind, &field, reterr));
    if (!field.tree) {
        TRY(arrow_field_read(&field, &trial.sink, reterr));
    }
    if (!field.tree && !survey->has_asked) {
        TRY(add_subject(arrow, kind, field.id, trial.message, reterr));
        TRY(arrow_field_open(&arrow->scan, record, kind, &field, reterr));
    }
    if (survey->has_its_types && !arrow->source.options.scans_types) {
        return PYR_OK; /* The types must not depend on which record comes first. */
    }
    learner_init(&learner, &arrow->columns, arrow_column_of(arrow, kind));
    return arrow_field_read(&field, &learner.sink, reterr);
}

/* Binary keys, such as numbers, often start like a schema's id. So keys are decoded only if the
 * topic has a subject for them. */
static enum pyr_err check_key_subject(struct pyr_arrow *arrow,
                                      const struct pyr_record *record,
                                      struct pyr_error *reterr)
{
    const struct layout *layout = nullptr;
    int32_t id = 0;

    if (arrow->has_checked_keys || !arrow_field_is_encoded(&arrow->scan, record, FIELD_KEY)) {
        return PYR_OK;
    }
    const struct subject_name subject = subject_of(arrow, FIELD_KEY);
    enum pyr_err err =
        decoder_next_version(arrow->scan.decoder, subject.text, &id, &layout, reterr);
    arrow->has_checked_keys = true;
    arrow->fields[FIELD_KEY].is_decoded = err == PYR_OK;
    return is_missing_subject(err) ? PYR_OK : err;
}

static enum pyr_err survey_record(struct pyr_arrow *arrow,
                                  const struct pyr_record *record,
                                  struct pyr_error *reterr)
{
    if (!arrow->source.kv) { /* A table is searched by the bytes of its keys. */
        TRY(check_key_subject(arrow, record, reterr));
    }
    for (enum field_kind kind = FIELD_KEY; kind < FIELD_KIND_COUNT; kind++) {
        bool may_decode = kind == FIELD_VALUE || arrow->fields[kind].is_decoded;
        arrow->fields[kind].was_seen |= arrow_field_of(record, kind).data != nullptr;
        enum pyr_err err = may_decode ? survey_field(arrow, record, kind, reterr) : PYR_OK;
        if (err != PYR_OK && err != PYR_ERR_INVALID) { /* A reader reports a bad record. */
            arrow_cursor_blame(&arrow->scan.cursor, record, reterr);
            return err;
        }
    }
    return PYR_OK;
}

static bool needs_more_records(const struct pyr_arrow *arrow)
{
    const struct field_survey *keys = &arrow->fields[FIELD_KEY];

    if (arrow->source.options.is_raw) {
        return false;
    }
    return arrow->source.options.scans_types || !arrow->fields[FIELD_VALUE].has_its_types ||
           (keys->is_decoded && !keys->has_its_types);
}

static enum pyr_err finish_columns(struct pyr_arrow *arrow, struct pyr_error *reterr)
{
    for (enum field_kind kind = FIELD_KEY; kind < FIELD_KIND_COUNT; kind++) {
        bool may_decode = arrow->scan.decoder && !arrow->source.options.is_raw &&
                          (kind == FIELD_VALUE || !arrow->source.kv);
        if (may_decode && !arrow->fields[kind].was_seen) {
            TRY(add_subject(arrow, kind, 0, "", reterr));
        }
        if (!arrow->fields[kind].is_decoded) {
            arrow_column_of(arrow, kind)->type.kind = COLUMN_BINARY;
        }
    }
    arrow_scan_close(&arrow->scan);
    TRY(columns_freeze(&arrow->columns, arrow->roots[ROOT_VALUE], reterr));
    arrow->is_prepared = true;
    return PYR_OK;
}

static enum pyr_err survey_records(struct pyr_arrow *arrow, struct pyr_error *reterr)
{
    for (size_t count = 0; count < ARROW_PREPARE_RECORDS && !arrow->is_prepared; count++) {
        const struct pyr_record *record = nullptr;
        enum pyr_err err = PYR_OK;
        if (needs_more_records(arrow)) {
            err = arrow_cursor_next(&arrow->scan.cursor, &record, reterr);
        }
        if (err != PYR_OK && arrow->scan.cursor.batch.gap != PYR_GAP_NONE) {
            continue; /* A reader reports the gap. */
        }
        TRY(err);
        TRY(record ? survey_record(arrow, record, reterr) : finish_columns(arrow, reterr));
    }
    return PYR_OK;
}

enum pyr_err pyr_arrow_prepare(struct pyr_arrow *arrow, bool *ret_is_done, struct pyr_error *reterr)
{
    struct pyr_error error;
    enum pyr_err err = survey_records(arrow, &error);

    if (err != PYR_OK) {
        return err_set(reterr, err, "%s", error.message);
    }
    *ret_is_done = arrow->is_prepared;
    return PYR_OK;
}
