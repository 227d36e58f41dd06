/* SPDX-License-Identifier: Apache-2.0
 * security:links: the TLS links that members and workers have to some nodes, or
 * under some certificates. `quorate security revoke` compares them before and
 * after a revocation.
 *
 * Each node answers [#{peer, serial, expires}]. An entry with its own name is a
 * certificate that it has loaded since its start. */
#include "api/results.h"
#include "etf/writer.h"
#include "io/tls.h"
#include "node/links/trust.h"
#include "node/security/internal.h"

/* --- This member's answer ------------------------------------------------- */

static bool is_wanted(struct bytes wanted, struct bytes text)
{
    struct etf_reader reader = etf_reader_of(wanted);
    struct etf_list list;
    struct bytes word;
    bool has_more = false;
    bool is_list = etf_list_begin(&reader, &list) == 0;

    while (is_list && etf_list_next(&list, &has_more) == 0 && has_more &&
           etf_read_binary(&list.element, &word) == 0) {
        if (bytes_equal(word, text)) {
            return true;
        }
    }
    return false;
}

/* Appends the last two pairs of a map. */
static void put_certificate(struct buf *term,
                            const struct revocation *certificate)
{
    char serial[SERIAL_TEXT_SIZE];

    serial_format(&certificate->serial, serial);
    etf_put_atom(term, "serial");
    etf_put_string_binary(term, serial);
    etf_put_atom(term, "expires");
    etf_put_u64(term, certificate->expiry_s);
}

static void put_entry(struct buf *term, struct bytes peer,
                      const struct revocation *certificate)
{
    etf_put_list(term, 1);
    etf_put_map(term, 3);
    etf_put_atom(term, "peer");
    etf_put_binary(term, peer);
    put_certificate(term, certificate);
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
            (is_wanted(wanted, link->inbox_peer.name) ||
             is_wanted(wanted, bytes_of_string(proved->serial)))) {
            put_entry(
                term, link->inbox_peer.name,
                &(struct revocation){proved->number, proved->not_after_s});
        }
    }
    while (is_wanted(wanted, node->self->name) &&
           revocation_next(&own, &loaded)) {
        put_entry(term, node->self->name, &loaded);
    }
    etf_put_nil(term);
}

/* --- The call ------------------------------------------------------------- */

/* Appends the links in a node's answer, or else the valid certificates. Peers
 * are binaries, since a worker can make up any number of names. */
static void put_entries(const struct node *node, struct buf *result,
                        const struct inquiry_row *row, bool are_links)
{
    struct etf_reader reader = etf_reader_of(row->term);
    struct etf_list list;
    struct bytes entry;
    bool has_more = false;
    bool is_list = row->term.size > 0 && etf_list_begin(&reader, &list) == 0;

    while (is_list && etf_list_next(&list, &has_more) == 0 && has_more &&
           etf_read_raw(&list.element, &entry) == 0) {
        struct bytes peer = facts_text(entry, "peer");
        struct revocation seen = {.expiry_s = facts_number(entry, "expires")};

        if (!serial_parse(facts_text(entry, "serial"), &seen.serial) ||
            (are_links ? bytes_equal(peer, row->name)
                       : seen.expiry_s < sys_wall_s() ||
                             facts_are_revoked(entry, trust_revoked(node)))) {
            continue;
        }
        etf_put_list(result, 1);
        etf_put_map(result, 4);
        etf_put_atom(result, "node");
        results_put_node(result, row->name);
        etf_put_atom(result, "peer");
        etf_put_binary(result, peer);
        put_certificate(result, &seen);
    }
}

static void report(struct node *node, struct request *request,
                   const struct inquiry *inquiry)
{
    struct buf *result = result_begin(node);
    struct inquiry_row row;

    etf_put_map(result, 3);
    for (int links = 1; links >= 0; links--) {
        etf_put_atom(result, links == 1 ? "links" : "valid");
        for (size_t position = 0; inquiry_next(inquiry, &position, &row);) {
            put_entries(node, result, &row, links == 1);
        }
        etf_put_nil(result);
    }
    etf_put_atom(result, "unchecked");
    for (size_t position = 0; inquiry_next(inquiry, &position, &row);) {
        struct etf_reader reader = etf_reader_of(row.term);
        struct etf_list list;

        if (row.term.size == 0 || etf_list_begin(&reader, &list) != 0) {
            etf_put_list(result, 1);
            results_put_node(result, row.name);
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
