/* SPDX-License-Identifier: Apache-2.0
 * One page of `quorate top`: the cluster, graphs, and the heaviest sandboxes.
 */
#include "cli/commands/top.h"
#include "cli/output/cells.h"
#include "cli/output/columns.h"
#include "etf/term.h"
#include "settings/text.h"

#include "json/json.h"

enum {
    PAGE_SIZE_MAX = 256 * 1024,
    COLUMNS = HEAVIEST_KINDS + 2,
    DAY_MINUTES = 1440,
};

static const char *const answer_names[] = {
    [TOP_STATUS] = "status",     [TOP_MEMBERS] = "members",
    [TOP_HEAVIEST] = "heaviest", [TOP_SERVERS] = "servers",
    [TOP_HISTORY] = "history",
};

static const char *const titles[] = {
    [HEAVIEST_MEMORY] = "MEMORY",     [HEAVIEST_REDUCTIONS] = "REDUCTIONS/S",
    [HEAVIEST_MESSAGES] = "MESSAGES", [HEAVIEST_STATE] = "STATE",
    [HEAVIEST_CPU] = "CPU",
};

static const char *const keys[] = {
    [HEAVIEST_MEMORY] = "m memory",     [HEAVIEST_REDUCTIONS] = "r reductions",
    [HEAVIEST_MESSAGES] = "l messages", [HEAVIEST_STATE] = "s state",
    [HEAVIEST_CPU] = "c cpu",
};

/* --- The cluster ---------------------------------------------------------- */

static void put_uptime(struct buf *text, uint64_t minutes)
{
    if (minutes / DAY_MINUTES >= 2) {
        buf_printf(text, "%u d", (unsigned)(minutes / DAY_MINUTES));
    } else {
        buf_printf(text, "%u:%02u h", (unsigned)(minutes / 60),
                   (unsigned)(minutes % 60));
    }
}

/* Names of members that the answering one can't reach. */
static void put_lost(struct buf *text, struct bytes members)
{
    size_t count = 0;

    TERM_FOREACH (member, members) {
        if (!term_get_bool(member, "up")) {
            cells_fill(text, member,
                       count++ == 0 ? " without {name}" : " {name}");
        }
    }
}

static void put_cluster(const struct top_page *page, struct buf *text)
{
    struct bytes status = page->answers[TOP_STATUS];

    buf_printf(text, "%s   ", page->target);
    if (page->trouble != NULL) {
        buf_printf(text, "no answer: %s\n", page->trouble);
    } else {
        buf_printf(text, "quorum %s   leader ",
                   term_get_bool(status, "quorum") ? "yes" : "NO");
        cells_fill(text, status, "{leader}   up ");
        put_uptime(text, term_get_u64(status, "uptime_ms") / 60000);
        buf_put_u8(text, '\n');
    }
    cells_fill(text, status, "members {members_up}/{members}");
    put_lost(text, page->answers[TOP_MEMBERS]);
    cells_fill(text, status,
               "   workers {workers}   sandboxes {sandboxes} "
               "({sandboxes_failed} failed");
    if (term_get_u64(status, "sandboxes_sleeping") > 0) {
        cells_fill(text, status, ", {sandboxes_sleeping} asleep");
    }
    buf_put_u8(text, ')');
    if (term_get_u64(status, "locks") > 0) {
        cells_fill(text, status, "   locks {locks} ({locks_held} held)");
    }
    cells_fill(text, status, "   states {store}\n");
}

/* --- Sandboxes ------------------------------------------------------------ */

/* Returns the value of the same sandbox in another list. */
static bool find_value(struct bytes heaviest, const char *kind, struct bytes id,
                       uint64_t *ret_value)
{
    TERM_FOREACH (row, term_get(heaviest, kind)) {
        if (bytes_equal(id, term_get(row, "id"))) {
            *ret_value = term_get_u64(row, "value");
            return true;
        }
    }
    return false;
}

static void put_value(struct buf *text, enum heaviest_kind kind, uint64_t value)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    double size = (double)value;
    size_t unit = 0;

    if (kind == HEAVIEST_REDUCTIONS || kind == HEAVIEST_MESSAGES) {
        buf_printf(text, "%llu", (unsigned long long)value);
        return;
    }
    if (kind == HEAVIEST_CPU) {
        buf_printf(text, "%.1f%%", size / 10);
        return;
    }
    while (size >= 1024 && unit + 1 < sizeof(units) / sizeof(units[0])) {
        size /= 1024;
        unit++;
    }
    buf_printf(text, "%.*f %s", unit == 0 ? 0 : 1, size, units[unit]);
}

static void put_row(struct columns *columns, struct bytes heaviest,
                    struct bytes row)
{
    struct bytes id = term_get(row, "id");

    cell_plain(&columns->text, row, "id");
    columns_end_cell(columns);
    cell_plain(&columns->text, row, "worker");
    columns_end_cell(columns);
    for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
        const char *name = heaviest_kind_name((enum heaviest_kind)kind);
        uint64_t value;

        if (find_value(heaviest, name, id, &value)) {
            put_value(&columns->text, (enum heaviest_kind)kind, value);
        } else {
            buf_put_u8(&columns->text, '-');
        }
        columns_end_cell(columns);
    }
}

