/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/manifest.h"

#include "backup/object.h"
#include "base/ensure.h"
#include "base/fields.h"
#include "base/mem.h"
#include "command/cluster_tables.h"
#include "state/coordinator.h"

#include <stdlib.h>

static const struct field entry_fields[] = {
    FIELD_BYTES(manifest_entry, record, 1, BACKUP_RECORD_SIZE_MAX),
    FIELD_U64_IN(manifest_entry, version.epoch, 0, STATE_NUMBER_MAX),
    FIELD_U64_IN(manifest_entry, version.seq, 0, STATE_NUMBER_MAX),
    FIELD_BOOL(manifest_entry, is_unreadable),
    FIELD_U32_IN(manifest_entry, size, 0, STATE_SIZE_MAX),
    {0},
};

/* They follow unless the size is 0. */
static const struct field state_fields[] = {
    FIELD_U32(manifest_entry, pack),
    FIELD_U32(manifest_entry, offset),
    FIELD_U32(manifest_entry, frame_size),
    FIELD_BLOCK(manifest_entry, digest.bytes),
    {0},
};

/* They follow the name and the size of its object. */
static const struct field part_fields[] = {
    FIELD_BYTES(manifest_part, last, 1, REGISTRY_ID_SIZE_MAX),
    FIELD_U32_IN(manifest_part, size, 1, MANIFEST_PART_SIZE_MAX),
    FIELD_U32(manifest_part, sandboxes),
    FIELD_U32(manifest_part, unreadable),
    FIELD_U64(manifest_part, states_size),
    FIELD_U64(manifest_part, stamps),
    FIELD_U64(manifest_part, fingerprint),
    {0},
};

static const struct field basis_fields[] = {
    FIELD_U64_IN(manifest_basis, epoch, 0, INT64_MAX),
    FIELD_U64(manifest_basis, stamps),
    {0},
};

/* A state of unknown version differs from the lack of a state. */
uint64_t manifest_fingerprint(const struct manifest_entry *entry)
{
    uint8_t head[17];
    struct digest digest;

    big_endian_put(head, entry->version.epoch, 8);
    big_endian_put(head + 8, entry->version.seq, 8);
    head[16] =
        entry->is_unreadable || (entry->size > 0 && entry->version.epoch == 0);
    digest = crypto_sha256(bytes_of(head, sizeof(head)), entry->record);
    return big_endian_get(digest.bytes, 8);
}

/* --- Writing -------------------------------------------------------------- */

/* Returns where the content begins. */
static size_t begin_item(struct buf *out, enum manifest_type type)
{
    buf_put_u8(out, (uint8_t)type);
    return block_begin(out);
}

void manifest_put_item(struct buf *out, enum manifest_type type,
                       struct bytes content)
{
    buf_put_u8(out, (uint8_t)type);
    buf_put_block(out, content);
}

static void put_object(struct buf *out, const struct manifest_pack *object)
{
    buf_put_block(out, bytes_of_string(object->backup.text));
    buf_put_u32(out, object->number);
    buf_put_u64(out, object->size);
}

void manifest_put_pack(struct buf *out, const struct manifest_pack *pack)
{
    size_t start = begin_item(out, MANIFEST_PACK);

    put_object(out, pack);
    block_end(out, start);
}

void manifest_put_part(struct buf *out, const struct manifest_part *part)
{
    size_t start = begin_item(out, MANIFEST_PART);

    put_object(out, &part->object);
    fields_put(out, part_fields, part);
    block_end(out, start);
}

void manifest_put_basis(struct buf *out, const struct manifest_basis *basis)
{
    size_t start = begin_item(out, MANIFEST_BASIS);

    fields_put(out, basis_fields, basis);
    block_end(out, start);
}

void manifest_put_entry(struct buf *out, const struct manifest_entry *entry)
{
    size_t start = begin_item(out, MANIFEST_ENTRY);

    fields_put(out, entry_fields, entry);
    if (entry->size > 0) {
        fields_put(out, state_fields, entry);
    }
    if (entry->stamp != 0) {
        buf_put_u64(out, entry->stamp);
    }
    block_end(out, start);
}

/* --- Reading -------------------------------------------------------------- */

