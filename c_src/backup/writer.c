/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/writer.h"

#include "base/err.h"
#include "io/sys.h"

#include <stdio.h>

enum { SUMMARY_SIZE_MAX = 1024 };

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

    *writer = (struct backup_writer){.repository = repository};
    writer->summary.name = next_name(repository);
    writer->summary.series = writer->summary.name;
    buf_init(&writer->manifest, OBJECT_SIZE_MAX / 2);
    buf_init(&writer->pack, BACKUP_PACK_SIZE_MAX);
    buf_init(&writer->written, OBJECT_SIZE_MAX);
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
    rv = rv != 0 ? rv : map_reserve(&writer->previous, manifest->entry_count);
    if (rv != 0) {
        backup_reader_close(&writer->base);
        return rv;
    }
    for (size_t i = 0; rv == 0 && i < manifest->entry_count; i++) {
        struct manifest_place *place = &manifest->places[i];

        rv = map_put(
            &writer->previous,
            backup_record_key(manifest_entry(manifest, place, NULL).record),
            place);
    }
    for (size_t i = 0; i < manifest->pack_count; i++) {
        manifest_put_pack(&writer->manifest, &manifest->packs[i]);
    }
    writer->pack_count = (uint32_t)manifest->pack_count;
    writer->summary.series = base->series;
    return rv;
}

static size_t count_written(const struct backup_writer *writer)
{
    return writer->written.size / sizeof(struct manifest_pack);
}

/* The summary goes first: a request that has timed out may have stored it. */
static void remove_objects(struct backup_writer *writer)
{
    struct storage *storage = writer->repository->storage;
    const struct backup_summary *summary = &writer->summary;
    size_t error_size = storage->error->size;
    struct object_name name;
    int rv = 0;

    if (writer->has_begun_commit) {
        name = object_name_of(summary, ".summary");
        rv = storage->remove(storage, name.text);
        name = object_name_of(summary, ".manifest");
        rv = rv != 0 ? rv : storage->remove(storage, name.text);
    }
    for (size_t i = count_written(writer); rv == 0 && i > 0; i--) {
        name =
            object_name_of_pack(&summary->series, &summary->name, (uint32_t)i);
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
    buf_close(&writer->written);
}

/* --- Entries -------------------------------------------------------------- */

static bool find_previous(const struct backup_writer *writer,
                          struct bytes record, struct manifest_entry *ret_entry)
{
    const struct manifest_place *place =
        map_get(&writer->previous, backup_record_key(record));

    if (place != NULL) {
        *ret_entry = manifest_entry(&writer->base.manifest, place, NULL);
    }
    return place != NULL;
}

struct state_version backup_writer_version(const struct backup_writer *writer,
                                           struct bytes record)
{
    struct manifest_entry entry = {.size = 0};

    (void)find_previous(writer, record, &entry);
    return entry.version;
}

static int put_entry(struct backup_writer *writer,
                     const struct manifest_entry *entry)
{
    struct backup_summary *summary = &writer->summary;
    bool is_copy = entry->record.data[0] == BACKUP_COPY;

    summary->sandboxes += !is_copy;
    summary->copies += is_copy;
    summary->unreadable += entry->is_unreadable;
    summary->states_size += entry->size;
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
                                 .number = (uint32_t)count_written(writer) + 1};
    const struct object_name name =
        object_name_of_pack(&writer->summary.series, &pack.backup, pack.number);
    int rv = repository_put(writer->repository, name.text,
                            buf_bytes(&writer->pack), &pack.size);

    if (rv != 0) {
        return rv;
    }
    buf_put(&writer->written, &pack, sizeof(pack));
    manifest_put_pack(&writer->manifest, &pack);
    writer->pack_count++;
    writer->summary.written_size += pack.size;
    buf_clear(&writer->pack);
    return buf_error(&writer->written);
}

/* Each start of a sandbox changes the version, but not the bytes. */
int backup_writer_add(struct backup_writer *writer, struct bytes record,
                      struct state_version version, struct bytes state)
{
    const struct digest digest = crypto_sha256(state, bytes_of(NULL, 0));
    struct manifest_entry entry = {.size = 0};
    int rv = 0;

    if (state.size > 0 &&
        (!find_previous(writer, record, &entry) || entry.size != state.size ||
         !bytes_equal(digest_bytes(&entry.digest), digest_bytes(&digest)))) {
        entry = (struct manifest_entry){.size = (uint32_t)state.size,
                                        .pack = writer->pack_count,
                                        .offset = (uint32_t)writer->pack.size,
                                        .digest = digest};
        rv = compression_put(&writer->repository->compression, state,
                             &writer->pack);
        entry.frame_size = (uint32_t)writer->pack.size - entry.offset;
        writer->changed++;
    }
    entry.record = record;
    entry.version = version;
    rv = rv != 0 ? rv : put_entry(writer, &entry);
    return rv == 0 && writer->pack.size >= BACKUP_PACK_SIZE ? flush_pack(writer)
                                                            : rv;
}

int backup_writer_add_unchanged(struct backup_writer *writer,
                                struct bytes record)
{
    struct manifest_entry entry;

    if (!find_previous(writer, record, &entry) || entry.version.epoch == 0) {
        return ERR_MALFORMED; /* no version was named */
    }
    entry.record = record;
    return put_entry(writer, &entry);
}

int backup_writer_add_unreadable(struct backup_writer *writer,
                                 struct bytes record)
{
    return put_entry(writer, &(struct manifest_entry){.record = record,
                                                      .is_unreadable = true});
}

/* --- The end -------------------------------------------------------------- */

static int write_manifest(struct backup_writer *writer)
{
    struct backup_summary *summary = &writer->summary;
    const struct object_name name = object_name_of(summary, ".manifest");
    struct bytes bytes = buf_bytes(&writer->manifest);
    uint64_t size = 0;
    struct buf frame;
    int rv = buf_error(&writer->manifest);

    summary->manifest_size = bytes.size;
    summary->manifest_digest = crypto_sha256(bytes, bytes_of(NULL, 0));
    buf_init(&frame, OBJECT_SIZE_MAX);
    rv = rv != 0
             ? rv
             : compression_put(&writer->repository->compression, bytes, &frame);
    buf_close(&writer->manifest);
    rv = rv != 0 ? rv
                 : repository_put(writer->repository, name.text,
                                  buf_bytes(&frame), &size);
    summary->written_size += size;
    buf_close(&frame);
    return rv;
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
    listing_close(&listing);
    backup_reader_close(&reader);
    return rv;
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
    if (rv != 0) {
        return rv;
    }
    buf_init(&payload, SUMMARY_SIZE_MAX);
    summary_encode(&payload, &writer->summary);
    rv = buf_error(&payload);
    rv = rv != 0 ? rv
                 : repository_put(writer->repository, name.text,
                                  buf_bytes(&payload), NULL);
    buf_close(&payload);
    writer->is_committed = rv == 0;
    return rv;
}
