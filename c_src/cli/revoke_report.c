/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/revoke_report.h"

#include "cli/client.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "security/revocations.h"
#include "store/clock.h"

#include <stdio.h>

enum {
    /* A holder cuts its links a second after it has learned of the entry. */
    CLOSING_MS = 5000,
    CHECK_PAUSE_MS = 250,
    ANSWER_SIZE_MAX = 64 * 1024 * 1024, /* bytes */
    NAME_SIZE = 256,
};

struct report {
    struct bytes entries;
    struct buf credentials; /* the answers, as raw terms */
    struct buf before;
    struct buf after;
    uint32_t survey_ms;
    uint64_t deadline_us; /* for the links to close */
};

/* --- Reading answers ------------------------------------------------------ */

struct rows {
    struct etf_reader reader;
    struct etf_list list;
    bool is_list;
    struct bytes row;
};

/* Begins the list under a key, or the whole answer if the key is NULL. */
static bool rows_begin(struct rows *rows, const struct buf *answer,
                       const char *key)
{
    struct bytes list = buf_bytes(answer);

    rows->is_list =
        list.size > 0 && (key == NULL || fields_find(list, key, &list) == 0);
    rows->reader = etf_reader_of(list);
    rows->is_list =
        rows->is_list && etf_list_begin(&rows->reader, &rows->list) == 0;
    return rows->is_list;
}

static bool rows_next(struct rows *rows)
{
    bool has_more = false;

    return rows->is_list && etf_list_next(&rows->list, &has_more) == 0 &&
           has_more && etf_read_raw(&rows->list.element, &rows->row) == 0;
}

struct name {
    char text[NAME_SIZE];
};

/* Returns the binary or atom under a key, or the row if the key is NULL, made
 * safe for a terminal. */
static struct name name_of(struct bytes row, const char *key)
{
    struct name name = {""};
    bool is_found = key == NULL || fields_find(row, key, &row) == 0;
    struct etf_reader reader = etf_reader_of(row);

    if (is_found && (etf_read_binary(&reader, &row) == 0 ||
                     etf_read_atom(&reader, &row) == 0)) {
        for (size_t i = 0; i < row.size && i + 1 < NAME_SIZE; i++) {
            uint8_t byte = row.data[i];

            name.text[i] = (char)(byte >= ' ' && byte <= '~' ? byte : '?');
        }
    }
    return name;
}

static bool has_name(struct bytes row, const char *key, const char *text)
{
    struct name name = name_of(row, key);

    return strcmp(name.text, text) == 0;
}

/* Returns the first row of a list with this text; empty: there is none. */
static struct bytes find_row(const struct buf *answer, const char *list,
                             const char *key, const char *text)
{
    struct rows rows;

    for (rows_begin(&rows, answer, list); rows_next(&rows);) {
        if (has_name(rows.row, key, text)) {
            return rows.row;
        }
    }
    return bytes_of(NULL, 0);
}

static bool next_serial(struct cursor *entries, char ret_text[SERIAL_TEXT_SIZE])
{
    struct revocation entry;

    if (!revocation_next(entries, &entry)) {
        return false;
    }
    serial_format(&entry.serial, ret_text);
    return true;
}

static bool is_revoked(const struct report *report, struct bytes row)
{
    struct cursor entries = cursor_of(report->entries);
    char serial[SERIAL_TEXT_SIZE];

    while (row.size > 0 && next_serial(&entries, serial)) {
        if (has_name(row, "serial", serial)) {
            return true;
        }
    }
    return false;
}

static bool is_holder(const struct report *report, const char *node)
{
    return is_revoked(report,
                      find_row(&report->credentials, NULL, "node", node));
}

enum outcome { CLOSED, OPEN, UNKNOWN };

static enum outcome outcome_of(const struct report *report, struct bytes link)
{
    struct name node = name_of(link, "node");
    struct rows rows;

    if (!rows_begin(&rows, &report->after, "links") ||
        find_row(&report->after, "unchecked", NULL, node.text).size > 0) {
        return UNKNOWN;
    }
    while (rows_next(&rows)) {
        if (bytes_equal(rows.row, link)) {
            return OPEN;
        }
    }
    return CLOSED;
}

/* --- Asking --------------------------------------------------------------- */

/* Appends the serial numbers, and the nodes that have loaded one of them. */
static void put_wanted(const struct report *report, struct buf *out)
{
    struct cursor entries = cursor_of(report->entries);
    char serial[SERIAL_TEXT_SIZE];
    struct rows rows;

    while (next_serial(&entries, serial)) {
        etf_put_list(out, 1);
        etf_put_string_binary(out, serial);
    }
    for (rows_begin(&rows, &report->credentials, NULL); rows_next(&rows);) {
        struct name node = name_of(rows.row, "node");

        if (is_revoked(report, rows.row)) {
            etf_put_list(out, 1);
            etf_put_string_binary(out, node.text);
        }
    }
    etf_put_nil(out);
}

static void put_survey(void *arg, struct buf *out)
{
    const struct report *report = arg;
    bool is_first = report->credentials.size == 0;

    etf_put_tuple(out, 3);
    etf_put_atom(out, "security");
    etf_put_atom(out, is_first ? "credentials" : "links");
    etf_put_list(out, is_first ? 1 : 2);
    if (!is_first) {
        put_wanted(report, out);
    }
    etf_put_map(out, 1);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, report->survey_ms);
    etf_put_nil(out);
}

static uint32_t take_before(void *arg, struct bytes answer)
{
    struct report *report = arg;
    bool is_first = report->credentials.size == 0;

    buf_put_bytes(is_first ? &report->credentials : &report->before, answer);
    return is_first && report->credentials.size > 0 ? 0 : ASK_TALK_ENDS;
}

