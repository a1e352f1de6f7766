/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints the tables of docs/reference/metrics.md; see docgen.py.
 */
#include <stdio.h>

#include "stats/metrics.h"

static void print_code(const char *text)
{
    printf("|%s%s%s ", text ? " `" : "", text ? text : "", text ? "`" : "");
}

static void print_family(const struct metric_family *family)
{
    printf("\n### %s\n\n", family->title);
    for (size_t index = 0; family->labels[index]; index++) {
        printf("%s`%s`", index == 0 ? "Labels: " : ", ", family->labels[index]);
    }
    printf("%s", family->labels[0] ? "." : "No labels.");
    if (family->key && family->key[0] != '\0') {
        printf(" In `/status`: `%s`.", family->key);
    } else if (family->metrics == metric_follower_table) {
        printf(" In `/status`: `followers`, within each partition.");
    }
    printf(
        "\n\n| metric | type | key in `/status` | embedded | meaning |\n|---|---|---|---|---|\n");
    for (const struct metric *metric = family->metrics; metric->help; metric++) {
        if (!metric->name && !metric->key) {
            continue;
        }
        print_code(metric->name);
        printf("| %s ", metric->name ? metric_type(metric) : "");
        print_code(metric->key);
        printf("| %s | %s |\n", metric->is_node_only ? "" : "yes", metric->help);
    }
}

int main(void)
{
    for (const struct metric_family *family = metric_families; family->each; family++) {
        print_family(family);
    }
    return 0;
}
