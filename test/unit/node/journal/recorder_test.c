/* SPDX-License-Identifier: Apache-2.0
 * The lines of the ownership journal of a member. */
#include "node/consensus/internal.h"
#include "node/journal/recorder.h"
#include "node/scheduling/scheduling.h"
#include "registry/conflict_copies.h"
#include "unit/node/fixture.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PATH_SIZE = 512,
    STORY_SIZE = 4096,
    FILE_MAX = 4 * 1024 * 1024,
    FILES_MAX = 8,
};

/* --- Reading it ----------------------------------------------------------- */

/* One line for each record: its type, of whom, and why. What replicas do comes
 * from another thread, at any time. */
static void add_record(char *story, const struct journal_record *record)
{
    struct bytes who = record->id.size > 0 ? record->id : record->worker;
    size_t size = strlen(story);

    if (record->type < JOURNAL_ACCEPTED) {
        (void)snprintf(story + size, STORY_SIZE - size, "%s %.*s %s\n",
                       journal_type_name(record->type), (int)who.size,
                       (const char *)who.data,
                       record->type == JOURNAL_OPEN
                           ? "-"
                           : journal_cause_name(record->code));
    }
}

static void add_file(char *story, const char *path)
{
    struct journal_record record;
    struct buf content;
    struct bytes rest;
    uint16_t version;
    size_t used;

    buf_init(&content, FILE_MAX);
    assert_ok(sys_read_file(path, FILE_MAX, &content));
    rest = buf_bytes(&content);
    assert_ok(journal_file_check(rest, &version));
    used = JOURNAL_FILE_HEAD_SIZE;
    while (rest.size > used) {
        rest = bytes_of(rest.data + used, rest.size - used);
        assert_ok(journal_record_read(version, rest, &record, &used));
        add_record(story, &record);
    }
    buf_close(&content);
}

static int is_journal(const struct dirent *entry)
{
    return strstr(entry->d_name, ".ownership") != NULL;
}

/* Of all files in a directory below that of the test; how many there are. */
static int read_story(const struct fixture *f, const char *name, char *story)
{
    struct dirent **files;
    char path[PATH_SIZE];
    int count;

    (void)snprintf(path, sizeof(path), "%s/%s", f->dir, name);
    count = scandir(path, &files, is_journal, alphasort);
    assert_in_range(count, 0, FILES_MAX);
    story[0] = '\0';
    for (int i = 0; i < count; i++) {
        (void)snprintf(path, sizeof(path), "%s/%s/%s", f->dir, name,
                       files[i]->d_name);
        add_file(story, path);
        free(files[i]);
    }
    free(files);
    return count;
}

/* --- Writing it ----------------------------------------------------------- */

static int set_up(void **state)
{
    int rv = fixture_idle(state);
    struct fixture *f = *state;

    fixture_set(f, 0, "ownership_journal_size", "1MiB");
    return rv;
}

static void start(struct fixture *f)
{
    fixture_start(f, 0);
    await(f, f->node->is_ready);
}

static void the_life_of_a_sandbox_is_written_in_order(void **state)
{
    struct fixture *f = *state;
    char story[STORY_SIZE];
    struct remote *worker;
    uint32_t number;

    start(f);
    worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    (void)worker_create(f, worker, "a", "#{}");
    number = remote_ask(worker, "quorate", "stop_sandbox", "[\"a\"]");
    await(f, remote_heard(worker, "stop") != NULL);
    remote_tell(
        worker, "quorate", "stopped", "{\"a\", %llu, shutdown}",
        (unsigned long long)number_of(remote_heard(worker, "start"), "epoch"));
    assert_string_equal(fixture_await_answer(f, worker, number), "ok");
    remote_tell(worker, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, remote_heard(worker, "lease_lost") != NULL);
    fixture_stop(f, 0);
    assert_int_equal(read_story(f, "q1", story), 1);
    assert_string_equal(story, "open q1@127.0.0.1 -\n"
                               "lease_granted w@127.0.0.1 none\n"
                               "placed a none\n"
                               "claimed a none\n"
                               "ordered_start a none\n"
                               "started a none\n"
                               "stopping a none\n"
                               "ordered_stop a none\n"
                               "removed a stopped\n"
                               "death w@127.0.0.1 detached\n"
                               "lease_ended w@127.0.0.1 released\n"
                               "close  none\n");
}

static void a_lease_that_runs_out_says_so(void **state)
{
    struct fixture *f = *state;
    char story[STORY_SIZE];
    struct remote *worker;

    start(f);
    worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    (void)worker_create(f, worker, "a", "#{}");
    f->node->now_ms += f->members[0].settings.ttl_leader_ms;
    controller_turn(f->node);
    await(f, remote_heard(worker, "lease_lost") != NULL);
    fixture_stop(f, 0);
    (void)read_story(f, "q1", story);
    assert_has(story, "lease_ended w@127.0.0.1 expired\n"
                      "unplaced a expired\n");
}

static void none_is_kept_if_none_is_wanted(void **state)
{
    struct fixture *f = *state;
    char story[STORY_SIZE];

    fixture_set(f, 0, "ownership_journal_size", "0");
    start(f);
    fixture_stop(f, 0);
    assert_int_equal(read_story(f, "q1", story), 0);
}

/* Nor is that directory locked any more when the member has ended. */
static void it_may_have_a_directory_of_its_own(void **state)
{
    struct fixture *f = *state;
    char story[STORY_SIZE];
    char path[PATH_SIZE];

    (void)snprintf(path, sizeof(path), "%s/journal", f->dir);
    fixture_set(f, 0, "ownership_journal_dir", path);
    start(f);
    fixture_stop(f, 0);
    start(f);
    fixture_stop(f, 0);
    assert_int_equal(read_story(f, "journal", story), 2);
    assert_int_equal(read_story(f, "q1", story), 0);
}

static void a_state_that_is_restored_is_told(void **state)
{
    struct fixture *f = *state;
    char story[STORY_SIZE];

    start(f);
    f->node->consensus->snapshot.is_wanted = true;
    await(f, consensus_snapshots(f->node)->taken_count == 1);
    fixture_stop(f, 0);
    (void)read_story(f, "q1", story);
    assert_null(strstr(story, "restored"));
    start(f);
    assert_true(consensus_restored_index(f->node) > 0);
    fixture_stop(f, 0);
    (void)read_story(f, "q1", story);
    assert_has(story, "restored  none\n");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(the_life_of_a_sandbox_is_written_in_order),
        TEST(a_lease_that_runs_out_says_so),
        TEST(none_is_kept_if_none_is_wanted),
        TEST(it_may_have_a_directory_of_its_own),
        TEST(a_state_that_is_restored_is_told),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
