/* SPDX-License-Identifier: Apache-2.0
 * The table of settings, and settings_set(). */
#include "settings/settings.h"

#include "base/ensure.h"
#include "base/err.h"
#include "settings/suggest.h"
#include "settings/text.h"
#include "settings/value.h"

#include <string.h>

#define START  false
#define ASKING true

#define WORD(constant, word) word,
#define NONE(...)
#define WORDS(id, who, preset, shown, said, all_words, ...) \
    static const char *const id##_words[] = {all_words NULL};
SETTING_TABLE(NONE, NONE, WORDS)
#undef WORDS

/* The field with the entries of a list. */
#define ENTRIES_MEMBER(id)      id##s
#define ENTRIES_PEER_COOKIE(id) id##s
#define ENTRIES_ROLE(id)        id##s
#define ENTRIES_NODES(id)       id

#define VALUE(kind, id, who, preset, least, most, line, text) \
    {.name = #id,                                             \
     .type = SETTING_##kind,                                  \
     .is_shared = (who),                                      \
     .offset = offsetof(struct settings, id),                 \
     .default_text = (preset),                                \
     .min = (least),                                          \
     .max = (most),                                           \
     .help = (line)},
#define LIST(kind, id, who, line, text)                       \
    {.name = #id,                                             \
     .type = SETTING_##kind,                                  \
     .is_shared = (who),                                      \
     .offset = offsetof(struct settings, ENTRIES_##kind(id)), \
     .count_offset = offsetof(struct settings, id##_count),   \
     .help = (line)},
#define WORDS(id, who, preset, shown, said, all_words, line, text) \
    {.name = #id,                                                  \
     .type = SETTING_WORD,                                         \
     .is_shared = (who),                                           \
     .offset = offsetof(struct settings, id),                      \
     .default_text = (preset),                                     \
     .words = id##_words,                                          \
     .argument = (shown),                                          \
     .refusal = (said),                                            \
     .help = (line)},

static const struct setting schema[SETTINGS_COUNT] = {
    SETTING_TABLE(VALUE, LIST, WORDS)};

const struct setting *settings_schema(size_t *ret_count)
{
    *ret_count = SETTINGS_COUNT;
    return schema;
}

const struct setting *settings_find(struct bytes name)
{
    for (size_t i = 0; i < SETTINGS_COUNT; i++) {
        if (text_names(name, schema[i].name)) {
            return &schema[i];
        }
    }
    return NULL;
}

void settings_init(struct settings *settings)
{
    struct buf error;

    /* No error text is needed: an invalid default is a bug. */
    buf_init(&error, 0);
    memset(settings, 0, sizeof(*settings));
    for (size_t i = 0; i < SETTINGS_COUNT; i++) {
        int rv = 0;

        if (schema[i].default_text != NULL) {
            rv = settings_set(settings, SETTINGS_DEFAULT,
                              bytes_of_string(schema[i].name),
                              bytes_of_string(schema[i].default_text), &error);
        }
        ensure(rv == 0);
    }
}

static int unknown(struct bytes name, struct buf *error)
{
    struct suggestion suggestion;

    suggestion_init(&suggestion, name);
    for (size_t i = 0; i < SETTINGS_COUNT; i++) {
        suggestion_consider(&suggestion, schema[i].name);
    }
    buf_printf(error, "unknown setting ");
    value_put_quoted(error, name);
    if (suggestion.best != NULL) {
        buf_printf(error, "; did you mean '%s'?", suggestion.best);
    } else {
        buf_printf(error, "; `quorate help start` lists them all");
    }
    return ERR_NOT_FOUND;
}

bool setting_is_list(const struct setting *setting)
{
    return setting->count_offset != 0;
}

/* Describes a list for add_entry(). Each entry has `size` bytes and begins with
 * its name or pattern. */
struct list_of {
    void *entries;
    size_t size;
    uint32_t count; /* entries to keep */
    uint32_t count_max;
};

static int add_entry(const struct list_of *list, const void *entry,
                     uint32_t *ret_count, struct buf *error)
{
    char *end = (char *)list->entries + list->count * list->size;

    for (char *at = list->entries; at < end; at += list->size) {
        if (strcmp(at, entry) == 0) {
            buf_printf(error, "'%s' is given twice", at);
            return ERR_EXISTS;
        }
    }
    if (list->count == list->count_max) {
        buf_printf(error, "there are too many; give at most %u",
                   list->count_max);
        return ERR_LIMIT;
    }
    memcpy(end, entry, list->size);
    *ret_count = list->count + 1;
    return 0;
}

static_assert(offsetof(struct settings_member, name) == 0 &&
                  offsetof(struct settings_peer_cookie, pattern) == 0 &&
                  offsetof(struct settings_role_rule, pattern) == 0,
              "add_entry() compares what comes first");

static_assert(sizeof(enum settings_log_level) == sizeof(uint32_t),
              "set_scalar() writes the place of a word into an enum");

/* Adds to a list. Begins a new one if the current entries come from a weaker
 * origin. */
static int set_list(struct settings *settings, const struct setting *setting,
                    enum settings_origin origin, struct bytes value,
                    struct buf *error)
{
    enum settings_origin present = settings->origins[setting - schema];
    struct list_of list = {.entries = (char *)settings + setting->offset};
    union {
        struct settings_member member;
        struct settings_peer_cookie cookie;
        struct settings_role_rule role;
        struct settings_node node;
    } entry;
    uint32_t *count =
        (uint32_t *)(void *)((char *)settings + setting->count_offset);
    int rv;

    memset(&entry, 0, sizeof(entry));
    if (setting->type == SETTING_MEMBER) {
        rv = value_member(value, &entry.member, error);
        list.size = sizeof(entry.member);
        list.count_max = SETTINGS_MEMBERS_MAX;
    } else if (setting->type == SETTING_PEER_COOKIE) {
        rv = value_peer_cookie(value, &entry.cookie, error);
        list.size = sizeof(entry.cookie);
        list.count_max = SETTINGS_PEER_COOKIES_MAX;
    } else if (setting->type == SETTING_NODES) {
        rv = value_name(value, entry.node.name, error);
        list.size = sizeof(entry.node);
        list.count_max = SETTINGS_NODES_MAX;
    } else {
        rv = value_role(value, &entry.role, error);
        list.size = sizeof(entry.role);
        list.count_max = SETTINGS_ROLES_MAX;
    }
    if (rv != 0 || origin < present) {
        return rv;
    }
    list.count = origin > present ? 0 : *count;
    return add_entry(&list, &entry, count, error);
}

/* A number is a duration if the name of its setting ends with a time unit. */
static int parse_number(const struct setting *setting, struct bytes value,
                        uint64_t *ret_number, struct buf *error)
{
    const char *suffix = strrchr(setting->name, '_');
    bool is_ms = suffix != NULL && strcmp(suffix, "_ms") == 0;

    if (is_ms || (suffix != NULL && strcmp(suffix, "_us") == 0)) {
        return value_duration(value, is_ms ? VALUE_MS : VALUE_US, setting->min,
                              setting->max, ret_number, error);
    }
    return value_number(value, setting->min, setting->max, ret_number, error);
}

/* Parses a value into its field of `target`. */
static int set_scalar(struct settings *target, const struct setting *setting,
                      struct bytes value, struct buf *error)
{
    void *field = (char *)target + setting->offset;
    uint64_t number = 0;
    uint32_t word = 0;
    int rv = 0;

    switch (setting->type) {
    case SETTING_NAME:
        return value_name(value, field, error);
    case SETTING_PATH:
        return value_path(value, field, error);
    case SETTING_TEXT:
        return text_copy(value, field, SETTINGS_TEXT_SIZE_MAX, error);
    case SETTING_ADDRESS:
        return value_address(value, 0, field, error);
    case SETTING_BOOL:
        return value_bool(value, field, error);
    case SETTING_WORD:
        rv = value_word(value, setting->words, setting->refusal, &word, error);
        if (rv == 0) {
            memcpy(field, &word, sizeof(word));
        }
        return rv;
    case SETTING_SIZE:
        return value_size(value, setting->min, setting->max, field, error);
    case SETTING_NUMBER:
        rv = parse_number(setting, value, &number, error);
        if (rv == 0) {
            *(uint32_t *)field = (uint32_t)number;
        }
        return rv;
    case SETTING_MEMBER:
    case SETTING_PEER_COOKIE:
    case SETTING_ROLE:
    case SETTING_NODES:
        break;
    }
    ensure_unreachable();
}

/* Sets one value, or one entry of a list. */
static int set_one(struct settings *settings, const struct setting *setting,
                   enum settings_origin origin, struct bytes value,
                   struct buf *error)
{
    enum settings_origin present = settings->origins[setting - schema];
    struct settings scratch;
    int rv = text_check(value, error);

    if (rv != 0) {
        return rv;
    }
    if (setting_is_list(setting)) {
        rv = set_list(settings, setting, origin, value, error);
    } else if (origin < present) {
        rv = set_scalar(&scratch, setting, value, error);
    } else {
        rv = set_scalar(settings, setting, value, error);
    }
    if (rv == 0 && origin > present) {
        settings->origins[setting - schema] = (uint8_t)origin;
    }
    return rv;
}

/* Returns whether commas separate entries. A path may include commas, so for
 * lists of paths they only do in the environment, where a setting can't be
 * repeated. */
static bool has_parts(const struct setting *setting,
                      enum settings_origin origin)
{
    return setting_is_list(setting) && (setting->type != SETTING_PEER_COOKIE ||
                                        origin == SETTINGS_ENVIRONMENT);
}

int settings_set(struct settings *settings, enum settings_origin origin,
                 struct bytes name, struct bytes value, struct buf *error)
{
    const struct setting *setting = settings_find(name);
    struct bytes rest = text_trimmed(value);
    struct bytes part;
    size_t error_size;
    int rv = 0;

    if (setting == NULL) {
        return unknown(name, error);
    }
    error_size = error->size;
    buf_printf(error, "%s: ", setting->name);
    if (!has_parts(setting, origin) || !text_next_part(&rest, &part)) {
        rv = set_one(settings, setting, origin, rest, error);
    } else {
        do {
            rv = set_one(settings, setting, origin, part, error);
        } while (rv == 0 && text_next_part(&rest, &part));
    }
    if (rv == 0) {
        error->size = error_size;
    }
    return rv;
}
