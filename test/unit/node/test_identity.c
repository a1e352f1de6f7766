/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests node/identity.c: the identity survives restarts, and a corrupt file is never mistaken for a
 * new node.
 */
#include <stdio.h>

#include "lib/case.h"
#include "node/identity.h"

struct fixture {
    struct io *io;
    struct io_loop *loop;
    struct folder folder;
};

static void fixture_open(struct fixture *fixture)
{
    char path[512];
    *fixture = (struct fixture){0};
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 7};
    CHECK_INT(io_create(&options, &fixture->io, NULL), PYR_OK);
    CHECK_INT(io_loop_create(fixture->io, &(struct io_loop_options){.ops_max = 8}, &fixture->loop),
              0);
    (void)snprintf(path, sizeof path, "%s/data", case_folder());
    const struct folder_options folder_options = {.path = path, .shards = 1};
    CHECK_INT(folder_open(fixture->loop, &folder_options, &fixture->folder, NULL), PYR_OK);
}

static void fixture_close(struct fixture *fixture)
{
    folder_close(&fixture->folder);
    io_loop_destroy(fixture->loop);
    io_destroy(fixture->io);
}

/* NID-2: peers detect restarts by the incarnation. */
TEST(identity, counts_starts)
{
    struct fixture fixture;
    struct identity identity;
    fixture_open(&fixture);

    CHECK_INT(identity_start(&fixture.folder, 1, &identity, NULL), PYR_OK);
    CHECK_INT(identity.incarnation, 1);
    CHECK_INT(identity.state, IDENTITY_BLANK);
    CHECK_INT(identity_start(&fixture.folder, 1, &identity, NULL), PYR_OK);
    CHECK_INT(identity.incarnation, 2);

    fixture_close(&fixture);
}

/* Other nodes may depend on this one, even if it is later started alone. */
TEST(identity, remembers_its_company)
{
    struct fixture fixture;
    struct identity identity;
    fixture_open(&fixture);

    CHECK_INT(identity_start(&fixture.folder, 1, &identity, NULL), PYR_OK);
    CHECK(!identity.has_company);
    CHECK_INT(identity_start(&fixture.folder, 2, &identity, NULL), PYR_OK);
    CHECK_INT(identity_start(&fixture.folder, 1, &identity, NULL), PYR_OK);
    CHECK(identity.has_company);

    fixture_close(&fixture);
}

/* A node that lost only its identity file must not start as a new node on its old logs. */
TEST(identity, is_not_blank_beside_a_clusters_metadata)
{
    struct fixture fixture;
    struct identity identity;
    struct pyr_error error;
    char path[512];
    fixture_open(&fixture);
    (void)snprintf(path, sizeof path, "%s/__meta-0", fixture.folder.path);
    CHECK_INT(io_make_folder(fixture.io, path), 0);

    CHECK_INT(identity_start(&fixture.folder, 1, &identity, &error), PYR_ERR_CORRUPT);

    CHECK(strstr(error.message, "pyralog.node' is missing") != NULL);
    fixture_close(&fixture);
}

TEST(identity, keeps_the_cluster)
{
    struct fixture fixture;
    struct identity found;
    const struct identity kept = {
        .state = IDENTITY_FORMED,
        .incarnation = 7,
        .cluster = {{1, 2, 3}},
        .proposer = {{4}},
        .seat_count = 2,
        .seats = {{.node = {1}, .storage = {{4}}}, {.node = {900}, .storage = {{5}}}},
    };
    fixture_open(&fixture);

    CHECK_INT(identity_save(&fixture.folder, &kept, NULL), PYR_OK);
    CHECK_INT(identity_load(&fixture.folder, &found, NULL), PYR_OK);
    CHECK_INT(found.state, kept.state);
    CHECK_INT(found.incarnation, kept.incarnation);
    CHECK_INT(found.seat_count, kept.seat_count);
    CHECK_BYTES(&found.cluster, &kept.cluster, sizeof kept.cluster);
    CHECK_BYTES(&found.proposer, &kept.proposer, sizeof kept.proposer);
    CHECK_BYTES(found.seats, kept.seats, sizeof kept.seats);

    fixture_close(&fixture);
}

/* Treating a corrupt file as missing would let a voter vote twice. */
TEST(identity, refuses_every_flipped_byte)
{
    struct fixture fixture;
    struct identity identity = {.state = IDENTITY_FORMED,
                                .seat_count = 1,
                                .seats = {{.node = {1}}}};
    char path[PATH_BYTES_MAX];
    struct pyr_error error;
    fixture_open(&fixture);
    CHECK_INT(identity_save(&fixture.folder, &identity, NULL), PYR_OK);
    folder_path(&fixture.folder, "pyralog.node", path);
    FILE *file = fopen(path, "r+b");
    CHECK(file != NULL);
    CHECK_INT(fseek(file, 0, SEEK_END), 0);
    long bytes = ftell(file);

    for (long at = 0; at < bytes; at++) {
        CHECK_INT(fseek(file, at, SEEK_SET), 0);
        int byte = fgetc(file);
        CHECK_INT(fseek(file, at, SEEK_SET), 0);
        CHECK(fputc(byte ^ 0x10, file) != EOF);
        CHECK_INT(fflush(file), 0);
        CHECK_INT(identity_load(&fixture.folder, &identity, &error), PYR_ERR_CORRUPT);
        CHECK_INT(fseek(file, at, SEEK_SET), 0);
        CHECK(fputc(byte, file) != EOF);
        CHECK_INT(fflush(file), 0);
    }
    CHECK_INT(identity_load(&fixture.folder, &identity, NULL), PYR_OK);

    CHECK_INT(fclose(file), 0);
    fixture_close(&fixture);
}

/* Nodes with swapped data directories would vote under each other's identity. */
TEST(node_identity, refuses_the_folder_of_another_node)
{
    struct identity identity = {.state = IDENTITY_FORMED, .seat_count = 2};
    identity.seats[0] = (struct quorum_member){.node = {1}, .storage = {{7}}};
    identity.seats[1] = (struct quorum_member){.node = {2}, .storage = {{8}}};
    struct quorum_member self = identity.seats[0];
    struct pyr_error error;
    CHECK_INT(identity_check(&identity, &self, &error), PYR_OK);

    self.node.value = 2;
    CHECK_INT(identity_check(&identity, &self, &error), PYR_ERR_FOREIGN);
    CHECK_TEXT(error.message, "node.data_dir: this directory belongs to node 1, but node.node_id "
                              "is 2: give each node its own directory");

    self.storage.value[0] = 9; /* A replacement disk. */
    CHECK_INT(identity_check(&identity, &self, &error), PYR_OK);
}
