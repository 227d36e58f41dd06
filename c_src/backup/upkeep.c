/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/upkeep.h"

#include "backup/notes.h"
#include "backup/reader.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/sys.h"

enum { NOTE_SIZE_MAX = 1024 };

bool upkeep_is_unfinished(const struct repository *repository, const char *name)
{
    struct backup_summary backup;
    struct object_name summary;

    if (object_name_split(name, &backup) == NULL) {
        return false;
    }
    summary = object_name_of(&backup, ".summary");
    return listing_find(&repository->backups, summary.text) == NULL;
}

/* Sets the names of a backup if the object is its summary. */
static bool is_summary(const struct listed_object *object,
                       struct backup_summary *ret_backup)
{
    const char *rest = object_name_split(object->name.text, ret_backup);

    return rest != NULL && strcmp(rest, ".summary") == 0;
}

/* --- Verifying ------------------------------------------------------------ */

enum verdict : uint8_t {
    OBJECT_UNREAD,
    OBJECT_BEGUN, /* a pack that further parts of this backup may use */
    OBJECT_INTACT,
    OBJECT_DAMAGED,
};

struct verifier {
    struct repository *repository;
    struct verification *results;
    enum verdict *verdicts; /* for each object of `backups` */
    uint64_t total_size;
};

/* Turns damage into a problem in the results. */
static int note_damage(struct verifier *verifier, int rv)
{
    struct buf *error = verifier->repository->error;

    if (rv != ERR_CORRUPT) {
        return rv;
    }
    verifier->results->problems++;
    verifier->results->problem(verifier->results->arg, buf_bytes(error));
    buf_clear(error);
    return 0;
}

/* Checks the states of the places from `*next` on that are in one pack. Later
 * backups of a series copy these entries, so each pack is read once. */
static int verify_pack(struct verifier *verifier, struct backup_reader *reader,
                       size_t *next)
{
    const struct manifest *manifest = reader->part;
    const struct listing *listing = &verifier->repository->backups;
    struct verification *results = verifier->results;
    uint32_t pack = manifest->places[*next].pack;
    const struct object_name name = backup_reader_pack_name(reader, pack);
    size_t at = listing_position(listing, name.text);
    uint8_t *verdict = &verifier->verdicts[at];
    int rv = *verdict == OBJECT_DAMAGED
                 ? repository_damaged(verifier->repository, name.text)
                 : 0;

    for (;
         *next < manifest->entry_count && manifest->places[*next].pack == pack;
         ++*next) {
        if (rv == 0 && *verdict != OBJECT_INTACT) {
            const struct manifest_entry entry =
                manifest_entry(manifest, &manifest->places[*next], NULL);
            struct bytes state;

            rv = backup_reader_state(reader, &entry, &state);
            results->states += entry.size > 0;
        }
    }
    results->size += *verdict == OBJECT_UNREAD ? listing->objects[at].size : 0;
    if (*verdict != OBJECT_INTACT) {
        *verdict = rv == 0 ? OBJECT_BEGUN : OBJECT_DAMAGED;
    }
    if (results->progress != NULL) {
        results->progress(results->arg, results->size, verifier->total_size);
    }
    return rv;
}

static int verify_part(struct verifier *verifier, struct backup_reader *reader,
                       size_t index)
{
    int rv = backup_reader_seek(reader, index);

    for (size_t i = 0; rv == 0 && i < reader->part->entry_count;) {
        if (backup_reader_entry(reader, i, NULL).size == 0) {
            i++;
        } else {
            rv = verify_pack(verifier, reader, &i);
        }
    }
    return rv;
}

/* The listing has all objects of the backup. */
static int verify_parts(struct verifier *verifier, struct backup_reader *reader)
{
    const struct listing *listing = &verifier->repository->backups;
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < reader->manifest.part_count; i++) {
        const struct object_name name = backup_reader_part_name(reader, i);
        uint8_t *verdict =
            &verifier->verdicts[listing_position(listing, name.text)];

        rv = *verdict == OBJECT_INTACT ? 0 : verify_part(verifier, reader, i);
        *verdict = rv == 0 ? OBJECT_INTACT : OBJECT_DAMAGED;
    }
    rv = rv != 0 ? rv
                 : verify_part(verifier, reader, reader->manifest.part_count);
    for (size_t i = 0; i < listing->count; i++) {
        if (verifier->verdicts[i] == OBJECT_BEGUN) {
            verifier->verdicts[i] = OBJECT_INTACT;
        }
    }
    return rv;
}

