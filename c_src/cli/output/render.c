/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/output/render.h"

#include "base/err.h"

#include <stdio.h>

/* --- Tables --------------------------------------------------------------- */

/* `widths` are those of the earlier rows; all 0: the titles come first. */
static void put_table(struct buf *text, const struct column *table,
                      struct bytes list, bool is_whole,
                      size_t widths[COLUMNS_MAX])
{
    struct term_iterator rows = term_elements(list);
    struct columns columns;
    size_t count = 0;

    while (table[count].title != NULL) {
        count++;
    }
    columns_init(&columns, count);
    columns.line_width = is_whole ? 0 : columns.line_width;
    memcpy(columns.widths, widths, sizeof(columns.widths));
    for (size_t i = 0; widths[0] == 0 && i < count; i++) {
        columns_put(&columns, table[i].title);
    }
    while (term_next(&rows)) {
        for (size_t i = 0; i < count; i++) {
            table[i].put(&columns.text, rows.value, table[i].path);
            columns_end_cell(&columns);
        }
    }
    cells_fail(text, rows.error);
    columns_print(&columns, text);
    memcpy(widths, columns.widths, sizeof(columns.widths));
    columns_close(&columns);
}

void render_table(struct buf *text, const struct column *table,
                  struct bytes rows)
{
    size_t widths[COLUMNS_MAX] = {0};

    put_table(text, table, rows, false, widths);
}

void render_whole_table(struct buf *text, const struct column *table,
                        struct bytes rows)
{
    size_t widths[COLUMNS_MAX] = {0};

    put_table(text, table, rows, true, widths);
}

static void put_pair(struct columns *columns, const struct term_iterator *pair)
{
    cell_plain(&columns->text, pair->key, "");
    columns_end_cell(columns);
    cell_value(&columns->text, pair->value, "");
    columns_end_cell(columns);
}

void render_pairs(struct buf *text, struct bytes map)
{
    struct columns columns;

    columns_init(&columns, 2);
    TERM_FOREACH_PAIR (pair, map) {
        struct bytes reason = term_untag(pair.value, "failed");

        if (!term_has_type(pair.value, ETF_MAP)) {
            put_pair(&columns, &pair);
        }
        TERM_FOREACH_PAIR (inner, pair.value) {
            cells_fill(&columns.text, pair.key, "{}.");
            put_pair(&columns, &inner);
        }
        /* A cell shows only `failed` of {failed, Reason}. */
        if (reason.size > 0) {
            columns_put(&columns, "reason");
            cell_json(&columns.text, reason, "");
            columns_end_cell(&columns);
        }
    }
    columns_print(&columns, text);
    columns_close(&columns);
}

/* --- Answers -------------------------------------------------------------- */

void render_json(struct buf *text, const char *name, const char *key,
                 struct bytes term)
{
    size_t begin;

    buf_printf(text, "{\"schema\":\"quorate.%s/1\"", name);
    begin = text->size;
    if (key != NULL) {
        buf_printf(text, ",\"%s\":", key);
        cell_json(text, term, "");
    } else if (term_count(term) > 0) {
        cell_json(text, term, "");
        /* Removes the map's own braces, since the object has begun already. */
        if (buf_error(text) == 0) {
            text->data[begin] = ',';
            buf_truncate(text, text->size - 1);
        }
    }
    buf_printf(text, "}\n");
}

struct bytes render_unwrap(struct bytes answer)
{
    struct bytes value = term_untag(answer, "ok");

    return value.size > 0 ? value : answer;
}

int render(struct buf *text, const struct question *question,
           enum options_output output, struct bytes answer)
{
    bool is_list = question->columns != NULL && question->rows == NULL;
    struct bytes value = render_unwrap(answer);
    int rv;

    if (question->render != NULL) {
        question->render(text, output, value);
    } else if (question->name == NULL || term_is(value, "ok")) {
        return 0;
    } else if (is_list ? !term_is_list(value)
                       : !term_has_type(value, ETF_MAP)) {
        return ERR_MALFORMED;
    } else if (output == OPTIONS_JSON) {
        render_json(text, question->name, is_list ? question->name : NULL,
                    value);
    } else if (question->describe != NULL) {
        question->describe(text, value);
    } else if (question->columns != NULL) {
        render_table(text, question->columns,
                     is_list ? value : term_get(value, question->rows));
    } else {
        render_pairs(text, value);
    }
    rv = buf_error(text);
    return rv == ERR_NOMEM || rv == ERR_LIMIT || rv == 0 ? rv : ERR_MALFORMED;
}

/* --- Printing ------------------------------------------------------------- */

int print_and_close(struct buf *text)
{
    int rv = buf_error(text);

    if (rv == 0 && text->size > 0 &&
        (fwrite(text->data, 1, text->size, stdout) != text->size ||
         fflush(stdout) != 0)) {
        rv = ERR_IO;
    }
    buf_close(text);
    return rv;
}

int print_answer(const struct question *question, enum options_output output,
                 struct bytes answer)
{
    struct buf text;

    buf_init(&text, RENDER_SIZE_MAX);
    text.error = render(&text, question, output, answer);
    return print_and_close(&text);
}

int print_rows(struct long_list *list, struct bytes rows, bool is_last)
{
    const struct question *question = list->question;
    struct buf text;

    buf_init(&text, RENDER_SIZE_MAX);
    if (list->output != OPTIONS_JSON) {
        if (rows.size > 0) {
            put_table(&text, question->columns, rows, false, list->widths);
        }
        list->count += term_count(rows);
        return print_and_close(&text);
    }
    if (!list->has_begun) {
        buf_printf(&text, "{\"schema\":\"quorate.%s/1\",\"%s\":[",
                   question->name, question->name);
        list->has_begun = true;
    }
    TERM_FOREACH (row, rows) {
        if (list->count++ > 0) {
            buf_put_u8(&text, ',');
        }
        cell_json(&text, row, "");
    }
    if (is_last) {
        buf_printf(&text, "]}\n");
    }
    return print_and_close(&text);
}

void print_sentence(const struct buf *sentence)
{
    (void)fprintf(stderr, "quorate: %.*s\n", (int)sentence->size,
                  sentence->size > 0 ? (const char *)sentence->data : "");
}
