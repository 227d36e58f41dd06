/* SPDX-License-Identifier: Apache-2.0
 * The facts of members; quorate_credentials.erl has those of workers.
 * security:credentials lists them. */
#include "etf/build.h"
#include "etf/term.h"
#include "io/tls.h"
#include "node/links/secrets.h"
#include "node/links/trust.h"
#include "node/security/internal.h"
#include "node/workers/agents.h"
#include "security/cookies.h"

#include <stdio.h>

enum { ID_TEXT_SIZE = 9, TEXT_SIZE_MAX = 512 };

/* --- Writing -------------------------------------------------------------- */

static void put_text(struct term_map *map, const char *key, struct bytes text)
{
    pair_optional_binary(
        map, key, bytes_of(text.data, size_min(text.size, TEXT_SIZE_MAX)));
}

static struct bytes id_of(struct bytes cookie, char room[ID_TEXT_SIZE])
{
    (void)snprintf(room, ID_TEXT_SIZE, "%08x", (unsigned)sys_cookie_id(cookie));
    return bytes_of_string(cookie.size == 0 ? "" : room);
}

static void put_tls(const struct node *node, struct term_map *map)
{
    static const struct tls_identity none;
    const struct tls *tls = links_tls(node);
    const struct tls_identity *own =
        tls == NULL ? &none : tls_own_identity(tls);
    const char *authority;

    pair_atom(map, "tls",
              tls == NULL                    ? "off"
              : node->settings->tls_optional ? "optional"
                                             : "required");
    put_text(map, "serial", bytes_of_string(own->serial));
    pair_u64(map, "expires", own->not_after_s);
    put_text(map, "authority", bytes_of_string(own->authority));
    pair_key(map, "trusts");
    for (size_t i = 0;
         tls != NULL && (authority = tls_authority(tls, i)) != NULL; i++) {
        etf_put_string_binary(term_cons(map->buf), authority);
    }
    etf_put_nil(map->buf);
    pair_bool(map, "unverified",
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
    struct term_map map = term_map_begin(term);

    put_tls(node, &map);
    put_text(&map, "cookie", id_of(cookies_find(cookies, asker), room));
    put_text(&map, "alternate_cookie",
             id_of(cookies_find_alternate(cookies, asker), room));
    pair_bool(&map, "rotates", cookies_have_alternate(cookies));
    pair_bool(&map, "weak_cookie", cookies_have_weak(cookies));
    pair_bool(&map, "workers_manage", may_workers_manage(node));
    pair_bool(&map, "open_http",
              settings->http_listen.text[0] != '\0' &&
                  settings->http_token_file[0] == '\0');
    pair_u64(&map, "plain_links", counts.plain);
    pair_u64(&map, "stale_links", counts.stale);
    put_text(&map, "reload_error", bytes_of_string(error == NULL ? "" : error));
}

/* --- Reading -------------------------------------------------------------- */

struct bytes facts_text(struct bytes facts, const char *key)
{
    struct bytes value = term_get(facts, key);

    return term_is(value, "undefined") ? bytes_of(NULL, 0) : term_text(value);
}

bool facts_are(struct bytes facts, const char *key)
{
    return bytes_is(facts_text(facts, key), "true");
}

bool facts_list_has(struct bytes list, struct bytes text)
{
    TERM_FOREACH (element, list) {
        if (!term_has_type(element, ETF_BINARY)) {
            break;
        }
        if (bytes_equal(term_binary(element), text)) {
            return true;
        }
    }
    return false;
}

bool facts_trust(struct bytes facts, struct bytes authority)
{
    return facts_list_has(term_get(facts, "trusts"), authority);
}

bool facts_are_revoked(struct bytes facts, const struct revocations *revoked)
{
    struct serial serial;

    return serial_parse(facts_text(facts, "serial"), &serial) &&
           revocations_have(revoked, &serial);
}

static bool has_cookie(const struct survey_row *row, struct bytes cookie)
{
    char room[ID_TEXT_SIZE];
    struct bytes id = id_of(cookie, room);

    /* A member tries both of its cookies, an Erlang node only the first. */
    return id.size > 0 &&
           (bytes_equal(id, facts_text(row->term, "cookie")) ||
            (row->is_member &&
             bytes_equal(id, facts_text(row->term, "alternate_cookie"))));
}

bool facts_cookie_differs(const struct node *node, const struct survey_row *row)
{
    const struct cookies *cookies = secrets_cookies(node);

    return !has_cookie(row, cookies_find(cookies, row->name)) &&
           !has_cookie(row, cookies_find_alternate(cookies, row->name));
}

/* --- security:credentials ------------------------------------------------- */

static void put_row(struct buf *result, const struct survey_row *row)
{
    static const char *const texts[] = {"cookie", "alternate_cookie", "serial",
                                        "authority", "reload_error"};
    enum { TEXTS = sizeof(texts) / sizeof(texts[0]) };
    struct bytes tls = facts_text(row->term, "tls");
    struct term_map map = term_map_begin(result);

    pair_optional_atom(&map, "node", row->name);
    pair_atom(&map, "kind", row->is_member ? "member" : "worker");
    pair_atom(&map, "tls",
              bytes_is(tls, "required")   ? "required"
              : bytes_is(tls, "optional") ? "optional"
              : bytes_is(tls, "off")      ? "off"
                                          : "unknown");
    for (size_t i = 0; i < TEXTS; i++) {
        put_text(&map, texts[i], facts_text(row->term, texts[i]));
    }
    pair_key(&map, "trusts");
    TERM_FOREACH (trusted, term_get(row->term, "trusts")) {
        if (!term_has_type(trusted, ETF_BINARY)) {
            break;
        }
        etf_put_raw(term_cons(result), trusted);
    }
    etf_put_nil(result);
    pair_u64(&map, "expires", term_get_u64(row->term, "expires"));
    pair_u64(&map, "plain_links", term_get_u64(row->term, "plain_links"));
    pair_u64(&map, "stale_links", term_get_u64(row->term, "stale_links"));
}

static void list_credentials(struct node *node, struct request *request,
                             const struct survey *survey)
{
    struct buf *result = result_begin(node);
    struct survey_row row;

    for (int members = 1; members >= 0; members--) {
        for (size_t position = 0; survey_next(survey, &position, &row);) {
            if (row.is_member == (members == 1)) {
                put_row(term_cons(result), &row);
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
