/* SPDX-License-Identifier: Apache-2.0
 * Adds files and records, and begins the check. */
#include "verify/proof.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "verify/proof_parts.h"

#include <stdio.h>

enum {
    NOTES_MAX = 10000, /* while adding; more are counted */
};

static const char *const bases[PROOF_BASES] = {
    [PROOF_BY_ORDER] = "order", [PROOF_BY_CLOCK] = "clock",
    [PROOF_BY_DEATH] = "death", [PROOF_BY_LOG] = "log",
    [PROOF_BY_LEASE] = "lease",
};

static const char *const kinds[PROOF_KINDS] = {
    [PROOF_VIOLATION] = "violation",
    [PROOF_LATE] = "late",
    [PROOF_UNDECIDED] = "undecided",
    [PROOF_INCOMPLETE] = "incomplete",
};

const char *proof_basis_name(enum proof_basis basis)
{
    ensure((size_t)basis < PROOF_BASES);
    return bases[basis];
}

const char *proof_kind_name(enum proof_kind kind)
{
    ensure((size_t)kind < PROOF_KINDS);
    return kinds[kind];
}

/* --- Creation and end ----------------------------------------------------- */

int proof_new(uint64_t seed, struct proof **ret_proof)
{
    struct proof *proof = mem_alloc(sizeof(*proof));

    if (proof == NULL) {
        return ERR_NOMEM;
    }
    map_init(&proof->clusters, PROOF_CLUSTERS_MAX, seed + 7);
    map_init(&proof->names, SIZE_MAX / sizeof(struct map_slot), seed);
    map_init(&proof->runs_by_key, PROOF_FILES_MAX, seed + 1);
    map_init(&proof->subjects, PROOF_SANDBOXES_MAX, seed + 2);
    map_init(&proof->claims, SIZE_MAX / sizeof(struct map_slot), seed + 3);
    map_init(&proof->leases, SIZE_MAX / sizeof(struct map_slot), seed + 4);
    map_init(&proof->lives, SIZE_MAX / sizeof(struct map_slot), seed + 5);
    map_init(&proof->floors, SIZE_MAX / sizeof(struct map_slot), seed + 6);
    list_init(&proof->runs);
    list_init(&proof->notes);
    *ret_proof = proof;
    return 0;
}

/* Frees the items of a list whose `link` is their first field. */
static void free_ring(struct list *ring)
{
    struct list *first;

    while ((first = list_take_first(ring)) != NULL) {
        mem_free(first);
    }
}

static_assert(offsetof(struct proof_span, link) == 0 &&
                  offsetof(struct proof_tenure, link) == 0 &&
                  offsetof(struct proof_gone, link) == 0 &&
                  offsetof(struct proof_order, link) == 0 &&
                  offsetof(struct proof_hearing, link) == 0 &&
                  offsetof(struct proof_death, link) == 0 &&
                  offsetof(struct proof_reach, link) == 0 &&
                  offsetof(struct proof_note, link) == 0,
              "free_ring() frees what the link is at the beginning of");

void proof_free(struct proof *proof)
{
    struct proof_claim *claim;
    struct proof_lease *lease;
    struct proof_life *life;
    struct proof_subject *subject;
    struct proof_run *run;
    struct proof_cluster *cluster;
    struct proof_name *name;
    void *value;
    size_t at;

    if (proof == NULL) {
        return;
    }
    for (at = 0; (subject = map_next(&proof->subjects, &at)) != NULL;) {
        free_ring(&subject->spans);
        mem_free(subject);
    }
    for (at = 0; (claim = map_next(&proof->claims, &at)) != NULL;) {
        free_ring(&claim->orders);
        mem_free(claim);
    }
    for (at = 0; (lease = map_next(&proof->leases, &at)) != NULL;) {
        free_ring(&lease->hearings);
        mem_free(lease);
    }
    for (at = 0; (life = map_next(&proof->lives, &at)) != NULL;) {
        free_ring(&life->deaths);
        mem_free(life);
    }
    for (at = 0; (run = map_next(&proof->runs_by_key, &at)) != NULL;) {
        free_ring(&run->tenures);
        free_ring(&run->gones);
        mem_free(run);
    }
    for (at = 0; (name = map_next(&proof->names, &at)) != NULL;) {
        free_ring(&name->reaches);
        mem_free(name);
    }
    for (at = 0; (cluster = map_next(&proof->clusters, &at)) != NULL;) {
        free_ring(&cluster->admissions);
        mem_free(cluster);
    }
    for (at = 0; (value = map_next(&proof->floors, &at)) != NULL;) {
        mem_free(value);
    }
    map_close(&proof->floors);
    free_ring(&proof->notes);
    map_close(&proof->subjects);
    map_close(&proof->claims);
    map_close(&proof->leases);
    map_close(&proof->lives);
    map_close(&proof->runs_by_key);
    map_close(&proof->names);
    map_close(&proof->clusters);
    mem_free(proof);
}

/* --- Findings ------------------------------------------------------------- */

void proof_find(struct proof *proof, const struct proof_finding *finding)
{
    proof->counts.findings[finding->kind]++;
    proof->cb(proof->cb_arg, finding);
}

int proof_note(struct proof *proof, const struct proof_finding *finding)
{
    struct proof_note *note;

    if (proof->note_count >= NOTES_MAX) {
        proof->counts.findings[finding->kind]++;
        return 0;
    }
    note = mem_alloc(sizeof(*note));
    if (note == NULL) {
        return ERR_NOMEM;
    }
    note->finding = *finding;
    (void)snprintf(note->reason, sizeof(note->reason), "%s", finding->reason);
    note->finding.reason = note->reason;
    list_append(&proof->notes, &note->link);
    proof->note_count++;
    return 0;
}

