/* SPDX-License-Identifier: Apache-2.0
 * A search tree of intrusive nodes, in the byte order of their keys: a treap
 * (Seidel and Aragon, "Randomized search trees", 1996). A node's priority is a
 * hash of its address, so whoever chooses the keys can't choose the shape.
 * Operations take logarithmic time on average, and allocate nothing. */
#ifndef QUORATE_BASE_TREE_H
#define QUORATE_BASE_TREE_H

#include "base/bytes.h"

#include <stddef.h>

struct tree_node {
    struct tree_node *child[2]; /* smaller keys, greater keys */
};

struct tree {
    struct tree_node *root;
    size_t node_offset; /* in a record */
};

/* An empty tree of records that begin with their key, a struct bytes. A key
 * must not change while its record is in the tree. */
void tree_init(struct tree *tree, size_t node_offset);

/* Adds a record whose key is not in the tree. */
void tree_add(struct tree *tree, void *record);

/* Removes a record that is in the tree. */
void tree_remove(struct tree *tree, void *record);

/* Return the first record with this key or a greater key; with a greater key;
 * or NULL. */
void *tree_from(const struct tree *tree, struct bytes key);
void *tree_after(const struct tree *tree, struct bytes key);

#endif
