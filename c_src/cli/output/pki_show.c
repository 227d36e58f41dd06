/* SPDX-License-Identifier: Apache-2.0
 * `quorate pki show`: prints a block of lines, or an object, for each
 * certificate. Times are UTC, as in RFC 3339. */
#include "base/ensure.h"
#include "base/err.h"
#include "cli/commands/local.h"
#include "cli/output/columns.h"
#include "pki/pki.h"
#include "settings/timestamp.h"

#include <time.h>

enum { DAY_S = 24 * 60 * 60 };

struct output {
    struct buf rows; /* a list, still without its end */
    int64_t now_s;
};

static void put(void *arg, const struct pki_certificate *certificate)
{
    static const char *const validities[] = {[PKI_VALID] = "valid",
                                             [PKI_NOT_YET] = "not_yet_valid",
                                             [PKI_EXPIRED] = "expired"};
    struct output *output = (struct output *)arg;
    struct term_map row = term_map_begin(term_cons(&output->rows));
    struct cursor sans = cursor_of(buf_bytes(&certificate->sans));
    struct term_list names;
    struct bytes san;

    pair_string(&row, "file", certificate->path);
    pair_string(&row, "subject", certificate->subject);
    pair_string(&row, "issuer", certificate->issuer);
    pair_bool(&row, "authority", certificate->is_authority);
    names = pair_list(&row, "names");
    while (cursor_block(&sans, &san) == 0) {
        etf_put_binary(term_list_add(&names), san);
    }
    term_list_end(&names);
    pair_optional_string(&row, "role", certificate->role);
    pair_string(&row, "not_before",
                timestamp_text(certificate->not_before_s, TIMESTAMP_S).text);
    pair_string(&row, "not_after",
                timestamp_text(certificate->not_after_s, TIMESTAMP_S).text);
    pair_atom(&row, "validity",
              validities[pki_validity_at(certificate, output->now_s)]);
    /* Full days; negative once it has expired. */
    pair_i64(&row, "days_left",
             (certificate->not_after_s - output->now_s) / DAY_S);
    pair_string(&row, "serial", certificate->serial);
    pair_string(&row, "sha256", certificate->fingerprint);
}

static void put_line(struct columns *columns, struct bytes row,
                     const char *name, const char *form)
{
    columns_put(columns, name);
    cells_fill(&columns->text, row, form);
    columns_end_cell(columns);
}

static void describe(struct buf *text, struct bytes row)
{
    struct bytes validity = term_get(row, "validity");
    struct columns columns;

    columns_init(&columns, 2);
    put_line(&columns, row, "file", "{file}");
    put_line(&columns, row, "subject", "{subject}");
    put_line(&columns, row, "issuer", "{issuer}");
    if (term_get_bool(row, "authority")) {
        put_line(&columns, row, "authority", "yes");
    } else {
        put_line(&columns, row, "role", "{role}");
    }
    TERM_FOREACH (name, term_get(row, "names")) {
        put_line(&columns, name, "name", "{}");
    }
    put_line(&columns, row, "not_before", "{not_before}");
    put_line(&columns, row, "not_after", "{not_after}");
    put_line(&columns, row, "validity",
             term_is(validity, "expired") ? "EXPIRED"
             : term_is(validity, "valid")
                 ? "valid, {days_left} days left"
                 : "NOT YET VALID, {days_left} days left");
    put_line(&columns, row, "serial", "{serial}");
    put_line(&columns, row, "sha256", "{sha256}");
    columns_print(&columns, text);
    columns_close(&columns);
}

static void render_rows(struct buf *text, enum options_output output,
                        struct bytes answer)
{
    if (output == OPTIONS_JSON) {
        render_json(text, "pki", "certificates", answer);
        return;
    }
    TERM_FOREACH (row, answer) {
        buf_printf(text, "%s", text->size > 0 ? "\n" : "");
        describe(text, row);
    }
}

int pki_show_at(const struct options *options, int64_t now_s)
{
    static const struct question shown = {.render = render_rows};
    const char *path = options->local.words[0];
    struct output output = {.now_s = now_s};
    struct buf error;
    int rv;

    ensure(path != NULL);
    buf_init(&output.rows, RENDER_SIZE_MAX);
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    rv = pki_show(path, &error, &output, put);
    etf_put_nil(&output.rows);
    if (rv == 0 && buf_error(&output.rows) != 0) {
        rv = buf_error(&output.rows);
        buf_printf(&error, "cannot show %s: %s", path, err_text(rv));
    }
    if (rv != 0) {
        print_sentence(&error);
    } else {
        rv = print_answer(&shown, options->output, buf_bytes(&output.rows));
    }
    buf_close(&output.rows);
    buf_close(&error);
    return local_exit_code(rv);
}

int pki_show_run(const struct options *options)
{
    return pki_show_at(options, (int64_t)time(NULL));
}
