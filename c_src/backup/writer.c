/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/writer.h"

#include "base/ensure.h"
#include "base/err.h"
#include "io/sys.h"

#include <stdio.h>

enum { SUMMARY_SIZE_MAX = 1024, PART_SIZE = 8 * 1024 * 1024 };

/* A clock that was set back must not make a new backup look older. */
static struct backup_name next_name(const struct repository *repository)
{
    struct backup_summary newest;
    uint64_t time_s = sys_wall_s();
    uint32_t random;

    if (repository_find_before(repository, NULL, &newest) &&
        backup_name_time_s(&newest.name) >= time_s) {
        time_s = backup_name_time_s(&newest.name) + 1;
    }
    sys_random(&random, sizeof(random));
    return backup_name_make(time_s, random);
}

void backup_writer_init(struct backup_writer *writer,
                        struct repository *repository)
{
    uint64_t seed;

    *writer = (struct backup_writer){.repository = repository,
                                     .part_size = PART_SIZE};
    writer->summary.name = next_name(repository);
    writer->summary.series = writer->summary.name;
    buf_init(&writer->manifest, OBJECT_SIZE_MAX / 2);
    buf_init(&writer->pack, BACKUP_PACK_SIZE_MAX);
    buf_init(&writer->objects, OBJECT_SIZE_MAX / 2);
    buf_init(&writer->dropped, OBJECT_SIZE_MAX / 2);
    sys_random(&seed, sizeof(seed));
    map_init(&writer->previous, UINT32_MAX, seed);
}

int backup_writer_follow(struct backup_writer *writer,
                         const struct backup_summary *base)
{
    struct manifest *manifest = &writer->base.manifest;
    int rv = backup_reader_open(&writer->base, writer->repository, base);

    rv = rv != 0 ? rv
                 : backup_reader_find_packs(&writer->base,
                                            &writer->repository->backups);
    if (rv != 0) {
        backup_reader_close(&writer->base);
        writer->base = (struct backup_reader){.repository = NULL};
        return rv;
    }
    for (size_t i = 0; i < manifest->pack_count; i++) {
        manifest_put_pack(&writer->objects, &manifest->packs[i]);
    }
    writer->pack_count = (uint32_t)manifest->pack_count;
    writer->summary.series = base->series;
    return rv;
}

/* The summary goes first: a request that has timed out may have stored it. */
static void remove_objects(struct backup_writer *writer)
{
    static const char *const endings[] = {".summary", ".moment", ".dropped",
                                          ".manifest"};
    struct storage *storage = writer->repository->storage;
    const struct backup_summary *summary = &writer->summary;
    size_t error_size = storage->error->size;
    struct object_name name;
    int rv = 0;

    for (size_t i = 0; rv == 0 && writer->has_begun_commit &&
                       i < sizeof(endings) / sizeof(endings[0]);
         i++) {
        name = object_name_of(summary, endings[i]);
        rv = storage->remove(storage, name.text);
    }
    for (uint32_t i = writer->parts_written; rv == 0 && i > 0; i--) {
        name = object_name_of_part(&summary->series, &summary->name, i);
        rv = storage->remove(storage, name.text);
    }
    for (uint32_t i = writer->packs_written; rv == 0 && i > 0; i--) {
        name = object_name_of_pack(&summary->series, &summary->name, i);
        rv = storage->remove(storage, name.text);
    }
    buf_truncate(storage->error, error_size); /* `prune` removes the rest */
}

void backup_writer_close(struct backup_writer *writer)
{
    if (writer->repository != NULL && !writer->is_committed) {
        remove_objects(writer);
    }
    map_close(&writer->previous);
    backup_reader_close(&writer->base);
    buf_close(&writer->manifest);
    buf_close(&writer->pack);
    buf_close(&writer->objects);
    buf_close(&writer->dropped);
}

/* --- Entries -------------------------------------------------------------- */

/* An entry that is missing for lack of memory only has its state read again. */
static void index_previous(struct backup_writer *writer)
{
    const struct manifest *part = writer->base.part;
    int rv = map_reserve(&writer->previous, part->entry_count);

    for (size_t i = 0; rv == 0 && i < part->entry_count; i++) {
        rv = map_put(&writer->previous,
                     backup_record_key(
                         backup_reader_entry(&writer->base, i, NULL).record),
                     &part->places[i]);
    }
}

