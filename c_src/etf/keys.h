/* SPDX-License-Identifier: Apache-2.0
 * Checks that no map in a term has two equal keys. A virtual machine drops the
 * link over which such a term arrives. So the member that gets a call or a
 * report checks the terms that are stored or passed on.
 *
 * Two keys are equal if any release of OTP (25 to 29) considers them equal. The
 * encoding of an integer, an atom, a string or a map does not matter. 1 and 1.0
 * differ. The releases disagree about some keys:
 *
 *                                               25     27     29     here
 *   0.0 and -0.0                                equal  differ differ equal
 *   funs that differ in process, arity,
 *     unique value or old index                 equal  equal  equal  equal
 *   funs that differ in the old unique value    differ differ equal  equal
 *   funs that differ in module, index or
 *     free variables                            differ differ differ differ
 *
 * Keys are hashed with a secret seed, and the hashes are sorted, so a peer
 * can't choose keys that take long. A term is refused only if a second seed
 * gives the same result. */
#ifndef QUORATE_ETF_KEYS_H
#define QUORATE_ETF_KEYS_H

#include "base/bytes.h"

#include <stdint.h>

/* Checks every map in a raw term that has passed etf_validate(), at any depth.
 * 0; ERR_MALFORMED: two keys of one map are equal; ERR_NOMEM; for bytes that
 * are not such a term ERR_TRUNCATED, ERR_BADARG or ERR_LIMIT.
 *
 * Keys are equal if =:= of any supported release says so after decoding, in any
 * encoding; also 0.0 and -0.0. Of funs only the module, the index and the free
 * variables count.
 *
 * Time is linear in the size of the term. Memory is 8 bytes for each key of the
 * maps that contain the current position, and as much again for the map that is
 * being compared. `seed` is secret, so that a peer can't choose different keys
 * with equal hashes. */
[[nodiscard]] int etf_keys_differ(struct bytes raw, uint64_t seed);

/* The same, but 0.0 and -0.0 differ, as they do since OTP 27. A state is
 * whatever its owner's release can hold. */
[[nodiscard]] int etf_keys_of_state_differ(struct bytes raw, uint64_t seed);

#endif
