/* SPDX-License-Identifier: Apache-2.0
 * security:setup_secure_cluster: a table of weaknesses, each with a rule that
 * finds it in the facts of a node. */
#include "api/results.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/links/trust.h"
#include "node/security/internal.h"

enum { AUTHORITIES_MAX = 16, EXPIRY_WARNING_S = 21 * 24 * 3600 };

enum severity { SEVERITY_INFO, SEVERITY_WARNING, SEVERITY_CRITICAL };

struct examined {
    const struct node *node;
    struct bytes authorities[AUTHORITIES_MAX]; /* of the certificates in use */
    size_t authority_count;
    struct survey_row row;
};

/* --- Rules ---------------------------------------------------------------- */

static bool has_tls(const struct examined *it, const char *mode)
{
    return bytes_is(facts_text(it->row.term, "tls"), mode);
}

static bool lacks_tls(const struct examined *it)
{
    return has_tls(it, "off");
}

static bool allows_plain(const struct examined *it)
{
    return has_tls(it, "optional");
}

static bool skips_certificates(const struct examined *it)
{
    return !it->row.is_member && facts_are(it->row.term, "unverified");
}

static bool skips_names(const struct examined *it)
{
    return it->row.is_member && facts_are(it->row.term, "unverified");
}

static bool has_other_cookie(const struct examined *it)
{
    return facts_text(it->row.term, "tls").size > 0 &&
           facts_cookie_differs(it->node, &it->row);
}

static bool is_revoked(const struct examined *it)
{
    return facts_are_revoked(it->row.term, trust_revoked(it->node));
}

static bool expires_soon(const struct examined *it)
{
    uint64_t expiry_s = term_get_u64(it->row.term, "expires");

    return expiry_s != 0 && expiry_s < sys_wall_s() + EXPIRY_WARNING_S;
}

static size_t count_trusted(const struct examined *it)
{
    size_t count = 0;

    for (size_t i = 0; i < it->authority_count; i++) {
        count += facts_trust(it->row.term, it->authorities[i]);
    }
    return count;
}

static bool lacks_authority(const struct examined *it)
{
    return facts_text(it->row.term, "authority").size > 0 &&
           count_trusted(it) < it->authority_count;
}

static bool has_unused_authority(const struct examined *it)
{
    struct bytes trusts = term_get(it->row.term, "trusts");

    return term_is_list(trusts) && term_count(trusts) > count_trusted(it);
}

static bool has_rejected_files(const struct examined *it)
{
    return facts_text(it->row.term, "reload_error").size > 0;
}

static bool has_stale_links(const struct examined *it)
{
    return term_get_u64(it->row.term, "stale_links") > 0;
}

static bool is_unchecked(const struct examined *it)
{
    return !lacks_tls(it) && facts_text(it->row.term, "serial").size == 0;
}

/* --- The table ------------------------------------------------------------ */

static const struct weakness {
    const char *name;
    enum severity severity;
    bool (*applies)(const struct examined *it); /* NULL: the fact is true */
    const char *fact;
    const char *meaning;
    const char *fix;
} weaknesses[] = {
    {"no_tls", SEVERITY_CRITICAL, lacks_tls, NULL,
     "Links are not encrypted. Anyone on the network can read them, take them "
     "over, and guess the cookie offline.",
     "Run `quorate pki init --dir pki`, and `quorate pki issue --dir pki "
     "--role ROLE NAME@HOST` for each node. Then restart one member at a time "
     "with its files and `tls_optional = true`; see docs/operations/tls.md."},
    {"plain_allowed", SEVERITY_CRITICAL, allows_plain, NULL,
     "The cookie alone is enough for a link, so the roles and revocations of "
     "certificates can be avoided.",
     "When `quorate security credentials` shows no plain links, restart one "
     "member at a time without `tls_optional`."},
    {"peers_not_verified", SEVERITY_CRITICAL, skips_certificates, NULL,
     "The Erlang node accepts peers without a valid certificate.",
     "Start it with `-ssl_dist_optfile` and the ssl_dist.conf of `quorate pki "
     "issue`, which has `verify_peer` and `fail_if_no_peer_cert`."},
    {"weak_cookie", SEVERITY_CRITICAL, NULL, "weak_cookie",
     "A cookie has fewer than 24 characters, or fewer than 10 different "
     "characters.",
     "Run `quorate cookie new --file COOKIE_FILE.alt`, and follow "
     "docs/operations/rotation.md."},
    {"cookie_differs", SEVERITY_CRITICAL, has_other_cookie, NULL,
     "The queried member would refuse the node's cookie at its next "
     "connection.",
     "Compare the cookies in `quorate security credentials`, and give the node "
     "the cluster's cookie."},
    {"authority_missing", SEVERITY_CRITICAL, lacks_authority, NULL,
     "The node would refuse the certificate of another node at its next "
     "connection.",
     "Run `cat old/ca.pem new/ca.pem > ca.pem`, and install that file on the "
     "node."},
    {"certificate_revoked", SEVERITY_CRITICAL, is_revoked, NULL,
     "The node's certificate is revoked.",
     "Run `quorate pki issue --force --dir pki --role ROLE NAME@HOST`, and "
     "install the files on the node."},
    {"certificate_expires", SEVERITY_WARNING, expires_soon, NULL,
     "The node's certificate or its authority expires within 3 weeks, or has "
     "expired.",
     "Run `quorate pki issue --force --dir pki --role ROLE NAME@HOST`, and "
     "install the files on the node."},
    {"files_rejected", SEVERITY_WARNING, has_rejected_files, NULL,
     "Changed cookie files or TLS files can't be used. The node keeps its "
     "earlier credentials until it restarts.",
     "Correct the files; `quorate security credentials -o json` has the "
     "reason."},
    {"names_not_verified", SEVERITY_WARNING, skips_names, NULL,
     "Any node with a certificate may use any name.",
     "Restart one member at a time with `verify_name = strict`."},
    {"revocation_late", SEVERITY_WARNING, NULL, "revokes_late",
     "The Erlang node can't refuse a revoked certificate in the handshake, or "
     "can't read the certificate of an open link.",
     "Start it with `-ssl_dist_optfile`. If it has its own `verify_fun`, call "
     "`quorate_security:verify_certificate/3` there."},
    {"workers_manage", SEVERITY_WARNING, NULL, "workers_manage",
     "Workers of this member may remove members and revoke certificates.",
     "Run `quorate pki issue --force --dir pki --role worker NAME@HOST` for "
     "them, or set `role = PATTERN=worker` on all members."},
    {"http_without_token", SEVERITY_WARNING, NULL, "open_http",
     "Every user of the host can read the dashboard and the metrics.",
     "Run `quorate cookie new --file token`, and set `http_token_file`."},
    {"alternate_cookie", SEVERITY_WARNING, NULL, "rotates",
     "A cookie rotation is not finished: two cookies are accepted.",
     "When `quorate security credentials` shows the new cookie on all nodes, "
     "run `rm COOKIE_FILE.alt` and, for a standalone member, `systemctl reload "
     "quorate`."},
    {"unused_authority", SEVERITY_WARNING, has_unused_authority, NULL,
     "The node trusts an authority that has signed no certificate of a member "
     "or a worker.",
     "Unless clients or a rotation need that authority, install a ca.pem "
     "without it; `quorate pki show ca.pem` lists the authorities."},
    {"unchecked", SEVERITY_WARNING, is_unchecked, NULL,
     "The node did not answer, or has TLS files that only OTP can read.",
     "Start it; see `quorate health`. Give an Erlang node "
     "`certfile`, `cacertfile` and an unencrypted key."},
    {"stale_links", SEVERITY_INFO, has_stale_links, NULL,
     "Links are open whose cookie or certificate would now be refused. That is "
     "normal after a rotation.",
     "If the earlier credentials have leaked, run `quorate security "
     "disconnect`."},
};

