/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/amendments.h"

#include "base/err.h"
#include "base/mem.h"
#include "io/sys.h"
#include "registry/conflict_copies.h"

#include <stdlib.h>

/* An entry of a part that is written again. */
struct row {
    struct bytes id; /* empty for a conflict copy */
    uint64_t created_epoch;
    struct manifest_entry entry; /* without a record: it was removed */
};

/* Its key and its record follow it. */
struct amendment {
    struct bytes key;
    struct row row;
    struct amendment *next; /* in its part */
};

void amendments_init(struct amendments *amendments,
                     struct backup_writer *writer)
{
    uint64_t seed;

    sys_random(&seed, sizeof(seed));
    amendments->writer = writer;
    map_init(&amendments->by_key, UINT32_MAX, seed);
}

void amendments_close(struct amendments *amendments)
{
    size_t position = 0;
    void *amendment;

    while ((amendment = map_next(&amendments->by_key, &position)) != NULL) {
        mem_free(amendment);
    }
    map_close(&amendments->by_key);
}

static struct row row_of(const struct manifest_entry *entry)
{
    struct backup_record record = {.kind = BACKUP_COPY};

    (void)backup_record_decode(entry->record, &record); /* valid, or empty */
    return (struct row){.id = record.kind == BACKUP_COPY ? bytes_of(NULL, 0)
                                                         : record.id,
                        .created_epoch = record.created_epoch,
                        .entry = *entry};
}

int amendments_put(struct amendments *amendments, struct bytes key,
                   const struct manifest_entry *entry, struct bytes state)
{
    struct amendment *old = map_get(&amendments->by_key, key);
    struct manifest_entry kept = {.size = 0};
    struct amendment *amendment;
    uint8_t *room;
    int rv = 0;

    if (entry != NULL) {
        kept = old != NULL ? old->row.entry : kept;
        rv = backup_writer_store(amendments->writer, state, &kept);
        kept.record = entry->record;
        kept.version = entry->version;
    } else if (old != NULL && old->row.entry.size > 0) {
        backup_writer_drop(amendments->writer, old->row.entry.record);
    }
    amendment = mem_alloc(sizeof(*amendment) + key.size + kept.record.size);
    if (rv != 0 || amendment == NULL) {
        mem_free(amendment);
        return rv != 0 ? rv : ERR_NOMEM;
    }
    room = (uint8_t *)(amendment + 1);
    amendment->key = bytes_copy_to(&room, key);
    kept.record = bytes_copy_to(&room, kept.record);
    amendment->row = row_of(&kept);
    if (old != NULL) {
        /* Its entry borrows its key. Without memory the key is missing, but the
         * backup fails. */
        mem_free(map_remove(&amendments->by_key, key));
    }
    rv = map_put(&amendments->by_key, amendment->key, amendment);
    if (rv != 0) {
        mem_free(amendment);
    }
    return rv;
}

/* Sandboxes by their ids, and then copies by their numbers. */
static int compare_rows(const void *first, const void *second)
{
    const struct row *a = first;
    const struct row *b = second;

    if (a->id.size > 0 && b->id.size > 0) {
        return bytes_compare(a->id, b->id);
    }
    return a->id.size == b->id.size
               ? u64_compare(a->created_epoch, b->created_epoch)
               : u64_compare(b->id.size, a->id.size);
}

static const struct amendment *find(const struct amendments *amendments,
                                    const struct row *row)
{
    uint8_t key[REGISTRY_COPY_KEY_SIZE];

    if (row->id.size > 0) {
        return map_get(&amendments->by_key, row->id);
    }
    registry_copy_key(row->created_epoch, key);
    return map_get(&amendments->by_key, bytes_of(key, sizeof(key)));
}

/* In order, so that a part that has grown can be split after any sandbox. */
static int add_rows(struct backup_writer *writer, struct row *rows,
                    size_t count)
{
    int rv = 0;

    qsort(rows, count, sizeof(*rows), compare_rows);
    for (size_t i = 0; rv == 0 && i < count; i++) {
        rv = backup_writer_add_entry(writer, &rows[i].entry);
        if (rv == 0 && rows[i].id.size > 0) {
            rv = backup_writer_reach(writer, rows[i].id);
        }
    }
    return rv;
}

static int amend_part(const struct amendments *amendments,
                      const struct amendment *first)
{
    struct backup_writer *writer = amendments->writer;
    const struct manifest *part = writer->base.part;
    struct manifest_entry entry;
    size_t count = part->entry_count;
    size_t position = 0;
    struct row *rows;
    int rv;

    for (const struct amendment *each = first; each != NULL;
         each = each->next) {
        count++;
    }
    rows = mem_alloc_array(count, sizeof(*rows));
    if (rows == NULL) {
        return ERR_NOMEM;
    }
    count = 0;
    while (manifest_next_entry(part, &position, &entry)) {
        const struct amendment *amendment;

        rows[count] = row_of(&entry);
        amendment = find(amendments, &rows[count]);
        count += amendment == NULL;
        if (amendment != NULL && amendment->row.entry.record.size == 0) {
            backup_writer_drop(writer, entry.record);
        }
    }
    for (const struct amendment *each = first; each != NULL;
         each = each->next) {
        if (each->row.entry.record.size > 0) {
            rows[count++] = each->row;
        }
    }
    rv = add_rows(writer, rows, count);
    mem_free(rows);
    return rv;
}

/* `firsts` gets the list of each part, and that of the manifest. */
static void sort_into_parts(const struct amendments *amendments,
                            struct amendment **firsts)
{
    struct amendment *amendment;
    size_t position = 0;

    while ((amendment = map_next(&amendments->by_key, &position)) != NULL) {
        const struct backup_record record = {
            .kind = registry_id_is_reserved(amendment->key) ? BACKUP_COPY
                                                            : BACKUP_SANDBOX,
            .id = amendment->key};
        size_t index =
            manifest_part_of(&amendments->writer->base.manifest, &record);

        amendment->next = firsts[index];
        firsts[index] = amendment;
    }
}

int amendments_apply(const struct amendments *amendments)
{
    struct backup_writer *writer = amendments->writer;
    const struct manifest *base = &writer->base.manifest;
    struct amendment **firsts;
    int rv;

    if (amendments->by_key.count == 0) {
        return 0;
    }
    rv = backup_writer_begin_again(writer);
    if (rv != 0) {
        return rv;
    }
    firsts = mem_alloc_array(base->part_count + 1, sizeof(struct amendment *));
    if (firsts == NULL) {
        return ERR_NOMEM;
    }
    sort_into_parts(amendments, firsts);
    for (size_t i = 0; rv == 0 && i <= base->part_count; i++) {
        if (i < base->part_count && firsts[i] == NULL) {
            backup_writer_keep_part(writer, i);
            continue;
        }
        rv = backup_writer_enter_part(writer, i);
        rv = rv != 0 ? rv : amend_part(amendments, firsts[i]);
        if (rv == 0 && i < base->part_count) {
            rv = backup_writer_reach(writer, base->parts[i].last);
        }
    }
    mem_free(firsts);
    return rv;
}
