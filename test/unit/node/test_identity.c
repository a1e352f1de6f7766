/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests node/shard/identity.c: the identity survives restarts, and a corrupt file is never mistaken
 * for a new node.
 */
#include <stdio.h>

#include "lib/case.h"
#include "node/shard/identity.h"

static const struct node_id self = {1};

struct fixture {
    struct io *io;
    struct io_loop *loop;
    struct dir dir;
};

static void fixture_open(struct fixture *fixture)
{
    char path[512];
    *fixture = (struct fixture){0};
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 7};
    CHECK_INT(io_create(&options, &fixture->io, nullptr), PYR_OK);
    CHECK_INT(io_loop_create(fixture->io, &(struct io_loop_options){.ops_max = 8}, &fixture->loop),
              0);
    (void)snprintf(path, sizeof path, "%s/data", case_dir());
    const struct dir_options dir_options = {.path = path, .shards = 1};
    CHECK_INT(dir_open(fixture->loop, &dir_options, &fixture->dir, nullptr), PYR_OK);
}

static void fixture_close(struct fixture *fixture)
{
    dir_close(&fixture->dir);
    io_loop_destroy(fixture->loop);
    io_destroy(fixture->io);
}

/* NID-2: peers detect restarts by the incarnation. */
TEST(identity, counts_starts)
{
    struct fixture fixture;
    struct identity identity;
    fixture_open(&fixture);

    CHECK_INT(identity_start(&fixture.dir, self, 1, &identity, nullptr), PYR_OK);
    CHECK_INT(identity.incarnation, 1);
    CHECK_INT(identity.state, IDENTITY_BLANK);
    CHECK_INT(identity_start(&fixture.dir, self, 1, &identity, nullptr), PYR_OK);
    CHECK_INT(identity.incarnation, 2);

    fixture_close(&fixture);
}

/* Other nodes may depend on this one, even if it is later started alone. */
TEST(identity, remembers_having_had_peers)
{
    struct fixture fixture;
    struct identity identity;
    fixture_open(&fixture);

    CHECK_INT(identity_start(&fixture.dir, self, 1, &identity, nullptr), PYR_OK);
    CHECK(!identity.has_peers);
    CHECK_INT(identity_start(&fixture.dir, self, 2, &identity, nullptr), PYR_OK);
    CHECK_INT(identity_start(&fixture.dir, self, 1, &identity, nullptr), PYR_OK);
    CHECK(identity.has_peers);

    fixture_close(&fixture);
}

/* A node that lost only its identity file must not start as a new node on its old logs. */
TEST(identity, fails_if_missing_while_metadata_exists)
{
    struct fixture fixture;
    struct identity identity;
    struct pyr_error error;
    char path[512];
    fixture_open(&fixture);
    (void)snprintf(path, sizeof path, "%s/__meta-0", fixture.dir.path);
    CHECK_INT(io_create_dir(fixture.io, path), 0);

    CHECK_INT(identity_start(&fixture.dir, self, 1, &identity, &error), PYR_ERR_CORRUPT);

    CHECK(strstr(error.message, "pyralog.node' is missing") != nullptr);
    fixture_close(&fixture);
}

TEST(identity, round_trips_all_fields)
{
    struct fixture fixture;
    struct identity found;
    const struct identity kept = {
        .state = IDENTITY_FORMED,
        .incarnation = 7,
        .cluster = {{1, 2, 3}},
        .proposer = {{4}},
        .initial_voter_count = 2,
        .initial_voters = {{.node = {1}, .storage = {{4}}}, {.node = {200}, .storage = {{5}}}},
    };
    fixture_open(&fixture);

    CHECK_INT(identity_save(&fixture.dir, &kept, nullptr), PYR_OK);
    CHECK_INT(identity_load(&fixture.dir, &found, nullptr), PYR_OK);
    CHECK_INT(found.state, kept.state);
    CHECK_INT(found.incarnation, kept.incarnation);
    CHECK_INT(found.initial_voter_count, kept.initial_voter_count);
    CHECK_BYTES(&found.cluster, &kept.cluster, sizeof kept.cluster);
    CHECK_BYTES(&found.proposer, &kept.proposer, sizeof kept.proposer);
    CHECK_BYTES(found.initial_voters, kept.initial_voters, sizeof kept.initial_voters);

    fixture_close(&fixture);
}

/* Treating a corrupt file as missing would let a voter vote twice. */
TEST(identity, uses_the_copy_but_refuses_every_flipped_byte_of_it)
{
    struct fixture fixture;
    struct identity identity = {.state = IDENTITY_FORMED,
                                .initial_voter_count = 1,
                                .initial_voters = {{.node = {1}}}};
    char path[PATH_BYTES_MAX];
    struct pyr_error error;
    fixture_open(&fixture);
    CHECK_INT(identity_save(&fixture.dir, &identity, nullptr), PYR_OK);
    dir_path(&fixture.dir, "pyralog.node", path);
    CHECK_INT(io_remove(fixture.io, path), 0);
    CHECK_INT(identity_load(&fixture.dir, &identity, nullptr), PYR_OK);
    CHECK_INT(identity.state, IDENTITY_FORMED);
    dir_path(&fixture.dir, "pyralog.node.copy", path);
    FILE *file = fopen(path, "r+b");
    CHECK(file != nullptr);
    CHECK_INT(fseek(file, 0, SEEK_END), 0);
    long bytes = ftell(file);

    for (long at = 0; at < bytes; at++) {
        CHECK_INT(fseek(file, at, SEEK_SET), 0);
        int byte = fgetc(file);
        CHECK_INT(fseek(file, at, SEEK_SET), 0);
        CHECK(fputc(byte ^ 0x10, file) != EOF);
        CHECK_INT(fflush(file), 0);
        CHECK_INT(identity_load(&fixture.dir, &identity, &error), PYR_ERR_CORRUPT);
        CHECK_INT(fseek(file, at, SEEK_SET), 0);
        CHECK(fputc(byte, file) != EOF);
        CHECK_INT(fflush(file), 0);
    }
    CHECK_INT(identity_load(&fixture.dir, &identity, nullptr), PYR_OK);

    CHECK_INT(fclose(file), 0);
    fixture_close(&fixture);
}

/* Nodes with swapped data directories would vote under each other's identity. */
TEST(node_identity, refuses_the_directory_of_another_node)
{
    struct fixture fixture;
    struct identity identity;
    struct pyr_error error;
    fixture_open(&fixture);
    CHECK_INT(identity_start(&fixture.dir, self, 3, &identity, nullptr), PYR_OK);
    identity.state = IDENTITY_FORMED; /* It joins later, so it is not among the initial voters. */
    CHECK_INT(identity_save(&fixture.dir, &identity, nullptr), PYR_OK);

    CHECK_INT(identity_start(&fixture.dir, (struct node_id){2}, 3, &identity, &error),
              PYR_ERR_FOREIGN);

    CHECK_TEXT(error.message, "node.data_dir: this directory belongs to node 1, but node.node_id "
                              "is 2: give each node its own directory");
    CHECK_INT(identity_start(&fixture.dir, self, 3, &identity, nullptr), PYR_OK);
    fixture_close(&fixture);
}
