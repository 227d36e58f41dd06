/* SPDX-License-Identifier: Apache-2.0
 * Checks that only the member itself can run: disk, certificate, readiness. */
#include "io/log_output.h"
#include "io/tls.h"
#include "node/audit_log/audit_log.h"
#include "node/consensus/consensus.h"
#include "node/links/links.h"
#include "node/links/secrets.h"
#include "node/links/trust.h"
#include "node/membership/membership.h"
#include "node/memory/memory.h"
#include "node/monitoring/internal.h"
#include "node/sandboxes/sandboxes.h"
#include "node/workers/agents.h"
#include "security/cookies.h"

#include <string.h>

enum {
    DAY_S = 24 * 60 * 60,
    CERTIFICATE_DAYS = 21,
    CERTIFICATE_SOON_DAYS = 3,
    FILLING_PERCENT = 80,
    FULL_PERCENT = 95,
};

void check_not_ready(const struct node *node, struct findings *findings)
{
    if (!node->is_ready && !membership_is_spare(node)) {
        findings_add(findings, node->self->name, "%llu entries applied",
                     (unsigned long long)node->machine.applied_index);
    }
}

void check_audit_log_failing(const struct node *node, struct findings *findings)
{
    const char *problem = audit_problem(node);

    if (problem != NULL) {
        findings_add(findings, node->self->name, "%s", problem);
    }
}

void check_log_blocked(const struct node *node, struct findings *findings)
{
    struct reported_problem problem;
    size_t position = 0;
    uint64_t dropped;

    if (log_output_is_blocked(&dropped)) {
        findings_add(findings, node->self->name, "%llu lines are dropped",
                     (unsigned long long)dropped);
    }
    while (problems_next(node, "log_blocked", &position, &problem)) {
        findings_add(findings, problem.worker, "%llu lines are dropped",
                     (unsigned long long)problem.count - 1);
    }
}

void check_scheduler_offline(const struct node *node, struct findings *findings)
{
    struct reported_problem problem;
    size_t position = 0;

    while (problems_next(node, "scheduler_offline", &position, &problem)) {
        findings_add(findings, problem.worker, "%s", "");
    }
}

void check_version_held(const struct node *node, struct findings *findings)
{
    if (versions_are_held(node)) {
        findings_add(findings, node->self->name, "version %u",
                     (unsigned)node->machine.version);
    }
}

void check_version_waiting(const struct node *node, struct findings *findings)
{
    const struct member *member;

    if (node->machine.version >= command_version_known()) {
        return;
    }
    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        if (node->is_ready && versions_known(node, member) == 0 &&
            membership_roles(consensus_membership(node), member->id) != 0) {
            findings_add(findings, member->name, "version %u of %u",
                         (unsigned)node->machine.version,
                         command_version_known());
        }
    }
}

void check_memory_short(const struct node *node, struct findings *findings)
{
    struct host_memory memory = memory_measured(node);

    if (memory_is_short(node) && node->self->sleepers_fitting != 0) {
        findings_add(findings, node->self->name,
                     "%llu of %llu MiB are free; %u sleeping sandboxes fit",
                     (unsigned long long)(memory.available >> 20),
                     (unsigned long long)(memory.limit >> 20),
                     (unsigned)node->self->sleepers_fitting);
    }
}

/* --- Disks ---------------------------------------------------------------- */

void check_log_full(const struct node *node, struct findings *findings)
{
    if (consensus_is_full(node) || membership_lacks_space(node)) {
        findings_add(findings, node->self->name, "%s",
                     node->settings->data_dir);
    }
}

void check_snapshots_failing(const struct node *node, struct findings *findings)
{
    uint32_t count = consensus_snapshots(node)->failed_in_a_row;

    if (count > 0) {
        findings_add(findings, node->self->name, "%u times in a row",
                     (unsigned)count);
    }
}

void check_states_failing(const struct node *node, struct findings *findings)
{
    const char *store = states_store(node);

    if (strcmp(store, "ok") != 0 && strcmp(store, "corrupt") != 0) {
        findings_add(findings, node->self->name, "%s", store);
    } else if (states_file(node).is_refusing) {
        findings_add(findings, node->self->name, "no_space");
    }
}

