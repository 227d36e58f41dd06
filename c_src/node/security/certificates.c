/* SPDX-License-Identifier: Apache-2.0
 * security:links: the TLS links that members and workers have to some nodes, or
 * under some certificates. `quorate security revoke` compares them before and
 * after a revocation.
 *
 * Each node answers [#{peer, serial, expires}]. An entry with its own name is a
 * certificate that it has loaded since its start. */
#include "api/results.h"
#include "etf/build.h"
#include "etf/term.h"
#include "io/tls.h"
#include "node/links/trust.h"
#include "node/security/internal.h"

/* --- This member's answer ------------------------------------------------- */

static void put_certificate(struct term_map *map,
                            const struct revocation *certificate)
{
    char serial[SERIAL_TEXT_SIZE];

    serial_format(&certificate->serial, serial);
    pair_string(map, "serial", serial);
    pair_u64(map, "expires", certificate->expiry_s);
}

static void put_entry(struct buf *term, struct bytes peer,
                      const struct revocation *certificate)
{
    struct term_map map = term_map_begin(term_cons(term));

    pair_binary(&map, "peer", peer);
    put_certificate(&map, certificate);
}

void certificates_put(const struct node *node, struct bytes wanted,
                      struct buf *term)
{
    struct cursor own = cursor_of(revocations_bytes(trust_loaded(node)));
    const struct link *link = NULL;
    struct revocation loaded;

    while ((link = links_next(node, link)) != NULL) {
        const struct tls_identity *proved = peer_certificate(link->peer);

        if (proved != NULL &&
            (facts_list_has(wanted, link->inbox_peer.name) ||
             facts_list_has(wanted, bytes_of_string(proved->serial)))) {
            put_entry(
                term, link->inbox_peer.name,
                &(struct revocation){proved->number, proved->not_after_s});
        }
    }
    while (facts_list_has(wanted, node->self->name) &&
           revocation_next(&own, &loaded)) {
        put_entry(term, node->self->name, &loaded);
    }
    etf_put_nil(term);
}

/* --- The call ------------------------------------------------------------- */

/* Appends the links in a node's answer, or else the valid certificates. Peers
 * are binaries, since a worker can make up any number of names. */
static void put_entries(const struct node *node, struct buf *result,
                        const struct survey_row *row, bool are_links)
{
    struct term_map map;

    TERM_FOREACH (entry, row->term) {
        struct bytes peer = facts_text(entry, "peer");
        struct revocation seen = {.expiry_s = term_get_u64(entry, "expires")};

        if (!serial_parse(facts_text(entry, "serial"), &seen.serial) ||
            (are_links ? bytes_equal(peer, row->name)
                       : seen.expiry_s < sys_wall_s() ||
                             facts_are_revoked(entry, trust_revoked(node)))) {
            continue;
        }
        map = term_map_begin(term_cons(result));
        pair_optional_atom(&map, "node", row->name);
        pair_binary(&map, "peer", peer);
        put_certificate(&map, &seen);
    }
}

static void report(struct node *node, struct request *request,
                   const struct survey *survey)
{
    struct buf *result = result_begin(node);
    struct survey_row row;
    struct term_map map = term_map_begin(result);

    for (int links = 1; links >= 0; links--) {
        pair_key(&map, links == 1 ? "links" : "valid");
        for (size_t position = 0; survey_next(survey, &position, &row);) {
            put_entries(node, result, &row, links == 1);
        }
        etf_put_nil(result);
    }
    pair_key(&map, "unchecked");
    for (size_t position = 0; survey_next(survey, &position, &row);) {
        if (term_elements(row.term).error != 0) {
            results_put_node(term_cons(result), row.name);
        }
    }
    etf_put_nil(result);
    request_finish(node, request);
}

static void start(struct node *node, struct request *request)
{
    static const struct inquiry_kind kind = {.question = "links",
                                             .asks_members = true,
                                             .asks_workers = true,
                                             .done = report};

    inquiry_start(node, request, &kind, request->api.meta);
}

const struct handler certificates_handlers[] = {
    {.type = API_SECURITY_LINKS, .start = start},
    {0},
};
