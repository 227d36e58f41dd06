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

void manifest_put_pack(struct buf *out, const struct manifest_pack *pack)
{
    size_t start = begin_item(out, MANIFEST_PACK);

    buf_put_block(out, bytes_of_string(pack->backup.text));
    buf_put_u32(out, pack->number);
    buf_put_u64(out, pack->size);
    block_end(out, start);
}

void manifest_put_entry(struct buf *out, const struct manifest_entry *entry)
{
    size_t start = begin_item(out, MANIFEST_ENTRY);

    fields_put(out, entry_fields, entry);
    if (entry->size > 0) {
        fields_put(out, state_fields, entry);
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

static bool take_pack(struct bytes content, struct manifest_pack *ret_pack)
{
    struct fields fields = fields_of(content);
    struct bytes name = take_block(&fields, BACKUP_NAME_SIZE, BACKUP_NAME_SIZE);

    ret_pack->number = take_u32(&fields);
    ret_pack->size = take_u64(&fields);
    return fields_end(&fields) &&
           backup_name_read((const char *)name.data, &ret_pack->backup);
}

static bool take_entry(struct bytes content, struct manifest_entry *ret_entry)
{
    struct fields fields = fields_of(content);

    *ret_entry = (struct manifest_entry){0};
    fields_take(&fields, entry_fields, ret_entry);
    if (ret_entry->size > 0) {
        fields_take(&fields, state_fields, ret_entry);
    }
    return fields_end(&fields);
}

static int count_items(struct manifest *manifest)
{
    struct bytes content;
    size_t position = 0;
    uint8_t type = 0;

    while (take_item(manifest->bytes, &position, &type, &content)) {
        if (type == 0 || type >= MANIFEST_TABLES + cluster_table_count) {
            return ERR_CORRUPT;
        }
        manifest->pack_count += type == MANIFEST_PACK;
        manifest->entry_count += type == MANIFEST_ENTRY;
    }
    return position == manifest->bytes.size && position <= OBJECT_SIZE_MAX
               ? 0
               : ERR_CORRUPT;
}

static bool index_entry(struct manifest *manifest, struct bytes content,
                        struct manifest_place *ret_place)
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
    return entry.size == 0 || entry.pack < manifest->pack_count;
}

static int index_items(struct manifest *manifest)
{
    struct manifest_pack *pack = manifest->packs;
    struct manifest_place *place = manifest->places;
    struct bytes content;
    size_t position = 0;
    uint8_t type = 0;
    bool is_valid = true;

    for (size_t at = 0;
         is_valid && take_item(manifest->bytes, &position, &type, &content);
         at = position) {
        if (type == MANIFEST_PACK) {
            is_valid = take_pack(content, pack++);
        } else if (type == MANIFEST_ENTRY) {
            place->at = (uint32_t)at;
            is_valid = index_entry(manifest, content, place++);
        }
    }
    return is_valid ? 0 : ERR_CORRUPT;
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

int manifest_init(struct manifest *manifest, struct bytes bytes)
{
    int rv;

    *manifest = (struct manifest){.bytes = bytes};
    rv = count_items(manifest);
    if (rv == 0) {
        manifest->packs =
            mem_alloc_array(manifest->pack_count, sizeof(*manifest->packs));
        manifest->places =
            mem_alloc_array(manifest->entry_count, sizeof(*manifest->places));
        rv = manifest->packs == NULL || manifest->places == NULL
                 ? ERR_NOMEM
                 : index_items(manifest);
    }
    if (rv != 0) {
        manifest_close(manifest);
        return rv;
    }
    qsort(manifest->places, manifest->entry_count, sizeof(*manifest->places),
          compare_places);
    return 0;
}

void manifest_close(struct manifest *manifest)
{
    mem_free(manifest->packs);
    mem_free(manifest->places);
    *manifest = (struct manifest){.packs = NULL};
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