/* Records mostly come in the same order as in the base. */
bool backup_writer_previous(struct backup_writer *writer, struct bytes record,
                            struct manifest_entry *ret_entry)
{
    const struct manifest *part = writer->base.part;
    struct bytes key = backup_record_key(record);
    const struct manifest_place *place;
    size_t position = writer->position;

    if (part != NULL && manifest_next_entry(part, &position, ret_entry) &&
        bytes_equal(key, backup_record_key(ret_entry->record))) {
        writer->position = position;
        return true;
    }
    if (part != NULL && part->entry_count > 0 && writer->previous.count == 0) {
        index_previous(writer);
    }
    *ret_entry = (struct manifest_entry){.size = 0};
    place = map_get(&writer->previous, key);
    writer->position = place != NULL ? place->at : SIZE_MAX;
    return place != NULL &&
           manifest_next_entry(part, &writer->position, ret_entry);
}

int backup_writer_add_entry(struct backup_writer *writer,
                            const struct manifest_entry *entry)
{
    struct backup_summary *summary = &writer->summary;
    struct manifest_part *part = &writer->part;
    bool is_copy = entry->record.data[0] == BACKUP_COPY;

    summary->sandboxes += !is_copy;
    summary->copies += is_copy;
    summary->unreadable += entry->is_unreadable;
    summary->states_size += entry->size;
    writer->basis.stamps += entry->stamp;
    part->sandboxes += !is_copy;
    part->unreadable += entry->is_unreadable;
    part->states_size += entry->size;
    part->stamps += entry->stamp;
    part->fingerprint += entry->stamp == 0 ? manifest_fingerprint(entry) : 0;
    manifest_put_entry(&writer->manifest, entry);
    if (buf_error(&writer->manifest) == ERR_LIMIT) {
        buf_printf(writer->repository->error,
                   "the specifications and options of all sandboxes exceed "
                   "the 2 GiB that a manifest can have");
    }
    return buf_error(&writer->manifest);
}

static int flush_pack(struct backup_writer *writer)
{
    struct manifest_pack pack = {.backup = writer->summary.name,
                                 .number = writer->packs_written + 1};
    const struct object_name name =
        object_name_of_pack(&writer->summary.series, &pack.backup, pack.number);
    int rv = repository_put(writer->repository, name.text,
                            buf_bytes(&writer->pack), &pack.size);

    if (rv != 0) {
        return rv;
    }
    writer->packs_written++;
    manifest_put_pack(&writer->objects, &pack);
    writer->pack_count++;
    writer->summary.written_size += pack.size;
    buf_clear(&writer->pack);
    return buf_error(&writer->objects);
}

/* Each start of a sandbox changes the version, but not the bytes. */
int backup_writer_store(struct backup_writer *writer, struct bytes state,
                        struct manifest_entry *entry)
{
    const struct digest digest = crypto_sha256(state, bytes_of(NULL, 0));
    int rv;

    if (state.size == 0) {
        *entry = (struct manifest_entry){.size = 0};
        return 0;
    }
    if (entry->size == state.size &&
        bytes_equal(digest_bytes(&entry->digest), digest_bytes(&digest))) {
        return 0;
    }
    *entry = (struct manifest_entry){.size = (uint32_t)state.size,
                                     .pack = writer->pack_count,
                                     .offset = (uint32_t)writer->pack.size,
                                     .digest = digest};
    rv =
        compression_put(&writer->repository->compression, state, &writer->pack);
    entry->frame_size = (uint32_t)writer->pack.size - entry->offset;
    writer->changed++;
    return rv == 0 && writer->pack.size >= BACKUP_PACK_SIZE ? flush_pack(writer)
                                                            : rv;
}

int backup_writer_add(struct backup_writer *writer,
                      const struct manifest_entry *entry, struct bytes state)
{
    struct manifest_entry added = {.size = 0};
    int rv;

    if (state.size > 0) {
        (void)backup_writer_previous(writer, entry->record, &added);
    }
    rv = backup_writer_store(writer, state, &added);
    added.record = entry->record;
    added.version = entry->version;
    added.stamp = entry->stamp;
    return rv != 0 ? rv : backup_writer_add_entry(writer, &added);
}

