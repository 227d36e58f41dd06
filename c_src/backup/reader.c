/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/reader.h"

#include "base/err.h"
#include "state/coordinator.h"

static bool has_digest(struct bytes bytes, const struct digest *expected)
{
    const struct digest digest = crypto_sha256(bytes, bytes_of(NULL, 0));

    return bytes_equal(digest_bytes(&digest), digest_bytes(expected));
}

static uint64_t count_entries(const struct manifest *manifest)
{
    uint64_t count = manifest->entry_count;

    for (size_t i = 0; i < manifest->part_count; i++) {
        count += manifest->parts[i].sandboxes;
    }
    return count;
}

static int take_manifest(struct backup_reader *reader, struct bytes frame)
{
    const struct backup_summary *summary = &reader->summary;
    struct bytes bytes;
    int rv = compression_take(&reader->repository->compression, frame,
                              summary->manifest_size, &reader->manifest_bytes);

    bytes = buf_bytes(&reader->manifest_bytes);
    if (rv == 0 && !has_digest(bytes, &summary->manifest_digest)) {
        rv = ERR_CORRUPT;
    }
    rv = rv != 0 ? rv : manifest_init(&reader->manifest, bytes);
    reader->part_index = reader->manifest.part_count;
    return rv == 0 && count_entries(&reader->manifest) !=
                          summary->sandboxes + summary->copies
               ? ERR_CORRUPT
               : rv;
}

static void init(struct backup_reader *reader, struct repository *repository,
                 const struct backup_summary *summary)
{
    *reader = (struct backup_reader){.repository = repository,
                                     .summary = *summary,
                                     .part = &reader->manifest};
    buf_init(&reader->loaded_bytes, MANIFEST_PART_SIZE_MAX);
    buf_init(&reader->manifest_bytes, OBJECT_SIZE_MAX);
    buf_init(&reader->pack, BACKUP_PACK_SIZE_MAX);
    buf_init(&reader->state, STATE_SIZE_MAX);
}

int backup_reader_open(struct backup_reader *reader,
                       struct repository *repository,
                       const struct backup_summary *summary)
{
    const struct object_name name = object_name_of(summary, ".manifest");
    struct bytes frame = {0};
    struct buf object;
    int rv;

    init(reader, repository, summary);
    buf_init(&object, OBJECT_SIZE_MAX);
    rv = repository_get(repository, name.text, &object, &frame);
    if (rv == 0) {
        rv = take_manifest(reader, frame);
        rv = rv == ERR_CORRUPT ? repository_damaged(repository, name.text) : rv;
    }
    buf_close(&object);
    return rv;
}

int backup_reader_adopt(struct backup_reader *reader,
                        struct repository *repository,
                        const struct backup_summary *summary,
                        const struct buf *manifest)
{
    int rv;

    init(reader, repository, summary);
    reader->manifest_bytes = *manifest;
    rv = manifest_init(&reader->manifest, buf_bytes(&reader->manifest_bytes));
    reader->part_index = reader->manifest.part_count;
    return rv;
}

void backup_reader_close(struct backup_reader *reader)
{
    manifest_close(&reader->manifest);
    buf_close(&reader->manifest_bytes);
    manifest_close(&reader->loaded);
    buf_close(&reader->loaded_bytes);
    buf_close(&reader->pack);
    buf_close(&reader->state);
}

struct object_name backup_reader_pack_name(const struct backup_reader *reader,
                                           uint32_t index)
{
    const struct manifest_pack *pack = &reader->manifest.packs[index];

    return object_name_of_pack(&reader->summary.series, &pack->backup,
                               pack->number);
}

/* --- Parts ---------------------------------------------------------------- */

struct object_name backup_reader_part_name(const struct backup_reader *reader,
                                           size_t index)
{
    const struct manifest_pack *object = &reader->manifest.parts[index].object;

    return object_name_of_part(&reader->summary.series, &object->backup,
                               object->number);
}

static int load_part(struct backup_reader *reader, size_t index)
{
    const struct object_name name = backup_reader_part_name(reader, index);
    struct repository *repository = reader->repository;
    struct bytes frame = {0};
    struct buf object;
    int rv;

    buf_init(&object, BACKUP_PACK_SIZE_MAX);
    rv = repository_get(repository, name.text, &object, &frame);
    if (rv == 0) {
        rv = compression_take(&repository->compression, frame,
                              reader->manifest.parts[index].size,
                              &reader->loaded_bytes);
        rv = rv != 0 ? rv
                     : manifest_init_part(&reader->loaded,
                                          buf_bytes(&reader->loaded_bytes),
                                          &reader->manifest, index);
        rv = rv == ERR_CORRUPT ? repository_damaged(repository, name.text) : rv;
    }
    buf_close(&object);
    return rv;
}

int backup_reader_seek(struct backup_reader *reader, size_t index)
{
    bool is_last = index == reader->manifest.part_count;
    int rv;

    if (index == reader->part_index) {
        return 0;
    }
    manifest_close(&reader->loaded);
    reader->part = is_last ? &reader->manifest : &reader->loaded;
    rv = is_last ? 0 : load_part(reader, index);
    reader->part_index = rv == 0 ? index : SIZE_MAX;
    return rv;
}