static void put_sandboxes(const struct top_page *page, size_t count_max,
                          struct buf *text)
{
    struct bytes heaviest = page->answers[TOP_HEAVIEST];
    struct term_iterator rows =
        term_elements(term_get(heaviest, heaviest_kind_name(page->order)));
    struct columns columns;
    size_t count = 0;

    columns_init(&columns, COLUMNS);
    columns.line_width = page->width;
    columns_put(&columns, "SANDBOX");
    columns_put(&columns, "WORKER");
    for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
        columns_put(&columns, titles[kind]);
    }
    for (; count < count_max && term_next(&rows); count++) {
        put_row(&columns, heaviest, rows.value);
    }
    /* Only isolated sandboxes have a CPU time; others follow by reductions. */
    rows = term_elements(term_get(heaviest, "reductions"));
    while (page->order == HEAVIEST_CPU && count < count_max &&
           term_next(&rows)) {
        uint64_t cpu;

        if (!find_value(heaviest, "cpu", term_get(rows.value, "id"), &cpu)) {
            put_row(&columns, heaviest, rows.value);
            count++;
        }
    }
    columns_print(&columns, text);
    columns_close(&columns);
}

/* Members whose workers are missing in the list. */
static void put_missing(const struct top_page *page, struct buf *text)
{
    if (term_count(term_get(page->answers[TOP_HEAVIEST], "missing")) > 0) {
        buf_printf(text, "not known: the workers of ");
        cell_names(text, page->answers[TOP_HEAVIEST], "missing");
    }
}

static void put_foot(const struct top_page *page, struct buf *text)
{
    size_t begin = text->size;

    put_missing(page, text);
    if (page->height > 0) {
        buf_printf(text, "%sby", text->size > begin ? "   " : "");
        for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
            buf_printf(text, kind == (int)page->order ? "  [%s]" : "  %s",
                       keys[kind]);
        }
        buf_printf(text, "   q ends");
    }
    if (text->size > begin) {
        buf_put_u8(text, '\n');
    }
}

/* --- The page ------------------------------------------------------------- */

/* Copies at most `lines_max` lines, truncated to the width of the page,
 * without control characters. */
static void copy_lines(const struct top_page *page, struct bytes from,
                       size_t lines_max, struct buf *text)
{
    size_t line_count = 0;
    size_t width = 0;

    while (from.size > 0 && line_count < lines_max) {
        uint32_t character;
        size_t size = text_first_character(from, &character);

        if (character == '\n') {
            buf_put_u8(text, '\n');
            line_count++;
            width = 0;
        } else if (width < page->width) {
            buf_put_bytes(text, text_is_printable(character)
                                    ? bytes_of(from.data, size)
                                    : bytes_of_string("?"));
            width++;
        }
        from = bytes_of(from.data + size, from.size - size);
    }
}

static size_t count_lines(const struct buf *text)
{
    size_t count = 0;

    for (size_t i = 0; i < text->size; i++) {
        count += text->data[i] == '\n';
    }
    return count;
}

void top_put_page(const struct top_page *page, struct buf *text)
{
    struct buf lines;
    struct buf foot;
    size_t taken;

    buf_init(&lines, PAGE_SIZE_MAX);
    buf_init(&foot, PAGE_SIZE_MAX);
    put_cluster(page, &lines);
    buf_put_u8(&lines, '\n');
    top_put_curves(page, &lines);
    buf_put_u8(&lines, '\n');
    taken = count_lines(&lines);
    top_put_servers(page,
                    page->height == 0      ? SIZE_MAX
                    : page->height > taken ? (page->height - taken) / 2
                                           : 0,
                    &lines);
    put_foot(page, &foot);
    /* The footer and the column titles take one line each. */
    taken = count_lines(&lines) + 2;
    put_sandboxes(page,
                  page->height == 0      ? HEAVIEST_MAX
                  : page->height > taken ? page->height - taken
                                         : 0,
                  &lines);
    copy_lines(page, buf_bytes(&lines),
               page->height == 0 ? SIZE_MAX : page->height - 1, text);
    copy_lines(page, buf_bytes(&foot), SIZE_MAX, text);
    cells_fail(text, buf_error(&lines));
    cells_fail(text, buf_error(&foot));
    buf_close(&lines);
    buf_close(&foot);
}

/* Returns whether the answer is a result, not an error. */
static bool is_known(struct bytes answer)
{
    return term_has_type(answer, ETF_MAP) || term_is_list(answer);
}

int top_put_json(const struct top_page *page, struct buf *text)
{
    int rv = 0;

    buf_printf(text, "{\"schema\":\"quorate.top/1\"");
    for (int i = 0; rv == 0 && i < TOP_ANSWERS; i++) {
        buf_printf(text, ",\"%s\":", answer_names[i]);
        if (is_known(page->answers[i])) {
            rv = json_put_term(text, page->answers[i]);
        } else {
            buf_printf(text, "null");
        }
    }
    buf_printf(text, "}\n");
    return rv != 0 ? rv : buf_error(text);
}
