/* SPDX-License-Identifier: Apache-2.0
 * The facts of members; quorate_credentials.erl has those of workers.
 * security:credentials lists them. */
#include "api/arguments.h"
#include "api/results.h"
#include "etf/writer.h"
#include "io/tls.h"
#include "node/links/secrets.h"
#include "node/links/trust.h"
#include "node/security/internal.h"
#include "node/workers/agents.h"
#include "security/cookies.h"

#include <stdio.h>

enum { FACTS = 15, ID_TEXT_SIZE = 9, TEXT_SIZE_MAX = 512 };

/* --- Writing -------------------------------------------------------------- */

static void put_text(struct buf *term, const char *key, struct bytes text)
{
    etf_put_atom(term, key);
    if (text.size == 0) {
        etf_put_atom(term, "undefined");
    } else {
        etf_put_binary(term,
                       bytes_of(text.data, size_min(text.size, TEXT_SIZE_MAX)));
    }
}

static void put_number(struct buf *term, const char *key, uint64_t number)
{
    etf_put_atom(term, key);
    etf_put_u64(term, number);
}

static void put_flag(struct buf *term, const char *key, bool value)
{
    etf_put_atom(term, key);
    etf_put_bool(term, value);
}

static struct bytes id_of(struct bytes cookie, char room[ID_TEXT_SIZE])
{
    (void)snprintf(room, ID_TEXT_SIZE, "%08x", (unsigned)sys_cookie_id(cookie));
    return bytes_of_string(cookie.size == 0 ? "" : room);
}

static void put_tls(const struct node *node, struct buf *term)
{
    static const struct tls_identity none;
    const struct tls *tls = links_tls(node);
    const struct tls_identity *own =
        tls == NULL ? &none : tls_own_identity(tls);
    const char *authority;

    etf_put_atom(term, "tls");
    etf_put_atom(term, tls == NULL                    ? "off"
                       : node->settings->tls_optional ? "optional"
                                                      : "required");
    put_text(term, "serial", bytes_of_string(own->serial));
    put_number(term, "expires", own->not_after_s);
    put_text(term, "authority", bytes_of_string(own->authority));
    etf_put_atom(term, "trusts");
    for (size_t i = 0;
         tls != NULL && (authority = tls_authority(tls, i)) != NULL; i++) {
        etf_put_list(term, 1);
        etf_put_string_binary(term, authority);
    }
    etf_put_nil(term);
    put_flag(term, "unverified",
             tls != NULL &&
                 node->settings->verify_name != SETTINGS_VERIFY_STRICT);
}

/* Nodes with embedded members need the right, to merge their clusters. */
static bool may_workers_manage(const struct node *node)
{
    const struct agent *agent;
    size_t position = 0;

    while (!node->settings->supervised &&
           (agent = agents_next(node, &position)) != NULL) {
        if (agent->link != NULL && agent->link->may_manage) {
            return true;
        }
    }
    return false;
}

void facts_put(struct node *node, struct bytes asker, struct buf *term)
{
    const struct settings *settings = node->settings;
    const struct cookies *cookies = secrets_cookies(node);
    struct trust_counts counts = trust_count_links(node);
    const char *error = trust_reload_error(node);
    char room[ID_TEXT_SIZE];

    etf_put_map(term, FACTS);
    put_tls(node, term);
    put_text(term, "cookie", id_of(cookies_find(cookies, asker), room));
    put_text(term, "alternate_cookie",
             id_of(cookies_find_alternate(cookies, asker), room));
    put_flag(term, "rotates", cookies_have_alternate(cookies));
    put_flag(term, "weak_cookie", cookies_have_weak(cookies));
    put_flag(term, "workers_manage", may_workers_manage(node));
    put_flag(term, "open_http",
             settings->http_listen.text[0] != '\0' &&
                 settings->http_token_file[0] == '\0');
    put_number(term, "plain_links", counts.plain);
    put_number(term, "stale_links", counts.stale);
    put_text(term, "reload_error", bytes_of_string(error == NULL ? "" : error));
}

/* --- Reading -------------------------------------------------------------- */

struct etf_reader facts_value(struct bytes facts, const char *key)
{
    static const uint8_t nil[] = {106};
    struct etf_reader reader = etf_reader_of(facts);
    uint32_t pairs = 0;

    if (facts.size == 0 || etf_read_map(&reader, &pairs) != 0) {
        pairs = 0;
    }
    for (; pairs > 0; pairs--) {
        struct bytes name;
        struct bytes value;

        if (etf_take_atom(&reader, key)) {
            return reader;
        }
        if (arguments_pair(&reader, &name, &value) != 0) {
            break;
        }
    }
    return etf_reader_of(bytes_of(nil, sizeof(nil)));
}

struct bytes facts_text(struct bytes facts, const char *key)
{
    struct etf_reader reader = facts_value(facts, key);
    struct bytes text;

