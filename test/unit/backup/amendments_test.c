/* SPDX-License-Identifier: Apache-2.0
 * Random amendments of a backup with many parts, against an array. */
#include "backup/amendments.h"
#include "backup/upkeep.h"
#include "base/rng.h"
#include "lib/test.h"
#include "registry/conflict_copies.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>

enum { SANDBOXES = 40, KEYS = SANDBOXES + 4, PART_SIZE = 400, SEEDS = 40 };

/* The keys after the sandboxes are conflict copies. */
struct world {
    char dir[256];
    struct repository repository;
    struct buf error;
    struct rng rng;
    uint64_t values[KEYS]; /* 0: the key doesn't exist */
    bool was_stored[KEYS];
};

struct item {
    char id[16];
    uint8_t copy[REGISTRY_COPY_KEY_SIZE];
    struct backup_record record;
    struct bytes key;
};

static void item_init(struct item *item, size_t index)
{
    const bool is_copy = index >= SANDBOXES;

    (void)snprintf(item->id, sizeof(item->id), "user%02zu", index);
    registry_copy_key(index, item->copy);
    item->record =
        (struct backup_record){.kind = is_copy ? BACKUP_COPY : BACKUP_SANDBOX,
                               .created_epoch = is_copy ? index : 1,
                               .id = bytes_of_string(item->id)};
    item->key =
        is_copy ? bytes_of(item->copy, sizeof(item->copy)) : item->record.id;
}

static void reopen(struct world *world)
{
    repository_close(&world->repository);
    assert_ok(repository_open(
        &world->repository,
        &(struct repository_config){.url = world->dir, .may_be_new = true},
        &world->error));
    assert_ok(repository_create(&world->repository));
}

/* Gives a key a new value or none. Without `amendments` it is of the copy. */
static void change(struct world *world, size_t index,
                   struct backup_writer *writer, struct amendments *amendments)
{
    uint64_t *value = &world->values[index];
    const struct bytes state = bytes_of(value, sizeof(*value));
    struct manifest_entry entry = {.version = {1, 1}};
    struct item item;
    struct buf record;

    *value = rng_below(&world->rng, 2) == 0 ? 0 : rng_next(&world->rng) | 1;
    world->was_stored[index] |= *value != 0;
    item_init(&item, index);
    buf_init(&record, 256);
    backup_record_encode(&record, &item.record);
    entry.record = buf_bytes(&record);
    if (amendments != NULL) {
        assert_ok(amendments_put(amendments, item.key,
                                 *value != 0 ? &entry : NULL, state));
    } else if (*value != 0) {
        assert_ok(backup_writer_add(writer, &entry, state));
        assert_ok(index < SANDBOXES ? backup_writer_reach(writer, item.key)
                                    : 0);
    }
    buf_close(&record);
}

static void write_backup(struct world *world, bool is_moment)
{
    struct backup_writer writer;

    backup_writer_init(&writer, &world->repository);
    writer.part_size = PART_SIZE;
    for (size_t i = 0; i < KEYS; i++) {
        change(world, i, &writer, NULL);
    }
    for (int pass = 0; pass < 2; pass++) {
        struct amendments amendments;

        amendments_init(&amendments, &writer);
        for (uint64_t n = rng_below(&world->rng, 2 * KEYS); n > 0; n /= 2) {
            for (uint64_t i = 0; i < n; i++) {
                change(world, rng_below(&world->rng, KEYS), &writer,
                       &amendments);
            }
        }
        assert_ok(amendments_apply(&amendments));
        amendments_close(&amendments);
    }
    writer.summary.is_moment = is_moment;
    assert_ok(backup_writer_commit(&writer));
    backup_writer_close(&writer);
}

static void assert_key(struct world *world, struct backup_reader *reader,
                       size_t index)
{
    struct manifest_entry entry;
    struct bytes state;
    struct item item;
    int rv;

    item_init(&item, index);
    rv = backup_reader_find(reader, &item.record, &entry);
    if (world->values[index] == 0) {
        assert_int_equal(rv, ERR_NOT_FOUND);
        assert_int_equal(backup_reader_find_dropped(reader, item.record.id),
                         world->was_stored[index] ? 0 : ERR_NOT_FOUND);
        return;
    }
    assert_ok(rv);
    assert_ok(backup_reader_state(reader, &entry, &state));
    assert_true(bytes_equal(
        state, bytes_of(&world->values[index], sizeof(world->values[index]))));
}

static void assert_backup(struct world *world, bool is_moment)
{
    const struct listing *listing = &world->repository.backups;
    struct verification found = {.problems = 0};
    struct backup_summary summary;
    struct backup_reader reader;
    size_t parts = 0;
    size_t count = 0;

    assert_ok(repository_choose(&world->repository, NULL, &summary));
    assert_int_equal(summary.is_moment, is_moment);
    assert_ok(backup_reader_open(&reader, &world->repository, &summary));
    for (size_t i = 0; i < KEYS; i++) {
        assert_key(world, &reader, i);
        count += world->values[i] != 0;
    }
    assert_int_equal(summary.sandboxes + summary.copies, count);
    assert_int_equal(summary.states_size, count * sizeof(uint64_t));
    for (size_t i = 0; i < listing->count; i++) {
        parts += strstr(listing->objects[i].name.text, ".part") != NULL;
    }
    assert_int_equal(parts, reader.manifest.part_count);
    backup_reader_close(&reader);
    assert_ok(upkeep_verify(&world->repository, NULL, &found));
    assert_int_equal(found.states, count);
}

static int remove_entry(const char *path, const struct stat *status, int type,
                        struct FTW *position)
{
    (void)status;
    (void)type;
    (void)position;
    return remove(path);
}

static void a_backup_has_the_last_amendment_of_each_key(void **state)
{
    const char *base = getenv("TMPDIR");

    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct world world = {.values = {0}};

        rng_init(&world.rng, seed);
        buf_init(&world.error, 4096);
        (void)snprintf(world.dir, sizeof(world.dir), "%s/amendments-XXXXXX",
                       base == NULL ? "/tmp" : base);
        assert_non_null(mkdtemp(world.dir));
        reopen(&world);
        write_backup(&world, seed % 2 == 0);
        reopen(&world);
        assert_backup(&world, seed % 2 == 0);
        repository_close(&world.repository);
        buf_close(&world.error);
        assert_int_equal(nftw(world.dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS),
                         0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_backup_has_the_last_amendment_of_each_key),
    };

    return cmocka_run_group_tests_name("backup_amendments", tests, NULL, NULL);
}
