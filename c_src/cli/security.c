/* SPDX-License-Identifier: Apache-2.0
 * The commands `quorate security ...`. */
#include "api/serials.h"
#include "base/err.h"
#include "cli/client.h"
#include "cli/columns.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "cli/revoke_report.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "pki/pki.h"
#include "security/revocations.h"
#include "settings/value.h"

#include "json/json.h"
#include <stdio.h>
#include <unistd.h>

enum { INDENT = 4 };

/* Appends {security, Function, [ ; put_options() ends it. */
static void put_function(struct buf *out, const char *function, uint32_t arity)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "security");
    etf_put_atom(out, function);
    etf_put_list(out, arity);
}

/* The timeout is shorter than our own, so that the member can answer. */
static void put_options(struct buf *out, const struct options *options)
{
    etf_put_map(out, 1);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, options->timeout_ms - options->timeout_ms / 10);
    etf_put_nil(out);
}

/* Appends a value, or the elements of a list with commas between them. */
static int put_values(struct buf *line, struct etf_reader *reader)
{
    struct etf_list list;
    bool has_more = false;
    size_t count = 0;
    int rv = json_put_plain(line, reader);

    if (rv != ERR_BADARG) {
        return rv;
    }
    rv = etf_list_begin(reader, &list);
    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        buf_printf(line, "%s", count++ > 0 ? ", " : "");
        rv = json_put_plain(line, &list.element);
    }
    buf_printf(line, "%s", count == 0 ? "nothing" : "");
    return rv;
}

/* Appends a label and the value of a key, as wrapped lines. */
static int put_line(struct buf *text, const char *label, struct bytes map,
                    const char *key, size_t indent)
{
    struct bytes value = bytes_of(NULL, 0);
    struct etf_reader reader;
    struct buf line;
    int rv = fields_find(map, key, &value);

    reader = etf_reader_of(value);
    buf_init(&line, text->size_max);
    buf_printf(&line, "%s", label);
    rv = rv != 0 ? rv : put_values(&line, &reader);
    columns_wrap(text, buf_bytes(&line), indent);
    rv = rv != 0 ? rv : buf_error(&line);
    buf_close(&line);
    return rv;
}

/* Describes each map in the list under a key, after an empty line. */
static int put_each(struct buf *text, struct bytes map, const char *key,
                    int (*describe)(struct buf *text, struct bytes element))
{
    struct bytes value = bytes_of(NULL, 0);
    struct etf_reader reader;
    struct etf_list list;
    bool has_more = false;
    int rv = fields_find(map, key, &value);

    reader = etf_reader_of(value);
    rv = rv != 0 ? rv : etf_list_begin(&reader, &list);
    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        buf_put_u8(text, '\n');
        rv = etf_read_raw(&list.element, &value);
        rv = rv != 0 ? rv : describe(text, value);
    }
    return rv != 0 ? rv : buf_error(text);
}

/* --- check ---------------------------------------------------------------- */

static void put_check(struct buf *out, const struct options *options)
{
    put_function(out, "setup_secure_cluster", 1);
    put_options(out, options);
}

static int describe_finding(struct buf *text, struct bytes finding)
{
    int rv = put_line(text, "", finding, "name", 0);

    rv = rv != 0 ? rv
                 : put_line(text, "Severity: ", finding, "severity", INDENT);
    rv = rv != 0 ? rv : put_line(text, "Nodes: ", finding, "nodes", INDENT);
    rv = rv != 0 ? rv : put_line(text, "", finding, "meaning", INDENT);
    return rv != 0 ? rv : put_line(text, "Fix: ", finding, "fix", INDENT);
}

static int describe_check(struct buf *text, struct bytes answer)
{
    int rv = put_line(text, "", answer, "verdict", 0);

    return rv != 0 ? rv : put_each(text, answer, "findings", describe_finding);
}

const struct question security_check_question = {.put_call = put_check,
                                                 .name = "security_check",
                                                 .describe = describe_check,
                                                 .judge = health_judge};

/* --- credentials ---------------------------------------------------------- */

static void put_credentials(struct buf *out, const struct options *options)
{
    put_function(out, "credentials", 1);
    put_options(out, options);
}

