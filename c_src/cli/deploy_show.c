/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/deploy_show.h"

#include "base/err.h"
#include "cli/durations.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "settings/text.h"

#include "json/json.h"
#include <inttypes.h>
#include <stdio.h>

#define LABEL "%-11s"

/* --- Values --------------------------------------------------------------- */

struct bytes deploy_field(struct bytes map, const char *key)
{
    struct bytes value;

    return fields_find(map, key, &value) == 0 ? value : bytes_of(NULL, 0);
}

struct bytes deploy_value(struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes value;

    return etf_read_tuple_of(&reader, 2) == 0 && etf_take_atom(&reader, "ok") &&
                   etf_read_raw(&reader, &value) == 0
               ? value
               : bytes_of(NULL, 0);
}

struct bytes deploy_target(const struct options *options)
{
    struct bytes app = text_trimmed(bytes_of_string(options->local.words[0]));

    return app.size > 0 && app.data[0] == ':'
               ? bytes_of(app.data + 1, app.size - 1)
               : app;
}

bool deploy_has(struct bytes map, const char *key, const char *atom)
{
    struct etf_reader reader = etf_reader_of(deploy_field(map, key));

    return etf_take_atom(&reader, atom);
}

static void put_plain(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    double number;

    if (etf_read_double(&reader, &number) == 0) {
        buf_printf(text, "%g", number);
    } else if (etf_take_atom(&reader, "undefined") ||
               json_put_plain(text, &reader) != 0) {
        buf_printf(text, "-");
    }
}

/* Calls `put` with each element of a list. */
static void each(struct buf *text, struct bytes raw,
                 void (*put)(struct buf *text, struct bytes element))
{
    struct etf_reader reader = etf_reader_of(raw);
    struct bytes element;
    struct etf_list list;
    bool has_more = etf_list_begin(&reader, &list) == 0;

    while (has_more && etf_list_next(&list, &has_more) == 0 && has_more &&
           etf_read_raw(&list.element, &element) == 0) {
        put(text, element);
    }
}

void deploy_progress(struct bytes status, char *ret_line, size_t room)
{
    struct etf_reader reader = etf_reader_of(deploy_field(status, "status"));
    struct bytes counts = deploy_field(status, "sandboxes");
    struct bytes name;
    int size;

    if (etf_read_atom(&reader, &name) != 0) {
        name = bytes_of_string("unknown");
    }
    size = snprintf(ret_line, room, "%.*s", (int)name.size,
                    (const char *)name.data);
    if (counts.size > 0 && size > 0 && (size_t)size < room) {
        (void)snprintf(ret_line + size, room - (size_t)size,
                       ": %" PRIu64 " of %" PRIu64
                       " awake sandboxes run the new release",
                       fields_number(counts, "running"),
                       fields_number(counts, "chosen") -
                           fields_number(counts, "sleeping"));
    }
}

/* --- Plans and deployments ------------------------------------------------ */

static void put_release(struct buf *text, const char *label,
                        struct bytes release)
{
    buf_printf(text, LABEL, label);
    put_plain(text, deploy_field(release, "vsn"));
    buf_printf(text, " (");
    if (deploy_has(release, "digest", "undefined")) {
        buf_printf(text, "modules are missing");
    } else {
        put_plain(text, deploy_field(release, "digest"));
    }
    buf_printf(text, "), schema %" PRIu64 ", workers: %" PRIu64 "\n",
               fields_number(release, "schema"),
               fields_number(release, "workers"));
}

static void put_subject(struct buf *text, struct bytes map)
{
    struct bytes counts = deploy_field(map, "sandboxes");

    buf_printf(text, LABEL, "app");
    put_plain(text, deploy_field(map, "app"));
    buf_printf(text, "\n");
    put_release(text, "from", deploy_field(map, "from"));
    put_release(text, "to", deploy_field(map, "to"));
    buf_printf(text, LABEL, "canary");
    put_plain(text, deploy_field(map, "canary"));
    buf_printf(text, "%%");
    if (counts.size > 0) {
        buf_printf(text, ": %" PRIu64 " of %" PRIu64 " sandboxes",
                   fields_number(counts, "chosen"),
                   fields_number(counts, "total"));
    }
    buf_printf(text, "\n");
}

static void put_notes(struct buf *text, struct bytes map)
{
    uint64_t unsaved =
        fields_number(deploy_field(map, "sandboxes"), "without_checkpoint");
    uint64_t voters = fields_number(map, "old_voters");

    if (unsaved > 0) {
        buf_printf(text,
                   LABEL "%" PRIu64 " sandboxes have no checkpoints, and lose "
                         "unsaved changes\n",
                   "note", unsaved);
    }
    if (voters > 0 && !deploy_has(map, "status", "rolled_back") &&
        !deploy_has(map, "status", "rolling_back")) {
        buf_printf(text,
                   LABEL "%" PRIu64 " old workers are voters: stop one at a "
                         "time, and run\n" LABEL
                         "`quorate wait --for replicas` after each\n",
                   "note", voters, "");
    }
}

static void put_rollback(struct buf *text, struct bytes map)
{
    buf_printf(text, LABEL "%s", "rollback",
               deploy_has(map, "rollback", "drops_writes")
                   ? "would drop all writes made on the new release"
                   : "would keep all writes");
    if (deploy_field(map, "writes").size > 0) {
        buf_printf(text, ": %" PRIu64 " so far", fields_number(map, "writes"));
    }
    buf_printf(text, "\n");
}

static void put_id(struct buf *text, struct bytes id)
{
    buf_printf(text, LABEL, "chosen");
    put_plain(text, id);
    buf_printf(text, "\n");
}

