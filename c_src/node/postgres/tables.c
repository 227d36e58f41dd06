/* SPDX-License-Identifier: Apache-2.0
 * Tables of the whole cluster that an adoption brings back. Each is the entry
 * of a row without a state, under an id that is reserved for conflict copies,
 * and that has another size than their keys. An empty table has no row. */
#include "command/releases_record.h"
#include "node/postgres/internal.h"

#define KEY(name)                                 \
    {                                             \
        .data = (const uint8_t *)"\0copy\0" name, \
        .size = sizeof("\0copy\0" name) - 1       \
    }

enum { PREFIX_SIZE = 6 };

struct table {
    struct bytes key;
    /* Returns a number that changes with the table; 0: it was never used. */
    uint64_t (*revision)(const struct command_machine *machine);
    void (*encode)(const struct command_machine *machine, struct buf *entry);
    /* False: the entry is damaged. */
    bool (*import)(struct node *node, struct bytes entry,
                   struct command *ret_command);
};

static uint64_t config_revision(const struct command_machine *machine)
{
    return machine->config.revision;
}

static void put_config(const struct command_machine *machine, struct buf *entry)
{
    buf_put_bytes(entry, buf_bytes(&machine->config.table));
}

static bool import_config(struct node *node, struct bytes entry,
                          struct command *ret_command)
{
    struct cursor cursor = cursor_of(entry);
    struct config_item item;
    bool is_sound = entry.size <= CONFIG_SIZE_MAX && config_is_table(entry);

    while (is_sound && config_item_next(&cursor, &item)) {
        is_sound = adopt_is_term(node, item.value);
    }
    *ret_command = (struct command){.type = COMMAND_CONFIGURE,
                                    .config = {.expected = COMMAND_ANY_REVISION,
                                               .time_ms = sys_wall_ms(),
                                               .action = CONFIG_RESTORE,
                                               .items = entry}};
    return is_sound;
}

static uint64_t revocations_revision(const struct command_machine *machine)
{
    return (uint64_t)machine->revocations.sum * machine->revocations.count +
           machine->revocations.count;
}

static void put_revocations(const struct command_machine *machine,
                            struct buf *entry)
{
    buf_put_bytes(entry, revocations_bytes(&machine->revocations));
}

static bool import_revocations(struct node *node, struct bytes entry,
                               struct command *ret_command)
{
    (void)node;
    *ret_command = (struct command){
        .type = COMMAND_REVOKE,
        .revocation = {.time_s = sys_wall_s(), .entries = entry}};
    return entry.size <= REVOCATIONS_SIZE_MAX &&
           entry.size % REVOCATION_SIZE == 0;
}

static uint64_t releases_revision(const struct command_machine *machine)
{
    const struct releases *releases = machine->registry.releases;

    return releases == NULL ? 0 : releases->revision;
}

static void put_releases(const struct command_machine *machine,
                         struct buf *entry)
{
    releases_encode(entry, machine->registry.releases);
}

static bool import_releases(struct node *node, struct bytes entry,
                            struct command *ret_command)
{
    *ret_command = (struct command){
        .type = COMMAND_DEPLOY_IMPORT,
        .deployment = {.run = node->machine.backups.run, .table = entry}};
    return command_validate(ret_command) == 0;
}

static uint64_t policies_revision(const struct command_machine *machine)
{
    return (uint64_t)machine->enforced.sum << 32 | machine->enforced.table.size;
}

static void put_policies(const struct command_machine *machine,
                         struct buf *entry)
{
    buf_put_bytes(entry, buf_bytes(&machine->enforced.table));
}

static bool import_policies(struct node *node, struct bytes entry,
                            struct command *ret_command)
{
    (void)node;
    *ret_command = (struct command){.type = COMMAND_IMPORT_POLICIES,
                                    .backup.record = entry};
    return command_validate(ret_command) == 0;
}

static const struct table tables[TABLE_COUNT] = {
    [TABLE_CONFIG] = {KEY("configuration"), config_revision, put_config,
                      import_config},
    [TABLE_REVOCATIONS] = {KEY("revocations"), revocations_revision,
                           put_revocations, import_revocations},
    [TABLE_RELEASES] = {KEY("deployments"), releases_revision, put_releases,
                        import_releases},
    [TABLE_POLICIES] = {KEY("isolation_policies"), policies_revision,
                        put_policies, import_policies},
};

static const struct table *find(struct bytes key)
{
    for (size_t i = 0; i < TABLE_COUNT; i++) {
        if (bytes_equal(key, tables[i].key)) {
            return &tables[i];
        }
    }
    return NULL;
}

struct bytes tables_name(struct bytes key)
{
    return find(key) == NULL
               ? bytes_of(NULL, 0)
               : bytes_of(key.data + PREFIX_SIZE, key.size - PREFIX_SIZE);
}

void tables_encode(const struct node *node, struct bytes key, struct buf *entry)
{
    const struct table *table = find(key);

    if (table != NULL) {
        table->encode(&node->machine, entry);
    }
}

bool tables_import(struct node *node, const struct pg_listed *listed,
                   struct command *ret_command)
{
    const struct table *table = find(listed->id);

    return table != NULL && table->import(node, listed->entry, ret_command);
}

void tables_mark_changed(struct node *node)
{
    uint64_t *marked = node->postgres->entries.table_revisions;

    for (size_t i = 0; i < TABLE_COUNT; i++) {
        uint64_t revision = tables[i].revision(&node->machine);

        if (revision != marked[i] && entries_mark(node, tables[i].key)) {
            marked[i] = revision;
        }
    }
}