/* Reports missing records before this place. */
static int miss(struct proof *proof, const char *reason,
                struct proof_place place)
{
    struct proof_run *run = proof->run;

    run->from = UINT64_MAX; /* until the next entry is read */
    run->gaps++;
    return proof_note(proof, &(struct proof_finding){.kind = PROOF_INCOMPLETE,
                                                     .rule = "gap",
                                                     .reason = reason,
                                                     .first = run->last,
                                                     .second = place});
}

/* --- Files ---------------------------------------------------------------- */

static int begin_run(struct proof *proof, struct proof_run *run,
                     const struct journal_record *open)
{
    run->name = proof_name(proof, open->worker);
    run->boot = proof_name(proof, open->boot);
    if (run->name == NULL || run->boot == NULL) {
        return ERR_NOMEM;
    }
    run->role = (enum journal_role)open->code;
    run->name->is_worker |= run->role == JOURNAL_WORKER;
    run->resolution = open->resolution;
    run->next = open->first;
    run->from = UINT64_MAX; /* until its first entry is read */
    proof->counts.runs++;
    return 0;
}

int proof_file(struct proof *proof, const struct journal_record *open,
               uint64_t offset)
{
    struct proof_place place = {proof->file_count, offset};
    struct proof_run *run;
    int rv = 0;

    if (open->type != JOURNAL_OPEN || open->first == 0 ||
        (open->code != JOURNAL_MEMBER && open->code != JOURNAL_WORKER)) {
        return ERR_MALFORMED;
    }
    if (proof->file_count >= PROOF_FILES_MAX) {
        return ERR_LIMIT;
    }
    run = proof_run(proof, open->run.data);
    if (run == NULL) {
        return ERR_NOMEM;
    }
    proof->run = run;
    if (run->role == 0) {
        rv = begin_run(proof, run, open);
    } else if (run->role != open->code ||
               !bytes_equal(run->name->text, open->worker) ||
               !bytes_equal(run->boot->text, open->boot)) {
        return ERR_BADARG;
    } else if (open->first < run->next) {
        return ERR_EXISTS;
    } else if (open->first > run->next) {
        char text[PROOF_REASON_SIZE_MAX];

        (void)snprintf(
            text, sizeof(text), "records %llu to %llu of this run are missing",
            (unsigned long long)run->next, (unsigned long long)open->first - 1);
        rv = miss(proof, text, place);
        run->next = open->first;
    }
    if (rv == 0) {
        proof->file_count++;
        run->last = place;
        run->last_clock = open->clock;
    }
    return rv;
}

/* --- Records -------------------------------------------------------------- */

static int add_gap(struct proof *proof, const struct journal_record *record,
                   struct proof_place place)
{
    char text[PROOF_REASON_SIZE_MAX];

    (void)snprintf(
        text, sizeof(text),
        "%llu records of clock %llu to %llu were not written: %s",
        (unsigned long long)record->count, (unsigned long long)record->since,
        (unsigned long long)record->clock, journal_cause_name(record->code));
    return miss(proof, text, place);
}

int proof_add(struct proof *proof, const struct journal_record *record,
              uint64_t offset)
{
    struct proof_run *run = proof->run;
    struct proof_place place;
    int rv = 0;

    ensure(run != NULL);
    ensure(proof->file_count > 0);
    place = (struct proof_place){proof->file_count - 1, offset};
    if (run->is_closing) {
        return ERR_MALFORMED;
    }
    run->number++;
    run->next++;
    proof->counts.records++;
    if (record->type == JOURNAL_CLOSE) {
        run->is_closing = true;
    } else if (record->type == JOURNAL_GAP) {
        rv = add_gap(proof, record, place);
    } else if (record->type == JOURNAL_OPEN) {
        rv = ERR_MALFORMED;
    } else if (run->role == JOURNAL_WORKER) {
        rv = proof_enter(proof, record);
        rv = rv == 0 ? proof_add_worker(proof, record, place) : rv;
    } else {
        rv = proof_enter(proof, record);
        rv = rv == 0 ? proof_add_member(proof, record, place) : rv;
    }
    run->last = place;
    run->last_clock = record->clock;
    return rv;
}

/* --- The check ------------------------------------------------------------ */

bool proof_is_covered(const struct proof *proof,
                      const struct proof_cluster *cluster, uint64_t index)
{
    LIST_FOREACH (item, &proof->runs) {
        const struct proof_run *run = LIST_ENTRY(item, struct proof_run, link);

        if (run->role == JOURNAL_MEMBER && run->cluster == cluster &&
            run->from < index && index <= run->to) {
            return true;
        }
    }
    return false;
}

int proof_check(struct proof *proof, proof_finding_cb *cb, void *arg)
{
    bool has_member = false;

    proof->cb = cb;
    proof->cb_arg = arg;
    proof->counts.sandboxes = proof->subjects.count;
    proof_count_clusters(proof);
    LIST_FOREACH (item, &proof->runs) {
        const struct proof_run *run = LIST_ENTRY(item, struct proof_run, link);

        proof->counts.unclosed += run->role != 0 && !run->is_closing;
        has_member |= run->role == JOURNAL_MEMBER;
    }
    if (!has_member) {
        proof_find(proof, &(struct proof_finding){
                              .kind = PROOF_INCOMPLETE,
                              .rule = "member",
                              .reason = "no member's journal was given"});
    }
    LIST_FOREACH (item, &proof->notes) {
        proof_find(proof, &LIST_ENTRY(item, struct proof_note, link)->finding);
    }
    return proof_check_subjects(proof);
}

void proof_counts(const struct proof *proof, struct proof_counts *ret_counts)
{
    *ret_counts = proof->counts;
}
