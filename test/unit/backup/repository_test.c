/* SPDX-License-Identifier: Apache-2.0
 * Repositories in a directory: backups, damage, interruptions and pruning. */
#include "backup/notes.h"
#include "backup/upkeep.h"
#include "backup/writer.h"
#include "base/rng.h"
#include "io/sys.h"
#include "lib/test.h"

#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { PATH_SIZE = 512, SANDBOXES = 12, FLIPS = 1000 };

#define KEY_TEXT "a key that has more than thirty-two characters"

struct fixture {
    char dir[PATH_SIZE / 2];
    char url[PATH_SIZE];
    char key_file[PATH_SIZE];
    bool has_key;
    size_t part_size; /* 0: the default */
    struct repository repository;
    struct buf error;
};

static void write_key(struct fixture *f, const void *bytes, size_t size)
{
    assert_ok(sys_write_file(f->key_file, bytes_of(bytes, size)));
    f->has_key = true;
}

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    const char *base = getenv("TMPDIR");

    assert_non_null(f);
    (void)snprintf(f->dir, sizeof(f->dir), "%s/backup-XXXXXX",
                   base == NULL ? "/tmp" : base);
    assert_non_null(mkdtemp(f->dir));
    (void)snprintf(f->url, sizeof(f->url), "%s/a/b", f->dir);
    (void)snprintf(f->key_file, sizeof(f->key_file), "%s/key", f->dir);
    buf_init(&f->error, 1 << 16);
    *state = f;
    return 0;
}

