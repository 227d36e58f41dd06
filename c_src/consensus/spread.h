/* SPDX-License-Identifier: Apache-2.0
 * Spreads a set of members, the voters or the replicas of a state, over failure
 * domains: zones first, then hosts.
 *
 * A domain's *share* of a set is the number of members that the set can lose
 * without losing its majority, and at least 1. A set is spread if no domain has
 * more than its share. With fewer than three domains no choice achieves that,
 * so such a level is ignored. A member in an unknown domain shares it with
 * nobody.
 *
 * Pure. */
#ifndef QUORATE_CONSENSUS_SPREAD_H
#define QUORATE_CONSENSUS_SPREAD_H

#include <stddef.h>
#include <stdint.h>

enum spread_level { SPREAD_ZONE, SPREAD_HOST, SPREAD_LEVELS };

enum {
    SPREAD_MEMBERS_MAX = 40,
    SPREAD_SET_MAX = 15,
    SPREAD_DOMAINS_MIN = 3,
};

/* Where a member runs. Equal numbers are the same domain; 0: unknown. */
struct spread_domains {
    uint64_t at[SPREAD_LEVELS];
};

/* The members to choose from. All zeros is empty. */
struct spread {
    uint64_t ids[SPREAD_MEMBERS_MAX];
    struct spread_domains domains[SPREAD_MEMBERS_MAX];
    size_t count;
    uint32_t spans[SPREAD_LEVELS]; /* different known domains */
};

struct spread_set {
    uint64_t ids[SPREAD_SET_MAX];
    size_t count;
};

struct spread_swap {
    uint64_t loses;
    uint64_t gains; /* 0: no swap helps */
};

void spread_add(struct spread *spread, uint64_t id,
                struct spread_domains domains);

struct spread_set spread_set_of(const uint64_t *ids, size_t count);
void spread_set_add(struct spread_set *set, uint64_t id);

/* Returns how many members of a set are in a known domain. */
uint32_t spread_count(const struct spread *spread, const struct spread_set *set,
                      enum spread_level level, uint64_t domain);

/* Returns by how much the domains exceed their shares of a set that will have
 * `size` members. Any excess in a zone outweighs that on hosts. 0: spread. */
uint32_t spread_excess(const struct spread *spread,
                       const struct spread_set *set, size_t size);

/* Ranks a member by how many members of a set are in its zone, and then on its
 * host. An unknown domain ranks after an empty domain. */
uint32_t spread_crowding(const struct spread *spread,
                         const struct spread_set *set, uint64_t id);

/* Returns 0 if `id` can take the place of `replaced` in any subset of a set,
 * without worsening its spread: it is in the same domain, or in a domain that
 * the set lacks. Otherwise more for a zone than for a host. */
uint32_t spread_intrusion(const struct spread *spread,
                          const struct spread_set *set, uint64_t replaced,
                          uint64_t id);

/* Adds candidates to a set until it has `size` members, or none is left. Each
 * is the first of those that cause the least excess. */
void spread_fill(const struct spread *spread, struct spread_set *set,
                 size_t size, const struct spread_set *candidates);

/* Returns the exchange of one member that lowers the excess most. It prefers
 * the first candidate, and the last member of the set. The member `keeps`
 * stays. A candidate in an unknown domain may be anywhere, and is left out. */
struct spread_swap spread_find_swap(const struct spread *spread,
                                    const struct spread_set *set,
                                    uint64_t keeps, const uint64_t *candidates,
                                    size_t candidate_count);

/* Swaps members for candidates while that lowers the excess. Returns whether
 * the set has changed. */
bool spread_repair(const struct spread *spread, struct spread_set *set,
                   const struct spread_set *candidates);

#endif
