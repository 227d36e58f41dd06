/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/client_name.h"

#include "io/sys.h"

#include <stdio.h>
#include <unistd.h>

enum { HOST_SIZE_MAX = 128 }; /* bytes */

void client_name_make(const struct tls *tls, char ret_name[CLIENT_NAME_SIZE])
{
    char host[HOST_SIZE_MAX] = "";
    struct bytes own = bytes_of_string("");
    struct bytes alive;
    struct bytes own_host;
    uint64_t random;

    sys_random(&random, sizeof(random));
    if (tls != NULL) {
        own = tls_own_name(tls);
    }
    if (node_name_split(own, &alive, &own_host) == 0) {
        (void)snprintf(ret_name, CLIENT_NAME_SIZE,
                       "%.*s" TLS_COMMAND_MARK "%ld-%016llx@%.*s",
                       (int)alive.size, alive.data, (long)getpid(),
                       (unsigned long long)random, (int)own_host.size,
                       own_host.data);
        return;
    }
    if (gethostname(host, sizeof(host) - 1) != 0) {
        host[0] = '\0';
    }
    (void)snprintf(ret_name, CLIENT_NAME_SIZE, "quorate-cli-%ld-%016llx@%s",
                   (long)getpid(), (unsigned long long)random, host);
    if (!node_name_is_valid(bytes_of_string(ret_name))) {
        (void)snprintf(ret_name, CLIENT_NAME_SIZE,
                       "quorate-cli-%ld-%016llx@localhost", (long)getpid(),
                       (unsigned long long)random);
    }
}
