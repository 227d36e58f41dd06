/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"
#include "machine.h"
#include "registry/replica_sets.h"

/* Raw options: what the machine reads of them, and the map around it. */
#define PRIORITY(digit)  "w\10priority" digit
#define RESOURCES        "w\11resourcesa\1"
#define CONFLICT(policy) "w\10conflict" policy
#define RF(digit)        "w\2rf" digit
#define MAP(count, pairs) \
    bytes_of("t\0\0\0" count pairs, sizeof("t\0\0\0" count pairs) - 1)

static struct command change_of(const char *id, struct bytes options)
{
    return (struct command){
        .type = COMMAND_CHANGE, .id = text(id), .sandbox.options = options};
}

/* A sandbox at a worker with room for 100 of each. */
static void given_sandbox(struct fixture *f, const char *id, uint32_t need)
{
    struct command attach = attach_of("a", INCARNATION_1);
    struct command claim;

    attach.agent.capacity = (struct resources){.cpu = 100, .memory = 100};
    assert_ok(apply(f, attach));
    claim = claim_of(id, "a", worker_of(f, "a")->lease);
    claim.sandbox.options = MAP("\2", CONFLICT("w\6latest") PRIORITY("a\2"));
    claim.sandbox.priority = 2;
    claim.sandbox.need = (struct resources){.cpu = need, .memory = need};
    assert_ok(apply(f, claim));
    buf_clear(&f->trace);
}

static void assert_options(const struct fixture *f, const char *id,
                           struct bytes options)
{
    assert_bytes(sandbox_of(f, id)->options, options.data, options.size);
}

static void the_others_stay(void **state)
{
    struct fixture *f = *state;
    struct command change =
        change_of("s", MAP("\2", PRIORITY("a\7") RESOURCES));

    given_sandbox(f, "s", 10);
    change.sandbox.priority = 7;
    change.sandbox.need.cpu = 20;
    assert_ok(apply(f, change));
    assert_events(f, "changed s a\n");
    assert_options(f, "s",
                   MAP("\3", CONFLICT("w\6latest") PRIORITY("a\7") RESOURCES));
    assert_int_equal(sandbox_of(f, "s")->priority, 7);
    assert_int_equal(sandbox_of(f, "s")->need.cpu, 20);
    assert_int_equal(sandbox_of(f, "s")->need.memory, 0);
    assert_int_equal(worker_of(f, "a")->committed.cpu, 20);
    /* A command has defaults for what its caller did not give. */
    change = change_of("s", MAP("\1", CONFLICT("w\10earliest")));
    change.sandbox.priority = 5;
    assert_ok(apply(f, change));
    assert_options(
        f, "s", MAP("\3", PRIORITY("a\7") RESOURCES CONFLICT("w\10earliest")));
    assert_int_equal(sandbox_of(f, "s")->priority, 7);
    assert_int_equal(sandbox_of(f, "s")->need.cpu, 20);
    assert_ok(apply(f, change_of("s", MAP("\0", ""))));
    assert_int_equal(sandbox_of(f, "s")->priority, 7);
}

static void room_is_needed(void **state)
{
    struct fixture *f = *state;
    struct command change = change_of("s", MAP("\1", RESOURCES));
    uint64_t b = given_worker(f, "b");
    uint64_t epoch;

    given_sandbox(f, "s", 40);
    given_sandbox(f, "t", 40);
    change.sandbox.need = (struct resources){.cpu = 61, .memory = 60};
    assert_err(apply(f, change), ERR_NO_CAPACITY);
    assert_int_equal(sandbox_of(f, "s")->need.cpu, 40);
    change.sandbox.need.cpu = 60;
    assert_ok(apply(f, change));
    /* Also where it is to go. */
    epoch = sandbox_of(f, "s")->epoch;
    assert_ok(apply(f, started_of("s", epoch, "pid")));
    assert_ok(apply(f, relocate_of("s", epoch, "b", b)));
    change.sandbox.need = (struct resources){.cpu = 50, .memory = 30};
    assert_ok(apply(f, change));
    assert_int_equal(worker_of(f, "b")->awaited.cpu, 50);
    assert_int_equal(worker_of(f, "b")->awaited.memory, 30);
}

static void waiting_one_gets_another_turn(void **state)
{
    struct fixture *f = *state;
    struct command change = change_of("s", MAP("\1", PRIORITY("a\7")));
    const struct registry *registry = &f->machine.registry;

    given_sandbox(f, "s", 1);
    given_sandbox(f, "t", 1);
    assert_ok(
        apply(f, lease_of(COMMAND_RELEASE, "a", worker_of(f, "a")->lease)));
    change.sandbox.priority = 7;
    assert_ok(apply(f, change));
    assert_ptr_equal(registry->unplaced[7].next,
                     &sandbox_of(f, "s")->worker_link);
    assert_ptr_equal(registry->unplaced[2].next,
                     &sandbox_of(f, "t")->worker_link);
}

static void state_gets_more_replicas(void **state)
{
    struct fixture *f = *state;
    const uint64_t next[] = {7, 8, 9};
    struct replica_set replica_set;

    given_sandbox(f, "s", 1);
    assert_ok(apply(f, (struct command){.type = COMMAND_MOVE,
                                        .id = text("s"),
                                        .replica_set.created_epoch =
                                            sandbox_of(f, "s")->created_epoch,
                                        .replica_count = 3,
                                        .replicas = {7, 8, 9}}));
    assert_ok(apply(f, change_of("s", MAP("\1", RF("a\5")))));
    assert_true(registry_find_replica_set(&f->machine.registry, text("s"),
                                          &replica_set));
    assert_int_equal(replica_set.wanted, 5);
    assert_int_equal(replica_set.count, 2);
    assert_memory_equal(replica_set.next->replicas, next, sizeof(next));
}

static void what_is_refused(void **state)
{
    struct fixture *f = *state;
    static uint8_t big[REGISTRY_OPTIONS_SIZE_MAX] = "t\0\0\0\1w\1xm";

    given_sandbox(f, "s", 1);
    assert_err(apply(f, change_of("t", MAP("\0", ""))), ERR_NOT_FOUND);
    assert_err(apply(f, change_of("s", bytes_of("a\1", 2))), ERR_BADARG);
    assert_err(apply(f, change_of("s", MAP("\1", "w\4modew\11available"))),
               ERR_BADARG);
    /* Alone they would fit. */
    big[9] = 0;
    big[10] = 0;
    big[11] = (uint8_t)((sizeof(big) - 13) >> 8);
    big[12] = (uint8_t)(sizeof(big) - 13);
    assert_err(apply(f, change_of("s", bytes_of(big, sizeof(big)))), ERR_LIMIT);
    assert_ok(apply(f, stop_of("s")));
    assert_err(apply(f, change_of("s", MAP("\0", ""))), ERR_NOT_FOUND);
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_version_3, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_others_stay),
        TEST(room_is_needed),
        TEST(waiting_one_gets_another_turn),
        TEST(state_gets_more_replicas),
        TEST(what_is_refused),
    };

    return cmocka_run_group_tests_name("command_change", tests, NULL, NULL);
}