    return !etf_take_atom(&reader, "undefined") &&
                   (etf_read_binary(&reader, &text) == 0 ||
                    etf_read_atom(&reader, &text) == 0)
               ? text
               : bytes_of(NULL, 0);
}

uint64_t facts_number(struct bytes facts, const char *key)
{
    struct etf_reader reader = facts_value(facts, key);
    uint64_t number;

    return etf_read_u64(&reader, &number) == 0 ? number : 0;
}

bool facts_are(struct bytes facts, const char *key)
{
    return bytes_is(facts_text(facts, key), "true");
}

/* Reads the next binary of a list. */
static bool next_text(struct etf_list *list, struct bytes *ret_text)
{
    bool has_more = false;

    return etf_list_next(list, &has_more) == 0 && has_more &&
           etf_read_binary(&list->element, ret_text) == 0;
}

bool facts_trust(struct bytes facts, struct bytes authority)
{
    struct etf_reader reader = facts_value(facts, "trusts");
    struct etf_list list;
    struct bytes trusted;

    if (etf_list_begin(&reader, &list) != 0) {
        return false;
    }
    while (next_text(&list, &trusted)) {
        if (bytes_equal(trusted, authority)) {
            return true;
        }
    }
    return false;
}

bool facts_are_revoked(struct bytes facts, const struct revocations *revoked)
{
    struct serial serial;

    return serial_parse(facts_text(facts, "serial"), &serial) &&
           revocations_have(revoked, &serial);
}

static bool has_cookie(const struct inquiry_row *row, struct bytes cookie)
{
    char room[ID_TEXT_SIZE];
    struct bytes id = id_of(cookie, room);

    /* A member tries both of its cookies, an Erlang node only the first. */
    return id.size > 0 &&
           (bytes_equal(id, facts_text(row->term, "cookie")) ||
            (row->is_member &&
             bytes_equal(id, facts_text(row->term, "alternate_cookie"))));
}

bool facts_cookie_differs(const struct node *node,
                          const struct inquiry_row *row)
{
    const struct cookies *cookies = secrets_cookies(node);

    return !has_cookie(row, cookies_find(cookies, row->name)) &&
           !has_cookie(row, cookies_find_alternate(cookies, row->name));
}

/* --- security:credentials ------------------------------------------------- */

static void put_row(struct buf *result, const struct inquiry_row *row)
{
    static const char *const texts[] = {"cookie", "alternate_cookie", "serial",
                                        "authority", "reload_error"};
    enum { TEXTS = sizeof(texts) / sizeof(texts[0]) };
    struct etf_reader reader = facts_value(row->term, "trusts");
    struct bytes tls = facts_text(row->term, "tls");
    struct etf_list list;
    struct bytes trusted;
    bool has_list = etf_list_begin(&reader, &list) == 0;

    etf_put_map(result, TEXTS + 7);
    etf_put_atom(result, "node");
    results_put_node(result, row->name);
    etf_put_atom(result, "kind");
    etf_put_atom(result, row->is_member ? "member" : "worker");
    etf_put_atom(result, "tls");
    etf_put_atom(result, bytes_is(tls, "required")   ? "required"
                         : bytes_is(tls, "optional") ? "optional"
                         : bytes_is(tls, "off")      ? "off"
                                                     : "unknown");
    for (size_t i = 0; i < TEXTS; i++) {
        put_text(result, texts[i], facts_text(row->term, texts[i]));
    }
    etf_put_atom(result, "trusts");
    while (has_list && next_text(&list, &trusted)) {
        etf_put_list(result, 1);
        etf_put_binary(result, trusted);
    }
    etf_put_nil(result);
    put_number(result, "expires", facts_number(row->term, "expires"));
    put_number(result, "plain_links", facts_number(row->term, "plain_links"));
    put_number(result, "stale_links", facts_number(row->term, "stale_links"));
}

static void list_credentials(struct node *node, struct request *request,
                             const struct inquiry *inquiry)
{
    struct buf *result = result_begin(node);
    struct inquiry_row row;

    for (int members = 1; members >= 0; members--) {
        for (size_t position = 0; inquiry_next(inquiry, &position, &row);) {
            if (row.is_member == (members == 1)) {
                etf_put_list(result, 1);
                put_row(result, &row);
            }
        }
    }
    etf_put_nil(result);
    request_finish(node, request);
}

static void start(struct node *node, struct request *request)
{
    static const struct inquiry_kind kind = {.question = "facts",
                                             .asks_members = true,
                                             .asks_workers = true,
                                             .done = list_credentials};

    inquiry_start(node, request, &kind, bytes_of(NULL, 0));
}

const struct handler facts_handlers[] = {
    {.type = API_SECURITY_CREDENTIALS, .start = start},
    {0},
};
