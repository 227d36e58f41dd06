/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/repository.h"

#include "base/fields.h"
#include "base/mem.h"
#include "io/sys.h"
#include "settings/value.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#define DESCRIPTION "repository"
#define BACKUPS     "backups/"

enum { SMALL_SIZE_MAX = 64 * 1024, LISTING_MAX = 10 * 1000 * 1000 };

/* --- Objects -------------------------------------------------------------- */

static int put_with(struct repository *repository, const struct backup_key *key,
                    const char *name, enum object_format format,
                    struct bytes payload, uint64_t *ret_size)
{
    struct buf object;
    int rv;

    buf_init(&object, OBJECT_SIZE_MAX);
    rv = object_seal(key, name, format, payload, &object);
    rv = rv != 0 ? rv
                 : repository->storage->put(repository->storage, name,
                                            buf_bytes(&object));
    if (ret_size != NULL) {
        *ret_size = object.size;
    }
    buf_close(&object);
    return rv;
}

int repository_put(struct repository *repository, const char *name,
                   struct bytes payload, uint64_t *ret_size)
{
    return repository_put_as(repository, name, OBJECT_FORMAT_1, payload,
                             ret_size);
}

int repository_put_as(struct repository *repository, const char *name,
                      enum object_format format, struct bytes payload,
                      uint64_t *ret_size)
{
    return put_with(repository, &repository->key, name, format, payload,
                    ret_size);
}

int repository_damaged(struct repository *repository, const char *name)
{
    buf_printf(repository->error, "%s is damaged or truncated%s", name,
               repository->id == 0 && repository->key.is_set
                   ? ", or the key is wrong"
                   : "");
    return ERR_CORRUPT;
}

static int tell_newer(struct repository *repository, const char *name)
{
    buf_printf(repository->error,
               "%s has a newer format than this program reads (%d), or is "
               "damaged; use the release that wrote it",
               name, (int)OBJECT_FORMAT);
    return ERR_CORRUPT;
}

int repository_get(struct repository *repository, const char *name,
                   struct buf *room, struct bytes *ret_payload)
{
    int rv = repository->storage->get(repository->storage, name, room);

    rv = rv != 0 ? rv : object_open(&repository->key, name, room, ret_payload);
    if (rv == ERR_NOT_FOUND) {
        buf_printf(repository->error, "%s is missing", name);
        return ERR_CORRUPT;
    }
    if (rv == ERR_UNSUPPORTED) {
        return tell_newer(repository, name);
    }
    if (rv == ERR_AUTH) {
        buf_printf(repository->error, "%s is %sencrypted, or is damaged", name,
                   repository->key.is_set ? "not " : "");
        return ERR_CORRUPT;
    }
    return rv == ERR_CORRUPT || rv == ERR_LIMIT
               ? repository_damaged(repository, name)
               : rv;
}

/* --- Listings ------------------------------------------------------------- */

static int add_listed(void *arg, const char *name, uint64_t size)
{
    struct listing *listing = (struct listing *)arg;
    struct listed_object *object;

    if (listing->count == listing->capacity) {
        size_t capacity = listing->capacity * 2 + 64;

        object =
            listing->count >= LISTING_MAX
                ? NULL
                : mem_realloc(listing->objects, capacity * sizeof(*object));
        if (object == NULL) {
            return ERR_NOMEM;
        }
        listing->objects = object;
        listing->capacity = capacity;
    }
    object = &listing->objects[listing->count++];
    (void)snprintf(object->name.text, sizeof(object->name.text), "%s", name);
    object->size = size;
    return 0;
}

static int compare_listed(const void *a, const void *b)
{
    return strcmp(((const struct listed_object *)a)->name.text,
                  ((const struct listed_object *)b)->name.text);
}

int repository_list(struct repository *repository, const char *folder,
                    struct listing *listing)
{
    int rv;

    listing->count = 0;
    rv = repository->storage->list(repository->storage, folder, add_listed,
                                   listing);
    if (listing->count > 0) {
        qsort(listing->objects, listing->count, sizeof(*listing->objects),
              compare_listed);
    }
    return rv;
}

void listing_close(struct listing *listing)
{
    mem_free(listing->objects);
    *listing = (struct listing){0};
}

