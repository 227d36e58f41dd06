/* SPDX-License-Identifier: Apache-2.0
 * The findings that the attached workers report with their keep-alives, each
 * under the name of its check (node/workers/README.md). The functions differ in
 * how they word them. */
#include "base/ascii.h"
#include "etf/match.h"
#include "node/monitoring/internal.h"
#include "node/workers/agents.h"

#include <string.h>

enum {
    EXAMPLES_MAX = 3,
    SHORT_SIZE = 224,
    LONG_SIZE = 512, /* with a remedy */
    TEXT_SIZE = 64,
};

struct examples {
    size_t count;
    char texts[EXAMPLES_MAX][LONG_SIZE];
};

/* Reads [{Id, Reason}] as texts of this size. A long id is truncated. */
static void read_examples(struct bytes list, size_t size,
                          struct examples *ret_examples)
{
    ret_examples->count = 0;
    TERM_FOREACH (example, list) {
        struct bytes reason;
        struct bytes id;
        char *text;
        size_t at;

        if (ret_examples->count == EXAMPLES_MAX ||
            TERM_MATCH_TUPLE(example, AS_BINARY(&id), AS_BINARY(&reason)) !=
                0) {
            break;
        }
        text = ret_examples->texts[ret_examples->count++];
        at = ascii_copy_printable(text, size / 2, reason);
        at += ascii_copy_printable(text + at, size - at,
                                   bytes_of_string(" in \""));
        at += ascii_copy_printable(text + at, size - at - 1, id);
        ascii_copy(text + at, size - at, bytes_of_string("\""));
    }
}

/* --- A finding for each example ------------------------------------------- */

static void add_among(const struct node *node, struct findings *findings,
                      size_t size, const char *things)
{
    struct reported_problem problem;
    struct examples examples;
    size_t position = 0;

    while (problems_next(node, findings->check->name, &position, &problem)) {
        read_examples(problem.details, size, &examples);
        for (size_t i = 0; i < examples.count; i++) {
            if (problem.count > examples.count) {
                findings_add(findings, problem.worker, "%s, among %llu %s",
                             examples.texts[i],
                             (unsigned long long)problem.count, things);
            } else {
                findings_add(findings, problem.worker, "%s", examples.texts[i]);
            }
        }
    }
}

void check_reported_servers(const struct node *node, struct findings *findings)
{
    add_among(node, findings, SHORT_SIZE, "servers");
}

void check_reported_sandboxes(const struct node *node,
                              struct findings *findings)
{
    add_among(node, findings, SHORT_SIZE, "sandboxes");
}

void check_reported_timers(const struct node *node, struct findings *findings)
{
    add_among(node, findings, LONG_SIZE, "servers");
}

/* --- Examples with a remedy ----------------------------------------------- */

/* An example names a child, a field, a remedy and the sandbox. If that is too
 * long for one finding, it continues in the next. */
static void add_in_parts(struct findings *findings, struct bytes worker,
                         const char *text)
{
    size_t end = HEALTH_DETAIL_SIZE_MAX;

    if (strlen(text) <= end) {
        findings_add(findings, worker, "%s", text);
        return;
    }
    while (end > HEALTH_DETAIL_SIZE_MAX / 2 && text[end] != ' ') {
        end--;
    }
    findings_add(findings, worker, "%.*s", (int)end, text);
    findings_add(findings, worker, "...%s", text + end);
}

static void add_with_total(const struct node *node, struct findings *findings,
                           const char *things)
{
    struct reported_problem problem;
    struct examples examples;
    size_t position = 0;

    while (problems_next(node, findings->check->name, &position, &problem)) {
        read_examples(problem.details, LONG_SIZE, &examples);
        for (size_t i = 0; i < examples.count; i++) {
            add_in_parts(findings, problem.worker, examples.texts[i]);
        }
        if (examples.count > 0 && problem.count > examples.count) {
            findings_add(findings, problem.worker, "%llu %s in all",
                         (unsigned long long)problem.count, things);
        }
    }
}

void check_reported_trees(const struct node *node, struct findings *findings)
{
    add_with_total(node, findings, "trees");
}

void check_reported_hints(const struct node *node, struct findings *findings)
{
    add_with_total(node, findings, "hints");
}

/* --- A count and a text --------------------------------------------------- */

static void add_sentences(const struct node *node, struct findings *findings,
                          const char *before, const char *between)
{
    struct reported_problem problem;
    size_t position = 0;

    while (problems_next(node, findings->check->name, &position, &problem)) {
        char text[TEXT_SIZE];

        if (term_has_type(problem.details, ETF_BINARY)) {
            ascii_copy_printable(text, sizeof(text),
                                 term_binary(problem.details));
            findings_add(findings, problem.worker, "%s%llu%s%s", before,
                         (unsigned long long)problem.count, between, text);
        }
    }
}

void check_reported_count(const struct node *node, struct findings *findings)
{
    add_sentences(node, findings, "count: ", ", for example ");
}

void check_reported_wait(const struct node *node, struct findings *findings)
{
    add_sentences(node, findings, "", " sandboxes have waited up to ");
}

void check_reported_need(const struct node *node, struct findings *findings)
{
    add_sentences(node, findings, "", " sandboxes need about ");
}