static const struct ask_column credential_columns[] = {
    {.title = "NODE", .key = "node"},
    {.title = "COOKIE", .key = "cookie"},
    {.title = "ALTERNATE", .key = "alternate_cookie"},
    {.title = "TLS", .key = "tls"},
    {.title = "SERIAL", .key = "serial"},
    {.title = "AUTHORITY", .key = "authority"},
    {.title = "TRUSTS", .key = "trusts"},
    {.title = "PLAIN", .key = "plain_links"},
    {.title = "STALE", .key = "stale_links"},
};

const struct question security_credentials_question = {
    .put_call = put_credentials,
    .name = "credentials",
    .columns = credential_columns,
    .column_count = sizeof(credential_columns) / sizeof(credential_columns[0])};

/* --- identity ------------------------------------------------------------- */

static int read_node(struct options *options, struct buf *error)
{
    return value_name(bytes_of_string(options->local.words[0]),
                      options->subject.name, error);
}

static void put_identity(struct buf *out, const struct options *options)
{
    put_function(out, "verify_node_identity", 2);
    etf_put_string_binary(out, options->subject.name);
    put_options(out, options);
}

static int describe_link(struct buf *text, struct bytes link)
{
    static const char *const own[][2] = {{"address: ", "address"},
                                         {"role: ", "role"},
                                         {"may manage: ", "manage"},
                                         {"cookie: ", "cookie"}};
    static const char *const certified[][2] = {{"certificate: ", "status"},
                                               {"subject: ", "subject"},
                                               {"issuer: ", "issuer"},
                                               {"serial: ", "serial"}};
    struct bytes certificate = bytes_of(NULL, 0);
    struct bytes serial;
    int rv = put_line(text, "link to ", link, "member", 0);

    for (size_t i = 0; rv == 0 && i < sizeof(own) / sizeof(own[0]); i++) {
        rv = put_line(text, own[i][0], link, own[i][1], INDENT);
    }
    rv = rv != 0 ? rv : fields_find(link, "certificate", &certificate);
    if (rv == 0 && fields_find(certificate, "serial", &serial) != 0) {
        columns_wrap(text, bytes_of_string("certificate: none"), INDENT);
        return 0;
    }
    for (size_t i = 0; rv == 0 && i < sizeof(certified) / sizeof(certified[0]);
         i++) {
        rv = put_line(text, certified[i][0], certificate, certified[i][1],
                      INDENT);
    }
    return rv;
}

static int describe_identity(struct buf *text, struct bytes identity)
{
    int rv = put_line(text, "node: ", identity, "node", 0);

    rv = rv != 0 ? rv : put_line(text, "proved: ", identity, "proved", 0);
    return rv != 0 ? rv : put_each(text, identity, "links", describe_link);
}

static int render_identity(struct buf *text, enum options_output output,
                           struct bytes answer)
{
    static const struct question map = {.name = "identity",
                                        .describe = describe_identity};
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes identity;

    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, "ok") ||
        etf_read_raw(&reader, &identity) != 0) {
        return ERR_MALFORMED;
    }
    return render(text, &map, output, identity);
}

const struct question security_identity_question = {.put_call = put_identity,
                                                    .read_words = read_node,
                                                    .render = render_identity};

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

static void put_revoke(struct buf *out, const struct options *options)
{
    struct buf entries;
    struct buf nowhere;

    buf_init(&nowhere, 0);
    put_function(out, "revoke", 2);
    if (read_certificates(&options->local, &entries, &nowhere) == 0) {
        serials_put(out, buf_bytes(&entries));
    } else {
        etf_put_atom(out, "unreadable"); /* since the check; it is refused */
    }
    put_options(out, options);
    buf_close(&entries);
}

const struct question security_revoke_question = {.put_call = put_revoke,
                                                  .read_words =
                                                      check_certificates,
                                                  .render = render_nothing};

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

static const struct ask_column revoked_columns[] = {
    {.title = "SERIAL", .key = "serial"},
    {.title = "EXPIRES", .key = "expires"},
};

const struct question security_revoked_question = {
    .module = "security",
    .function = "revoked",
    .name = "revoked",
    .columns = revoked_columns,
    .column_count = sizeof(revoked_columns) / sizeof(revoked_columns[0])};

/* --- disconnect ----------------------------------------------------------- */

static void put_disconnect(struct buf *out, const struct options *options)
{
    put_function(out, "disconnect_stale", 1);
    put_options(out, options);
}

const struct question security_disconnect_question = {
    .put_call = put_disconnect, .name = "disconnect"};
