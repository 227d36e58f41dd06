/* SPDX-License-Identifier: Apache-2.0
 * The identity of this member. The file `identity` is created from the settings
 * at the first start, and is binding afterwards. A data directory belongs to
 * one member of one cluster: under another name its votes and replicas would
 * count twice.
 *
 * The first voters of a cluster calculate the same cluster number from their
 * names. A member that starts alone chooses a random one, and an added member
 * gets that of its cluster. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/membership/internal.h"
#include "node/membership/rejoin.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void put_path(const struct node *node, struct buf *path)
{
    buf_init(path, SETTINGS_PATH_SIZE_MAX + 16);
    buf_printf(path, "%s/identity", node->settings->data_dir);
    buf_put_u8(path, 0);
}

static int write_descriptor(const struct node *node)
{
    struct buf path;
    struct buf text;
    int rv;

    put_path(node, &path);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    descriptor_print(&text, &node->membership->descriptor);
    rv = buf_error(&path) != 0 ? buf_error(&path) : buf_error(&text);
    if (rv == 0) {
        rv = sys_write_file((const char *)path.data, buf_bytes(&text));
    }
    buf_close(&path);
    buf_close(&text);
    return rv;
}

void identity_save(struct node *node)
{
    /* Another directory may be at its path now. */
    int rv = node->is_dir_missing ? ERR_NOT_FOUND : write_descriptor(node);

    node->membership->is_descriptor_saved = rv == 0;
    if (rv != 0 && rv != node->membership->save_error) {
        log_line(LOG_ERROR, "identity_write_failed", "why=\"%s\"",
                 err_text(rv));
    }
    node->membership->save_error = rv;
}

bool membership_lacks_space(const struct node *node)
{
    return node->membership->save_error == ERR_NO_SPACE &&
           consensus_membership(node)->voter_count > 1;
}

void identity_save_members(struct node *node)
{
    struct descriptor *descriptor = &node->membership->descriptor;
    uint64_t cluster = descriptor->cluster;

    descriptor->cluster = 0;
    identity_save(node);
    descriptor->cluster = cluster;
    node->membership->is_descriptor_saved = false;
}

bool membership_is_waiting(const struct node *node)
{
    return node->membership->descriptor.voter_count == 0 &&
           consensus_membership(node)->voter_count == 0;
}

bool identity_bind(struct node *node)
{
    ensure(node->membership->descriptor.cluster != 0);
    if (!node->membership->is_descriptor_saved) {
        identity_save(node);
    }
    /* A member that was bound keeps voting without its directory. */
    return node->membership->is_descriptor_saved ||
           (node->is_dir_missing && node->is_ready);
}

/* --- The first start ------------------------------------------------------ */

static uint64_t random_number(void)
{
    uint64_t number = 0;

    while (number == 0) {
        sys_random(&number, sizeof(number));
    }
    return number;
}

uint64_t identity_new_instance(void)
{
    uint64_t instance;

    do {
        instance = random_number();
    } while (members_is_void(instance));
    return instance;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp((const char *)a, (const char *)b);
}

/* Returns the same number for any order of the names. */
static uint64_t cluster_of(const struct descriptor *descriptor)
{
    char names[DESCRIPTOR_VOTERS_MAX][DIRECTORY_NAME_SIZE_MAX + 1];
    uint64_t number = 0;

    memcpy(names, descriptor->voters, sizeof(names));
    qsort(names, descriptor->voter_count, sizeof(names[0]), compare_names);
    for (uint32_t i = 0; i < descriptor->voter_count; i++) {
        number = members_id_of_added(bytes_of_string(names[i]), number);
    }
    return number;
}

static void add_first_voter(struct descriptor *descriptor, const char *name,
                            const char *address)
{
    struct bytes text = bytes_of_string(name);
    struct directory_entry entry;
    int rv = directory_entry_init(&entry, members_id_of(text), 0, text,
                                  bytes_of_string(address));

    rv = rv == 0 ? directory_put(&descriptor->directory, &entry) : rv;
    ensure(rv == 0); /* checked by settings_check() */
    memcpy(descriptor->voters[descriptor->voter_count], entry.name,
           sizeof(entry.name));
    descriptor->voter_count++;
}

void identity_make_alone(const struct settings *settings, uint64_t cluster,
                         struct descriptor *ret_descriptor)
{
    struct descriptor *descriptor = ret_descriptor;
    struct bytes own = bytes_of_string(settings->name);