static int verify_if_listed(struct repository *repository,
                            struct object_name name)
{
    struct bytes payload;
    struct buf room;
    int rv = 0;

    buf_init(&room, OBJECT_SIZE_MAX);
    if (listing_find(&repository->backups, name.text) != NULL) {
        rv = repository_get(repository, name.text, &room, &payload);
    }
    buf_close(&room);
    return rv;
}

static int verify_backup(struct verifier *verifier,
                         struct backup_summary *backup)
{
    struct repository *repository = verifier->repository;
    struct backup_reader reader = {.repository = NULL};
    int rv;

    buf_printf(repository->error, "backup %s: ", backup->name.text);
    rv = repository_read_summary(repository, backup);
    rv = rv != 0 ? rv : backup_reader_open(&reader, repository, backup);
    rv = rv != 0 ? rv : backup_reader_find_packs(&reader, &repository->backups);
    rv = rv != 0 ? rv : verify_parts(verifier, &reader);
    rv = rv != 0
             ? rv
             : verify_if_listed(repository, object_name_of(backup, ".moment"));
    rv = rv != 0
             ? rv
             : verify_if_listed(repository, object_name_of(backup, ".dropped"));
    backup_reader_close(&reader);
    if (rv == 0) {
        buf_clear(repository->error);
    }
    verifier->results->backups++;
    verifier->results->damaged += rv == ERR_CORRUPT;
    verifier->results->partial += rv == 0 && backup->unreadable > 0;
    return note_damage(verifier, rv);
}

static int verify_notes(struct verifier *verifier, const char *folder)
{
    struct listing listing = {0};
    struct bytes payload;
    struct buf room;
    int rv = repository_list(verifier->repository, folder, &listing);

    buf_init(&room, NOTE_SIZE_MAX);
    for (size_t i = 0; rv == 0 && i < listing.count; i++) {
        const char *name = listing.objects[i].name.text;

        if (notes_is_note(name)) {
            rv = note_damage(verifier, repository_get(verifier->repository,
                                                      name, &room, &payload));
        }
    }
    buf_close(&room);
    listing_close(&listing);
    return rv;
}

static int verify_all(struct verifier *verifier)
{
    struct repository *repository = verifier->repository;
    const struct listing *listing = &repository->backups;
    struct backup_summary backup;
    int rv = 0;

    if (repository->id == 0) {
        buf_printf(repository->error,
                   "the object `repository` is missing or damaged; the next "
                   "backup writes it again");
        rv = note_damage(verifier, ERR_CORRUPT);
    }
    for (size_t i = 0; i < listing->count; i++) {
        verifier->total_size += listing->objects[i].size;
        verifier->results->unfinished +=
            upkeep_is_unfinished(repository, listing->objects[i].name.text);
    }
    for (size_t i = 0; rv == 0 && i < listing->count; i++) {
        if (is_summary(&listing->objects[i], &backup)) {
            rv = verify_backup(verifier, &backup);
        }
    }
    rv = rv != 0 ? rv : verify_notes(verifier, NOTES_ERASURES);
    return rv != 0 ? rv : verify_notes(verifier, NOTES_MARKS);
}

int upkeep_verify(struct repository *repository, const char *name,
                  struct verification *verification)
{
    struct verifier verifier = {.repository = repository,
                                .results = verification,
                                .verdicts =
                                    mem_alloc(repository->backups.count)};
    struct backup_summary backup;
    int rv;

    if (verifier.verdicts == NULL) {
        return ERR_NOMEM;
    }
    if (name == NULL) {
        rv = verify_all(&verifier);
    } else {
        rv = repository_choose(repository, name, &backup);
        rv = rv != 0 ? rv : verify_backup(&verifier, &backup);
    }
    mem_free(verifier.verdicts);
    return rv;
}

/* --- Pruning -------------------------------------------------------------- */

