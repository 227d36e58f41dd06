/* SPDX-License-Identifier: Apache-2.0
 * The weaknesses of security:setup_secure_cluster, and the health checks of
 * credentials. The member has a certificate, and accepts plain links. */
#include "node/links/links.h"
#include "node/links/secrets.h"
#include "node/links/trust.h"
#include "node/monitoring/checks.h"
#include "unit/io/tls_fixture.h"
#include "unit/node/fixture.h"

#include <string.h>

#define MEMBER "q1@127.0.0.1"
#define WORKER "w@127.0.0.1"

enum { DAY_MS = 24 * 3600 * 1000, TEXT_SIZE = 1024 };

static struct certificates certificates;

static int make_certificates(void **state)
{
    (void)state;
    certificates_init(&certificates);
    certificates_issue(&certificates, "ours", MEMBER, "member");
    return 0;
}

static int remove_certificates(void **state)
{
    (void)state;
    certificates_close(&certificates);
    return 0;
}

static int start_with_tls(void **state)
{
    struct tls_config files =
        certificates_config(&certificates, "ours", MEMBER);
    int rv = fixture_idle(state);
    struct fixture *f = *state;

    fixture_set(f, 0, "tls_cert_file", files.cert_file);
    fixture_set(f, 0, "tls_key_file", files.key_file);
    fixture_set(f, 0, "tls_ca_file", files.ca_file);
    fixture_set(f, 0, "tls_optional", "true");
    fixture_keep_leases(f);
    fixture_start(f, 0);
    await(f, node_is_at_floor(f->node));
    return rv;
}

/* No call would do that to a majority. */
static void revoke_own(struct node *node)
{
    const struct revocation own = {
        .serial = tls_own_identity(links_tls(node))->number,
        .expiry_s = REVOCATION_FOREVER};
    struct revocations list = {0};
    struct buf entries;

    buf_init(&entries, REVOCATION_SIZE);
    revocation_put(&entries, &own);
    assert_ok(revocations_add(&list, buf_bytes(&entries), 0));
    assert_ok(trust_add(node, &list));
    revocations_close(&list);
    buf_close(&entries);
}

/* --- Weaknesses ----------------------------------------------------------- */

static bool names(const char *report, const char *weakness, const char *node)
{
    char text[TEXT_SIZE];
    const char *nodes;
    const char *found;

    (void)snprintf(text, sizeof(text), "name=>%s,", weakness);
    nodes = strstr(report, text);
    if (nodes == NULL) {
        return false;
    }
    nodes = strstr(nodes, "nodes=>[");
    assert_non_null(nodes);
    found = strstr(nodes, node);
    return found != NULL && found < strchr(nodes, ']');
}

static bool member_has(struct fixture *f, const char *weakness)
{
    struct remote *caller = fixture_connect(f, 0, "caller@127.0.0.1", 0);

    return names(ask(f, caller, "security", "setup_secure_cluster", "[]"),
                 weakness, MEMBER);
}

static void weaknesses_of_a_member_are_found(void **state)
{
    struct fixture *f = *state;

    assert_false(member_has(f, "names_not_verified"));
    fixture_set(f, 0, "verify_name", "off");
    assert_true(member_has(f, "names_not_verified"));

    assert_false(member_has(f, "http_without_token"));
    fixture_set(f, 0, "http_listen", "127.0.0.1:9");
    assert_true(member_has(f, "http_without_token"));
    fixture_set(f, 0, "http_token_file", "/token");
    assert_false(member_has(f, "http_without_token"));

    assert_false(member_has(f, "certificate_revoked"));
    revoke_own(f->node);
    assert_true(member_has(f, "certificate_revoked"));

    assert_false(member_has(f, "workers_manage"));
    (void)fixture_worker(f, 1, WORKER, "[]");
    assert_true(member_has(f, "workers_manage"));
}