struct manifest_entry backup_reader_entry(const struct backup_reader *reader,
                                          size_t index,
                                          struct backup_record *ret_record)
{
    return manifest_entry(reader->part, &reader->part->places[index],
                          ret_record);
}

int backup_reader_find(struct backup_reader *reader,
                       struct backup_record *record,
                       struct manifest_entry *ret_entry)
{
    int rv =
        backup_reader_seek(reader, manifest_part_of(&reader->manifest, record));

    for (size_t i = 0; rv == 0 && i < reader->part->entry_count; i++) {
        struct backup_record found;

        *ret_entry = backup_reader_entry(reader, i, &found);
        if (found.kind == record->kind && bytes_equal(found.id, record->id)) {
            *record = found;
            return 0;
        }
    }
    return rv != 0 ? rv : ERR_NOT_FOUND;
}

int backup_reader_find_dropped(struct backup_reader *reader, struct bytes id)
{
    const struct object_name name =
        object_name_of(&reader->summary, ".dropped");
    struct bytes payload = {0};
    struct bytes dropped = {0};
    bool is_found = false;
    struct cursor ids;
    struct buf object;
    int rv = 0;

    buf_init(&object, OBJECT_SIZE_MAX);
    if (listing_find(&reader->repository->backups, name.text) != NULL) {
        rv = repository_get(reader->repository, name.text, &object, &payload);
    }
    ids = cursor_of(payload);
    while (rv == 0 && !is_found) {
        rv = cursor_block(&ids, &dropped) == 0 ? 0 : ERR_NOT_FOUND;
        is_found = dropped.size == 0 || bytes_equal(dropped, id);
    }
    buf_close(&object);
    return rv;
}

/* --- Packs ---------------------------------------------------------------- */

static int find_object(struct repository *repository,
                       const struct listing *listing, struct object_name name,
                       uint64_t size)
{
    const struct listed_object *object = listing_find(listing, name.text);

    if (object == NULL) {
        buf_printf(repository->error, "%s is missing", name.text);
        return ERR_CORRUPT;
    }
    return object->size == size ? 0 : repository_damaged(repository, name.text);
}

static int find_pack(const struct backup_reader *reader,
                     const struct listing *listing, uint32_t index)
{
    return find_object(reader->repository, listing,
                       backup_reader_pack_name(reader, index),
                       reader->manifest.packs[index].size);
}

static int find_packs_of_part(struct backup_reader *reader,
                              const struct listing *listing, size_t index)
{
    size_t next = 0; /* the packs before it are checked */
    int rv = backup_reader_seek(reader, index);

    for (size_t i = 0; rv == 0 && i < reader->part->entry_count; i++) {
        uint32_t pack = reader->part->places[i].pack;

        if (pack >= next && backup_reader_entry(reader, i, NULL).size > 0) {
            next = (size_t)pack + 1;
            rv = find_pack(reader, listing, pack);
        }
    }
    return rv;
}

/* Only the parts tell whether a missing pack is still in use. */
int backup_reader_find_packs(struct backup_reader *reader,
                             const struct listing *listing)
{
    const struct manifest *manifest = &reader->manifest;
    size_t error_size = reader->repository->error->size;
    bool lacks_pack = false;
    int rv = 0;

    for (uint32_t i = 0; !lacks_pack && i < manifest->pack_count; i++) {
        lacks_pack = find_pack(reader, listing, i) != 0;
    }
    buf_truncate(reader->repository->error, error_size);
    for (size_t i = 0; rv == 0 && i < manifest->part_count; i++) {
        rv = find_object(reader->repository, listing,
                         backup_reader_part_name(reader, i),
                         manifest->parts[i].object.size);
    }
    for (size_t i = 0; rv == 0 && lacks_pack && i <= manifest->part_count;
         i++) {
        rv = find_packs_of_part(reader, listing, i);
    }
    return rv;
}

static int load_pack(struct backup_reader *reader, uint32_t index)
{
    const struct object_name name = backup_reader_pack_name(reader, index);

    reader->frames = bytes_of(NULL, 0);
    reader->pack_index = index;
    return repository_get(reader->repository, name.text, &reader->pack,
                          &reader->frames);
}

int backup_reader_state(struct backup_reader *reader,
                        const struct manifest_entry *entry,
                        struct bytes *ret_state)
{
    int rv = 0;

    *ret_state = bytes_of(NULL, 0);
    if (entry->size == 0) {
        return 0;
    }
    if (reader->frames.size == 0 || reader->pack_index != entry->pack) {
        rv = load_pack(reader, entry->pack);
    }
    if (rv != 0) {
        return rv;
    }
    rv = entry->frame_size == 0 || (uint64_t)entry->offset + entry->frame_size >
                                       reader->frames.size
             ? ERR_CORRUPT
             : compression_take(&reader->repository->compression,
                                bytes_of(reader->frames.data + entry->offset,
                                         entry->frame_size),
                                entry->size, &reader->state);
    if (rv == ERR_CORRUPT ||
        (rv == 0 && !has_digest(buf_bytes(&reader->state), &entry->digest))) {
        const struct object_name name =
            backup_reader_pack_name(reader, entry->pack);

        return repository_damaged(reader->repository, name.text);
    }
    *ret_state = buf_bytes(&reader->state);
    return rv;
}
