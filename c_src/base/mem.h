/* SPDX-License-Identifier: Apache-2.0
 * All memory is allocated here, so that tests can make the n-th allocation
 * fail. */
#ifndef QUORATE_BASE_MEM_H
#define QUORATE_BASE_MEM_H

#include <stddef.h>
#include <stdint.h>

/* `size` zeroed bytes, or NULL. `size` may be 0: the result is then a pointer
 * that mem_free() takes. The caller frees. */
[[nodiscard]] void *mem_alloc(size_t size);

/* `count * size` zeroed bytes, or NULL (also if the product overflows). */
[[nodiscard]] void *mem_alloc_array(size_t count, size_t size);

/* Resizes; on failure returns NULL and `old` stays valid. New bytes are not
 * zeroed. `old` may be NULL. */
[[nodiscard]] void *mem_realloc(void *old, size_t size);

/* A copy of `size` bytes, or NULL. The caller frees. */
[[nodiscard]] void *mem_copy(const void *data, size_t size);

/* Returns the first address in `data` that is a multiple of `alignment`. */
static inline uint8_t *mem_align(uint8_t *data, size_t alignment)
{
    return data + (alignment - (uintptr_t)data % alignment) % alignment;
}

/* Frees; NULL is allowed. */
void mem_free(void *data);

/* Tests only: the allocation after `count` more successful ones fails, and all
 * later ones too. UINT64_MAX: none fails. Per thread. */
void mem_fail_after(uint64_t count);

#endif
