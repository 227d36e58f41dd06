/* SPDX-License-Identifier: Apache-2.0
 * Goal: whenever the power fails, and whatever of the unflushed bytes is on
 * disk then, the state store has all that it has acknowledged, and no other
 * values.
 *
 * Method: a process carries out random batches, and ends at a random call that
 * writes or flushes; the next one looks at all states, and continues. */
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "store/state/state_values_mutation.h"
#include "store/state/state_writer.h"
#include "unit/store/power_cut.h"

#include <stdio.h>
#include <sys/mman.h>
#include <sys/wait.h>

enum {
    IDS = 12,
    BATCH_MAX = 4,
    ROUNDS = 40,
    SEEDS = 2,
    CALLS_MAX = 120,
    VALUE_MAX = 5 * 1024 * 1024,
    MAP_SIZE = 512 * 1024 * 1024,
    PATH_SIZE = 256,
};

struct known {
    bool has_version;
    uint64_t epoch;
    uint64_t seq;
    uint32_t size;
    uint32_t content; /* the seed of its bytes */
    uint64_t promised;
};

/* Shared with the process that ends. */
struct model {
    struct known acknowledged[IDS];
    struct known asked[IDS];   /* after the requests under way */
    struct known between[IDS]; /* after the first one of two */
    bool is_under_way[IDS];
    uint64_t contents; /* different ones so far */
    uint64_t epochs;
    uint64_t batches;
    bool had_hole; /* file_tail.h */
};

struct fixture {
    char dir[PATH_SIZE];
    struct model *model;
    struct state_writer writer;
    uint8_t *value;
    struct rng rng;
    bool is_paced; /* pages are written before their commit */
};

static struct bytes content(const struct fixture *fixture,
                            const struct known *known)
{
    uint64_t word = known->content * UINT64_C(0x9e3779b97f4a7c15);

    for (size_t i = 0; i < known->size; i++) {
        fixture->value[i] = (uint8_t)(word >> (i % 8 * 8));
        word += i % 8 == 7;
    }
    return bytes_of(fixture->value, known->size);
}

/* --- Requests ------------------------------------------------------------- */

static struct state_item *item_of(const struct state_message *request)
{
    struct state_item *item;
    struct buf buf;

    buf_init(&buf, STATE_MESSAGE_SIZE_MAX);
    assert_ok(state_message_encode(request, &buf));
    item = state_item_new(buf_bytes(&buf));
    assert_non_null(item);
    buf_close(&buf);
    assert_ok(state_message_decode(bytes_of(item->data, item->data_size),
                                   &item->request));
    item->log = (struct state_db_log){.epoch = UINT64_MAX, .may_place = true};
    return item;
}

static void make_id(char id[8], size_t number)
{
    (void)snprintf(id, 8, "id-%02zu", number);
}

static struct state_item *write_item(struct fixture *fixture, size_t number)
{
    static const uint32_t large[] = {100, 16384, 65541, 65541, 300000, 900000};
    /* These give the table many pages. */
    static const uint32_t small[] = {100, 1500, 1900, 1900, 5000, 16384};
    const uint32_t *sizes = fixture->is_paced ? small : large;
    const struct known *old = &fixture->model->acknowledged[number];
    struct known *next = &fixture->model->asked[number];
    struct state_message request = {
        .kind = STATE_KIND_WRITE, .has_version = true, .has_value = true};
    /* More than the log takes: its batch is committed to the table. */
    bool is_huge = rng_below(&fixture->rng, 25) == 0 && !fixture->is_paced;
    struct state_item *item;
    char id[8];

    next->epoch = ++fixture->model->epochs;
    next->seq = 1 + rng_below(&fixture->rng, 9);
    next->promised = next->epoch;
    if (!old->has_version || rng_below(&fixture->rng, 6) > 0) {
        next->content = (uint32_t)++fixture->model->contents;
        next->size = is_huge ? VALUE_MAX : sizes[rng_below(&fixture->rng, 6)];
    }
    next->has_version = true;
    make_id(id, number);
    request.id = bytes_of_string(id);
    request.stamp.version =
        (struct state_version){.epoch = next->epoch, .seq = next->seq};
    request.value = content(fixture, next);
    request.crc = crc32c(0, request.value);
    item = item_of(&request);
    item->log.may_place = !is_huge && rng_below(&fixture->rng, 8) > 0;
    return item;
}

static struct state_item *promise_item(struct fixture *fixture, size_t number)
{
    struct known *next = &fixture->model->asked[number];
    struct state_message request = {.kind = STATE_KIND_PROMISE};
    char id[8];

    next->promised = ++fixture->model->epochs;
    make_id(id, number);
    request.id = bytes_of_string(id);
    request.stamp.version.epoch = next->promised;
    return item_of(&request);
}