/* Returns 0 if a backup has all states, an intact manifest and all packs, else
 * ERR_CORRUPT without a sentence. */
static int check_complete(struct repository *repository,
                          struct backup_summary *backup)
{
    struct backup_reader reader = {.repository = NULL};
    int rv = repository_read_summary(repository, backup);

    rv = rv == 0 && backup->unreadable > 0 ? ERR_CORRUPT : rv;
    rv = rv != 0 ? rv : backup_reader_open(&reader, repository, backup);
    rv = rv != 0 ? rv : backup_reader_find_packs(&reader, &repository->backups);
    for (size_t i = 0; rv == 0 && i < reader.manifest.part_count; i++) {
        rv = backup_reader_seek(&reader, i);
    }
    backup_reader_close(&reader);
    if (rv == ERR_CORRUPT) {
        buf_clear(repository->error);
    }
    return rv;
}

/* Finds the oldest series to keep, and counts those with a complete backup. */
static int find_oldest(struct repository *repository, uint32_t keep,
                       struct backup_name *ret_oldest, uint64_t *ret_count)
{
    const struct listing *listing = &repository->backups;
    struct backup_summary backup;

    for (size_t i = listing->count; i > 0 && *ret_count < keep; i--) {
        int rv = ERR_CORRUPT;

        if (is_summary(&listing->objects[i - 1], &backup) &&
            strcmp(backup.series.text, ret_oldest->text) != 0) {
            rv = check_complete(repository, &backup);
        }
        if (rv == 0) {
            *ret_oldest = backup.series;
            ++*ret_count;
        } else if (rv != ERR_CORRUPT) {
            return rv;
        }
    }
    if (*ret_count < keep) {
        ret_oldest->text[0] = '\0';
    }
    return 0;
}

/* Returns whether a series is a full backup that began a day ago and never
 * finished. An unfinished incremental backup is deleted with its series. */
static bool is_abandoned(const struct repository *repository,
                         const struct backup_name *series)
{
    const struct listing *listing = &repository->backups;
    const struct backup_summary first = {.series = *series};
    const struct object_name folder = object_name_of(&first, "");
    struct backup_summary backup;

    for (size_t i = listing_position(listing, folder.text);
         i < listing->count && strncmp(listing->objects[i].name.text,
                                       folder.text, strlen(folder.text)) == 0;
         i++) {
        if (is_summary(&listing->objects[i], &backup)) {
            return false;
        }
    }
    return backup_name_time_s(series) + UPKEEP_UNFINISHED_AGE_S < sys_wall_s();
}

static int remove_old(struct repository *repository,
                      const struct backup_name *oldest, bool summaries,
                      struct pruning *pruning)
{
    const struct listing *listing = &repository->backups;
    struct backup_summary backup;
    struct backup_name series = {""};
    bool is_old = false;

    for (size_t i = 0; i < listing->count; i++) {
        const struct listed_object *object = &listing->objects[i];

        if (object_name_split(object->name.text, &backup) == NULL) {
            continue;
        }
        if (strcmp(backup.series.text, series.text) != 0) {
            series = backup.series;
            is_old = strcmp(series.text, oldest->text) < 0 ||
                     is_abandoned(repository, &series);
        }
        if (is_old && is_summary(object, &backup) == summaries) {
            int rv = repository->storage->remove(repository->storage,
                                                 object->name.text);

            if (rv != 0) {
                return rv;
            }
            pruning->backups += summaries;
            pruning->objects++;
            pruning->size += object->size;
        }
    }
    return 0;
}

/* Summaries go first, so that an interruption leaves no backup without its
 * packs. */
int upkeep_prune(struct repository *repository, uint32_t keep,
                 struct pruning *ret_pruning)
{
    struct backup_name oldest = {""};
    int rv;

    ensure(keep >= UPKEEP_SERIES_MIN);
    *ret_pruning = (struct pruning){0};
    rv = find_oldest(repository, keep, &oldest, &ret_pruning->series_kept);
    rv = rv != 0 ? rv : remove_old(repository, &oldest, true, ret_pruning);
    return rv != 0 ? rv : remove_old(repository, &oldest, false, ret_pruning);
}
