/* SPDX-License-Identifier: Apache-2.0
 * The configuration in the log, against a model that keeps every revision. The
 * machine goes through a snapshot after every command. */
#include "base/mem.h"
#include "base/rng.h"
#include "command/command_snapshot.h"
#include "command/snapshot_load.h"
#include "machine.h"

#include <stdio.h>

enum { KEYS = 6, STEPS = 300, SNAPSHOT_MAX = 8 * 1024 * 1024 };

/* A table as one byte for each key and label; 0: no value. */
struct values {
    uint8_t of[KEYS];
};

static int step(struct fixture *f, struct command command)
{
    assert_ok(command_validate(&command));
    assert_ok(command_apply(&f->machine, ++f->index, &command, &f->result));
    through_a_snapshot(f, NULL);
    return f->result.rv;
}

static int set_up(void **state)
{
    (void)set_up_machine(state);
    return step(*state, (struct command){.type = COMMAND_RAISE,
                                         .cluster.version = COMMAND_VERSION_4});
}

static struct command configure(enum config_action action, uint64_t expected,
                                const struct buf *items)
{
    assert_ok(buf_error(items));
    return (struct command){.type = COMMAND_CONFIGURE,
                            .config = {.expected = expected,
                                       .time_ms = 5,
                                       .action = (uint8_t)action,
                                       .items = buf_bytes(items)}};
}

static struct config_item item_of(size_t place, const uint8_t *value)
{
    return (struct config_item){.key = bytes_of(&"abc"[place / 2], 1),
                                .label = text(place % 2 ? "zone=a" : ""),
                                .value = bytes_of(value, *value != 0)};
}

static void assert_table(struct bytes table, const struct values *values)
{
    uint32_t count = 0;

    assert_true(config_is_table(table));
    for (size_t i = 0; i < KEYS; i++) {
        struct config_item wanted = item_of(i, &values->of[i]);
        struct config_item found = {.revision = 0};

        count += config_items_find(table, wanted.key, wanted.label, &found);
        assert_true(bytes_equal(found.value, wanted.value));
    }
    assert_int_equal(config_items_count(table), count);
}

/* Draws the items of an action, and does to `values` what it should do. */
static void draw(struct rng *rng, enum config_action action, struct buf *items,
                 struct values *values)
{
    for (size_t i = 0; i < KEYS; i++) {
        uint8_t value = (uint8_t)(rng_next(rng) % 3);
        bool is_given = action == CONFIG_SET ? rng_next(rng) % 3 == 0 : value;
        struct config_item item = item_of(i, &value);

        if (is_given) {
            config_item_put(items, &item);
        }
        if (action == CONFIG_SET ? is_given
                                 : action != CONFIG_MERGE || !values->of[i]) {
            values->of[i] = value;
        }
    }
}

static void every_kept_revision_is_what_the_model_had(void **state)
{
    static struct values past[STEPS + 1];
    static uint64_t revisions[STEPS + 1];
    struct fixture *f = *state;
    size_t last = 0;
    struct buf items;
    struct rng rng;

    rng_init(&rng, 1);
    buf_init(&items, CONFIG_SIZE_MAX);
    for (int i = 0; i < STEPS; i++) {
        enum config_action action =
            (enum config_action)(CONFIG_SET + rng_next(&rng) % 4);
        struct values next = past[last];

        buf_clear(&items);
        draw(&rng, action, &items, &next);
        assert_ok(step(f, configure(action, revisions[last], &items)));
        if (memcmp(&next, &past[last], sizeof(next)) != 0) {
            past[++last] = next;
            revisions[last] = f->index;
        }
        assert_int_equal(f->result.epoch, revisions[last]);
    }
    buf_close(&items);
    assert_true(last > CONFIG_HISTORY_MAX && last < STEPS);
    for (size_t i = 0; i <= last; i++) {
        bool is_kept = last - i <= CONFIG_HISTORY_MAX;

        assert_int_equal(
            config_store_at(&f->machine.config, revisions[i], &items),
            is_kept ? 0 : ERR_NOT_FOUND);
        if (is_kept) {
            assert_table(buf_bytes(&items), &past[i]);
        }
        buf_close(&items);
    }
}

static void put_one(struct buf *items, uint8_t value)
{
    struct config_item item = item_of(0, &value);

    buf_init(items, CONFIG_SIZE_MAX);
    config_item_put(items, &item);
}

