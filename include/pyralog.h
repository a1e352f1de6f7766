/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The public API of Pyralog, an append-only log that can be embedded in an application or
 * replicated by a cluster.
 *
 * Applications include this file. It includes the following headers, each of which can be read on
 * its own:
 *
 *   pyralog/base.h      errors, version, records and receipts (shared by all the others)
 *   pyralog/log.h       embedded log, stored in a local directory
 *   pyralog/kv.h        key-value tables, embedded or served by a cluster
 *   pyralog/table.h     the secondary indexes of tables
 *   pyralog/client.h    connecting to a cluster; managing its nodes and topics
 *   pyralog/producer.h  producing to a topic
 *   pyralog/consumer.h  consuming from topics
 *   pyralog/group.h     inspecting and managing consumer groups
 *   pyralog/sql.h       SQL queries on tables and topics
 *   pyralog/arrow.h     reading topics and tables as Arrow record batches
 *   pyralog/profile.h   profiling the application and the library
 *
 * The headers are C99 and can be included from C++. Handles are opaque. Every function that can
 * fail returns an enum pyr_err and, if the caller passes a struct pyr_error, fills it with a
 * message that says what failed. In every struct of options, zero selects the default of a field.
 * The library never prints and never exits the process. Unless the application starts the CPU
 * profiler, it installs no signal handlers and keeps no global state. A failed internal assertion
 * aborts the process.
 *
 * Errors, records, the embedded log, tables, opening a client, creating a topic, the producer and
 * the consumer are stable. A program that uses only these runs with every later libpyralog.so.1,
 * without being recompiled. Later versions can add functions, fields and enum values, including
 * error codes.
 *
 * No stable struct ever changes its size. Options and results have a field named `reserved`, from
 * which later versions take the space for new fields. Never read or set it. Start each struct that
 * you pass to the library from zeros, as a designated initializer does. Stable structs without
 * `reserved`, such as pyr_record and pyr_error, are frozen.
 *
 * The other administration of topics, replicas and groups, SQL, Arrow and profiling are unstable,
 * and their headers say so. They can change in any minor release. The loader refuses to start a
 * program that uses them with the library of another minor release; recompile the program, or link
 * statically.
 */
#ifndef PYRALOG_H
#define PYRALOG_H

#include <pyralog/arrow.h>
#include <pyralog/base.h>
#include <pyralog/client.h>
#include <pyralog/consumer.h>
#include <pyralog/group.h>
#include <pyralog/kv.h>
#include <pyralog/log.h>
#include <pyralog/producer.h>
#include <pyralog/profile.h>
#include <pyralog/sql.h>
#include <pyralog/table.h>

#endif /* PYRALOG_H */