void backup_writer_drop(struct backup_writer *writer, struct bytes record)
{
    struct backup_record dropped = {.id = record};

    ensure(record.size == 0 || backup_record_decode(record, &dropped) == 0);
    buf_put_block(&writer->dropped, dropped.id);
}

/* --- Parts ---------------------------------------------------------------- */

static int complete_manifest(struct backup_writer *writer)
{
    int rv = buf_error(&writer->objects);

    buf_put_bytes(&writer->manifest, buf_bytes(&writer->objects));
    manifest_put_basis(&writer->manifest, &writer->basis);
    return rv != 0 ? rv : buf_error(&writer->manifest);
}

/* Compresses `manifest` into an object. */
static int write_items(struct backup_writer *writer, struct object_name name,
                       uint64_t *ret_size)
{
    struct buf frame;
    int rv = buf_error(&writer->manifest);

    buf_init(&frame, OBJECT_SIZE_MAX);
    rv = rv != 0 ? rv
                 : compression_put(&writer->repository->compression,
                                   buf_bytes(&writer->manifest), &frame);
    rv = rv != 0
             ? rv
             : repository_put_as(writer->repository, name.text, OBJECT_FORMAT_2,
                                 buf_bytes(&frame), ret_size);
    writer->summary.written_size += *ret_size;
    buf_close(&frame);
    return rv;
}

static int flush_part(struct backup_writer *writer, struct bytes last)
{
    const struct backup_summary *summary = &writer->summary;
    struct manifest_part part = writer->part;
    int rv = writer->pack.size > 0 ? flush_pack(writer) : 0;

    part.object.backup = summary->name;
    part.object.number = ++writer->parts_written;
    part.last = last;
    part.size = (uint32_t)writer->manifest.size;
    rv = rv != 0
             ? rv
             : write_items(writer,
                           object_name_of_part(&summary->series, &summary->name,
                                               part.object.number),
                           &part.object.size);
    manifest_put_part(&writer->objects, &part);
    writer->part = (struct manifest_part){.size = 0};
    buf_clear(&writer->manifest);
    return rv;
}

void backup_writer_keep_part(struct backup_writer *writer, size_t index)
{
    const struct manifest_part *part = &writer->base.manifest.parts[index];

    ensure(writer->manifest.size == 0);
    writer->summary.sandboxes += part->sandboxes;
    writer->summary.unreadable += part->unreadable;
    writer->summary.states_size += part->states_size;
    writer->basis.stamps += part->stamps;
    manifest_put_part(&writer->objects, part);
}

int backup_writer_enter_part(struct backup_writer *writer, size_t index)
{
    struct backup_reader *base = &writer->base;
    uint64_t seed;

    if (base->repository == NULL) {
        return 0;
    }
    map_close(&writer->previous);
    sys_random(&seed, sizeof(seed));
    map_init(&writer->previous, UINT32_MAX, seed);
    writer->position = 0;
    return backup_reader_seek(base, index);
}

/* A part of the base may grow before it is split, or each backup would cut a
 * tiny part off it. */
int backup_writer_reach(struct backup_writer *writer, struct bytes id)
{
    const struct manifest *base = &writer->base.manifest;
    size_t index = manifest_part_of(base, &(struct backup_record){.id = id});
    size_t size = writer->part_size;

    if (index < base->part_count && bytes_equal(id, base->parts[index].last)) {
        size = 1;
    } else if (index < base->part_count && base->parts[index].size < 2 * size) {
        size *= 3;
    }
    return writer->manifest.size >= size ? flush_part(writer, id) : 0;
}

int backup_writer_begin_again(struct backup_writer *writer)
{
    struct backup_summary *summary = &writer->summary;
    const struct manifest *draft = &writer->base.manifest;
    int rv = writer->pack.size > 0 ? flush_pack(writer) : 0;

    rv = rv != 0 ? rv : complete_manifest(writer);
    if (rv != 0) {
        return rv;
    }
    backup_reader_close(&writer->base);
    rv = backup_reader_adopt(&writer->base, writer->repository, summary,
                             &writer->manifest);
    buf_init(&writer->manifest, OBJECT_SIZE_MAX / 2);
    buf_clear(&writer->objects);
    for (size_t i = 0; i < draft->pack_count; i++) {
        manifest_put_pack(&writer->objects, &draft->packs[i]);
    }
    summary->sandboxes = 0;
    summary->copies = 0;
    summary->unreadable = 0;
    summary->states_size = 0;
    writer->basis.stamps = 0;
    writer->part = (struct manifest_part){.size = 0};
    return rv;
}

