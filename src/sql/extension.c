/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The loadable extension, libpyralog_sql.so. It adds one SQL function:
 *
 *     SELECT pyralog_connect('127.0.0.1:9192' [, 'leader' | 'local' | 'quorum' [, 'PROFILE']]);
 *
 * The function registers the cluster's tables and topics. Calling it again picks up new ones.
 * With a client profile, the address may be '', which selects the profile's servers.
 */
#include "base/parse.h"
#include "client/api.h"
#include "sql/vtab.h"

SQLITE_EXTENSION_INIT1

enum { SQLITE_VERSION_MIN = 3038000 }; /* The first with sqlite3_vtab_rhs_value. */

/* SQLite does not tell an extension about unknown columns, so it cannot search for them later. */
enum { SAMPLE_ROWS = 250000 };

struct extension {
    struct sql_catalog catalog;
    char *addresses; /* The addresses or the profile; NULL until pyralog_connect succeeds. */
};

static enum pyr_err extension_connect(struct extension *extension,
                                      const char *addresses,
                                      const char *level,
                                      const char *profile,
                                      struct pyr_error *reterr)
{
    static const char *const levels[] = {"leader", "local", "quorum"};
    struct sql_catalog *catalog = &extension->catalog;
    struct pyr_client_options options = {0};
    size_t index = 0;

    if (!addresses || !level || parse_choice(level, levels, 3, &index, nullptr) != PYR_OK) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "usage: pyralog_connect('HOST:PORT' [, 'leader' | 'local' | 'quorum' "
                       "[, 'PROFILE']])");
    }
    const char *target = addresses[0] || !profile ? addresses : profile;
    if (extension->addresses && strcmp(extension->addresses, target) != 0) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "already connected to %s; open another SQLite connection to use another cluster",
            extension->addresses);
    }
    catalog->sample_rows = SAMPLE_ROWS;
    catalog->level = (enum pyr_level)index;
    if (extension->addresses) {
        return sql_catalog_refresh(catalog, reterr);
    }
    /* An earlier attempt may have failed after it opened a client. */
    api_client_close(catalog->client);
    catalog->client = nullptr;
    options.profile = profile;
    TRY(pyr_client_open(addresses[0] ? addresses : nullptr, &options, &catalog->client, reterr));
    TRY(sql_catalog_refresh(catalog, reterr));
    extension->addresses = sqlite3_mprintf("%s", target);
    return PYR_OK;
}

static void call_connect(sqlite3_context *context, int count, sqlite3_value **values)
{
    struct pyr_error error;
    const char *addresses =
        count >= 1 && count <= 3 ? (const char *)sqlite3_value_text(values[0]) : nullptr;
    const char *level = count >= 2 ? (const char *)sqlite3_value_text(values[1]) : "leader";
    const char *profile = count == 3 ? (const char *)sqlite3_value_text(values[2]) : nullptr;

    if (extension_connect(sqlite3_user_data(context), addresses, level, profile, &error) ==
        PYR_OK) {
        sqlite3_result_text(context, "connected", -1, SQLITE_STATIC);
    } else {
        sqlite3_result_error(context, error.message, -1);
    }
}

static void extension_free(void *ctx)
{
    struct extension *extension = ctx;
    sql_catalog_deinit(&extension->catalog);
    api_client_close(extension->catalog.client);
    sqlite3_free(extension->addresses);
    sqlite3_free(extension);
}

/** The entry point, whose name SQLite derives from the file name. */
PYR_API int sqlite3_pyralogsql_init(sqlite3 *db,
                                    char **ret_message,
                                    const sqlite3_api_routines *routines);

int sqlite3_pyralogsql_init(sqlite3 *db, char **ret_message, const sqlite3_api_routines *routines)
{
    struct pyr_error error;
    sqlite3_stmt *probe = nullptr;

    SQLITE_EXTENSION_INIT2(routines)
    if (sqlite3_libversion_number() < SQLITE_VERSION_MIN) {
        *ret_message = sqlite3_mprintf("Pyralog needs SQLite 3.38 or later, but this is %s",
                                       sqlite3_libversion());
        return SQLITE_ERROR;
    }
    /* Loading twice must not replace the function, which owns the state of open virtual tables. */
    if (sqlite3_prepare_v2(db, "SELECT pyralog_connect()", -1, &probe, nullptr) == SQLITE_OK) {
        return sqlite3_finalize(probe);
    }
    struct extension *extension = sqlite3_malloc64(sizeof *extension);
    if (!extension) {
        return SQLITE_NOMEM;
    }
    memset(extension, 0, sizeof *extension);
    if (sql_catalog_init(&extension->catalog, db, &error) != PYR_OK) {
        extension_free(extension);
        *ret_message = sqlite3_mprintf("%s", error.message);
        return SQLITE_ERROR;
    }
    return sqlite3_create_function_v2(db, "pyralog_connect", -1, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                      extension, call_connect, nullptr, nullptr, extension_free);
}
