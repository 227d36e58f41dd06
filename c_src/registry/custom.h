/* SPDX-License-Identifier: Apache-2.0
 * Custom resources, such as graphics cards or licences. A sandbox has what it
 * needs in its options: #{resources => #{custom => #{gpu => 1}}}. A worker has
 * as much as its label of that name says, and without one nothing. groups.h
 * counts what is in use. */
#ifndef QUORATE_REGISTRY_CUSTOM_H
#define QUORATE_REGISTRY_CUSTOM_H

#include "registry/registry.h"

enum {
    CUSTOM_KINDS_MAX = 4, /* for a sandbox */
    CUSTOM_AMOUNT_MAX = 1000000000,
};

/* Zeros: none. */
struct custom_needs {
    struct bytes names[CUSTOM_KINDS_MAX]; /* borrowed */
    uint32_t amounts[CUSTOM_KINDS_MAX];   /* not 0 */
    size_t count;
};

/* Reads a raw map of atoms to amounts. ERR_BADARG. */
[[nodiscard]] int custom_read(struct bytes raw, struct custom_needs *ret_needs);

/* Return the needs in a raw map of resources, or of options. */
struct custom_needs custom_of_resources(struct bytes resources);
struct custom_needs custom_of_options(struct bytes options);

/* Returns how much of a resource is needed. */
uint32_t custom_amount(const struct custom_needs *needs, struct bytes name);

/* Returns how much of a resource a worker has, in use or not. */
uint32_t custom_capacity(const struct worker *worker, struct bytes name);

/* Returns whether a worker has capacity for a sandbox with these options.
 * `before`: those with which it is counted there already; or empty. */
bool custom_fits(const struct registry *registry, const struct worker *worker,
                 struct bytes options, struct bytes before);

/* Returns the value of a worker's label. */
bool registry_find_label(const struct worker *worker, struct bytes key,
                         struct bytes *ret_value);

#endif
