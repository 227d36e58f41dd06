/* SPDX-License-Identifier: Apache-2.0 */
#include "node/violations/violation_table.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"

#include <stdckdint.h>

/* In a full table a sandbox takes at most this many rows from others. */
enum { OBJECTS_WHEN_FULL = 8 };

struct violator {
    struct list link; /* in the table's violators */
    struct list rows;
    uint32_t objects; /* rows that have one */
    struct bytes id;  /* behind this structure */
};

static struct violation_row *row_at(struct list *link)
{
    return LIST_ENTRY(link, struct violation_row, link);
}

static struct violator *violator_at(struct list *link)
{
    return LIST_ENTRY(link, struct violator, link);
}

static struct bytes copy_into(uint8_t *room, size_t size, struct bytes bytes)
{
    ensure(bytes.size <= size);
    return bytes_copy_to(&room, bytes);
}

static void remove_row(struct violation_table *table, struct violation_row *row)
{
    struct violator *owner = row->owner;

    owner->objects -= row->violation.has_object ? 1 : 0;
    table->count--;
    list_remove(&row->link);
    list_remove(&row->updates);
    mem_free(row);
    if (list_is_empty(&owner->rows)) {
        (void)map_remove(&table->by_id, owner->id);
        list_remove(&owner->link);
        mem_free(owner);
    }
}

static struct violation_row *oldest_row(const struct violation_table *table)
{
    return row_at(violator_at(table->violators.next)->rows.next);
}

bool violation_is_of_budget(const struct violation *violation)
{
    const struct bytes prefix = bytes_of_string("budget_");

    return violation->kind.size >= prefix.size &&
           memcmp(violation->kind.data, prefix.data, prefix.size) == 0;
}

static struct violation_row *find_row(const struct violation_table *table,
                                      const struct violation *wanted)
{
    const struct violator *owner = map_get(&table->by_id, wanted->sandbox);

    if (owner == NULL) {
        return NULL;
    }
    LIST_FOREACH (item, &owner->rows) {
        const struct violation *known = &row_at(item)->violation;

        if (known->has_object == wanted->has_object &&
            bytes_equal(known->kind, wanted->kind) &&
            (bytes_equal(known->object, wanted->object) ||
             violation_is_of_budget(wanted))) {
            return row_at(item);
        }
    }
    return NULL;
}

/* Returns the row that a new object of the same sandbox replaces, or NULL. */
static struct violation_row *own_victim(const struct violation_table *table,
                                        const struct violation *added)
{
    const struct violator *owner = map_get(&table->by_id, added->sandbox);
    uint32_t objects_max = table->count < VIOLATION_ROWS_MAX
                               ? VIOLATION_OBJECTS_MAX
                               : OBJECTS_WHEN_FULL;

    if (owner == NULL || !added->has_object || owner->objects < objects_max) {
        return NULL;
    }
    LIST_FOREACH (item, &owner->rows) {
        if (row_at(item)->violation.has_object) {
            return row_at(item);
        }
    }
    ensure_unreachable();
}

static struct violator *need_violator(struct violation_table *table,
                                      struct bytes id)
{
    struct violator *owner = map_get(&table->by_id, id);

    if (owner != NULL) {
        return owner;
    }
    owner = mem_alloc(sizeof(*owner) + id.size);
    if (owner == NULL) {
        return NULL;
    }
    owner->id = copy_into((uint8_t *)(owner + 1), id.size, id);
    list_init(&owner->link);
    list_init(&owner->rows);
    if (map_put(&table->by_id, owner->id, owner) != 0) {
        mem_free(owner);
        return NULL;
    }
    list_append(&table->violators, &owner->link);
    return owner;
}

/* Returns the row of this violation, a new one with the count 0, or NULL. */
static struct violation_row *need_row(struct violation_table *table,
                                      const struct violation *violation)
{
    struct violation_row *row = find_row(table, violation);
    struct violator *owner;

    if (row != NULL) {
        return row;
    }
    if (table->count == VIOLATION_ROWS_MAX) {
        remove_row(table, oldest_row(table));
    }
    row = mem_alloc(sizeof(*row));
    owner = row == NULL ? NULL : need_violator(table, violation->sandbox);
    if (owner == NULL) {
        mem_free(row);
        return NULL;
    }
    row->owner = owner;
    row->violation = (struct violation){
        .sandbox = owner->id,
        .kind = copy_into(row->kind, sizeof(row->kind), violation->kind),
        .object =
            copy_into(row->object, sizeof(row->object), violation->object),
        .has_object = violation->has_object,
        .first_ms = violation->first_ms};
    list_init(&row->updates);
    list_append(&owner->rows, &row->link);
    owner->objects += violation->has_object ? 1 : 0;
    table->count++;
    return row;
}

