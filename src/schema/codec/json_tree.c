/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/codec/json_tree.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/json.h"

/* -- Parsing into a region -- */

static struct json_node *alloc_node_in_region(void *region,
                                              enum json_kind,
                                              const struct json_span *)
{
    return region_alloc(region, 1, sizeof(struct json_node));
}

static uint8_t *alloc_text_in_region(void *region, size_t bytes)
{
    return region_alloc(region, bytes, 1);
}

size_t json_tree_bytes(struct bytes text)
{
    return text.count + (json_count_values(text) * sizeof(struct json_node));
}

enum pyr_err json_tree_parse(struct bytes text,
                             struct region *region,
                             struct json_node **ret_root,
                             struct pyr_error *reterr)
{
    const struct json_builder builder = {.alloc_node = alloc_node_in_region,
                                         .alloc_text = alloc_text_in_region,
                                         .ctx = region,
                                         .depth_max = JSON_TREE_DEPTH_MAX};
    struct json_problem problem = {0};
    struct json_node *root = json_parse(text, &builder, &problem);

    if (root) {
        *ret_root = root;
        return PYR_OK;
    }
    if (region->has_failed) {
        err_fill(reterr, PYR_ERR_TOO_LARGE, "the JSON text has too many values for the memory");
        return PYR_ERR_TOO_LARGE;
    }
    if (problem.kind == JSON_PROBLEM_TOO_DEEP) {
        err_fill(reterr, PYR_ERR_INVALID, "the JSON text is nested more than %d levels deep",
                 JSON_TREE_DEPTH_MAX);
    } else {
        err_fill(reterr, PYR_ERR_INVALID, "malformed JSON at byte %zu", problem.offset + 1);
    }
    return PYR_ERR_INVALID;
}

/* -- Sorting -- */

struct sorted_member {
    struct json_node *node;
    uint32_t position;
};

static int compare_members(const void *left, const void *right)
{
    const struct sorted_member *one = left;
    const struct sorted_member *other = right;
    size_t counts[] = {one->node->name.count, other->node->name.count};
    int order = memcmp(one->node->name.data, other->node->name.data, MIN(counts[0], counts[1]));

    if (order == 0 && counts[0] != counts[1]) {
        return counts[0] < counts[1] ? -1 : 1;
    }
    return order != 0 ? order : one->position < other->position ? -1 : 1;
}

static void sort_members(struct json_node *object, struct region *region)
{
    struct sorted_member *members = region_alloc(region, object->count, sizeof *members);
    uint32_t count = 0;
    if (!members) {
        return;
    }
    JSON_FOREACH (member, object) {
        ASSERT(count < object->count);
        members[count] = (struct sorted_member){member, count};
        count++;
    }
    qsort(members, count, sizeof *members, compare_members);
    object->child = nullptr;
    object->count = 0;
    while (count > 0) {
        json_prepend(object, members[--count].node);
    }
}

void json_tree_sort(struct json_node *root, struct region *region)
{
    for (struct json_node *node = root; node; node = json_walk(root, node)) {
        if (node->kind == JSON_OBJECT && node->count > 1) {
            sort_members(node, region);
        }
    }
}

/* -- Printing -- */

static void put_node_end(struct outbuf *out, const struct json_node *node)
{
    if (node->kind >= JSON_ARRAY) {
        outbuf_put_byte(out, node->kind == JSON_ARRAY ? ']' : '}');
    }
}

void json_tree_put(struct outbuf *out, const struct json_node *root)
{
    for (const struct json_node *node = root; node;) {
        if (node != root && node->parent->kind == JSON_OBJECT) {
            outbuf_put_string(out, node->name);
            outbuf_put_byte(out, ':');
        }
        (node->kind == JSON_STRING ? outbuf_put_string : outbuf_put)(out, node->text);
        if (node->child) {
            node = node->child;
            continue;
        }
        put_node_end(out, node);
        while (node != root && !node->next) {
            node = node->parent;
            put_node_end(out, node);
        }
        outbuf_put_text(out, node == root ? "" : ",");
        node = node == root ? nullptr : node->next;
    }
}