static void a_change_is_made_once_for_its_request_id(void **state)
{
    struct fixture *f = *state;
    struct command command;
    struct buf items;
    uint64_t revision;

    assert_ok(step(f, (struct command){.type = COMMAND_OPEN_SESSION,
                                       .member = {.id = 1, .nonce = 1}}));
    put_one(&items, 1);
    command = configure(CONFIG_SET, 77, &items);
    command.request = (struct request_id){1, f->index, 1};
    assert_err(step(f, command), ERR_STALE_VERSION);
    command.config.expected = 0; /* validated again */
    assert_ok(step(f, command));
    revision = f->index;
    assert_ok(step(f, command));
    assert_true(f->result.is_repeated);
    assert_int_equal(f->result.epoch, revision);
    assert_int_equal(f->machine.config.change_count, 1);
    buf_close(&items);

    put_one(&items, 2);
    command = configure(CONFIG_SET, COMMAND_ANY_REVISION, &items);
    assert_ok(step(f, command));
    assert_ok(command_apply(&f->machine, f->index, &command, &f->result));
    assert_err(f->result.rv, ERR_BUSY);
    buf_close(&items);
}

static void put_many(struct buf *items, char first, int count, size_t size)
{
    static uint8_t value[CONFIG_VALUE_SIZE_MAX + 1];

    buf_clear(items);
    for (int i = 0; i < count; i++) {
        char key[16];

        (void)snprintf(key, sizeof(key), "%c%05d", first, i);
        config_item_put(items,
                        &(struct config_item){.key = text(key),
                                              .value = bytes_of(value, size)});
    }
}

static void limits_change_nothing_and_bound_the_history(void **state)
{
    struct fixture *f = *state;
    const struct config_store *store = &f->machine.config;
    struct buf items;

    buf_init(&items, CONFIG_SIZE_MAX);
    put_many(&items, 'a', 1, CONFIG_VALUE_SIZE_MAX + 1);
    assert_err(step(f, configure(CONFIG_SET, 0, &items)), ERR_BADARG);
    put_many(&items, 'a', CONFIG_KEYS_MAX + 1, 1);
    assert_err(step(f, configure(CONFIG_SET, 0, &items)), ERR_LIMIT);
    put_many(&items, '=', 1, 1);
    assert_err(step(f, configure(CONFIG_SET, 0, &items)), ERR_BADARG);
    assert_int_equal(store->revision, 0);

    for (char first = 'a'; first < 'm'; first++) {
        put_many(&items, first, 8, CONFIG_VALUE_SIZE_MAX - 27);
        assert_int_equal(items.size, CONFIG_SIZE_MAX);
        assert_ok(step(f, configure(CONFIG_REVERT, store->revision, &items)));
    }
    assert_int_equal(store->change_count, 7);
    put_many(&items, 'z', 1, 1);
    assert_err(step(f, configure(CONFIG_MERGE, store->revision, &items)),
               ERR_LIMIT);
    assert_int_equal(store->revision, f->index - 1);
    buf_close(&items);
}

static void a_recovery_keeps_it_and_a_final_backup_freezes_it(void **state)
{
    struct fixture *f = *state;
    struct buf items;

    put_one(&items, 1);
    assert_ok(step(f, configure(CONFIG_SET, 0, &items)));
    buf_close(&items);
    assert_ok(
        step(f, (struct command){
                    .type = COMMAND_RECOVER,
                    .recovery = {.member = 1, .cluster = 2, .jump = 1000}}));
    assert_table(buf_bytes(&f->machine.config.table), &(struct values){{1}});
    put_one(&items, 2);
    assert_ok(step(f, configure(CONFIG_SET, COMMAND_ANY_REVISION, &items)));
    assert_int_equal(f->machine.config.revision, f->index + 1000);
    assert_ok(step(
        f, (struct command){.type = COMMAND_BACKUP_STOP, .backup.run = 1}));
    assert_err(step(f, configure(CONFIG_SET, COMMAND_ANY_REVISION, &items)),
               ERR_BUSY);
    buf_close(&items);
}

static void without_memory_nothing_changes(void **state)
{
    struct fixture *f = *state;
    struct command command;
    struct buf items;
    uint64_t count = 0;
    int rv;

    put_one(&items, 1);
    command = configure(CONFIG_SET, 0, &items);
    do {
        assert_int_equal(f->machine.config.revision, 0);
        mem_fail_after(count++);
        rv = command_apply(&f->machine, f->index + 1, &command, &f->result);
        mem_fail_after(UINT64_MAX);
    } while (rv == ERR_NOMEM);
    assert_true(count > 1);
    assert_table(buf_bytes(&f->machine.config.table), &(struct values){{1}});
    buf_close(&items);
}

#define CASE(test) \
    cmocka_unit_test_setup_teardown(test, set_up, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(every_kept_revision_is_what_the_model_had),
        CASE(a_change_is_made_once_for_its_request_id),
        CASE(limits_change_nothing_and_bound_the_history),
        CASE(a_recovery_keeps_it_and_a_final_backup_freezes_it),
        CASE(without_memory_nothing_changes),
    };

    return cmocka_run_group_tests_name("command_configure", tests, NULL, NULL);
}
