/* SPDX-License-Identifier: Apache-2.0
 * `quorate settings`: shows the settings that a member would have with the same
 * options, and the origin of each. Of cookies and keys it only shows the file
 * names. */
#include "base/err.h"
#include "cli/arguments/own_address.h"
#include "cli/commands.h"
#include "io/sys.h"
#include "io/tls.h"
#include "node/monitoring/monitoring.h"
#include "node/postgres/postgres.h"
#include "node/tracing/tracing.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { OUTPUT_SIZE_MAX = 1024 * 1024 }; /* bytes */

static void put_size(struct buf *text, uint64_t size)
{
    static const char *const units[] = {"", "KiB", "MiB", "GiB", "TiB"};
    size_t unit = 0;

    while (size > 0 && size % 1024 == 0 && unit < 4) {
        size /= 1024;
        unit++;
    }
    buf_printf(text, "%" PRIu64 "%s", size, units[unit]);
}

static void put_entry(struct buf *text, const struct setting *setting,
                      const void *entries, uint32_t i)
{
    static const char *const roles[] = {
        [SETTINGS_ROLE_CLIENT] = "client",
        [SETTINGS_ROLE_WORKER] = "worker",
        [SETTINGS_ROLE_MEMBER] = "member",
    };
    const struct settings_member *members = entries;
    const struct settings_peer_cookie *cookies = entries;
    const struct settings_role_rule *rules = entries;
    const struct settings_node *nodes = entries;

    if (setting->type == SETTING_MEMBER) {
        buf_printf(text, "%s=%s", members[i].name, members[i].address.text);
    } else if (setting->type == SETTING_PEER_COOKIE) {
        buf_printf(text, "%s=%s", cookies[i].pattern, cookies[i].file);
    } else if (setting->type == SETTING_NODES) {
        buf_printf(text, "%s", nodes[i].name);
    } else {
        buf_printf(text, "%s=%s", rules[i].pattern, roles[rules[i].role]);
    }
}

/* Appends a value in the form in which it is set; nothing if there is none. */
static void put_value(struct buf *text, const struct settings *settings,
                      const struct setting *setting)
{
    const void *field = (const char *)settings + setting->offset;
    const void *count = (const char *)settings + setting->count_offset;
    uint32_t word;

    switch (setting->type) {
    case SETTING_NAME:
    case SETTING_PATH:
    case SETTING_TEXT:
        buf_printf(text, "%s", (const char *)field);
        return;
    case SETTING_ADDRESS:
        buf_printf(text, "%s", ((const struct settings_address *)field)->text);
        return;
    case SETTING_BOOL:
        buf_printf(text, *(const bool *)field ? "true" : "false");
        return;
    case SETTING_WORD:
        memcpy(&word, field, sizeof(word));
        buf_printf(text, "%s", setting->words[word]);
        return;
    case SETTING_NUMBER:
        buf_printf(text, "%" PRIu32, *(const uint32_t *)field);
        return;
    case SETTING_SIZE:
        put_size(text, *(const uint64_t *)field);
        return;
    case SETTING_MEMBER:
    case SETTING_PEER_COOKIE:
    case SETTING_ROLE:
    case SETTING_NODES:
        for (uint32_t i = 0; i < *(const uint32_t *)count; i++) {
            buf_printf(text, i == 0 ? "" : ",");
            put_entry(text, setting, field, i);
        }
        return;
    }
}

/* Returns the origin of a value. "derived": from other settings, or from
 * existing files. */
static const char *origin_of(const struct setting *setting, uint8_t origin,
                             struct bytes value)
{
    static const char *const names[] = {
        [SETTINGS_DEFAULT] = "default",
        [SETTINGS_FILE] = "file",
        [SETTINGS_ENVIRONMENT] = "environment",
        [SETTINGS_FLAG] = "command line",
    };
    const char *preset = setting->default_text;

    return origin == SETTINGS_DEFAULT &&
                   !bytes_is(value, preset == NULL ? "" : preset)
               ? "derived"
               : names[origin];
}

static void put_settings(struct buf *rows, const struct settings *settings)
{
    size_t count;
    const struct setting *schema = settings_schema(&count);
    struct buf value;

    buf_init(&value, OUTPUT_SIZE_MAX);
    for (size_t i = 0; i < count; i++) {
        struct term_map row = term_map_begin(term_cons(rows));

        buf_clear(&value);
        put_value(&value, settings, &schema[i]);
        pair_string(&row, "name", schema[i].name);
        pair_optional_binary(&row, "value", buf_bytes(&value));
        pair_string(
            &row, "from",
            origin_of(&schema[i], settings->origins[i], buf_bytes(&value)));
    }
    etf_put_nil(rows);
    buf_close(&value);
}

static int check_cookie(const char *path, struct buf *error)
{
    struct buf cookie;
    int rv;

    buf_init(&cookie, 0);
    rv = sys_read_cookie(path, &cookie, error);
    buf_wipe(&cookie);
    buf_init(&cookie, 0);
    rv = rv != 0 ? rv : sys_read_alternate_cookie(path, &cookie, error);
    buf_wipe(&cookie);
    return rv;
}

/* Reads the files that the settings name, with the member's own functions. */
static int check_files(const struct settings *settings, struct buf *error)
{
    struct tls *tls = NULL;
    int rv =
        settings->supervised ? 0 : check_cookie(settings->cookie_file, error);

    for (uint32_t i = 0; rv == 0 && i < settings->peer_cookie_count; i++) {
        rv = check_cookie(settings->peer_cookies[i].file, error);
    }
    rv = rv != 0 ? rv : tls_open_member(settings, &tls, error);
    rv = rv != 0 ? rv : monitoring_check(settings, tls, error);
    rv = rv != 0 ? rv : tracing_check(settings, error);
    rv = rv != 0 ? rv : postgres_check(settings, error);
    tls_free(tls);
    return rv;
}

/* Reports what `quorate start` would refuse. Ports and the data directory are
 * left alone, since a member may be running with these settings. */
static int check(const struct options *options)
{
    static struct settings settings; /* big, so it is static */
    struct buf error;
    enum cli_exit code;

    settings = options->settings;
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    code = own_address_find(&settings, &error);
    if (code == CLI_EXIT_OK && check_files(&settings, &error) != 0) {
        code = CLI_EXIT_CONFIG;
    }
    if (code != CLI_EXIT_OK) {
        print_sentence(&error);
    }
    buf_close(&error);
    return (int)code;
}

int settings_run(const struct options *options)
{
    static const struct column columns[] = {
        {"NAME", "name", cell_value},
        {"FROM", "from", cell_value},
        {"VALUE", "value", cell_value},
        {0},
    };
    static const struct question shown = {.name = "settings",
                                          .columns = columns};
    struct buf rows;
    int rv;

    buf_init(&rows, OUTPUT_SIZE_MAX);
    put_settings(&rows, &options->settings);
    rv = print_answer(&shown, options->output, buf_bytes(&rows));
    buf_close(&rows);
    if (rv != 0) {
        return rv == ERR_IO ? CLI_EXIT_IOERR : CLI_EXIT_SOFTWARE;
    }
    return check(options);
}
