/* SPDX-License-Identifier: Apache-2.0
 * The kernel's interface is declared here, so that a keeper that was built with
 * old headers uses all that a new kernel offers. */
#include "keeper/landlock.h"

#include "keeper/report.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    CALL_OPENAT2 = 437,
    CALL_CREATE_RULESET = 444,
    CALL_ADD_RULE = 445,
    CALL_RESTRICT_SELF = 446,
    ASK_VERSION = 1,
    RULE_PATH_BENEATH = 1,
    NO_SYMLINKS = 4,
    RIGHT_EXECUTE = 1,
    RIGHT_READ_FILE = 4,
    RIGHT_READ_DIR = 8,
};

/* What is restricted: whatever no rule allows. */
struct restricted {
    uint64_t files;
    uint64_t network;
    uint64_t scopes;
};

struct __attribute__((packed)) rule {
    uint64_t rights;
    int32_t parent;
};

static struct restricted all_of(int abi)
{
    /* Version 2 adds links, 3 truncation, and 5 the ioctls of devices. */
    int file_rights = 13 + (abi >= 2) + (abi >= 3) + (abi >= 5);

    return (struct restricted){
        .files = (UINT64_C(1) << file_rights) - 1,
        .network = abi >= 4 ? 3 : 0, /* bind and connect */
        .scopes = abi >= 6 ? 3 : 0,  /* abstract sockets and signals */
    };
}

static uint64_t rights_of(enum grant grant, bool is_directory)
{
    uint64_t rights = is_directory ? RIGHT_READ_DIR : 0;

    if (grant >= GRANT_READ) {
        rights |= RIGHT_READ_FILE;
    }
    return grant == GRANT_RUN ? rights | RIGHT_EXECUTE : rights;
}

static bool allow(int ruleset, const char *path, enum grant grant)
{
    /* Flags, mode and resolution. A link could lead anywhere by now. */
    const uint64_t how[3] = {O_PATH | O_CLOEXEC, 0, NO_SYMLINKS};
    struct rule rule = {
        .parent = (int)syscall(CALL_OPENAT2, AT_FDCWD, path, how, sizeof(how))};
    struct stat status;
    bool is_added;

    if (rule.parent < 0 || fstat(rule.parent, &status) != 0) {
        return report_failure("open", path);
    }
    rule.rights = rights_of(grant, S_ISDIR(status.st_mode));
    is_added =
        syscall(CALL_ADD_RULE, ruleset, RULE_PATH_BENEATH, &rule, 0) == 0 ||
        report_failure("Landlock rule for", path);
    close(rule.parent);
    return is_added;
}

int landlock_build(const struct plan *plan, int *ret_abi)
{
    int abi = (int)syscall(CALL_CREATE_RULESET, NULL, 0, ASK_VERSION);
    const struct restricted restricted = all_of(abi);
    int ruleset = abi < 1 ? -1
                          : (int)syscall(CALL_CREATE_RULESET, &restricted,
                                         sizeof(restricted), 0);

    if (ruleset < 0) {
        report_failure("Landlock is not available; it needs Linux 5.13 with "
                       "landlock in the boot option lsm",
                       "");
        return -1;
    }
    for (size_t i = 0; i < plan->path_count; i++) {
        if (plan->paths[i].grant != GRANT_NONE &&
            !allow(ruleset, plan->paths[i].path, plan->paths[i].grant)) {
            close(ruleset);
            return -1;
        }
    }
    *ret_abi = abi;
    return ruleset;
}

bool landlock_enter(int ruleset)
{
    return syscall(CALL_RESTRICT_SELF, ruleset, 0) == 0;
}
