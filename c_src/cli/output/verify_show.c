/* SPDX-License-Identifier: Apache-2.0
 * Prints the result of a proof. The records of findings are read again from
 * their files, to show all of their fields. */
#include "base/hex.h"
#include "base/numbers.h"
#include "cli/commands/local.h"
#include "cli/commands/verify.h"

#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

enum {
    FIRST_FIELD =
        5, /* in the map of a record, after its place, type and clock */
    RECORD_SIZE_MAX = JOURNAL_RECORD_HEAD_SIZE + JOURNAL_FIELDS_SIZE_MAX,
};

enum field {
#define X(kind, name) FIELD_##name,
    JOURNAL_FIELDS(X)
#undef X
};

/* --- Records -------------------------------------------------------------- */

/* A value that has a name is shown by it. */
static void put_number(struct term_map *map,
                       const struct journal_record *record, const char *name,
                       uint64_t value)
{
    const char *word = NULL;

    if (strcmp(name, "code") == 0 && record->type != JOURNAL_OPEN) {
        name = "cause";
        word = journal_cause_name((uint8_t)value);
    } else if (strcmp(name, "mode") == 0) {
        word = journal_mode_name((uint8_t)value);
    }
    if (strcmp(name, "cluster") == 0 || strcmp(name, "other") == 0) {
        pair_hex_id(map, name, value);
    } else if (word == NULL) {
        pair_u64(map, name, value);
    } else {
        pair_string(map, name, word);
    }
}

static void put_run(struct term_map *map, const char *name, struct bytes value)
{
    etf_put_binary_head(pair_key(map, name), 2 * value.size);
    hex_put(map->buf, value);
}

static void put_fields(struct term_map *map,
                       const struct journal_record *record)
{
#define PUT_u8(name)   put_number(map, record, #name, record->name)
#define PUT_u32(name)  put_number(map, record, #name, record->name)
#define PUT_u64(name)  put_number(map, record, #name, record->name)
#define PUT_text(name) pair_binary(map, #name, record->name)
#define PUT_run(name)  put_run(map, #name, record->name)
#define X(kind, name)                                    \
    if (journal_has_field(record->type, FIELD_##name)) { \
        PUT_##kind(name);                                \
    }
    JOURNAL_FIELDS(X)
#undef X
}

static bool read_record(const struct verify_file *file, uint64_t offset,
                        uint8_t bytes[RECORD_SIZE_MAX],
                        struct journal_record *ret_record)
{
    int fd = open(file->path, O_RDONLY | O_CLOEXEC);
    ssize_t size =
        fd < 0 ? -1 : pread(fd, bytes, RECORD_SIZE_MAX, (off_t)offset);
    size_t record_size;

    if (fd >= 0) {
        (void)close(fd); /* only used for reading */
    }
    return size > 0 &&
           journal_record_read(file->version, bytes_of(bytes, (size_t)size),
                               ret_record, &record_size) == 0;
}

static void put_record(const struct verify_show *show, struct buf *out,
                       struct proof_place place)
{
    const struct verify_file *file = &show->files[place.file];
    struct term_map map = term_map_begin(out);
    uint8_t bytes[RECORD_SIZE_MAX];
    struct journal_record record;

    pair_string(&map, "file", file->path);
    pair_u64(&map, "offset", place.offset);
    pair_string(&map, "of", file->name);
    if (read_record(file, place.offset, bytes, &record)) {
        pair_string(&map, "type", journal_type_name(record.type));
        pair_u64(&map, "clock", record.clock);
        put_fields(&map, &record);
    }
}

/* --- Findings ------------------------------------------------------------- */

void verify_show_finding(void *arg, const struct proof_finding *finding)
{
    struct verify_show *show = arg;
    struct term_list records;
    struct term_map map;
    bool is_one = finding->first.file == finding->second.file &&
                  finding->first.offset == finding->second.offset;

    if (show->shown[finding->kind] >= VERIFY_FINDINGS_MAX) {
        return;
    }
    show->shown[finding->kind]++;
    map = term_map_begin(term_cons(&show->findings));
    pair_string(&map, "kind", proof_kind_name(finding->kind));
    pair_string(&map, "rule", finding->rule);
    pair_optional_binary(&map, "sandbox", finding->sandbox);
    pair_string(&map, "reason", finding->reason);
    records = pair_list(&map, "records");
    if (finding->first.offset != 0) {
        put_record(show, term_list_add(&records), finding->first);
    }
    if (finding->second.offset != 0 && !is_one) {
        put_record(show, term_list_add(&records), finding->second);
    }
    term_list_end(&records);
}

/* --- Complete output ------------------------------------------------------ */

const char *verify_verdict(const struct proof_counts *counts)
{
    static const enum proof_kind order[] = {PROOF_VIOLATION, PROOF_UNDECIDED,
                                            PROOF_INCOMPLETE, PROOF_LATE};

    for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++) {
        if (counts->findings[order[i]] > 0) {
            return proof_kind_name(order[i]);
        }
    }
    return "ok";
}

