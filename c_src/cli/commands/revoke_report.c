/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/commands/revoke_report.h"

#include "base/ascii.h"
#include "cli/client/client.h"
#include "cli/commands.h"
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
};

/* --- Reading answers ------------------------------------------------------ */

/* Returns the list under a key, or the whole answer if the key is "". */
static struct bytes rows_of(const struct buf *answer, const char *key)
{
    return cell_get(buf_bytes(answer), key);
}

struct name {
    char text[NAME_SIZE];
};

/* Returns the binary or atom under a key, or the row if the key is "", made
 * safe for a terminal. */
static struct name name_of(struct bytes row, const char *key)
{
    struct bytes text = term_text(cell_get(row, key));
    struct name name = {""};

    ascii_copy_printable(name.text, sizeof(name.text), text);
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
    TERM_FOREACH (row, rows_of(answer, list)) {
        if (has_name(row, key, text)) {
            return row;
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
    return is_revoked(report, find_row(&report->credentials, "", "node", node));
}

enum outcome { CLOSED, OPEN, UNKNOWN };

static enum outcome outcome_of(const struct report *report, struct bytes link)
{
    struct name node = name_of(link, "node");

    if (!term_is_list(rows_of(&report->after, "links")) ||
        find_row(&report->after, "unchecked", "", node.text).size > 0) {
        return UNKNOWN;
    }
    TERM_FOREACH (row, rows_of(&report->after, "links")) {
        if (bytes_equal(row, link)) {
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

    while (next_serial(&entries, serial)) {
        etf_put_string_binary(term_cons(out), serial);
    }
    TERM_FOREACH (row, rows_of(&report->credentials, "")) {
        struct name node = name_of(row, "node");

        if (is_revoked(report, row)) {
            etf_put_string_binary(term_cons(out), node.text);
        }
    }
    etf_put_nil(out);
}

/* Asks for the credentials first, and for the links from then on. */
static enum cli_exit survey(struct client *client, const struct report *report,
                            struct buf *answer)
{
    bool is_first = answer == &report->credentials;
    enum cli_exit code;

    call_begin(&client->call, "security", is_first ? "credentials" : "links");
    if (!is_first) {
        put_wanted(report, call_argument(&client->call));
    }
    /* A silent node must not delay the revocation for long. */
    (void)call_options(&client->call, client->timeout_ms / 5 + 1);
    code = ask_call(client);
    buf_clear(answer);
    buf_put_bytes(answer, buf_bytes(&client->answer));
    return code;
}

static bool awaits_link(const struct report *report)
{
    TERM_FOREACH (link, rows_of(&report->before, "links")) {
        struct name node = name_of(link, "node");

        if (outcome_of(report, link) != CLOSED &&
            !is_holder(report, node.text)) {
            return true;
        }
    }
    return false;
}

/* This may fail: the certificate may be the target's, or that of this command.
 */
static void await_closing(struct client *client, struct report *report)
{
    uint64_t until_ms = clock_now_ms() + CLOSING_MS;

    while (survey(client, report, &report->after) == CLI_EXIT_OK &&
           awaits_link(report) && clock_now_ms() < until_ms) {
        clock_sleep_ms(CHECK_PAUSE_MS);
    }
}

/* --- Reporting ------------------------------------------------------------ */

/* Any number can be revoked, so it says whose certificate a number was. */
static void tell_holders(const struct report *report, const char *serial)
{
    bool is_found = false;

    TERM_FOREACH (row, rows_of(&report->credentials, "")) {
        struct name node = name_of(row, "node");

        if (has_name(row, "serial", serial)) {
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
        [UNKNOWN] = ("could not be checked; repeat this command at a member "
                     "with a valid certificate")};
    bool is_open = false;

    if (!term_is_list(rows_of(&report->before, "links"))) {
        (void)fprintf(stderr, "quorate: the links could not be listed; check "
                              "them with `quorate security identity`\n");
    }
    TERM_FOREACH (row, rows_of(&report->before, "links")) {
        enum outcome outcome = outcome_of(report, row);
        struct name node = name_of(row, "node");
        struct name peer = name_of(row, "peer");
        struct name serial = name_of(row, "serial");

        (void)fprintf(stderr,
                      "quorate: the link from %s to %s (certificate %s) %s\n",
                      node.text, peer.text, serial.text, texts[outcome]);
        is_open = is_open || outcome == OPEN;
    }
    return is_open;
}

static void tell_unreached(const struct report *report)
{
    TERM_FOREACH (row, rows_of(&report->credentials, "")) {
        struct name node = name_of(row, "node");

        if (has_name(row, "tls", "unknown") ||
            find_row(&report->before, "unchecked", "", node.text).size > 0) {
            (void)fprintf(
                stderr,
                "quorate: could not reach %s; it applies the revocation when a "
                "member reaches it\n",
                node.text);
        }
    }
}

static void tell_earlier(const struct report *report)
{
    TERM_FOREACH (row, rows_of(&report->before, "valid")) {
        struct name peer = name_of(row, "peer");
        struct name serial = name_of(row, "serial");
        struct bytes first =
            find_row(&report->before, "valid", "serial", serial.text);

        if (first.data == row.data && !is_revoked(report, row)) {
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
    struct report report = {.entries = entries};
    struct client client;
    enum cli_exit code;

    ask_init(&client, options);
    buf_init(&report.credentials, ANSWER_SIZE_MAX);
    buf_init(&report.before, ANSWER_SIZE_MAX);
    buf_init(&report.after, ANSWER_SIZE_MAX);
    code = survey(&client, &report, &report.credentials);
    code =
        code != CLI_EXIT_OK ? code : survey(&client, &report, &report.before);
    ask_disconnect(&client);
    if (client_tell_failure(&client, code) == CLI_EXIT_OK) {
        code = (enum cli_exit)client_run(options);
    }
    if (code == CLI_EXIT_OK) {
        await_closing(&client, &report);
        code = tell(&report);
    }
    buf_close(&report.credentials);
    buf_close(&report.before);
    buf_close(&report.after);
    ask_close(&client);
    return code;
}