    *descriptor = (struct descriptor){.cluster = cluster};
    descriptor->version = COMMAND_VERSION_FIRST;
    memcpy(descriptor->name, settings->name, sizeof(descriptor->name));
    descriptor->instance = identity_new_instance();
    if (cluster == 0) {
        descriptor->id = members_id_of_added(own, descriptor->instance);
        return;
    }
    descriptor->id = members_id_of(own);
    add_first_voter(descriptor, settings->name, "");
}

void identity_make(const struct settings *settings, bool may_found,
                   struct descriptor *ret_descriptor)
{
    struct descriptor *descriptor = ret_descriptor;

    if (settings->member_count == 0 ||
        (settings->member_count == 1 && !may_found)) {
        bool waits = settings->join_count > 0 || !may_found;

        identity_make_alone(settings, waits ? 0 : random_number(), descriptor);
        return;
    }
    identity_make_alone(settings, 0, descriptor);
    descriptor->id = members_id_of(bytes_of_string(settings->name));
    for (uint32_t i = 0; i < settings->member_count; i++) {
        add_first_voter(descriptor, settings->members[i].name,
                        settings->members[i].address.text);
    }
    descriptor->cluster =
        descriptor->voter_count == 1 ? random_number() : cluster_of(descriptor);
}

/* --- Every start ---------------------------------------------------------- */

static int read_descriptor(struct node *node, struct buf *error)
{
    struct descriptor *descriptor = &node->membership->descriptor;
    struct buf path;
    struct buf text;
    int rv = rejoin_continue(node->settings->data_dir, descriptor, error);

    if (rv != ERR_NOT_FOUND) {
        return rv;
    }
    put_path(node, &path);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    rv = sys_read_file((const char *)path.data, DESCRIPTOR_SIZE_MAX, &text);
    if (rv == 0) {
        rv = descriptor_parse(buf_bytes(&text), &node->membership->descriptor);
        node->membership->is_descriptor_saved = rv == 0;
    } else if (rv == ERR_NOT_FOUND) {
        identity_make(node->settings, node->settings->found, descriptor);
        rv = 0;
    }
    if (rv != 0) {
        buf_printf(error, "%s: %s", (const char *)path.data, err_text(rv));
    }
    buf_close(&path);
    buf_close(&text);
    return rv;
}

/* Fills the table of members from the descriptor, and adds this member if it is
 * missing. */
static int fill_table(struct node *node)
{
    const struct descriptor *descriptor = &node->membership->descriptor;
    struct bytes own = bytes_of_string(descriptor->name);
    struct directory_entry self;
    int rv = 0;

    members_init(&node->members);
    for (uint32_t i = 0; rv == 0 && i < descriptor->directory.count; i++) {
        rv = members_add(&node->members, &descriptor->directory.entries[i],
                         NULL);
    }
    node->self = members_by_id(&node->members, descriptor->id);
    if (rv == 0 && node->self == NULL) {
        rv = directory_entry_init(&self, descriptor->id, descriptor->instance,
                                  own, bytes_of(NULL, 0));
        ensure(rv == 0);
        rv = members_add(&node->members, &self, &node->self);
    }
    if (rv == 0) {
        node->self->instance = descriptor->instance;
        (void)members_set_up(&node->members, node->self, true, node->now_ms);
    }
    return rv;
}

/* Refuses a directory whose recovery was not finished: half of it belongs to
 * the old cluster, and half to the new one. */
static int refuse_half_recovered(const struct node *node, struct buf *error)
{
    struct buf path;
    int rv;

    buf_init(&path, SETTINGS_PATH_SIZE_MAX + 16);
    buf_printf(&path, "%s/%s", node->settings->data_dir,
               DESCRIPTOR_RECOVERY_FILE);
    buf_put_u8(&path, 0);
    rv = buf_error(&path);
    if (rv == 0 && access((const char *)path.data, F_OK) == 0) {
        buf_printf(error,
                   "a recovery of %s was begun and not finished; give the same "
                   "`quorate recover apply` again",
                   node->settings->data_dir);
        rv = ERR_BADARG;
    }
    buf_close(&path);
    return rv;
}