void check_states_unreadable(const struct node *node, struct findings *findings)
{
    uint64_t count = states_file(node).unreadable;

    if (count > 0) {
        findings_add(findings, node->self->name, "%llu blocks",
                     (unsigned long long)count);
    }
}

static void add_filled(const struct node *node, struct findings *findings,
                       uint64_t percent_min, uint64_t percent_max)
{
    struct states_file file = states_file(node);
    uint64_t percent = file.used_size / (file.size_max / 100 + 1);

    if (percent >= percent_min && percent < percent_max) {
        findings_add(findings, node->self->name, "%llu %%",
                     (unsigned long long)percent);
    }
}

void check_states_filling(const struct node *node, struct findings *findings)
{
    add_filled(node, findings, FILLING_PERCENT, FULL_PERCENT);
}

void check_states_full(const struct node *node, struct findings *findings)
{
    add_filled(node, findings, FULL_PERCENT, UINT64_MAX);
}

/* --- The certificate ------------------------------------------------------ */

static void add_certificate(const struct node *node, struct findings *findings,
                            uint64_t days_min, uint64_t days_max)
{
    uint64_t end_s = links_certificate_expiry_s(node);
    uint64_t now_s = sys_wall_s();
    uint64_t left_s = end_s > now_s ? end_s - now_s : 0;

    if (end_s != 0 && left_s >= days_min * DAY_S && left_s < days_max * DAY_S) {
        findings_add(findings, node->self->name, "%llu days are left",
                     (unsigned long long)left_s / DAY_S);
    }
}

void check_certificate_ends(const struct node *node, struct findings *findings)
{
    add_certificate(node, findings, CERTIFICATE_SOON_DAYS, CERTIFICATE_DAYS);
}

void check_certificate_ends_soon(const struct node *node,
                                 struct findings *findings)
{
    add_certificate(node, findings, 0, CERTIFICATE_SOON_DAYS);
}

static void add_node_certificates(const struct node *node,
                                  struct findings *findings, bool has_expired)
{
    const struct agent *agent;
    uint64_t now_s = sys_wall_s();
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        uint64_t end_s = agent->certificate.expiry_s;

        if (agent->link == NULL || end_s == 0 ||
            has_expired != (end_s < now_s)) {
            continue;
        }
        if (has_expired) {
            findings_add(findings, agent->worker, "%s",
                         agent->certificate.file);
        } else if (end_s - now_s < (uint64_t)CERTIFICATE_DAYS * DAY_S) {
            findings_add(findings, agent->worker, "%llu days are left: %s",
                         (unsigned long long)(end_s - now_s) / DAY_S,
                         agent->certificate.file);
        }
    }
}

void check_node_certificate_expired(const struct node *node,
                                    struct findings *findings)
{
    add_node_certificates(node, findings, true);
}

void check_node_certificate_ends(const struct node *node,
                                 struct findings *findings)
{
    add_node_certificates(node, findings, false);
}

void check_certificate_revoked(const struct node *node,
                               struct findings *findings)
{
    const struct tls *tls = links_tls(node);

    if (tls != NULL &&
        revocations_have(trust_revoked(node), &tls_own_identity(tls)->number)) {
        findings_add(findings, node->self->name, "serial %s",
                     tls_own_identity(tls)->serial);
    }
}

void check_credentials_rejected(const struct node *node,
                                struct findings *findings)
{
    const char *why = trust_reload_error(node);

    if (why != NULL) {
        findings_add(findings, node->self->name, "%s", why);
    }
}

void check_rotation_unfinished(const struct node *node,
                               struct findings *findings)
{
    if (links_tls(node) != NULL && node->settings->tls_optional) {
        findings_add(findings, node->self->name, "tls_optional");
    } else if (cookies_have_alternate(secrets_cookies(node))) {
        findings_add(findings, node->self->name, "an alternate cookie");
    }
}
