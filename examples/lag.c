/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Print the lag and the member count of each consumer group.
 *
 *     cc lag.c $(pkg-config --cflags --libs pyralog) -o lag
 *     ./lag 127.0.0.1:9192
 */
#include <pyralog.h>
#include <stdio.h>

static enum pyr_err group_print(struct pyr_client *client,
                                const char *name,
                                struct pyr_error *error)
{
    struct pyr_group *group;
    long long left = 0;
    enum pyr_err err = pyr_group_read(client, name, &group, error);
    if (err != PYR_OK) {
        return err == PYR_ERR_NOT_FOUND ? PYR_OK : err; /* Deleted since it was listed. */
    }
    for (size_t index = 0; index < group->partition_count; index++) {
        left += group->partitions[index].lag > 0 ? group->partitions[index].lag : 0;
    }
    printf("%s: %lld records left, members: %zu\n", name, left, group->member_count);
    pyr_group_free(group);
    return PYR_OK;
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_groups *groups = NULL;
    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = pyr_groups_read(client, &groups, &error);
    }
    for (size_t index = 0; err == PYR_OK && index < groups->group_count; index++) {
        err = group_print(client, groups->groups[index].name, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    pyr_groups_free(groups);
    if (pyr_client_close(client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
