/* SPDX-License-Identifier: Apache-2.0 */
#include "store/unreadable.h"

#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <sys/mman.h>
#include <unistd.h>

static _Atomic size_t page_size;
static _Atomic uint64_t count;
static _Thread_local volatile bool is_asked_for;

/* Uses only calls that are allowed in a signal handler; mmap() is a plain
 * system call. */
static void on_bus_error(int signum, siginfo_t *info, void *context)
{
    int error = errno;
    uint8_t *address = info->si_addr;
    size_t size = atomic_load(&page_size);

    (void)context;
    if (is_asked_for && info->si_code == BUS_ADRERR &&
        mmap(address - (uintptr_t)address % size, size, PROT_READ,
             MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) != MAP_FAILED) {
        atomic_fetch_add(&count, 1);
    } else {
        /* The access is repeated, and ends the process. */
        (void)signal(signum, SIG_DFL);
    }
    errno = error;
}

void unreadable_begin(void)
{
    struct sigaction action = {.sa_sigaction = on_bus_error,
                               .sa_flags = SA_SIGINFO};

    atomic_store(&page_size, (size_t)sysconf(_SC_PAGESIZE));
    (void)sigemptyset(&action.sa_mask);
    /* Fails only for invalid signal numbers. */
    (void)sigaction(SIGBUS, &action, NULL);
}

bool unreadable_as_zeros(bool is_on)
{
    bool was_on = is_asked_for;

    is_asked_for = is_on;
    return was_on;
}

void unreadable_note(void)
{
    atomic_fetch_add(&count, 1);
}

uint64_t unreadable_count(void)
{
    return atomic_load_explicit(&count, memory_order_relaxed);
}
