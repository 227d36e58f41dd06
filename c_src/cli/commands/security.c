/* SPDX-License-Identifier: Apache-2.0
 * The commands `quorate security ...`. */
#include "api/serials.h"
#include "base/err.h"
#include "cli/commands.h"
#include "cli/commands/revoke_report.h"
#include "cli/output/columns.h"
#include "cli/output/refusal.h"
#include "pki/pki.h"
#include "security/revocations.h"
#include "settings/value.h"

#include <unistd.h>

enum { INDENT = 4 };

/* Appends a label and a value, or the elements of a list with commas between
 * them, as wrapped lines. */
static void put_line(struct buf *text, const char *label, struct bytes map,
                     const char *path, size_t indent)
{
    struct bytes value = cell_get(map, path);
    struct buf line;
    size_t count = 0;

    buf_init(&line, text->size_max);
    buf_printf(&line, "%s", label);
    TERM_FOREACH (element, value) {
        cells_fill(&line, element, count++ > 0 ? ", {}" : "{}");
    }
    buf_put_bytes(&line, term_has_type(value, ETF_NIL)
                             ? bytes_of_string("nothing")
                             : term_text(value));
    columns_wrap(text, buf_bytes(&line), indent);
    cells_fail(text, value.size == 0 ? ERR_MALFORMED : buf_error(&line));
    buf_close(&line);
}

/* --- check ---------------------------------------------------------------- */

static void describe_check(struct buf *text, struct bytes answer)
{
    put_line(text, "", answer, "verdict", 0);
    TERM_FOREACH (finding, term_get(answer, "findings")) {
        buf_put_u8(text, '\n');
        put_line(text, "", finding, "name", 0);
        put_line(text, "Severity: ", finding, "severity", INDENT);
        put_line(text, "Nodes: ", finding, "nodes", INDENT);
        put_line(text, "", finding, "meaning", INDENT);
        put_line(text, "Fix: ", finding, "fix", INDENT);
    }
}

const struct question security_check_question = {.module = "security",
                                                 .function =
                                                     "setup_secure_cluster",
                                                 .timeout = TIMEOUT_SHORTER,
                                                 .name = "security_check",
                                                 .describe = describe_check,
                                                 .judge = health_judge};

/* --- credentials ---------------------------------------------------------- */

static const struct column credential_columns[] = {
    {"NODE", "node", cell_value},
    {"COOKIE", "cookie", cell_value},
    {"ALTERNATE", "alternate_cookie", cell_value},
    {"TLS", "tls", cell_value},
    {"SERIAL", "serial", cell_value},
    {"AUTHORITY", "authority", cell_value},
    {"TRUSTS", "trusts", cell_value},
    {"PLAIN", "plain_links", cell_value},
    {"STALE", "stale_links", cell_value},
    {0},
};

const struct question security_credentials_question = {
    .module = "security",
    .function = "credentials",
    .timeout = TIMEOUT_SHORTER,
    .name = "credentials",
    .columns = credential_columns};

/* --- identity ------------------------------------------------------------- */

static void describe_link(struct buf *text, struct bytes link)
{
    put_line(text, "link to ", link, "member", 0);
    put_line(text, "address: ", link, "address", INDENT);
    put_line(text, "role: ", link, "role", INDENT);
    put_line(text, "may manage: ", link, "manage", INDENT);
    put_line(text, "cookie: ", link, "cookie", INDENT);
    if (cell_get(link, "certificate.serial").size == 0) {
        columns_wrap(text, bytes_of_string("certificate: none"), INDENT);
        return;
    }
    put_line(text, "certificate: ", link, "certificate.status", INDENT);
    put_line(text, "subject: ", link, "certificate.subject", INDENT);
    put_line(text, "issuer: ", link, "certificate.issuer", INDENT);
    put_line(text, "serial: ", link, "certificate.serial", INDENT);
}

static void describe_identity(struct buf *text, struct bytes identity)
{
    put_line(text, "node: ", identity, "node", 0);
    put_line(text, "proved: ", identity, "proved", 0);
    TERM_FOREACH (link, term_get(identity, "links")) {
        buf_put_u8(text, '\n');
        describe_link(text, link);
    }
}