static bool take_item(struct bytes bytes, size_t *position, uint8_t *ret_type,
                      struct bytes *ret_content)
{
    struct fields fields = fields_of(bytes);
    struct bytes content;

    take_bytes(&fields, *position);
    *ret_type = take_u8(&fields);
    content = take_block(&fields, 0, SIZE_MAX);
    if (fields.rv == 0) {
        *ret_content = content;
        *position = bytes.size - cursor_left(&fields.cursor);
    }
    return fields.rv == 0;
}

static void take_object(struct fields *fields, struct manifest_pack *ret_object)
{
    struct bytes name = take_block(fields, BACKUP_NAME_SIZE, BACKUP_NAME_SIZE);

    ret_object->number = take_u32(fields);
    ret_object->size = take_u64(fields);
    fields_require(fields,
                   fields->rv == 0 && backup_name_read((const char *)name.data,
                                                       &ret_object->backup));
}

static bool take_entry(struct bytes content, struct manifest_entry *ret_entry)
{
    struct fields fields = fields_of(content);

    *ret_entry = (struct manifest_entry){0};
    fields_take(&fields, entry_fields, ret_entry);
    if (ret_entry->size > 0) {
        fields_take(&fields, state_fields, ret_entry);
    }
    if (fields_more(&fields)) {
        ret_entry->stamp = take_u64(&fields);
    }
    return fields_end(&fields);
}

static bool is_known(uint8_t type)
{
    return (type > 0 && type < MANIFEST_TABLES + cluster_table_count) ||
           type == MANIFEST_PART || type == MANIFEST_BASIS;
}

static int count_items(struct manifest *manifest, bool is_part)
{
    struct bytes content;
    size_t position = 0;
    uint8_t type = 0;

    while (take_item(manifest->bytes, &position, &type, &content)) {
        if (is_part ? type != MANIFEST_ENTRY : !is_known(type)) {
            return ERR_CORRUPT;
        }
        manifest->pack_count += type == MANIFEST_PACK;
        manifest->part_count += type == MANIFEST_PART;
        manifest->entry_count += type == MANIFEST_ENTRY;
    }
    return position == manifest->bytes.size && position <= OBJECT_SIZE_MAX
               ? 0
               : ERR_CORRUPT;
}

/* Reads the packs, the parts and the basis. */
static int index_objects(struct manifest *manifest)
{
    struct manifest_pack *pack = manifest->packs;
    struct manifest_part *part = manifest->parts;
    struct bytes after = {0};
    struct bytes content;
    size_t position = 0;
    uint8_t type = 0;

    while (take_item(manifest->bytes, &position, &type, &content)) {
        struct fields fields = fields_of(content);

        if (type == MANIFEST_PACK) {
            take_object(&fields, pack++);
        } else if (type == MANIFEST_PART) {
            take_object(&fields, &part->object);
            fields_take(&fields, part_fields, part);
            fields_require(&fields, bytes_compare(part->last, after) > 0);
            after = part++->last;
        } else if (type == MANIFEST_BASIS) {
            fields_take(&fields, basis_fields, &manifest->basis);
        } else {
            continue;
        }
        if (!fields_end(&fields)) {
            return ERR_CORRUPT;
        }
    }
    return 0;
}

static bool index_entry(const struct manifest *whole, struct id_range range,
                        struct bytes content, struct manifest_place *ret_place)
{
    struct manifest_entry entry;
    struct backup_record record;

    if (!take_entry(content, &entry) ||
        backup_record_decode(entry.record, &record) != 0 ||
        record.sandbox.status == BACKUP_IMPORTING ||
        record.created_epoch == 0) {
        return false;
    }
    ret_place->pack = entry.pack;
    ret_place->offset = entry.offset;
    return (entry.size == 0 || entry.pack < whole->pack_count) &&
           (record.kind == BACKUP_COPY ? range.last.size == 0
                                       : id_range_has(range, record.id));
}

static int compare_places(const void *first, const void *second)
{
    const struct manifest_place *a = first;
    const struct manifest_place *b = second;

    if (a->pack != b->pack) {
        return a->pack < b->pack ? -1 : 1;
    }
    if (a->offset != b->offset) {
        return a->offset < b->offset ? -1 : 1;
    }
    return (a->at > b->at) - (a->at < b->at);
}

