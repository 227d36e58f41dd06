/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes with a group or with custom resources that were proposed for a
 * worker, but not yet applied. Placements made in between must count them. */
#include "base/mem.h"
#include "node/scheduling/internal.h"

static struct group_claim *claim_of(const struct selection *selection,
                                    struct bytes id)
{
    size_t size = id.size + selection->group_name.size;
    struct group_claim *claim;
    uint8_t *text;

    for (size_t i = 0; i < selection->needs.count; i++) {
        size += selection->needs.names[i].size;
    }
    claim = mem_alloc(sizeof(*claim) + size);
    if (claim == NULL) {
        return NULL;
    }
    text = (uint8_t *)(claim + 1);
    claim->id = bytes_copy_to(&text, id);
    claim->group = bytes_copy_to(&text, selection->group_name);
    claim->needs = selection->needs;
    for (size_t i = 0; i < claim->needs.count; i++) {
        claim->needs.names[i] = bytes_copy_to(&text, claim->needs.names[i]);
    }
    claim->row = (uint32_t)selection->chosen;
    return claim;
}

void group_claims_add(struct node *node, struct bytes id)
{
    struct worker_table *table = &node->scheduling->table;
    const struct selection *selection = &node->scheduling->selection;
    struct group_claim *claim;

    if ((selection->group_name.size == 0 && selection->needs.count == 0) ||
        map_get(&table->claimed, id) != NULL) {
        return;
    }
    claim = claim_of(selection, id);
    if (claim == NULL) {
        return; /* then it isn't counted */
    }
    if (map_put(&table->claimed, claim->id, claim) != 0) {
        mem_free(claim);
    } else if (claim->group.size > 0 &&
               placement_places_add(&table->claims, claim->group, claim->row) !=
                   0) {
        mem_free(map_remove(&table->claimed, id));
    } else {
        resources_count_claim(table, claim, true);
    }
}

void group_claims_remove(struct node *node, struct bytes id)
{
    struct worker_table *table = &node->scheduling->table;
    struct group_claim *claim = map_remove(&table->claimed, id);

    if (claim == NULL) {
        return;
    }
    if (claim->group.size > 0) {
        placement_places_remove(&table->claims, claim->group, claim->row);
    }
    resources_count_claim(table, claim, false);
    mem_free(claim);
}

void group_claims_clear(struct node *node)
{
    struct worker_table *table = &node->scheduling->table;
    struct group_claim *claim;
    size_t position = 0;

    while ((claim = map_next(&table->claimed, &position)) != NULL) {
        mem_free(claim);
    }
    map_close(&table->claimed);
    placement_places_close(&table->claims);
    resources_close(&table->resources); /* they have counted the claims */
}
