/* SPDX-License-Identifier: Apache-2.0
 * The NIFs of ct_forbidden.erl: calls that Erlang code can't make. They do no
 * harm to their target, a process of the test. */
#include <erl_nif.h>
#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

static ERL_NIF_TERM result(ErlNifEnv *env, long rv)
{
    return rv == 0 ? enif_make_atom(env, "ok") : enif_make_int(env, errno);
}

static ERL_NIF_TERM nif_kill(ErlNifEnv *env, int argc, const ERL_NIF_TERM *argv)
{
    int pid;

    return argc == 1 && enif_get_int(env, argv[0], &pid) && pid > 1
               ? result(env, kill(pid, SIGCONT))
               : enif_make_badarg(env);
}

static ERL_NIF_TERM nif_ptrace(ErlNifEnv *env, int argc,
                               const ERL_NIF_TERM *argv)
{
    int pid;

    return argc == 1 && enif_get_int(env, argv[0], &pid) && pid > 1
               ? result(env, ptrace(PTRACE_SEIZE, pid, NULL, NULL))
               : enif_make_badarg(env);
}

static ERL_NIF_TERM nif_share(ErlNifEnv *env, int argc,
                              const ERL_NIF_TERM *argv)
{
    void *page = mmap(NULL, 1, PROT_READ, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    (void)argc;
    (void)argv;
    return result(env, page == MAP_FAILED ? -1 : munmap(page, 1));
}

static ERL_NIF_TERM nif_memory_file(ErlNifEnv *env, int argc,
                                    const ERL_NIF_TERM *argv)
{
    int file = (int)syscall(SYS_memfd_create, "test", 0);

    (void)argc;
    (void)argv;
    return result(env, file < 0 ? -1 : close(file));
}

static ErlNifFunc functions[] = {{"kill", 1, nif_kill, 0},
                                 {"share", 0, nif_share, 0},
                                 {"memory_file", 0, nif_memory_file, 0},
                                 {"ptrace", 1, nif_ptrace, 0}};

ERL_NIF_INIT(ct_forbidden, functions, NULL, NULL, NULL, NULL)