static int index_entries(struct manifest *part, const struct manifest *whole,
                         size_t index)
{
    const struct id_range range = manifest_range(whole, index);
    struct manifest_place *place =
        mem_alloc_array(part->entry_count, sizeof(*place));
    struct bytes content;
    size_t position = 0;
    uint8_t type = 0;

    if (place == NULL) {
        return ERR_NOMEM;
    }
    part->places = place;
    for (size_t at = 0; take_item(part->bytes, &position, &type, &content);
         at = position) {
        if (type == MANIFEST_ENTRY) {
            place->at = (uint32_t)at;
            if (!index_entry(whole, range, content, place++)) {
                return ERR_CORRUPT;
            }
        }
    }
    qsort(part->places, part->entry_count, sizeof(*place), compare_places);
    return 0;
}

int manifest_init(struct manifest *manifest, struct bytes bytes)
{
    int rv;

    *manifest = (struct manifest){.bytes = bytes};
    rv = count_items(manifest, false);
    if (rv == 0) {
        manifest->packs =
            mem_alloc_array(manifest->pack_count, sizeof(*manifest->packs));
        manifest->parts =
            mem_alloc_array(manifest->part_count, sizeof(*manifest->parts));
        rv = manifest->packs == NULL || manifest->parts == NULL
                 ? ERR_NOMEM
                 : index_objects(manifest);
    }
    rv = rv != 0 ? rv : index_entries(manifest, manifest, manifest->part_count);
    if (rv != 0) {
        manifest_close(manifest);
    }
    return rv;
}

int manifest_init_part(struct manifest *part, struct bytes bytes,
                       const struct manifest *whole, size_t index)
{
    int rv;

    *part = (struct manifest){.bytes = bytes};
    rv = count_items(part, true);
    if (rv == 0 && part->entry_count != whole->parts[index].sandboxes) {
        rv = ERR_CORRUPT;
    }
    rv = rv != 0 ? rv : index_entries(part, whole, index);
    if (rv != 0) {
        manifest_close(part);
    }
    return rv;
}

void manifest_close(struct manifest *manifest)
{
    mem_free(manifest->packs);
    mem_free(manifest->parts);
    mem_free(manifest->places);
    *manifest = (struct manifest){.packs = NULL};
}

struct id_range manifest_range(const struct manifest *manifest, size_t index)
{
    const struct bytes none = bytes_of("", 0);

    return (struct id_range){
        .after = index > 0 ? manifest->parts[index - 1].last : none,
        .last =
            index < manifest->part_count ? manifest->parts[index].last : none};
}

size_t manifest_part_of(const struct manifest *manifest,
                        const struct backup_record *record)
{
    size_t high = manifest->part_count;
    size_t low = record->kind == BACKUP_COPY ? high : 0;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (bytes_compare(manifest->parts[middle].last, record->id) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct manifest_entry manifest_entry(const struct manifest *manifest,
                                     const struct manifest_place *place,
                                     struct backup_record *ret_record)
{
    struct manifest_entry entry;
    struct bytes content;
    size_t position = place->at;
    uint8_t type;

    ensure(take_item(manifest->bytes, &position, &type, &content));
    ensure(take_entry(content, &entry));
    ensure(ret_record == NULL ||
           backup_record_decode(entry.record, ret_record) == 0);
    return entry;
}

bool manifest_next(const struct manifest *manifest, enum manifest_type type,
                   size_t *position, struct bytes *ret_content)
{
    uint8_t found = 0;

    while (take_item(manifest->bytes, position, &found, ret_content)) {
        if (found == type) {
            return true;
        }
    }
    return false;
}

bool manifest_next_entry(const struct manifest *manifest, size_t *position,
                         struct manifest_entry *ret_entry)
{
    struct bytes content;

    return manifest_next(manifest, MANIFEST_ENTRY, position, &content) &&
           take_entry(content, ret_entry);
}

struct bytes manifest_table(const struct manifest *manifest, const char *name)
{
    const struct cluster_table *table =
        cluster_table_find(bytes_of_string(name));
    struct bytes content;
    size_t position = 0;

    ensure(table != NULL);
    return manifest_next(manifest, table->manifest_item, &position, &content)
               ? content
               : bytes_of(NULL, 0);
}