const struct question security_identity_question = {
    .module = "security",
    .function = "verify_node_identity",
    .put_call = call_put_node,
    .timeout = TIMEOUT_SHORTER,
    .read_words = question_read_node,
    .name = "identity",
    .describe = describe_identity};

/* --- revoke --------------------------------------------------------------- */

struct first_certificate {
    struct revocation revocation;
    size_t count;
    bool is_of_node;
};

/* A node's file may have the rest of its chain, too. */
static void take_first(void *arg, const struct pki_certificate *certificate)
{
    struct first_certificate *first = arg;

    if (first->count++ == 0) {
        first->is_of_node = !certificate->is_authority &&
                            serial_parse(bytes_of_string(certificate->serial),
                                         &first->revocation.serial);
        first->revocation.expiry_s = (uint64_t)certificate->not_after_s;
    }
}

static int read_certificate(const char *word, struct buf *entries,
                            struct buf *error)
{
    struct first_certificate first = {.revocation.expiry_s =
                                          REVOCATION_FOREVER};
    int rv = 0;

    if (access(word, F_OK) == 0) {
        rv = pki_show(word, error, &first, take_first);
        if (rv == 0 && !first.is_of_node) {
            buf_printf(error,
                       "%s is not the certificate of a node; an authority is "
                       "replaced instead: docs/operations/rotation.md",
                       word);
            rv = ERR_BADARG;
        }
    } else if (!serial_parse(bytes_of_string(word), &first.revocation.serial)) {
        buf_printf(error,
                   "%s is neither a file nor a serial number of at most 40 "
                   "hexadecimal digits; `quorate security identity NAME@HOST` "
                   "shows a node's serial number",
                   word);
        rv = ERR_BADARG;
    }
    revocation_put(entries, &first.revocation);
    return rv;
}

static int read_certificates(const struct options_local *local,
                             struct buf *entries, struct buf *error)
{
    int rv = 0;

    buf_init(entries, REVOCATIONS_SIZE_MAX);
    for (size_t i = 0; rv == 0 && i < local->word_count; i++) {
        rv = read_certificate(local->words[i], entries, error);
    }
    return rv != 0 ? rv : buf_error(entries);
}

static int check_certificates(struct options *options, struct buf *error)
{
    struct buf entries;
    int rv = read_certificates(&options->local, &entries, error);

    buf_close(&entries);
    return rv;
}

static void put_revoke(struct member_call *call, const struct options *options)
{
    struct buf *out = call_argument(call);
    struct buf entries;
    struct buf nowhere;

    buf_init(&nowhere, 0);
    if (read_certificates(&options->local, &entries, &nowhere) == 0) {
        serials_put(out, buf_bytes(&entries));
    } else {
        etf_put_atom(out, "unreadable"); /* since the check; it is refused */
    }
    buf_close(&entries);
}

static const struct advice revoke_advice[] = {
    {"limit", NULL, CLI_EXIT_CONFIG,
     "the list has 1,024 revoked certificates that have not expired; "
     "replace the authority instead: docs/operations/rotation.md"},
    {0},
};

const struct question security_revoke_question = {.module = "security",
                                                  .function = "revoke",
                                                  .put_call = put_revoke,
                                                  .advice = revoke_advice,
                                                  .timeout = TIMEOUT_SHORTER,
                                                  .read_words =
                                                      check_certificates};

int security_revoke(const struct options *options)
{
    struct buf entries;
    struct buf nowhere;
    int code;

    buf_init(&nowhere, 0);
    code = read_certificates(&options->local, &entries, &nowhere) == 0
               ? (int)revoke_with_report(options, buf_bytes(&entries))
               : client_run(options); /* it reports the refusal */
    buf_close(&entries);
    return code;
}

static const struct column revoked_columns[] = {
    {"SERIAL", "serial", cell_value},
    {"EXPIRES", "expires", cell_time_s},
    {0},
};

const struct question security_revoked_question = {.module = "security",
                                                   .function = "revoked",
                                                   .name = "revoked",
                                                   .columns = revoked_columns};

/* --- disconnect ----------------------------------------------------------- */

const struct question security_disconnect_question = {
    .module = "security",
    .function = "disconnect_stale",
    .timeout = TIMEOUT_SHORTER,
    .name = "disconnect"};
