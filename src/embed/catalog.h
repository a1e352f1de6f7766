/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The definition of an embedded log: whether it is a plain log or a table, the options that decide
 * which records it keeps, and a table's indexes. The file "definition" is in the log's directory,
 * so it is deleted and restored with the log. docs/reference/formats/table.md has the format.
 *
 * Earlier versions left less. Version 0.5.0 marked each table with the file "table.indexes", and
 * version 0.4.0 marked nothing, although only a table can have a snapshot. A definition that is
 * inferred from those lacks the options, and takes them from the first open that gives any.
 *
 * Invariants:
 *   EMB-8  Without replace_options, opening a log changes neither its kind nor a stored option.
 */
#pragma once

#include <pyralog/kv.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "io/io.h"

enum definition_kind { DEFINITION_NONE, DEFINITION_LOG, DEFINITION_TABLE };

/* The stored options, in their order in the file. */
enum stored_option {
    STORED_IS_COMPACTED,
    STORED_SEGMENT_BYTES,
    STORED_SEGMENT_MS,
    STORED_RETENTION_MS,
    STORED_RETENTION_BYTES,
    STORED_MIN_LAG_MS,
    STORED_MAX_LAG_MS,
    STORED_DELETE_RETENTION_MS,
    STORED_DIRTY_PERCENT,
    STORED_IS_CACHE,
    STORED_CACHE_HIT_PERCENT,
    STORED_MEMORY_BYTES, /* Stored only for a cache. */
    STORED_OPTION_COUNT,
};

/* A definition must not be copied, because `indexes` may point into it. */
struct log_definition {
    enum definition_kind kind;
    bool is_new;        /* The log does not exist yet. */
    bool is_inferred;   /* An earlier version wrote the log, and left less than this. */
    bool lacks_options; /* The log is from an earlier version, and no open has given options. */
    /* The log is from an earlier version, and only the caller's word says that it is a table.
     * Nothing may be removed from it, and the definition must not be saved. */
    bool is_provisional;
    uint64_t options[STORED_OPTION_COUNT];
    const struct pyr_kv_index *indexes; /* The caller's, or `decoded`. */
    size_t index_count;
    struct pyr_kv_index decoded[KV_FIELDS_MAX]; /* Their strings point into `file`. */
    struct bytes_mut file;
};

/* What a caller asks for when it opens a log or a table. */
struct log_request {
    char name[LOG_NAME_BYTES_MAX];
    uint32_t partition;
    enum definition_kind kind;
    bool must_exist;
    bool replaces_options;
    uint64_t options[STORED_OPTION_COUNT]; /* 0 for those that the caller has not set. */
    const struct pyr_kv_index *indexes;
    size_t index_count;
};

/** Read the definition of the log in @dir into the zeroed @definition. The caller must free it with
 * definition_free, even after an error. Errors: PYR_ERR_CORRUPT, PYR_ERR_VERSION, PYR_ERR_IO. */
enum pyr_err definition_load(struct log_definition *definition,
                             struct io *io,
                             const char *dir,
                             struct pyr_error *reterr);

/** Fill the zeroed @definition with the one that the log of @request has once it is open (EMB-8).
 * Nothing is written. Errors and ownership are as for definition_load, and the errors of
 * pyr_store_open_log apply too. The caller holds the catalog lock, but not the store lock. */
enum pyr_err definition_resolve(struct log_definition *definition,
                                struct pyr_store *store,
                                const struct log_request *request,
                                struct pyr_error *reterr);

/** Return PYR_ERR_INVALID if @definition says that the log @name is not of the @kind. */
enum pyr_err definition_check_kind(const struct log_definition *definition,
                                   enum definition_kind kind,
                                   const char *name,
                                   struct pyr_error *reterr);

/** Durably save @definition, whose indexes are valid, for the log @name, unless it was loaded from
 * such a file. */
enum pyr_err definition_save(const struct log_definition *definition,
                             struct pyr_store *store,
                             const char *name,
                             struct pyr_error *reterr);

/** Free the contents of @definition. */
void definition_free(struct log_definition *definition, struct io *io);

/** Copy the stored options among @options into @request. */
void definition_request_options(struct log_request *request, const struct pyr_log_options *options);

/** Set the stored options among @options to those of @definition. Limits are 0 if there is none. */
void definition_apply(const struct log_definition *definition, struct pyr_log_options *options);
