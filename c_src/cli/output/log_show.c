/* SPDX-License-Identifier: Apache-2.0
 * Shows a row for each entry, and for each record that shortens or resets the
 * log, or only has a term or vote; in the order in which they were written. */
#include "cli/output/log_show.h"

#include "base/err.h"
#include "cli/commands/local.h"
#include "cli/output/columns.h"
#include "command/command.h"
#include "consensus/membership.h"

#include <inttypes.h>
#include <stdio.h>

enum { KINDS = COMMAND_TYPE_LAST + 1 };

void log_show_init(struct log_show *show, enum options_output form,
                   uint64_t from, uint64_t limit)
{
    *show = (struct log_show){.form = form, .from = from, .limit = limit};
    buf_init(&show->files, RENDER_SIZE_MAX);
    buf_init(&show->rows, RENDER_SIZE_MAX);
}

void log_show_close(struct log_show *show)
{
    buf_close(&show->files);
    buf_close(&show->rows);
}

/* --- Rows ---------------------------------------------------------------- */

/* Counts a row, and returns whether it is shown. */
static bool count_row(struct log_show *show)
{
    bool is_shown = show->row_count < show->limit;

    show->row_count += is_shown;
    show->row_count_more += !is_shown;
    return is_shown;
}

static struct term_map begin_row(struct buf *rows, const char *type,
                                 const struct raft_entry *entry,
                                 const struct wal_walk_record *record)
{
    struct term_map row = term_map_begin(term_cons(rows));

    pair_string(&row, "type", type);
    pair_u64(&row, "index", entry->index);
    pair_u64(&row, "term", entry->term);
    pair_u64(&row, "size", entry->data.size);
    pair_u64(&row, "record", record->record->sequence);
    pair_u64(&row, "file", record->number);
    pair_u64(&row, "offset", record->offset);
    return row;
}

/* Counts the commands of a batch by type. Returns whether all of them were
 * decoded. */
static bool put_commands(struct term_map *row, struct bytes data)
{
    struct term_map kinds = pair_map(row, "commands");
    struct cursor batch = cursor_of(data);
    uint64_t counts[KINDS] = {0};
    struct command command;
    int rv;

    while ((rv = command_decode(&batch, &command)) == 0) {
        counts[command.type]++;
    }
    for (int i = 0; i < KINDS; i++) {
        if (counts[i] > 0) {
            pair_u64(&kinds, command_name((enum command_type)i), counts[i]);
        }
    }
    return rv == ERR_NOT_FOUND;
}

static bool put_members(struct term_map *row, struct bytes data)
{
    struct membership membership;

    if (membership_decode(data, &membership) != 0) {
        return false;
    }
    pair_u64(row, "voters", membership.voter_count);
    pair_u64(row, "voters_old", membership.voter_old_count);
    pair_u64(row, "learners", membership.learner_count);
    return true;
}

static void show_entry(struct log_show *show,
                       const struct wal_walk_record *record,
                       const struct raft_entry *entry)
{
    static const char *const types[] = {[RAFT_ENTRY_NOOP] = "noop",
                                        [RAFT_ENTRY_COMMAND] = "command",
                                        [RAFT_ENTRY_CONFIG] = "members"};
    /* Entries that are not shown are checked, too. */
    struct buf nowhere = {.size_max = 0};
    bool is_shown = entry->index >= show->from && count_row(show);
    struct term_map row = begin_row(is_shown ? &show->rows : &nowhere,
                                    types[entry->type], entry, record);

    if ((entry->type == RAFT_ENTRY_COMMAND &&
         !put_commands(&row, entry->data)) ||
        (entry->type == RAFT_ENTRY_CONFIG && !put_members(&row, entry->data))) {
        show->bad_index = show->bad_index != 0 ? show->bad_index : entry->index;
        pair_bool(&row, "understood", false);
    }
}

