/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/findings.h"

#include "base/ensure.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void findings_begin(struct findings *findings, const struct findings *before,
                    uint64_t now_ms)
{
    ensure(before != findings);
    findings->now_ms = now_ms;
    findings->window_ms = FINDINGS_WINDOW_MS;
    findings->before = before;
    findings->check = NULL;
    findings->of_check = 0;
    findings->count = 0;
    findings->note_count = 0;
    findings->left_out = 0;
}

void findings_of(struct findings *findings, const struct check *check)
{
    findings->check = check;
    findings->of_check = 0;
    findings->is_noting = check->severity == CHECK_NOTE;
}

void findings_as_notes(struct findings *findings)
{
    findings->is_noting = true;
}

static bool is_full(const struct findings *findings)
{
    return findings->is_noting
               ? findings->note_count == FINDINGS_NOTES_MAX
               : findings->count - findings->note_count == FINDINGS_MAX;
}

static uint64_t first_ms(const struct findings *findings, struct bytes about)
{
    const struct findings *before = findings->before;

    for (size_t i = 0; before != NULL && i < before->count; i++) {
        const struct finding *finding = &before->list[i];

        if (finding->check == findings->check &&
            bytes_equal(bytes_of(finding->about, finding->about_size), about)) {
            return finding->first_ms;
        }
    }
    return findings->now_ms;
}

void findings_add(struct findings *findings, struct bytes about,
                  const char *format, ...)
{
    struct finding *finding = &findings->list[findings->count];
    va_list values;

    ensure(findings->check != NULL);
    if (is_full(findings) || findings->of_check == FINDINGS_OF_CHECK_MAX ||
        about.size > sizeof(finding->about)) {
        findings->left_out += findings->is_noting ? 0 : 1;
        return;
    }
    finding->check = findings->check;
    finding->is_note = findings->is_noting;
    finding->first_ms = first_ms(findings, about);
    finding->about_size = about.size;
    if (about.size > 0) {
        memcpy(finding->about, about.data, about.size);
    }
    va_start(values, format);
    /* Longer texts are truncated. */
    (void)vsnprintf(finding->detail, sizeof(finding->detail), format, values);
    va_end(values);
    findings->of_check++;
    findings->count++;
    findings->note_count += finding->is_note ? 1 : 0;
}

bool finding_is_told(const struct findings *findings,
                     const struct finding *finding)
{
    uint64_t patience_ms = finding->check->patience_ms;

    if (patience_ms >= FINDINGS_WINDOW_MS / 2) {
        patience_ms = patience_ms * findings->window_ms / FINDINGS_WINDOW_MS;
    }
    return findings->now_ms - finding->first_ms >= patience_ms;
}