static uint64_t successions(const struct proof_counts *counts)
{
    uint64_t sum = 0;

    for (int i = 0; i < PROOF_BASES; i++) {
        sum += counts->bases[i];
    }
    return sum;
}

static void put_file(struct buf *out, const struct verify_file *file)
{
    struct term_map map = term_map_begin(out);

    pair_string(&map, "file", file->path);
    pair_string(&map, "of", file->name);
    pair_atom(&map, "role", file->role == JOURNAL_MEMBER ? "member" : "worker");
    pair_u64(&map, "first", file->first);
    pair_u64(&map, "records", file->records);
    pair_u64(&map, "first_clock", file->first_clock);
    pair_u64(&map, "last_clock", file->last_clock);
    pair_u64(&map, "torn_bytes", file->torn);
}

static void put_takeovers(const struct verify_show *show,
                          const struct proof_counts *counts, struct buf *out)
{
    struct term_list list = term_list_begin(out);
    uint64_t count = counts->succeeded;

    for (uint64_t i = count - u64_min(count, PROOF_TAKEOVERS_MAX); i < count;
         i++) {
        put_record(show, term_list_add(&list),
                   counts->takeovers[i % PROOF_TAKEOVERS_MAX]);
    }
    term_list_end(&list);
}

static void put_result(const struct verify_show *show,
                       const struct proof_counts *counts, struct buf *out)
{
    struct term_map map = term_map_begin(out);
    struct term_list files;
    struct term_map inner;

    pair_string(&map, "verdict", verify_verdict(counts));
    pair_u64(&map, "records", counts->records);
    pair_u64(&map, "runs", counts->runs);
    pair_u64(&map, "unclosed", counts->unclosed);
    pair_u64(&map, "sandboxes", counts->sandboxes);
    pair_u64(&map, "claims", counts->claims);
    pair_u64(&map, "intervals", counts->intervals);
    pair_u64(&map, "writes", counts->writes);
    pair_u64(&map, "unseen", counts->unseen);
    pair_u64(&map, "kept", counts->kept);
    pair_u64(&map, "unread", counts->unread);
    pair_u64(&map, "together", counts->together);
    pair_u64(&map, "maybe_together", counts->maybe_together);
    pair_u64(&map, "provisional", counts->provisional);
    pair_u64(&map, "clusters", counts->clusters);
    pair_u64(&map, "taken_over", counts->taken_over);
    pair_u64(&map, "postgres_takeovers", counts->succeeded);
    put_takeovers(show, counts, pair_key(&map, "takeovers"));
    inner = pair_map(&map, "proven");
    for (int i = 0; i < PROOF_BASES; i++) {
        pair_u64(&inner, proof_basis_name((enum proof_basis)i),
                 counts->bases[i]);
    }
    inner = pair_map(&map, "found");
    for (int i = 0; i < PROOF_KINDS; i++) {
        pair_u64(&inner, proof_kind_name((enum proof_kind)i),
                 counts->findings[i]);
    }
    files = pair_list(&map, "files");
    for (size_t i = 0; i < show->file_count; i++) {
        put_file(term_list_add(&files), &show->files[i]);
    }
    term_list_end(&files);
    pair_raw(&map, "findings", buf_bytes(&show->findings));
}

/* --- For people ----------------------------------------------------------- */

/* Appends text in one line, with unprintable characters escaped. */
static void put_plain(struct buf *text, struct bytes bytes)
{
    for (size_t i = 0; i < bytes.size; i++) {
        uint8_t byte = bytes.data[i];

        if (byte < ' ' || byte == 0x7f || byte == '\\') {
            buf_printf(text, "\\x%02x", byte);
        } else {
            buf_put_u8(text, byte);
        }
    }
}

static void describe_record(struct buf *text, struct bytes record)
{
    cells_fill(text, record, "  {file}:{offset}\n    ");
    put_plain(text, term_get_binary(record, "of"));
    cells_fill(text, record, term_has(record, "type") ? " {clock} {type}" : "");
    TERM_FOREACH_PAIR (field, record) {
        if (field.index < FIRST_FIELD) {
            continue;
        }
        cells_fill(text, field.key, " {}=");
        if (term_has_type(field.value, ETF_BINARY)) {
            put_plain(text, term_binary(field.value));
        } else {
            cell_count(text, field.value, "");
        }
    }
    buf_put_u8(text, '\n');
}

