/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/manifest.h"

#include "backup/object.h"
#include "base/ensure.h"
#include "base/mem.h"
#include "command/snapshot_fields.h"
#include "state/coordinator.h"

#include <stdlib.h>

/* --- Writing -------------------------------------------------------------- */

/* Returns where the content begins. */
static size_t begin_item(struct buf *out, enum manifest_type type)
{
    buf_put_u8(out, (uint8_t)type);
    buf_put_u32(out, 0);
    return out->size;
}

static void end_item(struct buf *out, size_t start)
{
    if (buf_error(out) == 0) {
        buf_patch_u32(out, start - 4, (uint32_t)(out->size - start));
    }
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
    end_item(out, start);
}

void manifest_put_entry(struct buf *out, const struct manifest_entry *entry)
{
    size_t start = begin_item(out, MANIFEST_ENTRY);

    buf_put_block(out, entry->record);
    buf_put_u64(out, entry->version.epoch);
    buf_put_u64(out, entry->version.seq);
    buf_put_u8(out, entry->is_unreadable);
    buf_put_u32(out, entry->size);
    if (entry->size > 0) {
        buf_put_u32(out, entry->pack);
        buf_put_u32(out, entry->offset);
        buf_put_u32(out, entry->frame_size);
        buf_put_block(out, digest_bytes(&entry->digest));
    }
    end_item(out, start);
}

/* --- Reading -------------------------------------------------------------- */

static bool take_item(struct bytes bytes, size_t *position, uint8_t *ret_type,
                      struct bytes *ret_content)
{
    struct cursor cursor;

    if (*position >= bytes.size) {
        return false;
    }
    cursor =
        cursor_of(bytes_of(bytes.data + *position, bytes.size - *position));
    if (cursor_u8(&cursor, ret_type) != 0 ||
        cursor_block(&cursor, ret_content) != 0) {
        return false;
    }
    *position = bytes.size - cursor_left(&cursor);
    return true;
}

static bool take_pack(struct bytes content, struct manifest_pack *ret_pack)
{
    struct fields fields = {.cursor = cursor_of(content)};
    struct bytes name = take_block(&fields, BACKUP_NAME_SIZE, BACKUP_NAME_SIZE);

    ret_pack->number = take_u32(&fields);
    ret_pack->size = take_u64(&fields);
    return fields_end(&fields) &&
           backup_name_read((const char *)name.data, &ret_pack->backup);
}

static bool take_entry(struct bytes content, struct manifest_entry *ret_entry)
{
    struct fields fields = {.cursor = cursor_of(content)};
    struct manifest_entry entry = {
        .record = take_block(&fields, 1, BACKUP_RECORD_SIZE_MAX)};

    entry.version.epoch = take_u64(&fields);
    entry.version.seq = take_u64(&fields);
    entry.is_unreadable = take_u8(&fields) != 0;
    entry.size = take_u32(&fields);
    if (entry.size > 0) {
        struct bytes digest;

        entry.pack = take_u32(&fields);
        entry.offset = take_u32(&fields);
        entry.frame_size = take_u32(&fields);
        digest = take_block(&fields, CRYPTO_DIGEST_SIZE, CRYPTO_DIGEST_SIZE);
        if (fields.rv == 0) {
            memcpy(entry.digest.bytes, digest.data, CRYPTO_DIGEST_SIZE);
        }
    }
    *ret_entry = entry;
    return fields_end(&fields) && entry.size <= STATE_SIZE_MAX &&
           entry.version.epoch <= STATE_NUMBER_MAX &&
           entry.version.seq <= STATE_NUMBER_MAX;
}

static int count_items(struct manifest *manifest)
{
    struct bytes content;
    size_t position = 0;
    uint8_t type = 0;

    while (take_item(manifest->bytes, &position, &type, &content)) {
        if (type == 0 || type >= MANIFEST_TYPES_END) {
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
