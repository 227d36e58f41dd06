/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/notes.h"

#include "base/numbers.h"
#include "io/sys.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

enum {
    HEX_SIZE = 16,
    ERASURE_PREFIX_SIZE = sizeof(NOTES_ERASURES) - 1 + 32 + 1,
};

static const char *const mark_prefixes[] = {
    [MARK_RESTORED] = NOTES_MARKS "restored-",
    [MARK_RESUMED] = NOTES_MARKS "resumed-"};

/* Reads 16 hexadecimal digits, and the character after them. */
static bool read_hex(const char *text, char end, uint64_t *ret_number)
{
    uint64_t number = 0;

    if (strspn(text, "0123456789abcdef") != HEX_SIZE || text[HEX_SIZE] != end) {
        return false;
    }
    for (size_t i = 0; i < HEX_SIZE; i++) {
        number = number << 4 | (uint64_t)(text[i] <= '9' ? text[i] - '0'
                                                         : text[i] - 'a' + 10);
    }
    *ret_number = number;
    return true;
}

static struct object_name erasure_name(const struct repository *repository,
                                       struct bytes id, uint64_t epoch)
{
    const struct digest hash = crypto_derive(&repository->key, "erasure", id);
    struct object_name name;

    (void)snprintf(name.text, sizeof(name.text),
                   NOTES_ERASURES "%016" PRIx64 "%016" PRIx64 "-%016" PRIx64,
                   big_endian_get(hash.bytes, 8),
                   big_endian_get(hash.bytes + 8, 8), epoch);
    return name;
}

int notes_put_erasure(struct repository *repository, struct bytes id,
                      uint64_t epoch)
{
    const struct object_name name = erasure_name(repository, id, epoch);

    return repository_put(repository, name.text, bytes_of(NULL, 0), NULL);
}

int notes_put_pruning(struct repository *repository, uint64_t backups,
                      uint64_t objects)
{
    const struct backup_name run =
        backup_name_make(sys_wall_s(), (uint32_t)getpid());
    struct object_name name;

    (void)snprintf(name.text, sizeof(name.text),
                   NOTES_MARKS "pruned-%s-%" PRIu64 "-%" PRIu64, run.text,
                   backups, objects);
    return repository_put(repository, name.text, bytes_of(NULL, 0), NULL);
}

/* Names sort by epoch, so the next name is that of a late enough erasure, if
 * there is any. A copy belongs to the sandbox that had its epoch. */
bool notes_is_erased(const struct repository *repository,
                     const struct listing *erasures,
                     const struct backup_record *record)
{
    struct object_name name;
    size_t at;

    if (erasures->count == 0) {
        return false;
    }
    name = erasure_name(repository, record->id,
                        record->kind == BACKUP_COPY ? record->copy.epoch
                                                    : record->created_epoch);
    at = listing_position(erasures, name.text);
    return at < erasures->count && strncmp(erasures->objects[at].name.text,
                                           name.text, ERASURE_PREFIX_SIZE) == 0;
}

struct object_name mark_name(const struct mark *mark)
{
    struct object_name name;

    (void)snprintf(name.text, sizeof(name.text), "%s%016" PRIx64 "-%016" PRIx64,
                   mark_prefixes[mark->kind], mark->cluster, mark->epoch);
    return name;
}

bool mark_read(const char *name, struct mark *ret_mark)
{
    for (int kind = MARK_RESTORED; kind <= MARK_RESUMED; kind++) {
        size_t size = strlen(mark_prefixes[kind]);

        if (strncmp(name, mark_prefixes[kind], size) == 0) {
            ret_mark->kind = (enum mark_kind)kind;
            return read_hex(name + size, '-', &ret_mark->cluster) &&
                   read_hex(name + size + HEX_SIZE + 1, '\0',
                            &ret_mark->epoch) &&
                   ret_mark->epoch <= INT64_MAX;
        }
    }
    return false;
}

bool notes_is_note(const char *name)
{
    struct mark mark;

    return mark_read(name, &mark) ||
           (strncmp(name, NOTES_ERASURES, sizeof(NOTES_ERASURES) - 1) == 0 &&
            strlen(name) == ERASURE_PREFIX_SIZE + HEX_SIZE &&
            read_hex(name + ERASURE_PREFIX_SIZE, '\0', &mark.epoch));
}
