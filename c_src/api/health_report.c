/* SPDX-License-Identifier: Apache-2.0 */
#include "api/health_report.h"

enum severity { SEVERITY_NOTE, SEVERITY_WARNING, SEVERITY_CRITICAL };

static const char *const severity_names[] = {"note", "warning", "critical"};

static enum severity severity_of(const struct health_finding *finding)
{
    if (finding->is_note) {
        return SEVERITY_NOTE;
    }
    return finding->is_critical ? SEVERITY_CRITICAL : SEVERITY_WARNING;
}

static void put_finding(struct buf *buf, const struct health_finding *finding)
{
    struct term_map map = term_map_begin(buf);

    pair_atom_bytes(&map, "name", finding->name);
    pair_atom(&map, "severity", severity_names[severity_of(finding)]);
    pair_optional_atom(&map, "about", finding->about);
    pair_u64(&map, "since", finding->since_ms);
    pair_binary(&map, "detail", finding->detail);
    pair_string(&map, "meaning", finding->meaning);
    pair_string(&map, "action", finding->action);
    pair_string(&map, "advice", finding->advice);
    if (finding->command.size > 0) {
        pair_binary(&map, "command", finding->command);
    }
}

/* Returns the number of findings of a severity, and appends them to `buf`
 * unless it is NULL. */
static uint32_t each(const struct health_finding *findings, size_t count,
                     enum severity severity, struct buf *buf)
{
    uint32_t found = 0;

    for (size_t i = 0; i < count; i++) {
        if (severity_of(&findings[i]) == severity) {
            found++;
            if (buf != NULL) {
                put_finding(buf, &findings[i]);
            }
        }
    }
    return found;
}

struct term_map health_report_put(struct buf *buf, struct bytes member,
                                  const struct health_finding *findings,
                                  size_t count, uint64_t more)
{
    uint32_t critical = each(findings, count, SEVERITY_CRITICAL, NULL);
    uint32_t warnings = each(findings, count, SEVERITY_WARNING, NULL);
    uint32_t notes = each(findings, count, SEVERITY_NOTE, NULL);
    struct term_map map = term_map_begin(buf);

    pair_atom(&map, "verdict",
              critical > 0   ? "critical"
              : warnings > 0 ? "warning"
                             : "ok");
    pair_optional_atom(&map, "member", member);
    etf_put_list(pair_key(&map, "findings"), critical + warnings);
    (void)each(findings, count, SEVERITY_CRITICAL, buf);
    (void)each(findings, count, SEVERITY_WARNING, buf);
    etf_put_nil(buf);
    pair_u64(&map, "more", more);
    etf_put_list(pair_key(&map, "notes"), notes);
    (void)each(findings, count, SEVERITY_NOTE, buf);
    etf_put_nil(buf);
    return map;
}
