/* SPDX-License-Identifier: Apache-2.0
 * `without landlock|namespaces COMMAND...` runs a command as on a host that
 * lacks Landlock, or forbids user namespaces as containers do. */
#include <errno.h>
#include <linux/sched.h>
#include <seccomp.h>
#include <string.h>
#include <unistd.h>

enum { CALL_LANDLOCK_CREATE_RULESET = 444 };

static int refuse(scmp_filter_ctx filter, const char *what)
{
    const struct scmp_arg_cmp new_user =
        SCMP_A0(SCMP_CMP_MASKED_EQ, CLONE_NEWUSER, CLONE_NEWUSER);

    if (strcmp(what, "landlock") == 0) {
        return seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS),
                                CALL_LANDLOCK_CREATE_RULESET, 0);
    }
    return seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(clone3),
                            0) ||
           seccomp_rule_add(filter, SCMP_ACT_ERRNO(EPERM), SCMP_SYS(unshare),
                            0) ||
           seccomp_rule_add(filter, SCMP_ACT_ERRNO(EPERM), SCMP_SYS(clone), 1,
                            new_user);
}

int main(int argc, char **argv)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);

    if (argc > 2 && filter != NULL && refuse(filter, argv[1]) == 0 &&
        seccomp_load(filter) == 0) {
        execvp(argv[2], argv + 2);
    }
    return 125;
}
