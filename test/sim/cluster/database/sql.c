/* SPDX-License-Identifier: Apache-2.0
 * All that the simulator knows about the text of the members' SQL. A run fails
 * if a replacement no longer matches, or if something else could differ between
 * two runs. */
#include "base/ensure.h"
#include "sim/cluster/database/internal.h"

#include <stdlib.h>
#include <string.h>

enum { LOCK_TIMEOUT_MS = 200, CLAIM_LOCK_TIMEOUT_MS = 2000, GROWTH_MAX = 4 };

/* server.c sets the variables. A page has 400 rows, more than any run has. */
static struct rewrite {
    const char *from;
    const char *to;
    bool has_matched;
} rewrites[] = {
    {.from = "now()", .to = "public.sim_now()"},
    {.from = "(pg_control_system()).system_identifier",
     .to = "current_setting('sim.system')::bigint"},
    {.from = "pg_walfile_name(pg_current_wal_lsn())",
     .to = "current_setting('sim.wal')"},
    {.from = "'synchronous_standby_names'", .to = "'sim.standby'"},
    {.from = "current_setting('fsync')", .to = "('on'::text)"},
    {.from = "s.id LIMIT most",
     .to = "s.id LIMIT least(most, current_setting('sim.page')::int)"},
    {.from = "lock_timeout = '200ms'", .to = "lock_timeout = 0"},
    {.from = "'lock_timeout', '2s'", .to = "'lock_timeout', '0'"},
    {.from = NULL},
};

static const char *const unrepeatable[] = {"clock_timestamp",
                                           "statement_timestamp",
                                           "transaction_timestamp",
                                           "current_timestamp",
                                           "CURRENT_TIMESTAMP",
                                           "localtimestamp",
                                           "timeofday",
                                           "statement_timeout",
                                           "lock_timeout = '",
                                           "pg_current_",
                                           "pg_control_",
                                           "pg_sleep",
                                           "random(",
                                           "txid_",
                                           NULL};

static bool begins_with(const char *text, const char *beginning)
{
    return strncmp(text, beginning, strlen(beginning)) == 0;
}

static void require_repeatable(const char *sql)
{
    for (const char *const *word = unrepeatable; *word != NULL; word++) {
        if (strstr(sql, *word) != NULL) {
            world_fail("unknown SQL", "database/sql.c doesn't replace %.60s",
                       strstr(sql, *word));
        }
    }
}

char *sql_rewrite(const char *sql)
{
    char *text = calloc(GROWTH_MAX, strlen(sql) + 1);
    char *end = text;

    ensure(text != NULL);
    /* It would end the simulator's backends, so statements.c does its work. */
    sql = sql_is_unblock(sql) ? "SELECT $1::bigint" : sql;
    while (*sql != '\0') {
        struct rewrite *rewrite = rewrites;

        while (rewrite->from != NULL &&
               (*sql != *rewrite->from || !begins_with(sql, rewrite->from))) {
            rewrite++;
        }
        if (rewrite->from == NULL) {
            *end++ = *sql++;
        } else {
            rewrite->has_matched = true;
            end = stpcpy(end, rewrite->to);
            sql += strlen(rewrite->from);
        }
    }
    require_repeatable(text);
    return text;
}

void sql_require_all_rewrites(void)
{
    for (const struct rewrite *each = rewrites; each->from != NULL; each++) {
        if (!each->has_matched) {
            world_fail("unknown SQL", "no statement has had %s", each->from);
        }
    }
}

bool sql_is_unblock(const char *sql)
{
    return begins_with(sql, "SELECT quorate.unblock(");
}

bool sql_writes(const char *sql)
{
    return (begins_with(sql, "SELECT quorate.") && !sql_is_unblock(sql)) ||
           begins_with(sql, "INSERT") || begins_with(sql, "UPDATE");
}

bool sql_writes_items(const char *sql)
{
    return strstr(sql, "quorate.raise_beat(") != NULL;
}

/* A tombstone has the birth 0. An array has a head, and each number a size. */
bool sql_deletes_row(const char *sql, const struct parameters *parameters)
{
    enum { BIRTHS = 4, HEAD_SIZE = 20, SIZE_SIZE = 4, NUMBER_SIZE = 8 };
    static const char zero[NUMBER_SIZE];

    if (!begins_with(sql, "SELECT quorate.write")) {
        return false;
    }
    for (int at = HEAD_SIZE + SIZE_SIZE; at < parameters->sizes[BIRTHS];
         at += SIZE_SIZE + NUMBER_SIZE) {
        if (memcmp(parameters->values[BIRTHS] + at, zero, NUMBER_SIZE) == 0) {
            return true;
        }
    }
    return false;
}

/* Telling the time costs a round trip, which the most frequent ones save. */
bool sql_reads_clock(const char *sql)
{
    return strstr(sql, "quorate.write") == NULL &&
           strstr(sql, "quorate.read(") == NULL;
}

uint32_t sql_lock_timeout_ms(const char *sql)
{
    return strstr(sql, "quorate.claim(") != NULL ? CLAIM_LOCK_TIMEOUT_MS
                                                 : LOCK_TIMEOUT_MS;
}

const char *sql_name(const char *sql)
{
    static const char schema[] = "quorate.";
    static char name[NAME_SIZE];
    const char *at = strstr(sql, schema);

    at = at != NULL ? at + strlen(schema) : sql;
    (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(at, "( ;'"), at);
    return name;
}
