/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds libpyralog_protobuf.so, which has libprotobuf.cc. A static program has that file built in.
 */
#include <dlfcn.h>

#include "schema/parse/check.h"

#ifdef PYR_STATIC

#pragma weak pyr_protobuf_compile

protobuf_compile_fn *schema_load_protobuf(void)
{
    return pyr_protobuf_compile;
}

#else

protobuf_compile_fn *schema_load_protobuf(void)
{
    /* Where it is installed, and where it is in a build directory. */
    static const char *const paths[] = {"$ORIGIN/" PROTOBUF_INSTALL_DIR "/libpyralog_protobuf.so",
                                        "$ORIGIN/../schema/libpyralog_protobuf.so"};
    protobuf_compile_fn *compile = nullptr;

    for (size_t index = 0; index < COUNT_OF(paths) && !compile; index++) {
        void *library = dlopen(paths[index], RTLD_NOW | RTLD_LOCAL);
        void *symbol = library ? dlsym(library, "pyr_protobuf_compile") : nullptr;
        memcpy(&compile, &symbol, sizeof compile);
    }
    return compile;
}

#endif
