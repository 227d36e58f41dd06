/* SPDX-License-Identifier: Apache-2.0
 * The main() of the unit test program of a folder. Each test file has a
 * symbolic link to the program, and the name of the link selects its tests. */
#include "lib/test.h"

#include <stdio.h>
#include <string.h>
#include <sysexits.h>

enum { UNITS_MAX = 256 };

static struct {
    const char *name;
    int (*run)(void);
} units[UNITS_MAX];
static size_t unit_count;

void unit_register(const char *name, int (*run)(void))
{
    assert_true(unit_count < UNITS_MAX);
    units[unit_count].name = name;
    units[unit_count].run = run;
    unit_count++;
}

int main(int argc, char **argv)
{
    const char *name = argc > 0 ? basename(argv[0]) : "";

    for (size_t i = 0; i < unit_count; i++) {
        if (strcmp(units[i].name, name) == 0) {
            return units[i].run();
        }
    }
    fprintf(stderr, "run this program by one of its links:\n");
    for (size_t i = 0; i < unit_count; i++) {
        fprintf(stderr, "    %s\n", units[i].name);
    }
    return EX_USAGE;
}