/* --- The end -------------------------------------------------------------- */

static int write_manifest(struct backup_writer *writer)
{
    struct backup_summary *summary = &writer->summary;
    uint64_t size = 0;
    int rv = complete_manifest(writer);

    summary->manifest_size = writer->manifest.size;
    summary->manifest_digest =
        crypto_sha256(buf_bytes(&writer->manifest), bytes_of(NULL, 0));
    rv = rv != 0
             ? rv
             : write_items(writer, object_name_of(summary, ".manifest"), &size);
    buf_close(&writer->manifest);
    return rv;
}

/* Deletes the parts that were written again. */
static void remove_unused_parts(struct backup_writer *writer,
                                const struct manifest *manifest)
{
    const struct backup_summary *summary = &writer->summary;
    struct storage *storage = writer->repository->storage;
    size_t error_size = storage->error->size;

    for (uint32_t number = 1; number <= writer->parts_written; number++) {
        const struct object_name name =
            object_name_of_part(&summary->series, &summary->name, number);
        bool is_used = false;

        for (size_t i = 0; !is_used && i < manifest->part_count; i++) {
            const struct manifest_pack *object = &manifest->parts[i].object;

            is_used = object->number == number &&
                      strcmp(object->backup.text, summary->name.text) == 0;
        }
        if (!is_used && storage->remove(storage, name.text) != 0) {
            break; /* `prune` removes them with the series */
        }
    }
    buf_truncate(storage->error, error_size);
}

/* Reads the manifest back, and looks for its packs: `prune` may have deleted
 * the series, or the server may have lost something. */
static int check_objects(struct backup_writer *writer)
{
    struct listing listing = {0};
    struct backup_reader reader;
    struct object_name folder;
    int rv = backup_reader_open(&reader, writer->repository, &writer->summary);

    (void)snprintf(folder.text, sizeof(folder.text), "backups/%s/",
                   writer->summary.series.text);
    rv = rv != 0 ? rv
                 : repository_list(writer->repository, folder.text, &listing);
    rv = rv != 0 ? rv : backup_reader_find_packs(&reader, &listing);
    if (rv == 0) {
        remove_unused_parts(writer, &reader.manifest);
    }
    listing_close(&listing);
    backup_reader_close(&reader);
    return rv;
}

/* These are objects of their own, since earlier releases refuse a summary with
 * further fields. */
static int write_notes(struct backup_writer *writer)
{
    const struct object_name moment =
        object_name_of(&writer->summary, ".moment");
    const struct object_name dropped =
        object_name_of(&writer->summary, ".dropped");
    int rv = buf_error(&writer->dropped);

    if (rv == 0 && writer->dropped.size > 0) {
        rv = repository_put(writer->repository, dropped.text,
                            buf_bytes(&writer->dropped), NULL);
    }
    return rv == 0 && writer->summary.is_moment
               ? repository_put(writer->repository, moment.text,
                                bytes_of(NULL, 0), NULL)
               : rv;
}

int backup_writer_commit(struct backup_writer *writer)
{
    const struct object_name name =
        object_name_of(&writer->summary, ".summary");
    struct buf payload;
    int rv = writer->pack.size > 0 ? flush_pack(writer) : 0;

    if (rv != 0) {
        return rv;
    }
    map_close(&writer->previous);
    backup_reader_close(&writer->base);
    writer->has_begun_commit = true;
    rv = write_manifest(writer);
    rv = rv != 0 ? rv : check_objects(writer);
    rv = rv != 0 ? rv : write_notes(writer);
    if (rv != 0) {
        return rv;
    }
    buf_init(&payload, SUMMARY_SIZE_MAX);
    summary_encode(&payload, &writer->summary);
    rv = buf_error(&payload);
    rv = rv != 0
             ? rv
             : repository_put_as(writer->repository, name.text, OBJECT_FORMAT_2,
                                 buf_bytes(&payload), NULL);
    buf_close(&payload);
    writer->is_committed = rv == 0;
    return rv;
}