static uint32_t take_after(void *arg, struct bytes answer)
{
    struct report *report = arg;
    struct rows rows;

    buf_clear(&report->after);
    buf_put_bytes(&report->after, answer);
    for (rows_begin(&rows, &report->before, "links"); rows_next(&rows);) {
        struct name node = name_of(rows.row, "node");

        if (outcome_of(report, rows.row) != CLOSED &&
            !is_holder(report, node.text)) {
            return clock_now_us() < report->deadline_us ? CHECK_PAUSE_MS
                                                        : ASK_TALK_ENDS;
        }
    }
    return ASK_TALK_ENDS;
}

/* --- Reporting ------------------------------------------------------------ */

/* Any number can be revoked, so it says whose certificate a number was. */
static void tell_holders(const struct report *report, const char *serial)
{
    struct rows rows;
    bool is_found = false;

    for (rows_begin(&rows, &report->credentials, NULL); rows_next(&rows);) {
        struct name node = name_of(rows.row, "node");

        if (has_name(rows.row, "serial", serial)) {
            (void)fprintf(stderr, "quorate: revoked %s of %s\n", serial,
                          node.text);
            is_found = true;
        }
    }
    if (!is_found) {
        (void)fprintf(stderr,
                      "quorate: revoked %s, which no member or worker has "
                      "reported as its certificate; unless that is expected, "
                      "compare the number with `quorate pki show`\n",
                      serial);
    }
}

/* Returns whether a link is still open. */
static bool tell_links(const struct report *report)
{
    static const char *const texts[] = {
        [CLOSED] = "is closed",
        [OPEN] = "is still open; stop that node, or revoke that certificate",
        [UNKNOWN] = "could not be checked; repeat this command at a member "
                    "with a valid certificate"};
    struct rows rows;
    bool is_open = false;

    if (!rows_begin(&rows, &report->before, "links")) {
        (void)fprintf(stderr, "quorate: the links could not be listed; check "
                              "them with `quorate security identity`\n");
    }
    while (rows_next(&rows)) {
        enum outcome outcome = outcome_of(report, rows.row);
        struct name node = name_of(rows.row, "node");
        struct name peer = name_of(rows.row, "peer");
        struct name serial = name_of(rows.row, "serial");

        (void)fprintf(stderr,
                      "quorate: the link from %s to %s (certificate %s) %s\n",
                      node.text, peer.text, serial.text, texts[outcome]);
        is_open = is_open || outcome == OPEN;
    }
    return is_open;
}

static void tell_unreached(const struct report *report)
{
    struct rows rows;

    for (rows_begin(&rows, &report->credentials, NULL); rows_next(&rows);) {
        struct name node = name_of(rows.row, "node");

        if (has_name(rows.row, "tls", "unknown") ||
            find_row(&report->before, "unchecked", NULL, node.text).size > 0) {
            (void)fprintf(stderr,
                          "quorate: could not reach %s, or it is too old to "
                          "list its links; it applies the revocation when a "
                          "member reaches it\n",
                          node.text);
        }
    }
}

static void tell_earlier(const struct report *report)
{
    struct rows rows;

    for (rows_begin(&rows, &report->before, "valid"); rows_next(&rows);) {
        struct name peer = name_of(rows.row, "peer");
        struct name serial = name_of(rows.row, "serial");
        struct bytes first =
            find_row(&report->before, "valid", "serial", serial.text);

        if (first.data == rows.row.data && !is_revoked(report, rows.row)) {
            (void)fprintf(stderr,
                          "quorate: an earlier certificate of %s is still "
                          "valid; after a leak, also run `quorate security "
                          "revoke %s`\n",
                          peer.text, serial.text);
        }
    }
}

static enum cli_exit tell(const struct report *report)
{
    struct cursor entries = cursor_of(report->entries);
    char serial[SERIAL_TEXT_SIZE];
    bool is_open;

    while (next_serial(&entries, serial)) {
        tell_holders(report, serial);
    }
    is_open = tell_links(report);
    tell_unreached(report);
    tell_earlier(report);
    return is_open ? CLI_EXIT_TEMPFAIL : CLI_EXIT_OK;
}

enum cli_exit revoke_with_report(const struct options *options,
                                 struct bytes entries)
{
    /* A silent node must not delay the revocation for long. */
    struct report report = {.entries = entries,
                            .survey_ms = options->timeout_ms / 5 + 1};
    struct ask_talk talk = {
        .put_call = put_survey, .take = take_before, .arg = &report};
    struct ask_reply reply;
    enum cli_exit code;

    ask_reply_init(&reply);
    buf_init(&report.credentials, ANSWER_SIZE_MAX);
    buf_init(&report.before, ANSWER_SIZE_MAX);
    buf_init(&report.after, ANSWER_SIZE_MAX);
    code = ask_talk(options, &talk, &reply);
    if (code == CLI_EXIT_OK) {
        code = (enum cli_exit)client_run(options);
    } else {
        client_tell_failure(options, code, buf_bytes(&reply.why));
    }
    if (code == CLI_EXIT_OK) {
        report.deadline_us = clock_now_us() + CLOSING_MS * UINT64_C(1000);
        /* The certificate may be the target's, or that of this command. */
        talk.take = take_after;
        if (ask_talk(options, &talk, &reply) != CLI_EXIT_OK) {
            buf_clear(&report.after);
        }
        code = tell(&report);
    }
    buf_close(&report.credentials);
    buf_close(&report.before);
    buf_close(&report.after);
    ask_reply_close(&reply);
    return code;
}
