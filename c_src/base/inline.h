/* SPDX-License-Identifier: Apache-2.0 */
/* Inlining on the path of every frame. Left to the compiler, it would depend on
 * the size of the rest of the program. */
#ifndef QUORATE_BASE_INLINE_H
#define QUORATE_BASE_INLINE_H

/* All calls in this function are inlined. */
#define INLINES_ALL __attribute__((flatten))

/* For a rare path, which would make its callers save registers. */
#define NEVER_INLINED __attribute__((noinline))

#endif
