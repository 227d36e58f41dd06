/* SPDX-License-Identifier: Apache-2.0
 * `quorate isolation`: the policies that operators have enforced. */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/render.h"
#include "etf/writer.h"
#include "registry/registry.h"

static const struct ask_column columns[] = {
    {.title = "ID", .key = "id"},
    {.title = "EXISTS", .key = "exists"},
    {.title = "POLICY", .key = "isolation"},
};

const struct question isolation_list_question = {
    .module = "isolation_enforcer",
    .function = "enforced_policies",
    .name = "policies",
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0])};

static int read_id(struct options *options, struct buf *error)
{
    const char *id = options->local.words[0];

    if (id[0] == '\0' || strlen(id) > REGISTRY_ID_SIZE_MAX) {
        buf_printf(error, "give a sandbox id of 1 to 255 bytes");
        return ERR_BADARG;
    }
    return 0;
}

static void put_remove(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "isolation_enforcer");
    etf_put_atom(out, "remove_enforced_policy");
    etf_put_list(out, 1);
    etf_put_string_binary(out, options->local.words[0]);
    etf_put_nil(out);
}

const struct question isolation_remove_question = {
    .put_call = put_remove, .read_words = read_id, .render = render_nothing};