size_t listing_position(const struct listing *listing, const char *name)
{
    size_t low = 0;
    size_t high = listing->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (strcmp(listing->objects[middle].name.text, name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

const struct listed_object *listing_find(const struct listing *listing,
                                         const char *name)
{
    size_t at = listing_position(listing, name);

    return at < listing->count &&
                   strcmp(listing->objects[at].name.text, name) == 0
               ? &listing->objects[at]
               : NULL;
}

/* --- Backups -------------------------------------------------------------- */

struct object_name object_name_of(const struct backup_summary *backup,
                                  const char *ending)
{
    struct object_name name;

    (void)snprintf(name.text, sizeof(name.text), BACKUPS "%s/%s%s",
                   backup->series.text, backup->name.text, ending);
    return name;
}

static struct object_name numbered(const struct backup_name *series,
                                   const struct backup_name *backup,
                                   uint32_t number, const char *ending)
{
    struct object_name name;

    (void)snprintf(name.text, sizeof(name.text),
                   BACKUPS "%s/%s-%06" PRIu32 "%.5s", series->text,
                   backup->text, number, ending);
    return name;
}

struct object_name object_name_of_pack(const struct backup_name *series,
                                       const struct backup_name *backup,
                                       uint32_t number)
{
    return numbered(series, backup, number, ".pack");
}

struct object_name object_name_of_part(const struct backup_name *series,
                                       const struct backup_name *backup,
                                       uint32_t number)
{
    return numbered(series, backup, number, ".part");
}

const char *object_name_split(const char *name,
                              struct backup_summary *ret_backup)
{
    const size_t series = sizeof(BACKUPS) - 1;
    const size_t backup = series + BACKUP_NAME_SIZE + 1;

    return strncmp(name, BACKUPS, series) == 0 &&
                   backup_name_read(name + series, &ret_backup->series) &&
                   name[backup - 1] == '/' &&
                   backup_name_read(name + backup, &ret_backup->name)
               ? name + backup + BACKUP_NAME_SIZE
               : NULL;
}

bool repository_find_before(const struct repository *repository,
                            const struct backup_name *before,
                            struct backup_summary *ret_backup)
{
    struct backup_summary newest = {0};
    struct backup_summary found = {0};

    for (size_t i = 0; i < repository->backups.count; i++) {
        const char *rest =
            object_name_split(repository->backups.objects[i].name.text, &found);

        if (rest != NULL && strcmp(rest, ".summary") == 0 &&
            strcmp(found.name.text, newest.name.text) > 0 &&
            (before == NULL || strcmp(found.name.text, before->text) < 0)) {
            newest = found;
        }
    }
    *ret_backup = newest;
    return newest.name.text[0] != '\0';
}

int repository_read_summary(struct repository *repository,
                            struct backup_summary *backup)
{
    const struct object_name name = object_name_of(backup, ".summary");
    const struct object_name moment = object_name_of(backup, ".moment");
    struct bytes payload = {0};
    struct buf room;
    int rv;

    buf_init(&room, SMALL_SIZE_MAX);
    rv = repository_get(repository, name.text, &room, &payload);
    if (rv == 0 && summary_decode(payload, backup) != 0) {
        rv = repository_damaged(repository, name.text);
    }
    backup->is_moment =
        rv == 0 && (backup->stop_epoch != 0 ||
                    listing_find(&repository->backups, moment.text) != NULL);
    buf_close(&room);
    return rv;
}

int repository_choose(struct repository *repository, const char *name,
                      struct backup_summary *ret_backup)
{
    bool is_found = repository_find_before(repository, NULL, ret_backup);

    while (is_found && name != NULL &&
           strcasecmp(name, ret_backup->name.text) != 0) {
        is_found =
            repository_find_before(repository, &ret_backup->name, ret_backup);
    }
    if (is_found) {
        return repository_read_summary(repository, ret_backup);
    }
    buf_printf(repository->error, "%s has no backup", repository->url);
    if (name != NULL) {
        buf_printf(repository->error, " ");
        value_put_quoted(repository->error, bytes_of_string(name));
        buf_printf(repository->error, "; see `quorate backup list`");
    }
    return ERR_NOT_FOUND;
}

int repository_read_before(struct repository *repository,
                           const struct backup_name *before,
                           struct backup_summary *ret_backup)
{
    size_t error_size = repository->error->size;

    for (; repository_find_before(repository, before, ret_backup);
         before = &ret_backup->name) {
        int rv = repository_read_summary(repository, ret_backup);

        if (rv != ERR_CORRUPT) {
            return rv;
        }
        buf_truncate(repository->error, error_size);
    }
    return ERR_NOT_FOUND;
}

int repository_greatest_epoch(struct repository *repository,
                              uint64_t *ret_epoch)
{
    struct backup_summary backup;
    int rv = repository_read_before(repository, NULL, &backup);

    *ret_epoch = 0;
    for (; rv == 0;
         rv = repository_read_before(repository, &backup.name, &backup)) {
        *ret_epoch = backup.epoch > *ret_epoch ? backup.epoch : *ret_epoch;
    }
    return rv == ERR_NOT_FOUND ? 0 : rv;
}

/* --- The description: id:64 is_encrypted:8 check -------------------------- */

static const struct backup_key no_key = {.is_set = false};

static struct digest check_of(const struct backup_key *key, uint64_t id)
{
    char text[17];

    (void)snprintf(text, sizeof(text), "%016" PRIx64, id);
    return crypto_derive(key, "check", bytes_of_string(text));
}

static int take_description(struct repository *repository, struct bytes payload)
{
    struct fields fields = fields_of(payload);
    uint64_t id = take_u64(&fields);
    bool is_encrypted = take_u8(&fields) != 0;
    struct bytes check =
        take_block(&fields, CRYPTO_DIGEST_SIZE, CRYPTO_DIGEST_SIZE);
    const struct digest expected = check_of(&repository->key, id);

    if (!fields_end(&fields) || id == 0) {
        return ERR_CORRUPT;
    }
    if (is_encrypted != repository->key.is_set) {
        buf_printf(repository->error,
                   is_encrypted
                       ? "%s is encrypted; give its key with --key-file"
                       : "%s is not encrypted; leave out --key-file, or use a "
                         "new repository for encrypted backups",
                   repository->url);
        return ERR_AUTH;
    }
    if (!bytes_equal_secret(check, digest_bytes(&expected))) {
        buf_printf(repository->error,
                   "wrong key: %s was encrypted with another key",
                   repository->url);
        return ERR_AUTH;
    }
    repository->id = id;
    return 0;
}

/* Leaves the id 0 if it is missing or damaged: the backups can be restored
 * without it. */
static int read_description(struct repository *repository)
{
    struct bytes payload = {0};
    struct buf room;
    int rv;

    buf_init(&room, SMALL_SIZE_MAX);
    rv = repository->storage->get(repository->storage, DESCRIPTION, &room);
    rv = rv != 0 ? rv : object_open(&no_key, DESCRIPTION, &room, &payload);
    if (rv == 0) {
        rv = take_description(repository, payload);
        rv = rv == ERR_CORRUPT ? 0 : rv;
    } else if (rv == ERR_UNSUPPORTED) {
        rv = tell_newer(repository, DESCRIPTION);
    } else if (rv == ERR_NOT_FOUND || rv == ERR_CORRUPT || rv == ERR_AUTH ||
               rv == ERR_LIMIT) {
        rv = 0;
    }
    buf_close(&room);
    return rv;
}

/* If two commands create a repository at once, the later description wins. */
static int write_description(struct repository *repository)
{
    struct digest check;
    struct buf payload;
    uint64_t id;
    int rv;

    sys_random(&id, sizeof(id));
    id |= 1;
    check = check_of(&repository->key, id);
    buf_init(&payload, SMALL_SIZE_MAX);
    buf_put_u64(&payload, id);
    buf_put_u8(&payload, repository->key.is_set);
    buf_put_block(&payload, digest_bytes(&check));
    rv = buf_error(&payload);
    rv = rv != 0 ? rv
                 : put_with(repository, &no_key, DESCRIPTION, OBJECT_FORMAT_1,
                            buf_bytes(&payload), NULL);
    buf_close(&payload);
    rv = rv != 0 ? rv : read_description(repository);
    return rv == 0 && repository->id == 0
               ? repository_damaged(repository, DESCRIPTION)
               : rv;
}

/* Without a description the newest backup shows whether the key is right. */
static int do_without_description(struct repository *repository,
                                  bool may_be_new)
{
    struct backup_summary newest;
    int rv = 0;

    if (repository_find_before(repository, NULL, &newest)) {
        rv = repository_read_summary(repository, &newest);
    } else if (!may_be_new) {
        buf_printf(repository->error, "there is no backup repository at %s",
                   repository->url);
        rv = ERR_NOT_FOUND;
    }
    return rv;
}

/* Tries the keys of the key file until the repository accepts one. */
static int unlock(struct repository *repository, const struct backup_keys *keys,
                  bool may_be_new)
{
    size_t error_size = repository->error->size;
    int rv = ERR_AUTH;

    for (size_t i = 0; i < keys->count && (rv == ERR_AUTH || rv == ERR_CORRUPT);
         i++) {
        buf_truncate(repository->error, error_size);
        repository->key = keys->list[i];
        rv = read_description(repository);
        if (rv == 0 && repository->id == 0) {
            rv = do_without_description(repository, may_be_new);
        }
    }
    return rv;
}

int repository_open(struct repository *repository,
                    const struct repository_config *config, struct buf *error)
{
    struct backup_keys keys = {.count = 1}; /* no encryption */
    int rv = 0;

    *repository = (struct repository){.url = config->url, .error = error};
    if (config->key_file != NULL) {
        rv = crypto_read_key(config->key_file, &keys, error);
    }
    rv = rv != 0 ? rv
                 : storage_open(config->url, config->timeout_ms, error,
                                &repository->storage);
    rv = rv != 0 ? rv : compression_init(&repository->compression, error);
    rv = rv != 0 ? rv
                 : repository_list(repository, BACKUPS, &repository->backups);
    rv = rv != 0 ? rv : unlock(repository, &keys, config->may_be_new);
    explicit_bzero(&keys, sizeof(keys));
    return rv;
}

int repository_create(struct repository *repository)
{
    return repository->id != 0 ? 0 : write_description(repository);
}

void repository_close(struct repository *repository)
{
    if (repository->storage != NULL) {
        repository->storage->close(repository->storage);
    }
    compression_close(&repository->compression);
    listing_close(&repository->backups);
    explicit_bzero(repository, sizeof(*repository));
}
