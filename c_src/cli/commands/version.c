/* SPDX-License-Identifier: Apache-2.0
 * `quorate version`: prints the version and the commit, and with --verbose the
 * linked libraries. */
#include "base/version.h"

#include "cli/commands.h"
#include "http/request.h"
#include "io/linked.h"
#include "store/state/lmdb_leak.h"
#include "store/state/lmdb_version.h"

#include <stdio.h>

enum { VERSION_SIZE_MAX = 32 };

static void print_libraries(bool is_json)
{
    char lmdb[LMDB_VERSION_SIZE_MAX];
    char llhttp[VERSION_SIZE_MAX];
    const struct {
        const char *name;
        const char *version; /* NULL: not linked */
        const char *remark;  /* for people; may be NULL */
    } libraries[] = {
        {"LMDB", lmdb, lmdb_leak_workaround()},
        {"llhttp", llhttp, NULL},
        {"libuv", linked_libuv(), NULL},
        {"OpenSSL", linked_openssl(), NULL},
        {"erl_interface", version_ei, NULL},
        {"glibc", linked_glibc(), NULL},
    };

    lmdb_version_text(lmdb);
    (void)snprintf(llhttp, sizeof(llhttp), "%d.%d.%d", LLHTTP_VERSION_MAJOR,
                   LLHTTP_VERSION_MINOR, LLHTTP_VERSION_PATCH);
    for (size_t i = 0; i < sizeof(libraries) / sizeof(libraries[0]); i++) {
        const char *name = libraries[i].name;
        const char *version = libraries[i].version;

        if (version == NULL) {
            continue;
        }
        if (is_json) {
            (void)printf("%s\"%s\":\"%s\"", i == 0 ? "" : ",", name, version);
        } else if (libraries[i].remark != NULL) {
            (void)printf("%s %s (%s)\n", name, version, libraries[i].remark);
        } else {
            (void)printf("%s %s\n", name, version);
        }
    }
}

int version_run(const struct options *options)
{
    bool is_verbose = options->local.verbose != 0;

    if (options->output == OPTIONS_JSON) {
        (void)printf("{\"schema\":\"quorate.version/1\","
                     "\"version\":\"%s\",\"commit\":\"%s\"",
                     version_release, version_commit);
        if (is_verbose) {
            (void)printf(",\"libraries\":{");
            print_libraries(true);
            (void)printf("}");
        }
        (void)printf("}\n");
    } else {
        (void)printf("quorate %s (commit %s)\n", version_release,
                     version_commit);
        if (is_verbose) {
            print_libraries(false);
        }
    }
    return CLI_EXIT_OK;
}
