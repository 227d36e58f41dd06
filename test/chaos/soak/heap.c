/* SPDX-License-Identifier: Apache-2.0
 * Preloaded into a member, it counts the bytes of live heap blocks in the file
 * $SOAK_HEAP.PID: two 64-bit numbers, for small and for large blocks. Resident
 * memory would hide a slow leak, and show bounded tables as they fill. */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* The chunks of the log are large. They come and go with its snapshots. */
enum { LARGE_SIZE_MIN = 64 * 1024, CLASSES = 2 };

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *block, size_t size);
void *__libc_memalign(size_t alignment, size_t size);
void __libc_free(void *block);
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static _Atomic int64_t *totals;

__attribute__((constructor)) static void open_totals(void)
{
    const size_t size = CLASSES * sizeof(*totals);
    const char *prefix = getenv("SOAK_HEAP");
    char path[4096];
    int fd;

    if (prefix == NULL ||
        strcmp(program_invocation_short_name, "quorate") != 0) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s.%d", prefix, (int)getpid());
    fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || ftruncate(fd, (off_t)size) != 0) {
        abort();
    }
    totals = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (totals == MAP_FAILED) {
        abort();
    }
    (void)close(fd);
}

static void *count(void *block, int64_t sign)
{
    if (block != NULL && totals != NULL) {
        size_t size = malloc_usable_size(block);

        totals[size >= LARGE_SIZE_MIN] += sign * (int64_t)size;
    }
    return block;
}

void *malloc(size_t size)
{
    return count(__libc_malloc(size), 1);
}

void *calloc(size_t nmemb, size_t size)
{
    return count(__libc_calloc(nmemb, size), 1);
}

void *realloc(void *ptr, size_t size)
{
    return count(__libc_realloc(count(ptr, -1), size), 1);
}

void *aligned_alloc(size_t alignment, size_t size)
{
    return count(__libc_memalign(alignment, size), 1);
}

int posix_memalign(void **memptr, size_t alignment, size_t size)
{
    *memptr = aligned_alloc(alignment, size);
    return *memptr == NULL ? ENOMEM : 0;
}

void free(void *ptr)
{
    __libc_free(count(ptr, -1));
}
