/* SPDX-License-Identifier: Apache-2.0 */
#include "base/tree.h"

#include "base/ensure.h"

#include <stdint.h>

void tree_init(struct tree *tree, size_t node_offset)
{
    *tree = (struct tree){.root = NULL, .node_offset = node_offset};
}

static struct tree_node *node_of(const struct tree *tree, void *record)
{
    return (struct tree_node *)(void *)((char *)record + tree->node_offset);
}

static void *record_of(const struct tree *tree, struct tree_node *node)
{
    return (char *)node - tree->node_offset;
}

static struct bytes key_of(const struct tree *tree, struct tree_node *node)
{
    return *(const struct bytes *)record_of(tree, node);
}

/* Returns the child of `node` below which `key` belongs. */
static size_t side_of(const struct tree *tree, struct tree_node *node,
                      struct bytes key)
{
    return bytes_compare(key, key_of(tree, node)) > 0 ? 1 : 0;
}

/* The finalizer of SplitMix64. */
static uint64_t priority_of(const struct tree_node *node)
{
    uint64_t mixed = (uintptr_t)node;

    mixed = (mixed ^ (mixed >> 30)) * 0xbf58476d1ce4e5b9U;
    mixed = (mixed ^ (mixed >> 27)) * 0x94d049bb133111ebU;
    return mixed ^ (mixed >> 31);
}

void tree_add(struct tree *tree, void *record)
{
    struct tree_node *node = node_of(tree, record);
    struct tree_node **ends[2] = {&node->child[0], &node->child[1]};
    struct tree_node **place = &tree->root;
    struct bytes key = key_of(tree, node);
    uint64_t priority = priority_of(node);
    struct tree_node *rest;

    while (*place != NULL && priority_of(*place) > priority) {
        place = &(*place)->child[side_of(tree, *place, key)];
    }
    /* The subtree in this place is split into the two children. */
    rest = *place;
    *place = node;
    while (rest != NULL) {
        size_t side = side_of(tree, rest, key);

        *ends[1 - side] = rest;
        ends[1 - side] = &rest->child[side];
        rest = rest->child[side];
    }
    *ends[0] = NULL;
    *ends[1] = NULL;
}

void tree_remove(struct tree *tree, void *record)
{
    struct tree_node *node = node_of(tree, record);
    struct tree_node *rest[2] = {node->child[0], node->child[1]};
    struct tree_node **place = &tree->root;
    struct bytes key = key_of(tree, node);

    while (*place != node) {
        ensure(*place != NULL);
        place = &(*place)->child[side_of(tree, *place, key)];
    }
    /* Its two children are joined in its place. */
    while (rest[0] != NULL && rest[1] != NULL) {
        size_t side = priority_of(rest[1]) > priority_of(rest[0]) ? 1 : 0;

        *place = rest[side];
        place = &rest[side]->child[1 - side];
        rest[side] = *place;
    }
    *place = rest[0] != NULL ? rest[0] : rest[1];
}

/* Returns the first record whose key compares with `key` as `least` or more. */
static void *find(const struct tree *tree, struct bytes key, int least)
{
    struct tree_node *found = NULL;
    struct tree_node *node = tree->root;

    while (node != NULL) {
        if (bytes_compare(key_of(tree, node), key) >= least) {
            found = node;
            node = node->child[0];
        } else {
            node = node->child[1];
        }
    }
    return found == NULL ? NULL : record_of(tree, found);
}

void *tree_from(const struct tree *tree, struct bytes key)
{
    return find(tree, key, 0);
}

void *tree_after(const struct tree *tree, struct bytes key)
{
    return find(tree, key, 1);
}