static int describe_plan(struct buf *text, struct bytes plan)
{
    put_subject(text, plan);
    buf_printf(text, LABEL "%" PRIu64 " sandboxes; %" PRIu64 " sleep\n",
               "moves", fields_number(deploy_field(plan, "sandboxes"), "left"),
               fields_number(deploy_field(plan, "sandboxes"), "sleeping"));
    put_rollback(text, plan);
    put_notes(text, plan);
    each(text, deploy_field(plan, "ids"), put_id);
    return buf_error(text);
}

static void put_failures(struct buf *text, struct bytes failures)
{
    struct etf_reader reader = etf_reader_of(failures);
    struct bytes kind;
    struct bytes sides;
    uint32_t pairs = 0;
    int rv = etf_read_map(&reader, &pairs);

    for (; rv == 0 && pairs > 0; pairs--) {
        rv = etf_read_raw(&reader, &kind);
        rv = rv == 0 ? etf_read_raw(&reader, &sides) : rv;
        if (rv == 0 &&
            fields_number(sides, "new") + fields_number(sides, "old") > 0) {
            buf_printf(text, LABEL, "failures");
            put_plain(text, kind);
            buf_printf(text,
                       ": %" PRIu64 " on the new release, %" PRIu64
                       " on the old release\n",
                       fields_number(sides, "new"),
                       fields_number(sides, "old"));
        }
    }
}

static void put_dropped(struct buf *text, struct bytes dropped)
{
    buf_printf(text,
               LABEL "the writes of %" PRIu64 " sandboxes on the new release, "
                     "at least %" PRIu64 "\n" LABEL "%s\n",
               "dropped", fields_number(dropped, "sandboxes"),
               fields_number(dropped, "writes"), "",
               fields_is_true(dropped, "kept")
                   ? "`quorate deploy dropped` lists their last states, until "
                     "`quorate deploy discard`"
                   : "their last states are discarded");
}

static void put_times(struct buf *text, struct bytes rules)
{
    if (deploy_field(rules, "progress_deadline").size > 0) {
        buf_printf(
            text,
            LABEL "--min-healthy-time %s --healthy-deadline %s "
                  "--progress-deadline %s\n",
            "times",
            duration_text(fields_number(rules, "min_healthy_time")).text,
            duration_text(fields_number(rules, "healthy_deadline")).text,
            duration_text(fields_number(rules, "progress_deadline")).text);
    }
}

static int describe_status(struct buf *text, struct bytes status)
{
    struct bytes counts = deploy_field(status, "sandboxes");

    buf_printf(text, LABEL "%" PRIu64 "\n" LABEL, "deployment",
               fields_number(status, "deployment"), "status");
    put_plain(text, deploy_field(status, "status"));
    buf_printf(text, "\n");
    if (!deploy_has(status, "reason", "undefined")) {
        buf_printf(text, LABEL, "reason");
        put_plain(text, deploy_field(status, "reason"));
        buf_printf(text, "\n");
    }
    put_subject(text, status);
    put_times(text, deploy_field(status, "options"));
    if (counts.size > 0) {
        buf_printf(text,
                   LABEL "%" PRIu64 " run, %" PRIu64 " are left, %" PRIu64
                         " wait, %" PRIu64 " sleep\n",
                   "progress", fields_number(counts, "running"),
                   fields_number(counts, "left"),
                   fields_number(counts, "waiting"),
                   fields_number(counts, "sleeping"));
        put_failures(text, deploy_field(status, "failures"));
        put_rollback(text, status);
    }
    if (!deploy_has(status, "dropped", "undefined")) {
        put_dropped(text, deploy_field(status, "dropped"));
    }
    put_notes(text, status);
    return buf_error(text);
}

int deploy_render_plan(struct buf *text, enum options_output output,
                       struct bytes answer)
{
    static const struct question plan = {.name = "deployment_plan",
                                         .describe = describe_plan};

    return deploy_value(answer).size == 0
               ? ERR_MALFORMED
               : render(text, &plan, output, deploy_value(answer));
}

int deploy_render_status(struct buf *text, enum options_output output,
                         struct bytes answer)
{
    static const struct question status = {.name = "deployment",
                                           .describe = describe_status};

    return deploy_value(answer).size == 0
               ? ERR_MALFORMED
               : render(text, &status, output, deploy_value(answer));
}

/* --- The list ------------------------------------------------------------- */

static void put_offered(struct buf *text, struct bytes release)
{
    put_release(text, "  offered", release);
}

static void put_app(struct buf *text, struct bytes app)
{
    put_plain(text, deploy_field(app, "app"));
    buf_printf(text, "\n");
    put_release(text, "  current", deploy_field(app, "current"));
    each(text, deploy_field(app, "offered"), put_offered);
    buf_printf(text, "\n");
}

int deploy_describe_list(struct buf *text, struct bytes answer)
{
    static const struct ask_column columns[] = {
        {"DEPLOYMENT", "deployment", NULL, NULL},
        {"APP", "app", NULL, NULL},
        {"FROM", "from", "vsn", NULL},
        {"TO", "to", "vsn", NULL},
        {"PERCENT", "canary", NULL, NULL},
        {"STATUS", "status", NULL, NULL},
    };
    static const struct question table = {.name = "deployments",
                                          .columns = columns,
                                          .column_count = sizeof(columns) /
                                                          sizeof(columns[0])};

    each(text, deploy_field(answer, "apps"), put_app);
    return render(text, &table, OPTIONS_TABLE,
                  deploy_field(answer, "deployments"));
}
