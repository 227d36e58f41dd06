/* SPDX-License-Identifier: Apache-2.0
 * Prints what stands in the documents of the tables in the sources, as
 * Markdown: `tables settings`. tables.sh compiles and runs it. */
#include "cli/command_table.h"
#include "cli/option_table.h"
#include "node/monitoring/check_table.h"
#include "settings/setting_table.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

/* The last word of a type: PEER_COOKIE is a cookie. */
static void print_type(const char *type)
{
    const char *last = strrchr(type, '_');

    for (const char *at = last == NULL ? type : last + 1; *at != '\0'; at++) {
        (void)putchar(tolower((unsigned char)*at));
    }
}

/* "64MiB": in the largest unit that makes it a whole number. */
static void print_size(uint64_t size)
{
    static const char *const units[] = {"", "KiB", "MiB", "GiB", "TiB"};
    size_t unit = 0;

    while (size > 0 && size % 1024 == 0 && unit < 4) {
        size /= 1024;
        unit++;
    }
    (void)printf("%" PRIu64 "%s", size, units[unit]);
}

static void print_setting(const char *name, const char *type,
                          const char *default_text, uint64_t min, uint64_t max,
                          const char *text)
{
    (void)printf("| `%s` | ", name);
    print_type(type);
    (void)printf(" |%s%s | ", default_text == NULL ? "" : " ",
                 default_text == NULL ? "" : default_text);
    if (max > 0 && strcmp(type, "SIZE") == 0) {
        print_size(min);
        (void)printf(" to ");
        print_size(max);
        (void)putchar(' ');
    } else if (max > 0) {
        (void)printf("%" PRIu64 " to %" PRIu64 " ", min, max);
    }
    (void)printf("| %s |\n", text);
}

static void print_settings(void)
{
#define VALUE(type, id, who, preset, least, most, help, text) \
    print_setting(#id, #type, preset, least, most, text);
#define LIST(type, id, who, help, text) \
    print_setting(#id, #type, NULL, 0, 0, text);
#define WORDS(id, who, preset, shown, said, words, help, text) \
    print_setting(#id, "WORD", preset, 0, 0, text);

    (void)printf("| name | type | default | bounds | meaning |\n"
                 "|---|---|---|---|---|\n");
    SETTING_TABLE(VALUE, LIST, WORDS)
}

/* Those of all commands, which the environment has too, come first. */
static void print_option(bool is_shared, const char *name, char letter,
                         const char *variable, const char *text)
{
    if (text == NULL || is_shared != (variable != NULL)) {
        return;
    }
    (void)printf("| `--");
    for (const char *at = name; *at != '\0'; at++) {
        (void)putchar(*at == '_' ? '-' : *at);
    }
    (void)putchar('`');
    if (letter != 0) {
        (void)printf(", `-%c`", letter);
    }
    (void)printf(" | ");
    if (variable != NULL) {
        (void)printf("`%s` ", variable);
    }
    (void)printf("| %s |\n", text);
}

static void print_options(void)
{
#define OPTION(id, name, letter, kind, argument, variable, most, help, text) \
    print_option(is_shared, #name, letter, variable, text);

    (void)printf("| option | in the environment | meaning |\n|---|---|---|\n");
    for (int i = 0; i < 2; i++) {
        bool is_shared = i == 0;

        CLI_OPTIONS(OPTION)
    }
}

static void print_commands(void)
{
#define RUN(id, words, function, behind, most, options, help, example) \
    (void)printf("    %s\n", example);
#define ASK(id, words, function, asked, behind, most, options, help, example) \
    (void)printf("    %s\n", example);

    (void)putchar('\n');
    CLI_COMMANDS(RUN, ASK)
    (void)putchar('\n');
}

static void print_check(const char *name, const char *severity,
                        const char *meaning, const char *action,
                        const char *advice)
{
    (void)printf("| `%s` | %s | %s | %s | %s |\n", name, severity, meaning,
                 action, advice);
}

static void print_checks(void)
{
#define NOTE     "note"
#define WARNING  "warning"
#define CRITICAL "critical"
#define CHECK(name, scope, severity, patience_ms, meaning, action, advice) \
    print_check(#name, severity, meaning, action, advice);
#define SHARE(name, function, ...) CHECK(name, __VA_ARGS__)

    (void)printf("| name | severity | meaning | what Quorate does | "
                 "what you can do |\n|---|---|---|---|---|\n");
    CHECK_TABLE(CHECK, SHARE)
}

static const struct {
    const char *name;
    void (*print)(void);
} tables[] = {
    {"checks", print_checks},
    {"commands", print_commands},
    {"options", print_options},
    {"settings", print_settings},
};

int main(int argc, char *argv[])
{
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        if (argc == 2 && strcmp(argv[1], tables[i].name) == 0) {
            tables[i].print();
            return fflush(stdout) == 0 ? 0 : 1;
        }
    }
    (void)fprintf(stderr, "usage: tables NAME\n");
    return 64;
}