/* Returns the report for a worker that answers with these facts. */
static const char *report_with(struct fixture *f, struct remote *worker,
                               const char *facts)
{
    const char *question;
    uint32_t number;

    remote_forget(worker);
    number = remote_ask(worker, "security", "setup_secure_cluster",
                        "[#{timeout => 60000}]");
    await(f, remote_heard(worker, "ask") != NULL);
    question = remote_heard(worker, "ask");
    remote_tell(worker, "quorate", "answer", "%.*s%s}",
                (int)(strstr(question, "{security") - question), question,
                facts);
    return fixture_await_answer(f, worker, number);
}

static void weaknesses_of_a_worker_are_found(void **state)
{
    static const char *const rows[][2] = {
        {"peers_not_verified", "#{tls => required, unverified => true}"},
        {"cookie_differs", "#{tls => required, cookie => \"00000001\"}"},
        {"authority_missing", "#{authority => \"ab\", trusts => [\"ab\"]}"},
        {"revocation_late", "#{tls => required, revokes_late => true}"},
        {"unchecked", "#{tls => required}"},
        {"unchecked", "no_answer"},
    };
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, WORKER, 0);
    const char *authority = tls_own_identity(links_tls(f->node))->authority;
    char sound[TEXT_SIZE];

    worker_attach(worker, WORKER_RUN, 1000, "[]", ", surveys => true");
    await(f, remote_heard(worker, "attached") != NULL);
    (void)snprintf(sound, sizeof(sound),
                   "#{tls => required, serial => \"01\", cookie => \"%08x\", "
                   "authority => \"%s\", trusts => [\"%s\"]}",
                   (unsigned)sys_cookie_id(bytes_of_string("secret")),
                   authority, authority);
    assert_null(strstr(report_with(f, worker, sound), WORKER));
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const char *report = report_with(f, worker, rows[i][1]);

        if (!names(report, rows[i][0], WORKER)) {
            fail_msg("%s is not in: %s", rows[i][0], report);
        }
    }
    assert_false(
        names(report_with(f, worker, "no_answer"), "cookie_differs", WORKER));
}

/* --- Health checks -------------------------------------------------------- */

/* Returns the details of a finding that is reported so much later, or NULL. */
static const char *finding_after(struct node *node, const char *name,
                                 uint64_t ms)
{
    uint64_t now_ms = node->now_ms;
    const struct findings *findings;

    (void)checks_look(node);
    node->now_ms += ms;
    findings = checks_look(node);
    node->now_ms = now_ms;
    for (size_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];

        if (strcmp(finding->check->name, name) == 0 &&
            finding_is_told(findings, finding)) {
            return finding->detail;
        }
    }
    return NULL;
}

static void a_revoked_member_is_unhealthy(void **state)
{
    struct node *node = ((struct fixture *)*state)->node;

    assert_null(finding_after(node, "certificate_revoked", 0));
    revoke_own(node);
    assert_has(finding_after(node, "certificate_revoked", 0),
               tls_own_identity(links_tls(node))->serial);
}

static void a_rotation_may_take_a_day(void **state)
{
    static const char name[] = "rotation_unfinished";
    struct fixture *f = *state;

    assert_null(finding_after(f->node, name, DAY_MS / 2));
    assert_string_equal(finding_after(f->node, name, DAY_MS), "tls_optional");
    fixture_set(f, 0, "tls_optional", "false");
    assert_null(finding_after(f->node, name, DAY_MS));
    secrets_set_default(f->node, bytes_of_string("secret"),
                        bytes_of_string("other"));
    assert_string_equal(finding_after(f->node, name, DAY_MS),
                        "an alternate cookie");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, start_with_tls, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(weaknesses_of_a_member_are_found),
        TEST(weaknesses_of_a_worker_are_found),
        TEST(a_revoked_member_is_unhealthy),
        TEST(a_rotation_may_take_a_day),
    };
#undef TEST

    return cmocka_run_group_tests_name("node/security/check", tests,
                                       make_certificates, remove_certificates);
}
