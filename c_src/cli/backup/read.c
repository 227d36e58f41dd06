/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup find`, `show` and `export`, which only read a repository. */
#include "backup/notes.h"
#include "base/err.h"
#include "cli/backup/states.h"
#include "cli/output/state_value.h"
#include "etf/utf8.h"
#include "etf/writer.h"

#include "json/json.h"
#include "json/json_exact.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static int need_id(struct options *options, struct buf *error)
{
    return question_check(options->local.word_count == 2, error,
                          "give the repository, and the id of the sandbox");
}

static const char *status_of(const struct backup_record *record)
{
    static const char *const names[] = {[BACKUP_ACTIVE] = "running",
                                        [BACKUP_SLEEPING] = "sleeping",
                                        [BACKUP_FAILED] = "failed",
                                        [BACKUP_QUARANTINED] = "quarantined",
                                        [BACKUP_IMPORTING] = "importing"};

    return names[record->sandbox.status];
}

/* --- find ----------------------------------------------------------------- */

static void put_found(struct buf *rows, const struct backup_summary *backup,
                      const struct manifest_entry *entry, const char *status)
{
    struct term_map row = term_map_begin(term_cons(rows));
    char version[48];

    (void)snprintf(version, sizeof(version), "%" PRIu64 ".%" PRIu64,
                   entry->version.epoch, entry->version.seq);
    pair_string(&row, "name", backup->name.text);
    pair_u64(&row, "began_ms", backup->began_ms);
    pair_binary(&row, "status",
                bytes_of_string(entry->is_unreadable ? "unreadable" : status));
    pair_string(&row, "version", version);
    pair_u64(&row, "size", entry->size);
}

static int search(struct backup_job *job, struct backup_summary *backup,
                  const struct listing *erasures)
{
    struct backup_reader reader = {.repository = NULL};
    struct backup_record record = {
        .kind = BACKUP_SANDBOX,
        .id = bytes_of_string(job->options->local.words[1])};
    struct manifest_entry entry;
    int rv = repository_read_summary(&job->repository, backup);

    rv = rv != 0 ? rv : backup_reader_open(&reader, &job->repository, backup);
    rv = rv != 0 ? rv : backup_reader_find(&reader, &record, &entry);
    if (rv == 0) {
        put_found(&job->rows, backup, &entry,
                  notes_is_erased(&job->repository, erasures, &record)
                      ? "erased"
                      : status_of(&record));
    }
    backup_reader_close(&reader);
    if (rv == ERR_CORRUPT) {
        backup_tell_error(job, "; that backup was not searched");
        job->has_warning = true;
    }
    return rv == ERR_CORRUPT || rv == ERR_NOT_FOUND ? 0 : rv;
}

static int find(struct backup_job *job)
{
    const char *const *words = job->options->local.words;
    struct backup_summary backup = {.epoch = 0};
    const struct backup_name *before = NULL;
    struct listing erasures = {0};
    int rv = backup_job_open(job, words[0], false);

    rv = rv != 0 ? rv
                 : repository_list(&job->repository, NOTES_ERASURES, &erasures);
    for (; rv == 0 && repository_find_before(&job->repository, before, &backup);
         before = &backup.name) {
        rv = search(job, &backup, &erasures);
    }
    if (rv == 0 && job->rows.size == 0) {
        rv = backup_fail(job, ERR_NOT_FOUND, "no backup has the sandbox %s",
                         backup_label(bytes_of_string(words[1])).text);
    }
    rv = rv != 0 ? rv : backup_print_rows(job);
    listing_close(&erasures);
    return rv;
}

static const struct column columns[] = {
    {"NAME", "name", cell_value},
    {"STATUS", "status", cell_value},
    {"VERSION", "version", cell_value},
    {"BYTES", "size", cell_value},
    {0},
};

const struct question backup_find_question = {.work = find,
                                              .name = "found",
                                              .read_words = need_id,
                                              .is_slow = true,
                                              .columns = columns};

/* --- show and export ------------------------------------------------------ */

/* How terms are printed. `show` is for a person, and reads a binary that is not
 * UTF-8 as Latin-1. */
enum form { FORM_READABLE, FORM_EXACT, FORM_ETF };

/* Appends a raw term with its version byte, as a string in Base64. */
static void put_base64(struct buf *text, struct bytes raw)
{
    uint8_t group[3] = {ETF_VERSION};
    size_t count = size_min(raw.size, sizeof(group) - 1);

    memcpy(group + 1, raw.data, count);
    buf_put_u8(text, '"');
    json_put_base64(text, bytes_of(group, 1 + count));
    json_put_base64(text, bytes_of(raw.data + count, raw.size - count));
    buf_put_u8(text, '"');
}

/* Appends nothing for an empty term. */
static void put_term(struct buf *text, const char *before, struct bytes raw,
                     enum form form)
{
    if (raw.size == 0) {
        return;
    }
    buf_printf(text, "%s", before);
    if (form == FORM_ETF) {
        put_base64(text, raw);
    } else {
        cells_fail(text, form == FORM_EXACT ? json_put_exact(text, raw)
                                            : json_put_data(text, raw));
    }
}

static bool is_text(struct bytes id)
{
    size_t count;

    return utf8_count(id, &count) == 0;
}

/* JSON has no string for an id that is not UTF-8. */
static void put_id(struct buf *text, struct bytes id, enum form form)
{
    struct buf term;

    if (form == FORM_READABLE || is_text(id)) {
        json_put_string(text, id);
        return;
    }
    buf_init(&term, RENDER_SIZE_MAX);
    etf_put_binary(&term, id);
    cells_fail(text, buf_error(&term));
    put_base64(text, buf_bytes(&term));
    buf_printf(text, ",\"id_encoding\":\"etf\"");
    buf_close(&term);
}

/* Returns what this form would lose of a sandbox; NULL: nothing. */
static const char *find_loss(const struct backup_state *state, enum form form,
                             struct json_binaries *seen)
{
    struct bytes term = state->term;
    const char *loss;

    if (form == FORM_ETF) {
        return NULL;
    }
    if (form == FORM_READABLE && !is_text(state->record.id)) {
        return "an id that is not UTF-8";
    }
    (void)state_unwrap_server(&term); /* its vsn is a number */
    loss = json_find_loss(state_unwrap_isolated(term), seen);
    loss = loss != NULL ? loss : json_find_loss(state->timers, seen);
    return loss == NULL && form == FORM_READABLE && seen->has_raw
               ? "a binary that is not UTF-8"
               : loss;
}

static void put_state(struct buf *text, const struct import *import,
                      const struct backup_state *state,
                      enum options_output output, enum form form, bool has_raw)
{
    const char *name = import->reader.summary.name.text;
    struct bytes term = state->term;
    struct bytes vsn = state_unwrap_server(&term);

    term = state_unwrap_isolated(term);
    if (output != OPTIONS_JSON) {
        buf_printf(text, "version %" PRIu64 ".%" PRIu64 " in backup %s\n%s",
                   state->version.epoch, state->version.seq, name,
                   term.size == 0 ? "no saved state" : "");
        put_term(text, "", term, form);
        return;
    }
    buf_printf(text, "{\"schema\":\"quorate.backup_state/1\",\"id\":");
    put_id(text, state->record.id, form);
    buf_printf(text,
               ",\"backup\":\"%s\",\"status\":\"%s\",\"version\":\"%" PRIu64
               ".%" PRIu64 "\"",
               name, status_of(&state->record), state->version.epoch,
               state->version.seq);
    if (state->time_ms != 0) {
        buf_printf(text, ",\"time_ms\":%" PRIu64, state->time_ms);
    }
    if (form == FORM_EXACT && has_raw) {
        buf_printf(text, ",\"binary_encoding\":\"base64\"");
    }
    put_term(text, ",\"vsn\":", vsn, FORM_READABLE);
    put_term(text, ",\"timers\":", state->timers, form);
    put_term(text, ",\"state\":", term, form);
    buf_put_u8(text, '}');
}

/* `show` prints what it can, for a person. `export` prints nothing that
 * differs from the state. */
static int print_state(struct backup_states *states, size_t index,
                       bool is_export)
{
    struct backup_job *job = states->import.job;
    enum options_output output =
        is_export ? OPTIONS_JSON : job->options->output;
    enum form form = job->options->local.etf != 0 ? FORM_ETF
                     : is_export                  ? FORM_EXACT
                                                  : FORM_READABLE;
    struct json_binaries seen = {0};
    struct backup_state state;
    const char *loss;
    char why[128];
    struct buf text;
    int rv = backup_states_read(states, index, &state);

    if (rv != 0) {
        return rv;
    }
    loss = find_loss(&state, form, &seen);
    if (loss != NULL) {
        (void)snprintf(why, sizeof(why), "JSON can't hold %s; give --etf",
                       loss);
        if (is_export) {
            import_skip(&states->import, index, why);
            return 0;
        }
        backup_tell(job, "%s is not shown exactly: %s",
                    backup_label(state.record.id).text, why);
    }
    buf_init(&text, RENDER_SIZE_MAX);
    put_state(&text, &states->import, &state, output, form, seen.has_raw);
    buf_put_u8(&text, '\n');
    rv = print_and_close(&text);
    if (rv == ERR_IO) {
        return backup_fail(job, rv, "cannot write to standard output");
    }
    if (rv != 0) {
        import_skip(&states->import, index,
                    "its state is too deep or too large for JSON; give --etf");
    }
    return 0;
}

static int show(struct backup_job *job)
{
    struct backup_states states;
    size_t index = 0;
    int rv = backup_states_open(&states, job);

    rv = rv != 0 ? rv : import_read_erasures(&states.import);
    rv = rv != 0 ? rv
                 : import_find_id(&states.import,
                                  bytes_of_string(job->options->local.words[1]),
                                  &index);
    rv = rv != 0 ? rv : print_state(&states, index, false);
    backup_states_close(&states);
    return rv;
}

const struct question backup_show_question = {.work = show,
                                              .name = "backup_state",
                                              .read_words = need_id,
                                              .is_slow = true};

static int export_state(void *arg, size_t index)
{
    return print_state((struct backup_states *)arg, index, true);
}

static int export_states(struct backup_job *job)
{
    struct backup_states states;
    struct import *import = &states.import;
    int rv = backup_states_open(&states, job);

    rv = rv != 0 ? rv : import_select_states(import);
    rv = rv != 0 ? rv : import_each_due(import, export_state, &states);
    backup_states_close(&states);
    return rv;
}

const struct question backup_export_question = {
    .work = export_states, .name = "backup_state", .is_slow = true};
