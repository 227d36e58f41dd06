/* SPDX-License-Identifier: Apache-2.0
 * Shared, immutable bytes with a reference count, so that a big value goes to
 * other members, to the disk and into an answer without copies. The last
 * release frees them. References may be on different threads. */
#ifndef QUORATE_BASE_BLOB_H
#define QUORATE_BASE_BLOB_H

#include "base/buf.h"
#include "base/bytes.h"

struct blob;

/* Makes a blob of the bytes of `buf`, which is empty then, with one reference.
 * NULL: no memory, and `buf` is unchanged. The buffer must have no error. */
[[nodiscard]] struct blob *blob_take(struct buf *buf);

/* As blob_take(), with a copy of the bytes. */
[[nodiscard]] struct blob *blob_copy(struct bytes bytes);

/* Adds a reference. */
struct blob *blob_hold(struct blob *blob);

/* Drops a reference. NULL is allowed. */
void blob_release(struct blob *blob);

/* Returns the bytes, borrowed as long as there is a reference. */
struct bytes blob_bytes(const struct blob *blob);

/* Returns whether there are other references than the caller's. */
bool blob_is_shared(const struct blob *blob);

#endif
