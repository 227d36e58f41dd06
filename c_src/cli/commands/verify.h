/* SPDX-License-Identifier: Apache-2.0
 * The journals read by `quorate verify`, and its output. Private to cli/. */
#ifndef QUORATE_CLI_COMMANDS_VERIFY_H
#define QUORATE_CLI_COMMANDS_VERIFY_H

#include "base/buf.h"
#include "cli/arguments/options.h"
#include "verify/proof.h"

#include <stddef.h>
#include <stdint.h>

enum {
    VERIFY_FILES_MAX = PROOF_FILES_MAX,
    VERIFY_FINDINGS_MAX = 100, /* shown per kind */
};

struct verify_file {
    char *path; /* owned */
    uint8_t run[JOURNAL_RUN_SIZE];
    uint16_t version; /* version of the format */
    enum journal_role role;
    uint64_t cluster;     /* of a member; 0: none is named */
    uint64_t former;      /* from which that one was recovered; 0: none */
    uint64_t first;       /* number of its first record */
    uint64_t records;     /* records after its OPEN */
    uint64_t first_clock; /* ms */
    uint64_t last_clock;
    size_t torn; /* bytes of an incomplete record at its end */
    size_t head; /* bytes before the records */
    char name[JOURNAL_TEXT_SIZE_MAX + 1];
};

struct verify_show {
    enum options_output form;
    const struct verify_file *files; /* in the order of the proof */
    size_t file_count;
    struct buf findings; /* a list of maps, still without its end */
    uint64_t shown[PROOF_KINDS];
};

/* verify_states.c: adds the replicas on disk, for members whose data
 * directories were given. The proof must have all journals. ERR_NOMEM. */
[[nodiscard]] int verify_states(const struct options_local *local,
                                struct proof *proof);

/* Adds a finding; the callback of proof_check(). `arg` is a verify_show. */
void verify_show_finding(void *arg, const struct proof_finding *finding);

/* Prints everything to standard output. ERR_IO, ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int verify_show_print(struct verify_show *show,
                                    const struct proof_counts *counts);

/* Returns "ok", or the worst kind of finding. */
const char *verify_verdict(const struct proof_counts *counts);

#endif
