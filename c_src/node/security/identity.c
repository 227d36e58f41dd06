/* SPDX-License-Identifier: Apache-2.0
 * security:verify_node_identity: each member describes its link to the node.
 * The node has proved what holds on all of these links. */
#include "etf/build.h"
#include "etf/match.h"
#include "io/tls.h"
#include "node/links/trust.h"
#include "node/security/internal.h"

enum proof { PROOF_COOKIE, PROOF_CERTIFICATE, PROOF_HOST, PROOF_NAME, PROOFS };
enum { ARGUMENT_SIZE_MAX = 512 };

static void put_certificate(const struct node *node, const struct link *link,
                            struct buf *term)
{
    static const char *const states[] = {[TRUST_NO_CERTIFICATE] = "undefined",
                                         [TRUST_VALID] = "valid",
                                         [TRUST_EXPIRED] = "expired",
                                         [TRUST_UNKNOWN_AUTHORITY] =
                                             "unknown_authority"};
    const struct tls_identity *identity = peer_certificate(link->peer);
    struct term_map map;

    if (identity == NULL) {
        etf_put_atom(term, "undefined");
        return;
    }
    map = term_map_begin(term);
    pair_atom(&map, "status", states[trust_certificate(node, link)]);
    pair_string(&map, "subject", identity->subject);
    pair_string(&map, "issuer", identity->issuer);
    pair_string(&map, "serial", identity->serial);
    pair_string(&map, "sha256", identity->fingerprint);
    pair_string(&map, "authority", identity->authority);
    pair_u64(&map, "expires", identity->not_after_s);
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
    struct term_map map;

    if (link == NULL) {
        etf_put_atom(term, "none");
        return;
    }
    peer_address(link->peer, address);
    TERM_PUT_TUPLE(term, OF_U64(proofs_of(node, link)), OF_NEXT);
    map = term_map_begin(term);
    pair_optional_atom(&map, "member", node->self->name);
    pair_string(&map, "address", address);
    pair_atom(&map, "role", role_text(link->role));
    pair_bool(&map, "manage",
              link->may_manage || role_may(link->role, RIGHT_MANAGE));
    pair_atom(&map, "cookie", cookies[trust_cookie(node, link)]);
    put_certificate(node, link, pair_key(&map, "certificate"));
}

/* Appends the list of links. Returns their number. */
static size_t put_links(struct buf *result, const struct survey *survey,
                        uint64_t *ret_proofs)
{
    struct survey_row row;
    size_t count = 0;

    *ret_proofs = UINT64_MAX;
    for (size_t position = 0; survey_next(survey, &position, &row);) {
        struct bytes link;
        uint64_t proofs;

        if (row.term.size > 0 &&
            TERM_MATCH_TUPLE(row.term, AS_U64(&proofs), AS_RAW(&link)) == 0) {
            etf_put_raw(term_cons(result), link);
            *ret_proofs &= proofs;
            count++;
        }
    }
    etf_put_nil(result);
    return count;
}

static void report(struct node *node, struct request *request,
                   const struct survey *survey)
{
    static const char *const names[PROOFS] = {"cookie", "certificate", "host",
                                              "name"};
    struct buf *result = result_begin(node);
    uint64_t proofs;
    struct term_map map = term_map_begin(term_tagged(result, "ok"));

    pair_optional_atom(&map, "node", request->api.node);
    pair_key(&map, "links");
    if (put_links(result, survey, &proofs) == 0) {
        request_refuse(node, request, "not_connected");
        return;
    }
    pair_key(&map, "proved");
    for (unsigned i = 0; i < PROOFS; i++) {
        if ((proofs >> i & 1) != 0) {
            etf_put_atom(term_cons(result), names[i]);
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