static void describe_finding(struct buf *text, struct bytes finding)
{
    struct bytes sandbox = term_get_binary(finding, "sandbox");

    cells_fill(text, finding, "\n{kind} ({rule})");
    buf_printf(text, "%s", sandbox.size > 0 ? " " : "");
    put_plain(text, sandbox);
    cells_fill(text, finding, ": {reason}\n");
    TERM_FOREACH (record, term_get(finding, "records")) {
        describe_record(text, record);
    }
}

static void describe_takeovers(const struct verify_show *show,
                               const struct proof_counts *counts,
                               struct buf *text)
{
    struct buf records;

    buf_printf(text, "%" PRIu64 " takeovers through PostgreSQL\n",
               counts->succeeded);
    buf_init(&records, RENDER_SIZE_MAX);
    put_takeovers(show, counts, &records);
    cells_fail(text, buf_error(&records));
    TERM_FOREACH (record, buf_bytes(&records)) {
        cells_fill(text, record, "  {cluster} took over from {other}: ");
        put_plain(text, term_get_binary(record, "text"));
        cells_fill(text, record, "; epochs from {index}\n");
    }
    buf_close(&records);
}

static void put_people(const struct verify_show *show,
                       const struct proof_counts *counts, struct buf *text)
{
    uint64_t torn = 0;

    for (size_t i = 0; i < show->file_count; i++) {
        torn += show->files[i].torn > 0;
    }
    buf_printf(text,
               "%zu files of %" PRIu64 " runs, %" PRIu64 " records; %" PRIu64
               " runs were not closed, %" PRIu64 " files are torn at the end\n",
               show->file_count, counts->runs, counts->records,
               counts->unclosed, torn);
    buf_printf(text,
               "%" PRIu64 " sandboxes, %" PRIu64 " ownerships granted, %" PRIu64
               " run by workers, %" PRIu64 " state writes\n",
               counts->sandboxes, counts->claims, counts->intervals,
               counts->writes);
    if (counts->clusters > 1) {
        buf_printf(text,
                   "%" PRIu64 " clusters, of which %" PRIu64
                   " merged into another cluster\n",
                   counts->clusters, counts->taken_over);
    }
    if (counts->succeeded > 0) {
        describe_takeovers(show, counts, text);
    }
    if (counts->kept > 0) {
        buf_printf(text, "%" PRIu64 " states are on a majority of disks\n",
                   counts->kept);
    }
    buf_printf(text,
               "%" PRIu64 " owners stopped before the next owner started:",
               successions(counts));
    for (int i = 0; i < PROOF_BASES; i++) {
        buf_printf(text, "%s %" PRIu64 " by %s", i > 0 ? "," : "",
                   counts->bases[i], proof_basis_name((enum proof_basis)i));
    }
    buf_put_u8(text, '\n');
    if (counts->together + counts->maybe_together > 0) {
        buf_printf(text,
                   "available sandboxes: %" PRIu64
                   " owners overlapped with the next owner, %" PRIu64
                   " may have\n",
                   counts->together, counts->maybe_together);
    }
    if (counts->provisional > 0) {
        buf_printf(text,
                   "provisional starts, without a majority: %" PRIu64 "\n",
                   counts->provisional);
    }
    if (counts->unseen + counts->unread > 0) {
        buf_printf(text,
                   "not checked: %" PRIu64 " ownerships from before the "
                   "journals of their workers, %" PRIu64
                   " grants from before those of members\n",
                   counts->unseen, counts->unread);
    }
    TERM_FOREACH (finding, buf_bytes(&show->findings)) {
        describe_finding(text, finding);
    }
    for (int i = 0; i < PROOF_KINDS; i++) {
        if (counts->findings[i] > show->shown[i]) {
            buf_printf(text, "\n%" PRIu64 " more of %s are not shown\n",
                       counts->findings[i] - show->shown[i],
                       proof_kind_name((enum proof_kind)i));
        }
    }
    buf_printf(text, "\nverdict: %s\n", verify_verdict(counts));
}

int verify_show_print(struct verify_show *show,
                      const struct proof_counts *counts)
{
    struct buf term;
    struct buf text;

    buf_init(&term, RENDER_SIZE_MAX);
    buf_init(&text, RENDER_SIZE_MAX);
    etf_put_nil(&show->findings);
    cells_fail(&text, buf_error(&show->findings));
    if (show->form == OPTIONS_JSON) {
        put_result(show, counts, &term);
        cells_fail(&text, buf_error(&term));
        render_json(&text, "verify", NULL, buf_bytes(&term));
    } else {
        put_people(show, counts, &text);
    }
    buf_close(&term);
    return print_and_close(&text);
}