int identity_open(struct node *node, struct buf *error)
{
    const struct settings *settings = node->settings;
    int rv = refuse_half_recovered(node, error);

    if (rv == 0) {
        rv = read_descriptor(node, error);
    }

    if (rv == 0 &&
        strcmp(node->membership->descriptor.name, settings->name) != 0) {
        buf_printf(error,
                   "%s belongs to another member, %s; give its name, or "
                   "another --data-dir",
                   settings->data_dir, node->membership->descriptor.name);
        return ERR_BADARG;
    }
    if (rv == 0 &&
        node->membership->descriptor.version > command_version_known()) {
        buf_printf(error,
                   "%s is of a cluster of version %u, and this program knows "
                   "versions up to %u; start the program that the other "
                   "members have",
                   settings->data_dir, node->membership->descriptor.version,
                   command_version_known());
        return ERR_UNSUPPORTED;
    }
    if (rv == 0) {
        rv = fill_table(node);
        if (rv != 0) {
            buf_printf(error, "%s/identity: %s", settings->data_dir,
                       err_text(rv));
        }
    }
    return rv;
}

int membership_begin(struct node *node, struct buf *error)
{
    int rv = write_descriptor(node);

    if (rv != 0) {
        buf_printf(error, "%s/identity: %s", node->settings->data_dir,
                   err_text(rv));
    }
    node->membership->is_descriptor_saved = rv == 0;
    if (rv == 0) {
        rejoin_end(node->settings->data_dir);
    }
    return rv;
}

static bool is_first_voter(const struct descriptor *descriptor,
                           const char *name)
{
    for (uint32_t i = 0; i < descriptor->voter_count; i++) {
        if (strcmp(descriptor->voters[i], name) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether the settings match the known members. Until the first change
 * of the members, the settings must name exactly the first voters. Later they
 * can name any members, since they only serve to find them. */
static bool is_known_set(const struct node *node)
{
    const struct settings *settings = node->settings;
    const struct descriptor *descriptor = &node->membership->descriptor;
    bool has_changed = descriptor->directory.index > 0;
    uint32_t count = settings->member_count == 0 ? 1 : settings->member_count;

    if (!has_changed && count != descriptor->voter_count) {
        return false;
    }
    for (uint32_t i = 0; i < settings->member_count; i++) {
        const char *name = settings->members[i].name;

        if (!is_first_voter(descriptor, name) &&
            !(has_changed &&
              directory_find_name(&descriptor->directory,
                                  bytes_of_string(name)) != NULL)) {
            return false;
        }
    }
    return true;
}

int identity_check(const struct node *node, struct buf *error)
{
    const char *dir = node->settings->data_dir;

    if (node->settings->join_count > 0 &&
        node->membership->descriptor.voter_count > 0) {
        buf_printf(error,
                   "%s belongs to an initial voter of a cluster; start it "
                   "without --join, or give a new --data-dir",
                   dir);
        return ERR_BADARG;
    }
    if (membership_is_waiting(node)) {
        if (node->settings->join_count == 0) {
            return 0; /* it is told of its cluster, or founds one (rejoin.h) */
        }
        if (voters_admit_this_member(node)) {
            log_line(LOG_INFO, "waiting",
                     "why=\"until the cluster admits this member\"");
            return 0;
        }
        log_line(LOG_INFO, "waiting",
                 "why=\"to be added to a cluster: quorate member add "
                 "%s=ADDR:PORT --target %s\"",
                 node->membership->descriptor.name,
                 node->settings->joins[0].name);
        return 0;
    }
    if (node->membership->descriptor.voter_count > 0 && !is_known_set(node)) {
        buf_printf(error,
                   "%s belongs to another set of voters; give the members "
                   "it was made with (see %s/identity), or another --data-dir",
                   dir, dir);
        return ERR_BADARG;
    }
    return 0;
}

static bool is_wildcard(const char *host)
{
    return strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

void membership_listening(struct node *node)
{
    const struct settings *settings = node->settings;
    const char *host = settings->listen.host;
    struct descriptor *descriptor = &node->membership->descriptor;
    struct buf text;

    for (uint32_t i = 0; i < settings->member_count; i++) {
        if (strcmp(settings->members[i].name, settings->name) == 0) {
            memcpy(descriptor->address, settings->members[i].address.text,
                   sizeof(descriptor->address));
            return;
        }
    }
    buf_init(&text, DIRECTORY_ADDRESS_SIZE_MAX);
    buf_printf(&text, strchr(host, ':') == NULL ? "%s:%u" : "[%s]:%u", host,
               (unsigned)links_port(node));
    memset(descriptor->address, 0, sizeof(descriptor->address));
    if (!is_wildcard(host) && buf_error(&text) == 0) {
        memcpy(descriptor->address, text.data, text.size);
    }
    buf_close(&text);
}
