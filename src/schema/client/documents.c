/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/client/documents.h"

struct document_walk {
    const struct json_node *references[SCHEMA_DOCUMENTS_MAX]; /* All that have been followed. */
    size_t reference_count;

    /* The documents whose references are being followed. */
    struct {
        const struct json_node *schema;
        const struct json_node *reference; /* The one that is being followed, or NULL. */
    } open[SCHEMA_DOCUMENTS_MAX + 1];

    size_t depth;
};

static bool was_followed(const struct document_walk *walk, const struct json_node *reference)
{
    for (size_t index = 0; index < walk->reference_count; index++) {
        const struct json_node *other = walk->references[index];
        if (bytes_equal(json_text(json_get(other, "name")),
                        json_text(json_get(reference, "name"))) &&
            bytes_equal(json_text(json_get(other, "subject")),
                        json_text(json_get(reference, "subject"))) &&
            json_get_int(other, "version", 0) == json_get_int(reference, "version", 0)) {
            return true;
        }
    }
    return false;
}

static void open_document(struct document_walk *walk, const struct json_node *schema)
{
    walk->open[walk->depth].schema = schema;
    walk->open[walk->depth++].reference = json_first(json_get(schema, "references"));
}

/* Write the innermost document, all of whose references have been written. */
static void close_document(struct document_walk *walk, struct outbuf *out)
{
    outbuf_put_text(out, "{\"schema\":");
    outbuf_put_string(out, json_text(json_get(walk->open[--walk->depth].schema, "schema")));
    if (walk->depth > 0) {
        outbuf_put_text(out, ",\"name\":");
        outbuf_put_string(out, json_text(json_get(walk->open[walk->depth - 1].reference, "name")));
    }
    outbuf_put_text(out, walk->depth > 0 ? "}," : "}]");
}

enum pyr_err documents_put(struct outbuf *out,
                           const struct json_node *schema,
                           documents_load_fn *load,
                           void *ctx,
                           struct pyr_error *reterr)
{
    struct document_walk walk = {.depth = 0};

    outbuf_put_text(out, "\"schemaType\":");
    outbuf_put_string(out, json_text(json_get(schema, "schemaType")));
    outbuf_put_text(out, ",\"documents\":[");
    open_document(&walk, schema);
    while (walk.depth > 0 && !out->has_failed) {
        const struct json_node *reference = walk.open[walk.depth - 1].reference;
        struct json_node *target = nullptr;
        if (!reference) {
            close_document(&walk, out);
        } else if (was_followed(&walk, reference)) {
            walk.open[walk.depth - 1].reference = reference->next;
        } else if (walk.reference_count == SCHEMA_DOCUMENTS_MAX) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "the schema refers to more than %d others, directly or not",
                           SCHEMA_DOCUMENTS_MAX);
        } else {
            TRY(load(ctx, json_text(json_get(reference, "subject")),
                     json_get_int(reference, "version", 0), &target, reterr));
            walk.references[walk.reference_count++] = reference;
            open_document(&walk, target);
        }
    }
    return out->has_failed
               ? err_set(reterr, PYR_ERR_TOO_LARGE,
                         "the schemas and their references exceed %zu MiB, or the free memory",
                         out->bytes_max >> 20)
               : PYR_OK;
}
