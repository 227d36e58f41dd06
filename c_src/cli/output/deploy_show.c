/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/output/deploy_show.h"

#include "cli/output/durations.h"
#include "cli/output/render.h"
#include "settings/text.h"

#include <inttypes.h>
#include <stdio.h>

/* --- Values --------------------------------------------------------------- */

struct bytes deploy_target(const struct options *options)
{
    struct bytes app = text_trimmed(bytes_of_string(options->local.words[0]));

    return app.size > 0 && app.data[0] == ':'
               ? bytes_of(app.data + 1, app.size - 1)
               : app;
}

void deploy_progress(struct bytes status, char *ret_line, size_t room)
{
    struct bytes name = term_atom(term_get(status, "status"));
    struct bytes counts = term_get(status, "sandboxes");
    int size;

    if (name.size == 0) {
        name = bytes_of_string("unknown");
    }
    size = snprintf(ret_line, room, "%.*s", (int)name.size,
                    (const char *)name.data);
    if (counts.size > 0 && size > 0 && (size_t)size < room) {
        (void)snprintf(
            ret_line + size, room - (size_t)size,
            ": %" PRIu64 " of %" PRIu64 " awake sandboxes run the new release",
            term_get_u64(counts, "running"),
            term_get_u64(counts, "chosen") - term_get_u64(counts, "sleeping"));
    }
}

/* --- Plans and deployments ------------------------------------------------ */

static void put_release(struct buf *text, const char *label,
                        struct bytes release)
{
    buf_printf(text, "%-11s", label);
    cells_fill(text, release,
               term_is(term_get(release, "digest"), "undefined")
                   ? "{vsn} (modules are missing)"
                   : "{vsn} ({digest})");
    cells_fill(text, release, ", schema {#schema}, workers: {#workers}\n");
}

static void put_subject(struct buf *text, struct bytes map)
{
    cells_fill(text, map, "app        {app}\n");
    put_release(text, "from", term_get(map, "from"));
    put_release(text, "to", term_get(map, "to"));
    cells_fill(text, map, "canary     {canary}%");
    if (term_has(map, "sandboxes")) {
        cells_fill(text, term_get(map, "sandboxes"),
                   ": {#chosen} of {#total} sandboxes");
    }
    buf_printf(text, "%s\n",
               term_get_bool(map, "estimated") ? " (estimated)" : "");
}

static void put_notes(struct buf *text, struct bytes map)
{
    struct bytes counts = term_get(map, "sandboxes");
    struct bytes status = term_get(map, "status");

    if (term_get_u64(counts, "without_checkpoint") > 0) {
        cells_fill(text, counts,
                   "note       {#without_checkpoint} sandboxes have no "
                   "checkpoints, and lose unsaved changes\n");
    }
    if (term_get_u64(map, "old_voters") > 0 &&
        !term_is(status, "rolled_back") && !term_is(status, "rolling_back")) {
        cells_fill(text, map,
                   "note       {#old_voters} old workers are voters: stop one "
                   "at a time, and run\n"
                   "           `quorate wait --for replicas` after each\n");
    }
}

static void put_rollback(struct buf *text, struct bytes map)
{
    buf_printf(text, "rollback   %s",
               term_is(term_get(map, "rollback"), "drops_writes")
                   ? "would drop all writes made on the new release"
                   : "would keep all writes");
    cells_fill(text, map,
               term_has(map, "writes") ? ": {#writes} so far\n" : "\n");
}

void deploy_describe_plan(struct buf *text, struct bytes plan)
{
    put_subject(text, plan);
    cells_fill(text, term_get(plan, "sandboxes"),
               "moves      {#left} sandboxes; {#sleeping} sleep\n");
    put_rollback(text, plan);
    put_notes(text, plan);
    TERM_FOREACH (id, term_get(plan, "ids")) {
        cells_fill(text, id, "chosen     {}\n");
    }
}

static void put_failures(struct buf *text, struct bytes failures)
{
    TERM_FOREACH_PAIR (kind, failures) {
        if (term_get_u64(kind.value, "new") > 0 ||
            term_get_u64(kind.value, "old") > 0) {
            cells_fill(text, kind.key, "failures   {}: ");
            cells_fill(
                text, kind.value,
                "{#new} on the new release, {#old} on the old release\n");
        }
    }
}

static void put_dropped(struct buf *text, struct bytes dropped)
{
    cells_fill(text, dropped,
               "dropped    the writes of {#sandboxes} sandboxes on the new "
               "release, at least {#writes}\n");
    buf_printf(text, "           %s\n",
               term_get_bool(dropped, "kept")
                   ? "`quorate deploy dropped` lists their last states, until "
                     "`quorate deploy discard`"
                   : "their last states are discarded");
}

static void put_times(struct buf *text, struct bytes rules)
{
    if (term_has(rules, "progress_deadline")) {
        buf_printf(
            text,
            "times      --min-healthy-time %s --healthy-deadline %s "
            "--progress-deadline %s\n",
            duration_text(term_get_u64(rules, "min_healthy_time")).text,
            duration_text(term_get_u64(rules, "healthy_deadline")).text,
            duration_text(term_get_u64(rules, "progress_deadline")).text);
    }
}

void deploy_describe_status(struct buf *text, struct bytes status)
{
    cells_fill(text, status, "deployment {#deployment}\nstatus     {status}\n");
    if (!term_is(term_get(status, "reason"), "undefined")) {
        cells_fill(text, status, "reason     {reason}\n");
    }
    put_subject(text, status);
    put_times(text, term_get(status, "options"));
    if (term_has(status, "sandboxes")) {
        cells_fill(text, term_get(status, "sandboxes"),
                   "progress   {#running} run, {#left} are left, {#waiting} "
                   "wait, {#sleeping} sleep\n");
        put_failures(text, term_get(status, "failures"));
        put_rollback(text, status);
    }
    if (!term_is(term_get(status, "dropped"), "undefined")) {
        put_dropped(text, term_get(status, "dropped"));
    }
    put_notes(text, status);
}

/* --- The list ------------------------------------------------------------- */

static const struct column columns[] = {
    {"DEPLOYMENT", "deployment", cell_value},
    {"APP", "app", cell_value},
    {"FROM", "from.vsn", cell_value},
    {"TO", "to.vsn", cell_value},
    {"PERCENT", "canary", cell_value},
    {"STATUS", "status", cell_value},
    {0},
};

void deploy_describe_list(struct buf *text, struct bytes answer)
{
    TERM_FOREACH (app, term_get(answer, "apps")) {
        cells_fill(text, app, "{app}\n");
        put_release(text, "  current", term_get(app, "current"));
        TERM_FOREACH (release, term_get(app, "offered")) {
            put_release(text, "  offered", release);
        }
        buf_printf(text, "\n");
    }
    render_table(text, columns, term_get(answer, "deployments"));
}
