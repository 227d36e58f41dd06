/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/reader.h"

#include "base/err.h"
#include "state/coordinator.h"

static bool has_digest(struct bytes bytes, const struct digest *expected)
{
    const struct digest digest = crypto_sha256(bytes, bytes_of(NULL, 0));

    return bytes_equal(digest_bytes(&digest), digest_bytes(expected));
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
    return rv == 0 && reader->manifest.entry_count !=
                          summary->sandboxes + summary->copies
               ? ERR_CORRUPT
               : rv;
}

int backup_reader_open(struct backup_reader *reader,
                       struct repository *repository,
                       const struct backup_summary *summary)
{
    const struct object_name name = object_name_of(summary, ".manifest");
    struct bytes frame = {0};
    struct buf object;
    int rv;

    *reader =
        (struct backup_reader){.repository = repository, .summary = *summary};
    buf_init(&reader->manifest_bytes, OBJECT_SIZE_MAX);
    buf_init(&reader->pack, BACKUP_PACK_SIZE_MAX);
    buf_init(&reader->state, STATE_SIZE_MAX);
    buf_init(&object, OBJECT_SIZE_MAX);
    rv = repository_get(repository, name.text, &object, &frame);
    if (rv == 0) {
        rv = take_manifest(reader, frame);
        rv = rv == ERR_CORRUPT ? repository_damaged(repository, name.text) : rv;
    }
    buf_close(&object);
    return rv;
}

void backup_reader_close(struct backup_reader *reader)
{
    manifest_close(&reader->manifest);
    buf_close(&reader->manifest_bytes);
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

static int find_pack(const struct backup_reader *reader,
                     const struct listing *listing, uint32_t index)
{
    const struct object_name name = backup_reader_pack_name(reader, index);
    const struct listed_object *object = listing_find(listing, name.text);

    if (object == NULL) {
        buf_printf(reader->repository->error, "%s is missing", name.text);
        return ERR_CORRUPT;
    }
    return object->size == reader->manifest.packs[index].size
               ? 0
               : repository_damaged(reader->repository, name.text);
}

int backup_reader_find_packs(const struct backup_reader *reader,
                             const struct listing *listing)
{
    const struct manifest *manifest = &reader->manifest;
    size_t next = 0; /* the packs before it are checked */
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < manifest->entry_count; i++) {
        const struct manifest_place *place = &manifest->places[i];

        if (place->pack >= next &&
            manifest_entry(manifest, place, NULL).size > 0) {
            next = (size_t)place->pack + 1;
            rv = find_pack(reader, listing, place->pack);
        }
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
