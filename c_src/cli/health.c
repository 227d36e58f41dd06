/* SPDX-License-Identifier: Apache-2.0
 * `quorate health`: prints the problems of the cluster and their remedies. */
#include "base/err.h"
#include "cli/columns.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "etf/reader.h"

#include "json/json.h"

enum { INDENT = 4, MINUTE_S = 60, HOUR_S = 60 * 60, DAY_S = 24 * 60 * 60 };

/* --- Texts ---------------------------------------------------------------- */

/* Appends the value under a key in readable form. */
static int put_field(struct buf *text, struct bytes map, const char *key)
{
    struct bytes value = bytes_of(NULL, 0);
    struct etf_reader reader;
    int rv = fields_find(map, key, &value);

    reader = etf_reader_of(value);
    return rv != 0 ? rv : json_put_plain(text, &reader);
}

static void put_time(struct buf *text, uint64_t ms)
{
    uint64_t s = ms / 1000;

    if (s / MINUTE_S < 2) {
        buf_printf(text, "%llu s", (unsigned long long)s);
    } else if (s / HOUR_S < 2) {
        buf_printf(text, "%llu min", (unsigned long long)s / MINUTE_S);
    } else if (s / DAY_S < 2) {
        buf_printf(text, "%llu h", (unsigned long long)s / HOUR_S);
    } else {
        buf_printf(text, "%llu days", (unsigned long long)s / DAY_S);
    }
}

/* --- Findings ------------------------------------------------------------- */

static int put_head(struct buf *line, struct bytes finding)
{
    struct bytes about;
    struct bytes detail;
    int rv = put_field(line, finding, "severity");

    buf_put_u8(line, ' ');
    rv = rv != 0 ? rv : put_field(line, finding, "name");
    rv = rv != 0 ? rv : fields_find(finding, "about", &about);
    if (rv == 0) {
        struct etf_reader reader = etf_reader_of(about);

        if (!etf_take_atom(&reader, "undefined")) {
            buf_put_u8(line, ' ');
            rv = json_put_plain(line, &reader);
        }
    }
    buf_printf(line, " for ");
    put_time(line, fields_number(finding, "since"));
    if (rv == 0 && fields_find(finding, "detail", &detail) == 0) {
        struct etf_reader reader = etf_reader_of(detail);
        size_t begin;

        buf_printf(line, ": ");
        begin = line->size;
        rv = json_put_plain(line, &reader);
        if (line->size == begin) {
            buf_truncate(line, begin - 2);
        }
    }
    return rv;
}

static int put_finding(struct buf *text, struct bytes finding)
{
    static const struct {
        const char *key;
        const char *label;
    } parts[] = {{"meaning", ""}, {"action", "Quorate: "}, {"advice", "You: "}};
    struct buf line;
    int rv;

    buf_init(&line, text->size_max);
    rv = put_head(&line, finding);
    columns_wrap(text, buf_bytes(&line), 0);
    for (size_t i = 0; rv == 0 && i < sizeof(parts) / sizeof(parts[0]); i++) {
        buf_clear(&line);
        buf_printf(&line, "%s", parts[i].label);
        rv = put_field(&line, finding, parts[i].key);
        columns_wrap(text, buf_bytes(&line), INDENT);
    }
    rv = rv != 0 ? rv : buf_error(&line);
    buf_close(&line);
    return rv;
}

static int describe(struct buf *text, struct bytes answer)
{
    struct bytes findings = bytes_of(NULL, 0);
    uint64_t more = fields_number(answer, "more");
    struct etf_reader reader;
    struct etf_list list;
    bool has_more = false;
    int rv = put_field(text, answer, "verdict");

    buf_printf(text, ", as ");
    rv = rv != 0 ? rv : put_field(text, answer, "member");
    buf_printf(text, " sees it\n");
    rv = rv != 0 ? rv : fields_find(answer, "findings", &findings);
    reader = etf_reader_of(findings);
    rv = rv != 0 ? rv : etf_list_begin(&reader, &list);
    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    while (rv == 0 && has_more) {
        struct bytes finding = bytes_of(NULL, 0);

        buf_put_u8(text, '\n');
        rv = etf_read_raw(&list.element, &finding);
        rv = rv != 0 ? rv : put_finding(text, finding);
        rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    }
    if (more > 0) {
        buf_printf(text, "\nand %llu more\n", (unsigned long long)more);
    }
    return rv != 0 ? rv : buf_error(text);
}

enum cli_exit health_judge(const struct options *options, struct bytes answer)
{
    struct bytes verdict = bytes_of(NULL, 0);
    struct etf_reader reader;

    (void)options;
    if (fields_find(answer, "verdict", &verdict) != 0) {
        return CLI_EXIT_SOFTWARE;
    }
    reader = etf_reader_of(verdict);
    if (etf_take_atom(&reader, "ok")) {
        return CLI_EXIT_OK;
    }
    return etf_take_atom(&reader, "warning") ? CLI_EXIT_WARNING
                                             : CLI_EXIT_CRITICAL;
}

const struct question health_question = {
    .module = "health_checker",
    .function = "perform_health_check",
    .name = "health",
    .describe = describe,
    .judge = health_judge,
};
