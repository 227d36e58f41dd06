/* SPDX-License-Identifier: Apache-2.0
 * The workers' remaining custom resources. Their labels are read when a
 * resource is first requested; after that only changed workers are recounted.
 * The table has columns for the few most recently requested resources. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/scheduling/internal.h"
#include "registry/groups.h"

/* Each changed worker is searched among all users of a resource. With more
 * changed workers, a single pass over the users is faster. */
enum { CHANGES_MAX = 32 };

static_assert((int)CUSTOM_KINDS_MAX <= PLACEMENT_CUSTOM_MAX,
              "each one of a sandbox has a column");
static_assert((int)CHANGES_MAX <= PLACEMENT_CHANGES_MAX, "the table has them");

struct resource_row {
    uint64_t used;    /* by what runs there, or moves there */
    uint64_t claimed; /* by what is only proposed */
    uint32_t capacity;
};

struct resource {
    struct bytes name;     /* after the rows */
    uint64_t asked;        /* number of the last choice that needed it */
    uint64_t change_count; /* changes of the table that are in `used` */
    size_t column;         /* SIZE_MAX: it has none */
    struct resource_row rows[];
};

void resources_close(struct resource_index *index)
{
    for (size_t i = 0; i < index->count; i++) {
        mem_free(index->all[i]);
    }
    *index = (struct resource_index){.count = 0};
}

static struct resource *find(const struct resource_index *index,
                             struct bytes name)
{
    for (size_t i = 0; i < index->count; i++) {
        if (bytes_equal(index->all[i]->name, name)) {
            return index->all[i];
        }
    }
    return NULL;
}

static void show(struct worker_table *table, const struct resource *resource,
                 size_t i)
{
    const struct resource_row *row = &resource->rows[i];
    uint64_t taken = row->used + row->claimed;

    if (resource->column != SIZE_MAX) {
        placement_workers_put_custom(
            &table->figures, i, resource->column,
            row->capacity > taken ? row->capacity - (uint32_t)taken : 0);
    }
}

static void count_all(struct worker_table *table, struct resource *resource,
                      const struct group *users)
{
    for (size_t i = 0; i < table->figures.count; i++) {
        resource->rows[i].used = 0;
    }
    for (uint32_t i = 0; users != NULL && i < users->worker_count; i++) {
        size_t row = worker_table_row(table, users->workers[i].worker);

        ensure(row < table->figures.count);
        resource->rows[row].used = users->workers[i].count;
    }
    for (size_t i = 0; i < table->figures.count; i++) {
        show(table, resource, i);
    }
}

static void count_changed(struct worker_table *table, struct resource *resource,
                          const struct group *users)
{
    const struct placement_workers *figures = &table->figures;

    for (uint64_t i = resource->change_count; i < figures->change_count; i++) {
        size_t row = figures->changed[i % PLACEMENT_CHANGES_MAX];

        resource->rows[row].used = group_count(users, table->workers[row]);
        show(table, resource, row);
    }
}

static struct resource *add(struct node *node, struct bytes name)
{
    struct worker_table *table = &node->scheduling->table;
    size_t count = table->figures.count;
    struct resource *resource = mem_alloc(
        sizeof(*resource) + count * sizeof(resource->rows[0]) + name.size);
    const struct group_claim *claim;
    size_t position = 0;
    uint8_t *text;

    if (resource == NULL) {
        return NULL;
    }
    text = (uint8_t *)(resource->rows + count);
    resource->name = bytes_copy_to(&text, name);
    resource->column = SIZE_MAX;
    resource->change_count = table->figures.change_count;
    for (size_t i = 0; i < count; i++) {
        resource->rows[i].capacity = custom_capacity(table->workers[i], name);
    }
    while ((claim = map_next(&table->claimed, &position)) != NULL) {
        resource->rows[claim->row].claimed +=
            custom_amount(&claim->needs, name);
    }
    count_all(table, resource,
              registry_resource(&node->machine.registry, name));
    table->resources.all[table->resources.count++] = resource;
    return resource;
}

static uint64_t asked_for(const struct resource *resource)
{
    return resource == NULL ? 0 : resource->asked;
}

/* Evicts the least recently used column. */
static void give_column(struct worker_table *table, struct resource *resource)
{
    struct resource **columns = table->resources.columns;
    size_t oldest = 0;

    for (size_t i = 1; i < PLACEMENT_CUSTOM_MAX; i++) {
        oldest =
            asked_for(columns[i]) < asked_for(columns[oldest]) ? i : oldest;
    }
    if (columns[oldest] != NULL) {
        ensure(columns[oldest]->asked < resource->asked);
        columns[oldest]->column = SIZE_MAX;
    }
    columns[oldest] = resource;
    resource->column = oldest;
    for (size_t i = 0; i < table->figures.count; i++) {
        show(table, resource, i);
    }
}

static void refresh(struct node *node, struct resource *resource)
{
    struct worker_table *table = &node->scheduling->table;
    const struct group *users =
        registry_resource(&node->machine.registry, resource->name);

    if (table->figures.change_count - resource->change_count <= CHANGES_MAX) {
        count_changed(table, resource, users);
    } else {
        count_all(table, resource, users);
    }
    resource->change_count = table->figures.change_count;
    if (resource->column == SIZE_MAX) {
        give_column(table, resource);
    }
}

int resources_prepare(struct node *node, const struct custom_needs *needs,
                      uint32_t ret_amounts[PLACEMENT_CUSTOM_MAX])
{
    struct resource_index *index = &node->scheduling->table.resources;
    struct resource *needed[CUSTOM_KINDS_MAX];
    size_t count = needs->count;

    if (index->count + count > RESOURCES_MAX) {
        resources_close(index);
    }
    index->choice_count++;
    /* All of them first, so that none takes the column of another. */
    for (size_t i = 0; i < count; i++) {
        needed[i] = find(index, needs->names[i]);
        needed[i] = needed[i] != NULL ? needed[i] : add(node, needs->names[i]);
        if (needed[i] == NULL) {
            return ERR_NOMEM;
        }
        needed[i]->asked = index->choice_count;
    }
    for (size_t i = 0; i < count; i++) {
        refresh(node, needed[i]);
        ret_amounts[needed[i]->column] = needs->amounts[i];
    }
    return 0;
}

void resources_count_claim(struct worker_table *table,
                           const struct group_claim *claim, bool is_added)
{
    for (size_t i = 0; i < claim->needs.count; i++) {
        struct resource *resource =
            find(&table->resources, claim->needs.names[i]);
        uint64_t amount = claim->needs.amounts[i];

        if (resource != NULL) {
            uint64_t *claimed = &resource->rows[claim->row].claimed;

            ensure(is_added || *claimed >= amount);
            *claimed = is_added ? *claimed + amount : *claimed - amount;
            show(table, resource, claim->row);
        }
    }
}