static int remove_entry(const char *path, const struct stat *status, int type,
                        struct FTW *position)
{
    (void)status;
    (void)type;
    (void)position;
    return remove(path);
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    repository_close(&f->repository);
    assert_int_equal(nftw(f->dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
    buf_close(&f->error);
    free(f);
    return 0;
}

static int reopen(struct fixture *f, bool may_create)
{
    const struct repository_config config = {
        .url = f->url,
        .key_file = f->has_key ? f->key_file : NULL,
        .may_be_new = may_create};
    int rv;

    repository_close(&f->repository);
    buf_clear(&f->error);
    rv = repository_open(&f->repository, &config, &f->error);
    return rv == 0 && may_create ? repository_create(&f->repository) : rv;
}

static struct backup_record record_of(const char *id, uint64_t created_epoch)
{
    return (struct backup_record){.kind = BACKUP_SANDBOX,
                                  .created_epoch = created_epoch,
                                  .id = bytes_of_string(id),
                                  .sandbox.spec = bytes_of_string("spec")};
}

/* Sandbox 0 has no state, and only sandbox 1 changes with `round`. */
static void put_state(struct buf *state, int sandbox, int round)
{
    for (int i = 0; i < sandbox * 3; i++) {
        buf_printf(state, "secret %d %d ", sandbox * i,
                   sandbox == 1 ? round : 0);
    }
}

static int add_all(struct backup_writer *writer, int round)
{
    struct buf record;
    struct buf state;
    int rv = 0;

    buf_init(&record, 1024);
    buf_init(&state, 1 << 16);
    for (int i = 0; rv == 0 && i < SANDBOXES; i++) {
        const char id[] = {'u', 's', 'e', 'r', (char)('a' + i), '\0'};
        const struct backup_record values = record_of(id, 100);
        struct manifest_entry entry;

        buf_clear(&record);
        buf_clear(&state);
        backup_record_encode(&record, &values);
        put_state(&state, i, round);
        assert_ok(backup_writer_enter_part(
            writer, manifest_part_of(&writer->base.manifest, &values)));
        if (i % 2 == 0 &&
            backup_writer_previous(writer, buf_bytes(&record), &entry)) {
            rv = backup_writer_add_entry(writer, &entry);
        } else {
            entry = (struct manifest_entry){.record = buf_bytes(&record),
                                            .version = {100, (uint64_t)round}};
            rv = backup_writer_add(writer, &entry, buf_bytes(&state));
        }
        rv = rv != 0 ? rv : backup_writer_reach(writer, values.id);
    }
    buf_close(&record);
    buf_close(&state);
    return rv;
}

static int write_backup(struct fixture *f, bool is_full, int round)
{
    struct backup_writer writer;
    struct backup_summary base;
    int rv = is_full ? 0 : repository_choose(&f->repository, NULL, &base);

    backup_writer_init(&writer, &f->repository);
    writer.part_size = f->part_size > 0 ? f->part_size : writer.part_size;
    rv = rv != 0 || is_full ? rv : backup_writer_follow(&writer, &base);
    rv = rv != 0 ? rv : add_all(&writer, round);
    writer.summary.epoch = 200;
    rv = rv != 0 ? rv : backup_writer_commit(&writer);
    if (rv == 0) {
        assert_int_equal(writer.changed, is_full ? SANDBOXES - 1 : 1);
    }
    backup_writer_close(&writer);
    return rv;
}

static void given_backup(struct fixture *f, bool is_full, int round)
{
    assert_ok(reopen(f, true));
    assert_ok(write_backup(f, is_full, round));
    assert_ok(reopen(f, false));
}

static void assert_newest(struct fixture *f, int round)
{
    struct backup_summary summary;
    struct backup_reader reader;
    struct buf expected;

    assert_ok(repository_choose(&f->repository, NULL, &summary));
    assert_ok(backup_reader_open(&reader, &f->repository, &summary));
    assert_int_equal(summary.sandboxes, SANDBOXES);
    buf_init(&expected, 1 << 16);
    for (size_t i = 0; i < SANDBOXES; i++) {
        const char id[] = {'u', 's', 'e', 'r', (char)('a' + i), '\0'};
        struct backup_record record = record_of(id, 0);
        struct manifest_entry entry;
        struct bytes state;

        assert_ok(backup_reader_find(&reader, &record, &entry));
        buf_clear(&expected);
        put_state(&expected, record.id.data[4] - 'a', round);
        assert_ok(backup_reader_state(&reader, &entry, &state));
        assert_true(bytes_equal(state, buf_bytes(&expected)));
    }
    buf_close(&expected);
    backup_reader_close(&reader);
}

static void ignore(void *arg, struct bytes sentence)
{
    (void)arg;
    assert_true(sentence.size > 0);
}

static struct verification verify(struct fixture *f)
{
    struct verification found = {.problem = ignore};
    int rv = reopen(f, false);

    if (rv == 0) {
        assert_ok(upkeep_verify(&f->repository, NULL, &found));
    } else {
        assert_true(f->error.size > 0);
        found.problems = 1;
    }
    return found;
}

/* --- Damage --------------------------------------------------------------- */

static int open_object(const struct fixture *f, const char *name)
{
    char path[2 * PATH_SIZE];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/%s", f->url, name);
    fd = open(path, O_RDWR | O_CLOEXEC);
    assert_true(fd >= 0);
    return fd;
}

static void flip(int fd, uint64_t offset, uint8_t bits)
{
    uint8_t byte = 0;

    assert_int_equal(pread(fd, &byte, 1, (off_t)offset), 1);
    byte ^= bits;
    assert_int_equal(pwrite(fd, &byte, 1, (off_t)offset), 1);
}

static void finds_flipped_bytes(struct fixture *f)
{
    const struct object_name mark = mark_name(&(struct mark){.cluster = 1});
    struct listing objects = {0};
    struct listing erasures = {0};
    struct rng rng;

    given_backup(f, true, 1);
    given_backup(f, false, 2);
    assert_ok(notes_put_erasure(&f->repository, bytes_of_string("x"), 5));
    assert_ok(repository_put(&f->repository, mark.text, bytes_of("", 0), NULL));
    assert_ok(repository_list(&f->repository, "backups/", &objects));
    assert_ok(repository_list(&f->repository, NOTES_ERASURES, &erasures));
    assert_int_equal(objects.count, 6);
    rng_init(&rng, 1);
    for (size_t i = 0; i < FLIPS; i++) {
        const char *others[] = {"repository", mark.text,
                                erasures.objects[0].name.text};
        int fd = open_object(f, i % 9 < 6 ? objects.objects[i % 9].name.text
                                          : others[i % 9 - 6]);
        /* Each byte of the head, then any. */
        uint64_t offset =
            i / 9 < 12 ? i / 9
                       : rng_below(&rng, (uint64_t)lseek(fd, 0, SEEK_END));
        uint8_t bits = (uint8_t)(1 + rng_below(&rng, 255));

        flip(fd, offset, bits);
        assert_true(verify(f).problems > 0);
        flip(fd, offset, bits);
        assert_int_equal(close(fd), 0);
    }
    assert_int_equal(verify(f).problems, 0);
    listing_close(&objects);
    listing_close(&erasures);
}

static void verify_finds_each_flipped_byte(void **state)
{
    finds_flipped_bytes(*state);
}

static void verify_finds_each_flipped_byte_with_a_key(void **state)
{
    write_key(*state, KEY_TEXT, strlen(KEY_TEXT));
    finds_flipped_bytes(*state);
}

static void an_object_under_another_name_is_damaged(void **state)
{
    struct fixture *f = *state;
    struct bytes payload;
    struct buf object;

    write_key(f, KEY_TEXT, strlen(KEY_TEXT));
    assert_ok(reopen(f, true));
    buf_init(&object, 1024);
    assert_ok(object_seal(&f->repository.key, "a", OBJECT_FORMAT,
                          bytes_of_string("secret"), &object));
    assert_null(memmem(object.data, object.size, "secret", 6));
    assert_err(object_open(&f->repository.key, "b", &object, &payload),
               ERR_CORRUPT);
    /* Nor can a plain object take the place of an encrypted object. */
    assert_ok(object_seal(&(struct backup_key){0}, "a", OBJECT_FORMAT,
                          payload = bytes_of("", 0), &object));
    assert_err(object_open(&f->repository.key, "a", &object, &payload),
               ERR_AUTH);
    for (size_t size = 0; size < 44; size++) {
        object.size = size;
        assert_err(object_open(&(struct backup_key){0}, "a", &object, &payload),
                   ERR_CORRUPT);
    }
    buf_close(&object);
}

static void backups_outlive_the_description(void **state)
{
    struct fixture *f = *state;

    write_key(f, KEY_TEXT, strlen(KEY_TEXT));
    given_backup(f, true, 1);
    assert_ok(
        f->repository.storage->remove(f->repository.storage, "repository"));
    assert_int_equal(verify(f).problems, 1);
    assert_newest(f, 1);
    write_key(f, KEY_TEXT "!", strlen(KEY_TEXT) + 1);
    assert_err(reopen(f, true), ERR_CORRUPT);
    write_key(f, KEY_TEXT, strlen(KEY_TEXT));
    given_backup(f, false, 2);
    assert_int_equal(verify(f).problems, 0);
}

static void a_key_file_may_come_from_any_editor(void **state)
{
    static const char saved[] = "\xef\xbb\xbf" KEY_TEXT " \r\n\r\n";
    struct fixture *f = *state;
    uint8_t binary[32] = {0};

    write_key(f, KEY_TEXT, strlen(KEY_TEXT));
    assert_ok(reopen(f, true));
    write_key(f, saved, sizeof(saved) - 1);
    assert_ok(reopen(f, false));
    write_key(f, binary, sizeof(binary));
    assert_err(reopen(f, false), ERR_AUTH);
    write_key(f, "password\n", 9);
    assert_err(reopen(f, false), ERR_REFUSED);
}

static void a_key_of_two_lines_survives_other_line_ends(void **state)
{
    static const char *const forms[] = {KEY_TEXT "\nb\n", KEY_TEXT "\r\nb\r\n",
                                        KEY_TEXT "\nb",
                                        "\xef\xbb\xbf" KEY_TEXT "\rb\r\r"};
    enum { FORMS = sizeof(forms) / sizeof(forms[0]) };
    struct fixture *f = *state;

    write_key(f, KEY_TEXT " \r\n b\n", strlen(KEY_TEXT) + 6);
    given_backup(f, true, 1);
    for (size_t i = 0; i < FORMS; i++) {
        /* As earlier releases derived it. */
        const struct digest exact =
            crypto_hmac(bytes_of_string("quorate backup key"),
                        bytes_of_string(forms[i]), bytes_of(NULL, 0));

        for (size_t j = 0; j < FORMS; j++) {
            struct backup_keys keys;

            write_key(f, forms[j], strlen(forms[j]));
            assert_ok(crypto_read_key(f->key_file, &keys, &f->error));
            assert_non_null(memmem(keys.list, keys.count * sizeof(keys.list[0]),
                                   &exact, sizeof(exact)));
            assert_ok(reopen(f, false));
        }
    }
    assert_newest(f, 1);
    write_key(f, KEY_TEXT "\nc\n", strlen(KEY_TEXT) + 3);
    assert_err(reopen(f, true), ERR_AUTH);
}

/* --- Interruptions -------------------------------------------------------- */

/* After so many changes the storage takes no more, as if the process were
 * killed or the disk full. */
static int changes_left;
static struct storage real;

static int put_or_die(struct storage *storage, const char *name,
                      struct bytes content)
{
    return changes_left-- > 0 ? real.put(storage, name, content) : ERR_IO;
}

static int remove_or_die(struct storage *storage, const char *name)
{
    return changes_left-- > 0 ? real.remove(storage, name) : ERR_IO;
}

static void die_after(struct fixture *f, int changes)
{
    assert_ok(reopen(f, true));
    real = *f->repository.storage;
    f->repository.storage->put = put_or_die;
    f->repository.storage->remove = remove_or_die;
    changes_left = changes;
}

static void a_backup_may_end_at_any_step(void **state)
{
    struct fixture *f = *state;
    int steps = 0;

    given_backup(f, true, 1);
    for (die_after(f, 0); write_backup(f, false, 2) != 0;
         die_after(f, ++steps)) {
        struct verification found = verify(f);

        assert_int_equal(found.problems, 0);
        assert_int_equal(found.backups, 1);
        assert_newest(f, 1);
    }
    assert_int_equal(steps, 3);
    assert_int_equal(verify(f).unfinished, 1 + 2);
    assert_newest(f, 2);
}

static void pruning_may_end_at_any_step(void **state)
{
    struct fixture *f = *state;
    struct pruning pruning;

    for (int round = 0; round < 6; round++) {
        given_backup(f, round % 2 == 0, round);
    }
    for (die_after(f, 1); upkeep_prune(&f->repository, 2, &pruning) != 0;
         die_after(f, 1)) {
        assert_int_equal(verify(f).problems, 0);
    }
    assert_int_equal(verify(f).backups, 4);
    assert_int_equal(f->repository.backups.count, 12);
    assert_newest(f, 5);
}

static void pruning_counts_only_series_that_can_be_restored(void **state)
{
    struct fixture *f = *state;
    struct backup_summary newest;
    struct object_name name;
    struct pruning pruning;

    for (int round = 0; round < 3; round++) {
        given_backup(f, true, round);
    }
    assert_ok(repository_choose(&f->repository, NULL, &newest));
    name = object_name_of_pack(&newest.series, &newest.name, 1);
    assert_ok(f->repository.storage->remove(f->repository.storage, name.text));
    /* A full backup that is running, and files of somebody else. */
    newest.name = backup_name_make(sys_wall_s() + 100, 1);
    name = object_name_of_pack(&newest.name, &newest.name, 1);
    assert_ok(repository_put(&f->repository, name.text, bytes_of("", 0), NULL));
    assert_ok(
        repository_put(&f->repository, "backups/0/x", bytes_of("", 0), NULL));
    assert_ok(reopen(f, false));
    assert_ok(upkeep_prune(&f->repository, 2, &pruning));
    assert_int_equal(pruning.objects, 0);

    newest.name =
        backup_name_make(sys_wall_s() - 2 * UPKEEP_UNFINISHED_AGE_S, 1);
    name = object_name_of_pack(&newest.name, &newest.name, 1);
    assert_ok(repository_put(&f->repository, name.text, bytes_of("", 0), NULL));
    assert_ok(reopen(f, false));
    assert_ok(upkeep_prune(&f->repository, 4, &pruning));
    assert_int_equal(pruning.objects, 1);
}

static void an_erasure_covers_what_was_born_before(void **state)
{
    struct fixture *f = *state;
    struct backup_record record = record_of("x", 0x100);
    struct listing erasures = {0};

    assert_ok(reopen(f, true));
    assert_ok(notes_put_erasure(&f->repository, record.id, 0x20));
    assert_ok(notes_put_erasure(&f->repository, record.id, 0x100));
    assert_ok(repository_list(&f->repository, NOTES_ERASURES, &erasures));
    assert_true(notes_is_erased(&f->repository, &erasures, &record));
    record.created_epoch++;
    assert_false(notes_is_erased(&f->repository, &erasures, &record));
    record.kind = BACKUP_COPY;
    record.copy.epoch = 0xff;
    assert_true(notes_is_erased(&f->repository, &erasures, &record));
    for (char id[2] = "a"; id[0] < 'x'; id[0]++) {
        record = record_of(id, 1);
        assert_false(notes_is_erased(&f->repository, &erasures, &record));
    }
    listing_close(&erasures);
}

/* --- Parts ---------------------------------------------------------------- */

enum { FOUR_ENTRIES = 400 };

static size_t count_objects(const struct fixture *f, const char *ending)
{
    size_t count = 0;

    for (size_t i = 0; i < f->repository.backups.count; i++) {
        count +=
            strstr(f->repository.backups.objects[i].name.text, ending) != NULL;
    }
    return count;
}

static void a_series_of_format_1_continues_in_parts(void **state)
{
    struct fixture *f = *state;

    given_backup(f, true, 1);
    assert_int_equal(count_objects(f, ".part"), 0);
    f->part_size = FOUR_ENTRIES;
    given_backup(f, false, 2);
    assert_int_equal(count_objects(f, ".part"), 3);
    f->part_size = FOUR_ENTRIES * 3 / 4; /* as if they had grown a little */
    given_backup(f, false, 3);
    assert_int_equal(count_objects(f, ".part"), 3 + 3);
    f->part_size = 1;
    given_backup(f, false, 4);
    assert_int_equal(count_objects(f, ".part"), 3 + 3 + SANDBOXES);
    assert_newest(f, 4);
    assert_int_equal(verify(f).problems, 0);
    assert_int_equal(verify(f).states, SANDBOXES - 1 + 3);
}

static void verify_finds_each_damaged_part(void **state)
{
    struct fixture *f = *state;

    f->part_size = FOUR_ENTRIES;
    given_backup(f, true, 1);
    given_backup(f, false, 2);
    for (size_t i = 0; i < f->repository.backups.count; i++) {
        int fd = open_object(f, f->repository.backups.objects[i].name.text);

        flip(fd, 20, 1);
        assert_true(verify(f).damaged > 0);
        flip(fd, 20, 1);
        assert_int_equal(close(fd), 0);
    }
    assert_int_equal(verify(f).problems, 0);
}

static void a_backup_needs_no_pack_that_it_has_replaced(void **state)
{
    struct fixture *f = *state;

    f->part_size = 1;
    given_backup(f, true, 1);
    given_backup(f, false, 2);
    assert_non_null(
        strstr(f->repository.backups.objects[0].name.text, "-000001.pack"));
    assert_ok(f->repository.storage->remove(
        f->repository.storage, f->repository.backups.objects[0].name.text));
    assert_int_equal(verify(f).damaged, 1);
    assert_newest(f, 2);
}

static void pruning_counts_no_series_with_a_damaged_part(void **state)
{
    struct fixture *f = *state;
    struct backup_summary newest;
    struct object_name name;
    struct pruning pruning;
    int fd;

    f->part_size = FOUR_ENTRIES;
    for (int round = 0; round < 3; round++) {
        given_backup(f, true, round);
    }
    assert_ok(repository_choose(&f->repository, NULL, &newest));
    name = object_name_of_part(&newest.series, &newest.name, 2);
    fd = open_object(f, name.text);
    flip(fd, 20, 1);
    assert_ok(upkeep_prune(&f->repository, 2, &pruning));
    assert_int_equal(pruning.objects, 0);
    flip(fd, 20, 1);
    assert_int_equal(close(fd), 0);
    assert_ok(upkeep_prune(&f->repository, 2, &pruning));
    assert_int_equal(pruning.objects, 3 + 3 + 2);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(verify_finds_each_flipped_byte),
        TEST(verify_finds_each_flipped_byte_with_a_key),
        TEST(an_object_under_another_name_is_damaged),
        TEST(backups_outlive_the_description),
        TEST(a_key_file_may_come_from_any_editor),
        TEST(a_key_of_two_lines_survives_other_line_ends),
        TEST(a_backup_may_end_at_any_step),
        TEST(pruning_may_end_at_any_step),
        TEST(pruning_counts_only_series_that_can_be_restored),
        TEST(an_erasure_covers_what_was_born_before),
        TEST(a_series_of_format_1_continues_in_parts),
        TEST(verify_finds_each_damaged_part),
        TEST(a_backup_needs_no_pack_that_it_has_replaced),
        TEST(pruning_counts_no_series_with_a_damaged_part),
    };

    return cmocka_run_group_tests_name("backup_repository", tests, NULL, NULL);
}