/* Shows what a record has besides entries. */
static void show_changes(struct log_show *show,
                         const struct wal_walk_record *record)
{
    const struct wal_payload *payload = record->payload;
    struct raft_entry change = {.term = payload->term};

    if (show->from != 0) {
        return;
    }
    if (payload->has_base && count_row(show)) {
        change.index = payload->base.index;
        (void)begin_row(&show->rows, "base", &change, record);
    }
    if (payload->truncate_from != 0 && count_row(show)) {
        change.index = payload->truncate_from;
        (void)begin_row(&show->rows, "cut", &change, record);
    }
    if (payload->entry_count == 0 && !payload->has_base && count_row(show)) {
        change.index = 0;
        (void)begin_row(&show->rows, "state", &change, record);
    }
}

int log_show_record(void *arg, const struct wal_walk_record *record)
{
    struct log_show *show = arg;
    const struct wal_payload *payload = record->payload;
    struct cursor cursor = cursor_of(payload->entries);

    show_changes(show, record);
    for (uint32_t i = 0; i < payload->entry_count; i++) {
        struct raft_entry entry = {.index = payload->first_index + i};

        wal_payload_next(&cursor, &entry);
        show_entry(show, record, &entry);
        if (show->file.entries == 0) {
            show->file.first_index = entry.index;
        }
        show->file.last_index = entry.index;
        show->file.entries++;
    }
    show->file.records++;
    show->file.end = record->offset + record->record->size;
    show->record_count++;
    return buf_error(&show->rows);
}

/* --- Files --------------------------------------------------------------- */

static void end_file(struct log_show *show)
{
    const struct log_show_file *file = &show->file;
    char name[WAL_SEGMENT_NAME_SIZE];
    struct term_map row;

    if (!show->has_file) {
        return;
    }
    wal_segment_name(file->file.header.number, name);
    row = term_map_begin(term_cons(&show->files));
    pair_string(&row, "file", name);
    pair_u64(&row, "version", file->file.header.version);
    pair_u64(&row, "first_record", file->file.header.first_sequence);
    pair_u64(&row, "records", file->records);
    pair_u64(&row, "entries", file->entries);
    pair_u64(&row, "first_index", file->first_index);
    pair_u64(&row, "last_index", file->last_index);
    pair_u64(&row, "used", file->end);
    pair_u64(&row, "size", file->file.size);
}

int log_show_file(void *arg, const struct wal_walk_file *file)
{
    struct log_show *show = arg;

    end_file(show);
    show->file =
        (struct log_show_file){.file = *file, .end = WAL_SEGMENT_HEADER_SIZE};
    show->has_file = true;
    return buf_error(&show->files);
}

/* --- Complete output ------------------------------------------------------ */

/* Returns the bytes that the next start will remove. With a problem it won't
 * start. */
static size_t torn_size(const struct wal_walk *walk, struct bytes problem)
{
    return problem.size > 0 ? 0 : walk->last_dirty_end - walk->last_end;
}

static void print_json(struct log_show *show, const struct wal_walk *walk,
                       struct bytes problem, struct buf *text)
{
    struct term_map map;
    struct buf term;

    buf_init(&term, RENDER_SIZE_MAX);
    map = term_map_begin(&term);
    pair_string(&map, "directory", walk->dir);
    pair_u64(&map, "snapshot", walk->covered);
    pair_u64(&map, "term", walk->term);
    pair_hex_id(&map, "voted_for", walk->voted_for);
    pair_u64(&map, "first_index", walk->first_index);
    pair_u64(&map, "last_index", walk->last_index);
    pair_u64(&map, "records", show->record_count);
    pair_u64(&map, "torn_bytes", torn_size(walk, problem));
    pair_optional_binary(&map, "problem", problem);
    pair_raw(&map, "files", buf_bytes(&show->files));
    pair_raw(&map, "rows", buf_bytes(&show->rows));
    pair_u64(&map, "more", show->row_count_more);
    cells_fail(text, buf_error(&term));
    render_json(text, "log", NULL, buf_bytes(&term));
    buf_close(&term);
}