static struct state_item *forget_item(struct fixture *fixture, size_t number)
{
    struct state_item *item;
    char id[8];

    fixture->model->asked[number] = (struct known){.has_version = false};
    make_id(id, number);
    item = state_item_new(bytes_of_string(id));
    assert_non_null(item);
    item->is_forget = true;
    item->forget_epoch = ++fixture->model->epochs;
    item->request.id = bytes_of(item->data, item->data_size);
    return item;
}

/* --- Looking -------------------------------------------------------------- */

static void ignore(void *arg, size_t begin, size_t end)
{
    (void)arg;
    (void)begin;
    (void)end;
}

static bool is_it(const struct fixture *fixture,
                  const struct state_message *answer, const struct known *known)
{
    return answer->has_version == known->has_version &&
           answer->promised == known->promised &&
           (!known->has_version ||
            (answer->stamp.version.epoch == known->epoch &&
             answer->stamp.version.seq == known->seq &&
             bytes_equal(answer->value, content(fixture, known))));
}

/* What is stored is what was acknowledged, or the request under way. */
static void look_at(struct fixture *fixture, size_t number)
{
    struct model *model = fixture->model;
    struct state_message request = {.kind = STATE_KIND_READ};
    struct state_message answer;
    struct state_item *item;
    char id[8];

    make_id(id, number);
    request.id = bytes_of_string(id);
    item = item_of(&request);
    state_writer_run(&fixture->writer, &item, 1, ignore, NULL);
    assert_ok(state_message_decode(buf_bytes(&item->answer), &answer));
    assert_int_equal(answer.status, STATE_STATUS_OK);
    if (model->is_under_way[number] &&
        is_it(fixture, &answer, &model->asked[number])) {
        model->acknowledged[number] = model->asked[number];
    } else if (model->is_under_way[number] &&
               is_it(fixture, &answer, &model->between[number])) {
        model->acknowledged[number] = model->between[number];
    } else if (!is_it(fixture, &answer, &model->acknowledged[number])) {
        fail_msg("%s after %llu batches: epoch %llu, seq %llu, not %llu, %llu",
                 id, (unsigned long long)model->batches,
                 (unsigned long long)answer.stamp.version.epoch,
                 (unsigned long long)answer.stamp.version.seq,
                 (unsigned long long)model->acknowledged[number].epoch,
                 (unsigned long long)model->acknowledged[number].seq);
    }
    model->is_under_way[number] = false;
    state_item_free(item);
}

/* --- The process that ends ------------------------------------------------ */

static void open_store(struct fixture *fixture)
{
    struct buf error;
    int rv;

    buf_init(&error, 1000);
    rv = state_writer_open(&fixture->writer, fixture->dir, MAP_SIZE, &error);
    if (rv != 0) {
        fail_msg("%.*s", (int)error.size, (const char *)error.data);
    }
    buf_close(&error);
    fixture->writer.env.pacing.until_us = fixture->is_paced ? UINT64_MAX : 0;
    fixture->writer.env.pacing.slow_us = UINT64_MAX;
    fixture->writer.env.tail.changes_min = 0;
}

static void run_batch(struct fixture *fixture)
{
    struct model *model = fixture->model;
    struct state_item *items[BATCH_MAX];
    size_t numbers[BATCH_MAX];
    size_t count = 0;
    size_t number = (size_t)rng_below(&fixture->rng, IDS);

    while (count + 1 < BATCH_MAX && number < IDS) {
        uint64_t kind = rng_below(&fixture->rng, 10);

        model->asked[number] = model->acknowledged[number];
        numbers[count] = number;
        items[count++] = kind == 0   ? forget_item(fixture, number)
                         : kind == 1 ? promise_item(fixture, number)
                                     : write_item(fixture, number);
        model->between[number] = model->asked[number];
        if (kind > 7) {
            numbers[count] = number;
            items[count++] = forget_item(fixture, number);
        }
        model->is_under_way[number] = true;
        number += 1 + (size_t)rng_below(&fixture->rng, IDS / 2);
    }
    state_writer_run(&fixture->writer, items, count, ignore, NULL);
    for (size_t i = 0; i < count; i++) {
        model->acknowledged[numbers[i]] = model->asked[numbers[i]];
        model->is_under_way[numbers[i]] = false;
        state_item_free(items[i]);
    }
    model->batches++;
    model->had_hole |= fixture->writer.env.tail.end > 0;
}

