/* SPDX-License-Identifier: Apache-2.0
 * security:verify_node_identity: each member describes its link to the node.
 * The node has proved what holds on all of these links. */
#include "api/results.h"
#include "base/err.h"
#include "etf/writer.h"
#include "io/tls.h"
#include "node/links/trust.h"
#include "node/security/internal.h"

enum proof { PROOF_COOKIE, PROOF_CERTIFICATE, PROOF_HOST, PROOF_NAME, PROOFS };
enum { ARGUMENT_SIZE_MAX = 512 };

static void put_text(struct buf *term, const char *key, const char *text)
{
    etf_put_atom(term, key);
    etf_put_string_binary(term, text);
}

static void put_word(struct buf *term, const char *key, const char *word)
{
    etf_put_atom(term, key);
    etf_put_atom(term, word);
}

static void put_certificate(const struct node *node, const struct link *link,
                            struct buf *term)
{
    static const char *const states[] = {[TRUST_NO_CERTIFICATE] = "undefined",
                                         [TRUST_VALID] = "valid",
                                         [TRUST_EXPIRED] = "expired",
                                         [TRUST_UNKNOWN_AUTHORITY] =
                                             "unknown_authority"};
    const struct tls_identity *identity = peer_certificate(link->peer);

    if (identity == NULL) {
        etf_put_atom(term, "undefined");
        return;
    }
    etf_put_map(term, 7);
    put_word(term, "status", states[trust_certificate(node, link)]);
    put_text(term, "subject", identity->subject);
    put_text(term, "issuer", identity->issuer);
    put_text(term, "serial", identity->serial);
    put_text(term, "sha256", identity->fingerprint);
    put_text(term, "authority", identity->authority);
    etf_put_atom(term, "expires");
    etf_put_u64(term, identity->not_after_s);
}

/* Returns a bit for each enum proof. */
static unsigned proofs_of(const struct node *node, const struct link *link)
{
    const struct tls_identity *certificate = peer_certificate(link->peer);
    unsigned proofs =
        trust_cookie(node, link) == TRUST_RETIRED ? 0 : 1U << PROOF_COOKIE;

    if (certificate == NULL || trust_certificate(node, link) != TRUST_VALID) {
        return proofs;
    }
    proofs |= 1U << PROOF_CERTIFICATE;
    if (node->settings->verify_name == SETTINGS_VERIFY_STRICT) {
        proofs |= 1U << PROOF_HOST;
        proofs |= certificate->names_node ? 1U << PROOF_NAME : 0;
    }
    return proofs;
}

/* {Proofs, Link}, or `none`. */
void proofs_put(const struct node *node, struct bytes name, struct buf *term)
{
    static const char *const cookies[] = {[TRUST_CURRENT] = "current",
                                          [TRUST_ALTERNATE] = "alternate",
                                          [TRUST_RETIRED] = "retired"};
    const struct link *link = links_find(node, name);
    char address[PEERS_ADDRESS_SIZE];

    if (link == NULL) {
        etf_put_atom(term, "none");
        return;
    }
    peer_address(link->peer, address);
    etf_put_tuple(term, 2);
    etf_put_u64(term, proofs_of(node, link));
    etf_put_map(term, 6);
    etf_put_atom(term, "member");
    results_put_node(term, node->self->name);
    put_text(term, "address", address);
    put_word(term, "role", role_text(link->role));
    etf_put_atom(term, "manage");
    etf_put_bool(term, link->may_manage || role_may(link->role, RIGHT_MANAGE));
    put_word(term, "cookie", cookies[trust_cookie(node, link)]);
    etf_put_atom(term, "certificate");
    put_certificate(node, link, term);
}

/* Appends the list of links. Returns their number. */
static size_t put_links(struct buf *result, const struct inquiry *inquiry,
                        uint64_t *ret_proofs)
{
    struct inquiry_row row;
    size_t count = 0;

    *ret_proofs = UINT64_MAX;
    for (size_t position = 0; inquiry_next(inquiry, &position, &row);) {
        struct etf_reader reader = etf_reader_of(row.term);
        struct bytes link;
        uint64_t proofs;

        if (row.term.size > 0 && etf_read_tuple_of(&reader, 2) == 0 &&
            etf_read_u64(&reader, &proofs) == 0 &&
            etf_read_raw(&reader, &link) == 0) {
            etf_put_list(result, 1);
            etf_put_raw(result, link);
            *ret_proofs &= proofs;
            count++;
        }
    }
    etf_put_nil(result);
    return count;
}

static void report(struct node *node, struct request *request,
                   const struct inquiry *inquiry)
{
    static const char *const names[PROOFS] = {"cookie", "certificate", "host",
                                              "name"};
    struct buf *result = result_begin(node);
    uint64_t proofs;

    results_put_ok_tuple(result, 2);
    etf_put_map(result, 3);
    etf_put_atom(result, "node");
    results_put_node(result, request->api.node);
    etf_put_atom(result, "links");
    if (put_links(result, inquiry, &proofs) == 0) {
        results_put_error(result_begin(node), "not_connected");
        request_finish(node, request);
        return;
    }
    etf_put_atom(result, "proved");
    for (unsigned i = 0; i < PROOFS; i++) {
        if ((proofs >> i & 1) != 0) {
            etf_put_list(result, 1);
            etf_put_atom(result, names[i]);
        }
    }
    etf_put_nil(result);
    request_finish(node, request);
}

static void start(struct node *node, struct request *request)
{
    static const struct inquiry_kind kind = {
        .question = "identity", .asks_members = true, .done = report};
    struct buf name;

    buf_init(&name, ARGUMENT_SIZE_MAX);
    etf_put_binary(&name, request->api.node);
    if (buf_error(&name) == 0) {
        inquiry_start(node, request, &kind, buf_bytes(&name));
    } else {
        request_fail(node, request, buf_error(&name));
    }
    buf_close(&name);
}

const struct handler proofs_handlers[] = {
    {.type = API_SECURITY_IDENTITY, .start = start},
    {0},
};