static void print_summary(const struct log_show *show,
                          const struct wal_walk *walk, size_t torn,
                          struct buf *text)
{
    struct columns columns;

    columns_init(&columns, 2);
    if (walk->first_index > walk->last_index) {
        columns_pair(&columns, "entries", "none, the log ends with %" PRIu64,
                     walk->last_index);
    } else {
        columns_pair(&columns, "entries", "%" PRIu64 "..%" PRIu64,
                     walk->first_index, walk->last_index);
    }
    if (walk->covered != 0) {
        columns_pair(&columns, "snapshot", "up to entry %" PRIu64,
                     walk->covered);
    }
    columns_pair(&columns, "term", "%" PRIu64, walk->term);
    columns_pair(&columns, "voted_for",
                 walk->voted_for == 0 ? "-" : "%016" PRIx64, walk->voted_for);
    columns_pair(&columns, "records", "%" PRIu64, show->record_count);
    if (torn > 0) {
        columns_pair(&columns, "torn_bytes",
                     "%zu from %zu on, never acknowledged", torn,
                     walk->last_end);
    }
    columns_print(&columns, text);
    columns_close(&columns);
}

static void cell_entries(struct buf *text, struct bytes row, const char *path)
{
    cells_fill(text, row,
               term_get_u64(row, path) == 0 ? "-"
                                            : "{first_index}..{last_index}");
}

static void cell_content(struct buf *text, struct bytes row, const char *path)
{
    TERM_FOREACH_PAIR (kind, term_get(row, path)) {
        cells_fill(text, kind.key, kind.index > 0 ? ", {} " : "{} ");
        cell_count(text, kind.value, "");
    }
    if (term_has(row, "understood")) {
        buf_printf(text, term_has(row, path) ? " (partly unknown format)"
                                             : "not understood");
    } else if (term_has(row, "voters")) {
        cells_fill(
            text, row,
            "voters {voters}, leaving {voters_old}, learners {learners}");
    }
}

static const struct column file_columns[] = {
    {"FILE", "file", cell_value},
    {"VERSION", "version", cell_value},
    {"RECORDS", "records", cell_value},
    {"ENTRIES", "entries", cell_entries},
    {"USED", "used", cell_value},
    {"SIZE", "size", cell_value},
    {0},
};

static const struct column row_columns[] = {
    {"INDEX", "index", cell_nonzero},   {"TERM", "term", cell_nonzero},
    {"TYPE", "type", cell_value},       {"SIZE", "size", cell_nonzero},
    {"FILE", "file", cell_nonzero},     {"OFFSET", "offset", cell_nonzero},
    {"WHAT", "commands", cell_content}, {0},
};

/* A log without a readable file has no tables. */
static void put_table(const struct log_show *show, const struct column *table,
                      const struct buf *rows, struct buf *text)
{
    buf_put_u8(text, '\n');
    if (show->has_file) {
        render_table(text, table, buf_bytes(rows));
    }
}

int log_show_print(struct log_show *show, const struct wal_walk *walk,
                   struct bytes problem)
{
    struct buf text;

    end_file(show);
    etf_put_nil(&show->files);
    etf_put_nil(&show->rows);
    buf_init(&text, RENDER_SIZE_MAX);
    cells_fail(&text, buf_error(&show->files));
    cells_fail(&text, buf_error(&show->rows));
    if (show->form == OPTIONS_JSON) {
        print_json(show, walk, problem, &text);
        return print_and_close(&text);
    }
    print_summary(show, walk, torn_size(walk, problem), &text);
    put_table(show, file_columns, &show->files, &text);
    if (show->limit > 0) {
        put_table(show, row_columns, &show->rows, &text);
    }
    if (show->limit > 0 && show->row_count_more > 0) {
        buf_printf(&text, "%" PRIu64 " more rows: --from, --limit\n",
                   show->row_count_more);
    }
    return print_and_close(&text);
}
