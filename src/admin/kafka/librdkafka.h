/* SPDX-License-Identifier: Apache-2.0 */
/*
 * librdkafka, for the engines that talk to another Kafka cluster.
 *
 * The library is loaded on first use, so that nodes and other commands neither need it nor pay for
 * it at startup. Only functions of version 2.0.2 are used.
 */
#pragma once

#include <librdkafka/rdkafka.h>

#include "base/err.h"

struct librdkafka {
#define FUNCTION(name) typeof(rd_kafka_##name) *(name);
#include "admin/kafka/librdkafka.def"
#undef FUNCTION
};

/** Fill @rd with the functions of librdkafka. Returns PYR_ERR_UNSUPPORTED if the library is not
 * installed. */
enum pyr_err librdkafka_load(struct librdkafka *rd, struct pyr_error *reterr);

/** Set the property @name of @conf to @value. Returns PYR_ERR_INVALID if librdkafka refuses the
 * name or the value. */
enum pyr_err librdkafka_set(const struct librdkafka *rd,
                            rd_kafka_conf_t *conf,
                            const char *name,
                            const char *value,
                            struct pyr_error *reterr);

/** Set the properties that the file at @path lists as NAME=VALUE, one on each line. */
enum pyr_err librdkafka_read_properties(const struct librdkafka *rd,
                                        rd_kafka_conf_t *conf,
                                        const char *path,
                                        struct pyr_error *reterr);
