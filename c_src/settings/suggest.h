/* SPDX-License-Identifier: Apache-2.0
 * "did you mean": finds the word that is most similar to a mistyped one. */
#ifndef QUORATE_SETTINGS_SUGGEST_H
#define QUORATE_SETTINGS_SUGGEST_H

#include "base/bytes.h"

#include <stddef.h>

enum { SUGGEST_WORD_SIZE_MAX = 64 }; /* bytes; longer words are ignored */

struct suggestion {
    struct bytes word; /* the mistyped word; borrowed */
    const char *best;  /* borrowed; NULL: nothing similar */
    size_t distance;   /* edits between the words */
};

/* Starts a search for a word like `word`. */
void suggestion_init(struct suggestion *suggestion, struct bytes word);

/* Compares another word, which must outlive the suggestion. */
void suggestion_consider(struct suggestion *suggestion, const char *candidate);

#endif