/* --- The report ----------------------------------------------------------- */

static void collect_authorities(const struct survey *survey,
                                struct examined *it)
{
    for (size_t position = 0; it->authority_count < AUTHORITIES_MAX &&
                              survey_next(survey, &position, &it->row);) {
        struct bytes authority = facts_text(it->row.term, "authority");
        bool is_new = authority.size > 0;

        for (size_t i = 0; i < it->authority_count; i++) {
            is_new = is_new && !bytes_equal(authority, it->authorities[i]);
        }
        if (is_new) {
            it->authorities[it->authority_count++] = authority;
        }
    }
}

static void begin_finding(struct buf *result, const struct weakness *weakness)
{
    static const char *const severities[] = {"info", "warning", "critical"};
    struct term_map map = term_map_begin(term_cons(result));

    pair_atom(&map, "name", weakness->name);
    pair_atom(&map, "severity", severities[weakness->severity]);
    pair_string(&map, "meaning", weakness->meaning);
    pair_string(&map, "fix", weakness->fix);
    pair_key(&map, "nodes");
}

/* Returns whether a node has the weakness. */
static bool put_finding(struct buf *result, const struct weakness *weakness,
                        const struct survey *survey, struct examined *it)
{
    bool is_found = false;

    for (size_t position = 0; survey_next(survey, &position, &it->row);) {
        if (weakness->applies != NULL
                ? !weakness->applies(it)
                : !facts_are(it->row.term, weakness->fact)) {
            continue;
        }
        if (!is_found) {
            begin_finding(result, weakness);
        }
        is_found = true;
        results_put_node(term_cons(result), it->row.name);
    }
    if (is_found) {
        etf_put_nil(result);
    }
    return is_found;
}

static void report(struct node *node, struct request *request,
                   const struct survey *survey)
{
    static const char *const verdicts[] = {"ok", "warning", "critical"};
    struct buf *result = result_begin(node);
    struct examined it = {.node = node};
    enum severity worst = SEVERITY_INFO;
    struct term_map map;

    collect_authorities(survey, &it);
    map = term_map_begin(result);
    pair_key(&map, "findings");
    for (size_t i = 0; i < sizeof(weaknesses) / sizeof(weaknesses[0]); i++) {
        if (put_finding(result, &weaknesses[i], survey, &it) &&
            weaknesses[i].severity > worst) {
            worst = weaknesses[i].severity;
        }
    }
    etf_put_nil(result);
    pair_atom(&map, "verdict", verdicts[worst]);
    pair_optional_atom(&map, "member", node->self->name);
    request_finish(node, request);
}

static void start(struct node *node, struct request *request)
{
    static const struct inquiry_kind kind = {.question = "facts",
                                             .asks_members = true,
                                             .asks_workers = true,
                                             .done = report};

    inquiry_start(node, request, &kind, bytes_of(NULL, 0));
}

const struct handler security_check_handlers[] = {
    {.type = API_SECURITY_CHECK, .start = start},
    {0},
};