static void update(struct violation_table *table, struct violation_row *row,
                   const struct violation *violation)
{
    struct violation *known = &row->violation;

    if (violation->first_ms < known->first_ms) {
        known->first_ms = violation->first_ms;
    }
    if (violation->last_ms < known->last_ms) {
        return;
    }
    known->last_ms = violation->last_ms;
    known->object =
        copy_into(row->object, sizeof(row->object), violation->object);
    known->worker =
        copy_into(row->worker, sizeof(row->worker), violation->worker);
    list_remove(&row->link);
    list_append(&row->owner->rows, &row->link);
    list_remove(&row->owner->link);
    list_append(&table->violators, &row->owner->link);
}

static int add(struct violation_table *table, const struct violation *report)
{
    struct violation_row *row = need_row(table, report);

    if (row == NULL) {
        return ERR_NOMEM;
    }
    if (ckd_add(&row->violation.count, row->violation.count, report->count)) {
        row->violation.count = UINT64_MAX;
    }
    update(table, row, report);
    if (list_is_empty(&row->updates)) {
        list_append(&table->updates, &row->updates);
    }
    return 0;
}

/* Moves the count of a row to the row of its kind that has no object. */
static int fold(struct violation_table *table, struct violation_row *victim,
                struct bytes id)
{
    struct violation sum = victim->violation;
    uint8_t kind[VIOLATION_KIND_SIZE_MAX];
    uint8_t worker[REGISTRY_NODE_SIZE_MAX];

    sum.sandbox = id;
    sum.kind = copy_into(kind, sizeof(kind), sum.kind);
    sum.worker = copy_into(worker, sizeof(worker), sum.worker);
    sum.object = bytes_of(NULL, 0);
    sum.has_object = false;
    remove_row(table, victim);
    return add(table, &sum);
}

void violation_table_init(struct violation_table *table, uint64_t seed)
{
    map_init(&table->by_id, VIOLATION_ROWS_MAX, seed);
    list_init(&table->violators);
    list_init(&table->updates);
    table->count = 0;
}

void violation_table_close(struct violation_table *table)
{
    struct list *first;

    while (table->count > 0 &&
           (first = list_take_first(&table->violators)) != NULL) {
        struct violator *owner = violator_at(first);

        while ((first = list_take_first(&owner->rows)) != NULL) {
            mem_free(row_at(first));
            table->count--;
        }
        mem_free(owner);
    }
    list_init(&table->updates);
    map_close(&table->by_id);
}

int violation_table_add(struct violation_table *table,
                        const struct violation *report)
{
    struct violation_row *victim =
        find_row(table, report) == NULL ? own_victim(table, report) : NULL;
    int rv = victim == NULL ? 0 : fold(table, victim, report->sandbox);

    return rv != 0 ? rv : add(table, report);
}

int violation_table_merge(struct violation_table *table,
                          const struct violation *row)
{
    struct violation_row *known = find_row(table, row);

    if (known == NULL) {
        struct violation_row *victim = own_victim(table, row);

        if (victim == NULL && table->count == VIOLATION_ROWS_MAX) {
            victim = oldest_row(table);
        }
        if (victim != NULL && victim->violation.last_ms > row->last_ms) {
            return 0;
        }
        /* The sender has folded it, and sends the sum too. */
        if (victim != NULL) {
            remove_row(table, victim);
        }
        known = need_row(table, row);
    }
    if (known == NULL) {
        return ERR_NOMEM;
    }
    if (row->count > known->violation.count) {
        known->violation.count = row->count;
        update(table, known, row);
    }
    return 0;
}

const struct violation *
violation_table_take_updates(struct violation_table *table)
{
    struct list *first = list_take_first(&table->updates);

    return first == NULL
               ? NULL
               : &LIST_ENTRY(first, struct violation_row, updates)->violation;
}

static void visit_rows(const struct violator *owner, violation_visit_fn *visit,
                       void *arg)
{
    LIST_FOREACH (item, &owner->rows) {
        visit(arg, &row_at(item)->violation);
    }
}

void violation_table_each(const struct violation_table *table, struct bytes id,
                          violation_visit_fn *visit, void *arg)
{
    const struct violator *owner = map_get(&table->by_id, id);

    if (id.size == 0) {
        LIST_FOREACH (item, &table->violators) {
            visit_rows(violator_at(item), visit, arg);
        }
    } else if (owner != NULL) {
        visit_rows(owner, visit, arg);
    }
}
