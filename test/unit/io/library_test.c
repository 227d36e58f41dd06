/* SPDX-License-Identifier: Apache-2.0
 * io/library, with LMDB in the place of an optional library. */
#include "io/library.h"
#include "lib/test.h"

static char *(*error_text)(int error);
static int inits;

static const struct library_function known[] = {{"mdb_strerror", &error_text},
                                                {NULL, NULL}};
static const struct library_function unknown[] = {{"mdb_future", &error_text},
                                                  {NULL, NULL}};

static bool init(void)
{
    inits++;
    return true;
}

static struct library example(void)
{
    return (struct library){.name = "libx",
                            .package = "libx1",
                            .files = {"libquorate-absent.so.1", "liblmdb.so.0"},
                            .functions = known,
                            .init = init};
}

static void assert_refused(struct library library, const char *words)
{
    struct buf error;

    buf_init(&error, 1024);
    assert_err(library_load(&library, &error), ERR_UNSUPPORTED);
    buf_put_u8(&error, 0);
    assert_non_null(strstr((const char *)error.data, words));
    buf_close(&error);
}

static void a_library_is_loaded_once(void **unused)
{
    struct library library = example();
    struct buf error;

    (void)unused;
    buf_init(&error, 1024);
    assert_ok(library_load(&library, &error));
    assert_ok(library_load(&library, &error));
    assert_int_equal(inits, 1);
    assert_non_null(strstr(error_text(0), "Success"));
}

static void a_refusal_names_the_package(void **unused)
{
    struct library library = example();

    (void)unused;
    library.functions = unknown;
    assert_refused(library, "too old to have mdb_future");
    library.files[1] = NULL;
    assert_refused(library, "install the package libx1");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_library_is_loaded_once),
        cmocka_unit_test(a_refusal_names_the_package),
    };

    return cmocka_run_group_tests_name("library", tests, NULL, NULL);
}
