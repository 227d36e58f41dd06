/* SPDX-License-Identifier: Apache-2.0 */
#include "command/cluster_tables.h"

#include "command/backup_record.h"
#include "command/releases_record.h"
#include "command/snapshot_record.h"

static uint64_t config_revision(const struct command_machine *machine)
{
    return machine->config.revision;
}

static void put_config(const struct command_machine *machine, struct buf *out)
{
    buf_put_bytes(out, buf_bytes(&machine->config.table));
}

/* It is checked together with its history. */
static int load_config(struct command_machine *machine, struct bytes bytes)
{
    buf_put_bytes(&machine->config.table, bytes);
    return buf_error(&machine->config.table);
}

static bool import_config(const struct table_import *import,
                          struct command *ret_command)
{
    struct cursor cursor = cursor_of(import->bytes);
    struct config_item item;
    bool is_sound =
        import->bytes.size <= CONFIG_SIZE_MAX && config_is_table(import->bytes);

    while (is_sound && config_item_next(&cursor, &item)) {
        is_sound = backup_is_term(item.value, import->seed);
    }
    *ret_command = (struct command){.type = COMMAND_CONFIGURE,
                                    .config = {.expected = COMMAND_ANY_REVISION,
                                               .time_ms = import->time_ms,
                                               .action = CONFIG_RESTORE,
                                               .items = import->bytes}};
    return is_sound;
}

static uint64_t revocations_revision(const struct command_machine *machine)
{
    return (uint64_t)machine->revocations.sum * machine->revocations.count +
           machine->revocations.count;
}

static void put_revocations(const struct command_machine *machine,
                            struct buf *out)
{
    buf_put_bytes(out, revocations_bytes(&machine->revocations));
}

static bool import_revocations(const struct table_import *import,
                               struct command *ret_command)
{
    *ret_command =
        (struct command){.type = COMMAND_REVOKE,
                         .revocation = {.time_s = import->time_ms / 1000,
                                        .entries = import->bytes}};
    return import->bytes.size <= REVOCATIONS_SIZE_MAX &&
           import->bytes.size % REVOCATION_SIZE == 0;
}

static uint64_t releases_revision(const struct command_machine *machine)
{
    const struct releases *releases = machine->registry.releases;

    return releases == NULL ? 0 : releases->revision;
}

static void put_releases(const struct command_machine *machine, struct buf *out)
{
    releases_encode(out, machine->registry.releases);
}

static bool import_releases(const struct table_import *import,
                            struct command *ret_command)
{
    *ret_command = (struct command){
        .type = COMMAND_DEPLOY_IMPORT,
        .deployment = {.run = import->run, .table = import->bytes}};
    return command_validate(ret_command) == 0;
}

static uint64_t policies_revision(const struct command_machine *machine)
{
    return (uint64_t)machine->enforced.sum << 32 | machine->enforced.table.size;
}

static void put_policies(const struct command_machine *machine, struct buf *out)
{
    buf_put_bytes(out, buf_bytes(&machine->enforced.table));
}

static int load_policies(struct command_machine *machine, struct bytes bytes)
{
    buf_put_bytes(&machine->enforced.table, bytes);
    return enforced_read(&machine->enforced);
}

static bool import_policies(const struct table_import *import,
                            struct command *ret_command)
{
    *ret_command = (struct command){.type = COMMAND_IMPORT_POLICIES,
                                    .backup.record = import->bytes};
    return command_validate(ret_command) == 0;
}

const struct cluster_table cluster_tables[] = {
    /* registry/config_items.h. A merge adds the keys that the target lacks. */
    {.name = "configuration",
     .since = COMMAND_VERSION_4,
     .size_max = CONFIG_SIZE_MAX,
     .revision = config_revision,
     .encode = put_config,
     .load = load_config,
     .import = import_config,
     .snapshot_record = SNAPSHOT_CONFIG_ITEMS,
     .manifest_item = 6,
     .stage = TABLE_AFTER_SANDBOXES,
     .export_call = "export",
     .import_call = "restore"},
    /* registry/enforced.h */
    {.name = "isolation_policies",
     .since = COMMAND_VERSION_5,
     .size_max = ENFORCED_SIZE_MAX,
     .revision = policies_revision,
     .encode = put_policies,
     .load = load_policies,
     .import = import_policies,
     .snapshot_record = 70,
     .manifest_item = 8,
     .stage = TABLE_BEFORE_SANDBOXES,
     .export_call = "policies",
     .import_call = "import_policies"},
    /* releases_record.h. Not merged: see apply_releases_allow_merge(). */
    {.name = "deployments",
     .since = COMMAND_VERSION_4,
     .size_max = RELEASE_TABLE_SIZE_MAX,
     .revision = releases_revision,
     .encode = put_releases,
     .import = import_releases,
     .manifest_item = 7,
     .stage = TABLE_BEFORE_SANDBOXES,
     .export_call = "releases",
     .import_call = "import_releases"},
    /* security/revocations.h. A merge revokes them in the target. */
    {.name = "revocations",
     .since = COMMAND_VERSION_4,
     .size_max = REVOCATIONS_SIZE_MAX,
     .revision = revocations_revision,
     .encode = put_revocations,
     .import = import_revocations,
     .manifest_item = 5,
     .stage = TABLE_BEFORE_RESTORE,
     .export_call = "revoked",
     .import_call = "revoke"},
};

enum { COUNT = sizeof(cluster_tables) / sizeof(cluster_tables[0]) };
static_assert((int)COUNT <= (int)CLUSTER_TABLES_MAX, "raise the maximum");
const size_t cluster_table_count = COUNT;

const struct cluster_table *cluster_table_find(struct bytes name)
{
    for (size_t i = 0; i < COUNT; i++) {
        if (bytes_is(name, cluster_tables[i].name)) {
            return &cluster_tables[i];
        }
    }
    return NULL;
}