static void work_until_the_power_fails(struct fixture *fixture, uint64_t seed)
{
    rng_init(&fixture->rng, seed);
    power_cut_after(rng_below(&fixture->rng, CALLS_MAX), seed);
    open_store(fixture);
    for (;;) {
        run_batch(fixture);
        if (fixture->is_paced && state_writer_is_paced(&fixture->writer)) {
            (void)state_writer_pace(&fixture->writer,
                                    rng_below(&fixture->rng, STATE_PACED_MS));
        }
        if (rng_below(&fixture->rng, fixture->is_paced ? 6 : 3) == 0) {
            assert_ok(state_writer_settle(&fixture->writer));
        }
        if (rng_below(&fixture->rng, 5) == 0) {
            look_at(fixture, (size_t)rng_below(&fixture->rng, IDS));
        }
        if (rng_below(&fixture->rng, 40) == 0) {
            state_writer_close(&fixture->writer);
            open_store(fixture);
        }
    }
}

static void what_was_acknowledged_survives_each_power_cut(void **state)
{
    struct fixture *fixture = *state;
    const char *only = getenv("POWER_CUTS");
    uint64_t rounds = only == NULL ? ROUNDS : strtoull(only, NULL, 10);

    /* A start that didn't finish has nothing to lose. */
    open_store(fixture);
    state_writer_close(&fixture->writer);
    for (uint64_t seed = 0; seed < rounds; seed++) {
        pid_t process = fork();
        int status = 0;

        assert_true(process >= 0);
        if (process == 0) {
            work_until_the_power_fails(fixture, seed);
        }
        assert_int_equal(waitpid(process, &status, 0), process);
        assert_true(WIFEXITED(status));
        assert_int_equal(WEXITSTATUS(status), POWER_CUT_EXIT);
#ifdef RAFT_MUTATIONS
        (void)printf("%llu power cuts\n", (unsigned long long)seed + 1);
        (void)fflush(stdout);
#endif
        open_store(fixture);
        for (size_t i = 0; i < IDS; i++) {
            look_at(fixture, i);
        }
        state_writer_close(&fixture->writer);
    }
    print_message("%llu batches\n",
                  (unsigned long long)fixture->model->batches);
    assert_true(fixture->model->batches > rounds);
    assert_true(fixture->model->had_hole);
    /* Large values have had places of their own. */
    assert_true(fixture->writer.env.has_places);
}

static void it_survives_cuts_between_early_writes_too(void **state)
{
    ((struct fixture *)*state)->is_paced = true;
    what_was_acknowledged_survives_each_power_cut(state);
}

static void empty(const struct fixture *fixture)
{
    static const char *const names[] = {"state.mdb", "state.mdb-lock",
                                        "state.mdb.new", "state.journal"};
    char path[2 * PATH_SIZE];

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        (void)snprintf(path, sizeof(path), "%s/%s", fixture->dir, names[i]);
        (void)unlink(path);
    }
}

/* Whichever call of the very first start is the last one. */
static void a_cut_while_it_is_created_does_no_harm(void **state)
{
    struct fixture *fixture = *state;
    int status = POWER_CUT_EXIT;
    uint64_t left;

    for (left = 0; status == POWER_CUT_EXIT; left++) {
        for (uint64_t seed = 0; seed < SEEDS; seed++) {
            pid_t process = fork();

            assert_true(process >= 0);
            if (process == 0) {
                power_cut_after(left, seed);
                open_store(fixture);
                _exit(0);
            }
            assert_int_equal(waitpid(process, &status, 0), process);
            assert_true(WIFEXITED(status));
            status = WEXITSTATUS(status);
            assert_true(status == POWER_CUT_EXIT || status == 0);
            open_store(fixture);
            state_writer_close(&fixture->writer);
            empty(fixture);
        }
    }
    print_message("%llu calls\n", (unsigned long long)left);
    assert_true(left > 3);
}

static int set_up(void **state)
{
    struct fixture *fixture = mem_alloc(sizeof(*fixture));

    assert_non_null(fixture);
    (void)snprintf(fixture->dir, sizeof(fixture->dir), "/tmp/power.XXXXXX");
    assert_non_null(mkdtemp(fixture->dir));
    fixture->model = mmap(NULL, sizeof(*fixture->model), PROT_READ | PROT_WRITE,
                          MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(fixture->model != MAP_FAILED);
    fixture->value = mem_alloc(VALUE_MAX);
    assert_non_null(fixture->value);
    *state = fixture;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *fixture = *state;

    empty(fixture);
    assert_int_equal(rmdir(fixture->dir), 0);
    assert_int_equal(munmap(fixture->model, sizeof(*fixture->model)), 0);
    mem_free(fixture->value);
    mem_free(fixture);
    return 0;
}

int main(void)
{
#ifdef RAFT_MUTATIONS
    state_values_mutation =
        (enum state_values_mutation)strtoul(getenv("MUTATION"), NULL, 10);
#endif
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            what_was_acknowledged_survives_each_power_cut, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            it_survives_cuts_between_early_writes_too, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_cut_while_it_is_created_does_no_harm,
                                        set_up, tear_down),
    };

    return cmocka_run_group_tests_name("state_power", tests, NULL, NULL);
}
