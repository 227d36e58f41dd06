/* SPDX-License-Identifier: Apache-2.0
 * The file `host`: the members of the target cluster. Once the source waits for
 * the target's answer, only the target can release it. So the node has to find
 * the target after a restart, whoever it is connected to. */
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "io/sys.h"
#include "node/merging/internal.h"

#include <stdio.h>

enum { PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 16 };

static void path_of(const struct node *node, char ret_path[PATH_SIZE_MAX])
{
    (void)snprintf(ret_path, PATH_SIZE_MAX, "%s/host",
                   node->settings->data_dir);
}

int target_file_save(const struct node *node, struct bytes identity)
{
    char path[PATH_SIZE_MAX];
    struct descriptor target;
    int rv = descriptor_parse(identity, &target);

    path_of(node, path);
    return rv == 0 ? sys_write_file(path, identity) : rv;
}

void target_file_put(const struct node *node, struct buf *result)
{
    char path[PATH_SIZE_MAX];
    struct descriptor target;
    struct buf text;

    path_of(node, path);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    if (mode_has_departed(&node->machine) &&
        sys_read_file(path, DESCRIPTOR_SIZE_MAX, &text) == 0 &&
        descriptor_parse(buf_bytes(&text), &target) == 0) {
        for (uint32_t i = 0; i < target.directory.count; i++) {
            const struct directory_entry *entry = &target.directory.entries[i];

            TERM_PUT_TUPLE(term_cons(result), OF_ATOM(entry->name),
                           OF_BINARY(bytes_of_string(entry->address)));
        }
    }
    etf_put_nil(result);
    buf_close(&text);
}
