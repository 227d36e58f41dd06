/* SPDX-License-Identifier: Apache-2.0
 * The settings and their values. The table in setting_table.h has the name,
 * type, default and bounds of each. Files, options and the environment all use
 * settings_set(), so there is one validation.
 *
 * A value from a stronger origin wins, in any order of the calls: default <
 * file < environment < option. Errors are one line for the user: what is wrong,
 * and what to do. */
#ifndef QUORATE_SETTINGS_SETTINGS_H
#define QUORATE_SETTINGS_SETTINGS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "settings/setting_table.h"

#include <stddef.h>
#include <stdint.h>

enum {
    SETTINGS_MEMBERS_MAX = 7,         /* voters */
    SETTINGS_NAME_SIZE_MAX = 255,     /* bytes of a node name */
    SETTINGS_PATH_SIZE_MAX = 4095,    /* bytes */
    SETTINGS_LOCATION_SIZE_MAX = 255, /* bytes of a zone or a host */
    SETTINGS_TEXT_SIZE_MAX = 1023,    /* bytes */
    SETTINGS_ADDRESS_SIZE_MAX = 255,  /* bytes of ADDR:PORT */
    SETTINGS_FILE_SIZE_MAX = 65536,   /* bytes of a configuration file */
    SETTINGS_ERROR_SIZE_MAX = 8192,   /* enough for any error text */
    SETTINGS_PEER_COOKIES_MAX = 16,   /* cookies for particular peers */
    SETTINGS_NODES_MAX = 256,         /* expected nodes */
    SETTINGS_ROLES_MAX = 64           /* rules for the roles of peers */
};

enum settings_origin : uint8_t {
    SETTINGS_DEFAULT,
    SETTINGS_FILE,
    SETTINGS_ENVIRONMENT,
    SETTINGS_FLAG
};

/* The enums of the settings that are one of several words. For example, enum
 * settings_log_level has SETTINGS_LOG_ERROR. */
#define SETTING_NONE(...)
#define WORD(constant, word) SETTINGS_##constant,
#define SETTING_ENUM(id, who, default_word, argument, refusal, words, ...) \
    enum settings_##id{words};
SETTING_TABLE(SETTING_NONE, SETTING_NONE, SETTING_ENUM)
#undef WORD

/* An address: "127.0.0.1:4370", "[::1]:4370", "host:0". */
struct settings_address {
    char text[SETTINGS_ADDRESS_SIZE_MAX + 1]; /* as given */
    char host[SETTINGS_ADDRESS_SIZE_MAX + 1]; /* without brackets */
    uint16_t port;
};

struct settings_member {
    char name[SETTINGS_NAME_SIZE_MAX + 1]; /* NAME@HOST */
    struct settings_address address;       /* port not 0 */
};

struct settings_node {
    char name[SETTINGS_NAME_SIZE_MAX + 1]; /* NAME@HOST */
};

/* A rule for nodes whose names match a pattern: `*` matches any characters. */
struct settings_peer_cookie {
    char pattern[SETTINGS_NAME_SIZE_MAX + 1];
    char file[SETTINGS_PATH_SIZE_MAX + 1];
};

enum settings_role {
    SETTINGS_ROLE_CLIENT,
    SETTINGS_ROLE_WORKER,
    SETTINGS_ROLE_MEMBER
};

struct settings_role_rule {
    char pattern[SETTINGS_NAME_SIZE_MAX + 1];
    enum settings_role role;
};

/* Counts the settings: one byte for each row. */
#define SETTING_BYTE(type, id, ...) char id;
#define SETTING_WORD_BYTE(id, ...)  char id;
struct settings_bytes {
    SETTING_TABLE(SETTING_BYTE, SETTING_BYTE, SETTING_WORD_BYTE)
};
enum { SETTINGS_COUNT = sizeof(struct settings_bytes) };

/* The fields, by type. */
#define SETTING_FIELD_NAME(id)    char id[SETTINGS_NAME_SIZE_MAX + 1]
#define SETTING_FIELD_PATH(id)    char id[SETTINGS_PATH_SIZE_MAX + 1]
#define SETTING_FIELD_TEXT(id)    char id[SETTINGS_TEXT_SIZE_MAX + 1]
#define SETTING_FIELD_ADDRESS(id) struct settings_address id
#define SETTING_FIELD_BOOL(id)    bool id
#define SETTING_FIELD_NUMBER(id)  uint32_t id
#define SETTING_FIELD_SIZE(id)    uint64_t id
#define SETTING_FIELD_NODES(id)   struct settings_node id[SETTINGS_NODES_MAX]
#define SETTING_FIELD_MEMBER(id) \
    struct settings_member id##s[SETTINGS_MEMBERS_MAX]
#define SETTING_FIELD_PEER_COOKIE(id) \
    struct settings_peer_cookie id##s[SETTINGS_PEER_COOKIES_MAX]
#define SETTING_FIELD_ROLE(id) \
    struct settings_role_rule id##s[SETTINGS_ROLES_MAX]

#define SETTING_VALUE(type, id, ...) SETTING_FIELD_##type(id);
#define SETTING_LIST(type, id, ...) \
    SETTING_FIELD_##type(id);       \
    uint32_t id##_count;
#define SETTING_WORDS(id, ...) enum settings_##id id;

/* One or two fields for each row of the table. Texts that are not set are "".
 * There are no pointers, so the structure can be copied. */
struct settings {
    SETTING_TABLE(SETTING_VALUE, SETTING_LIST, SETTING_WORDS)
    enum settings_origin origins[SETTINGS_COUNT]; /* by setting */
};

enum setting_type {
    SETTING_NAME, /* NAME@HOST */
    SETTING_PATH,
    SETTING_TEXT,        /* its user checks it */
    SETTING_ADDRESS,     /* ADDR:PORT */
    SETTING_MEMBER,      /* NAME@HOST=ADDR:PORT, repeated */
    SETTING_PEER_COOKIE, /* PATTERN=PATH, repeated */
    SETTING_ROLE,        /* PATTERN=ROLE, repeated */
    SETTING_NODES,       /* NAME@HOST, repeated */
    SETTING_BOOL,        /* true or false */
    SETTING_WORD,        /* one of several words */
    SETTING_NUMBER,      /* 32-bit integer */
    SETTING_SIZE         /* bytes; or with KiB, MiB, GiB, TiB */
};

/* A row of the table. */
struct setting {
    const char *name; /* snake_case; --kebab-case as an option */
    enum setting_type type;
    size_t offset;            /* of its field in struct settings */
    size_t count_offset;      /* of the length of a list; 0: not a list */
    const char *default_text; /* NULL: none */
    uint64_t min;             /* numbers and sizes: bounds, inclusive */
    uint64_t max;
    const char *const *words; /* in the order of the enum; NULL-terminated */
    const char *argument;     /* placeholder for the word in the help */
    const char *refusal; /* error text for another word: "is no log level" */
    bool is_shared;      /* also for commands that ask a member */
    const char *help;    /* one line for --help */
};

/* Returns the table, which is static. */
const struct setting *settings_schema(size_t *ret_count);

/* Finds a setting by name, or returns NULL. "Data-Dir" is data_dir. */
const struct setting *settings_find(struct bytes name);

/* Returns whether the setting is a list, and can be repeated. */
bool setting_is_list(const struct setting *setting);

/* Sets all defaults. */
void settings_init(struct settings *settings);

/* Sets a value from its text, which is trimmed. For a list, the text can have
 * several entries, separated by commas. On error appends a sentence; the wrong
 * value has no effect: ERR_NOT_FOUND (no such setting), ERR_BADARG, ERR_EXISTS
 * (twice in a list), ERR_LIMIT (the list is full). A value from a weaker origin
 * than the current one is only checked. */
[[nodiscard]] int settings_set(struct settings *settings,
                               enum settings_origin origin, struct bytes name,
                               struct bytes value, struct buf *error);

/* Returns whether a setting, which must exist, was not given. */
bool settings_is_default(const struct settings *settings, const char *name);

/* Reads the lines of a file: `name = value`, `# comment`. Error texts begin
 * with FILE:LINE:COLUMN. Errors are those of settings_set(), ERR_MALFORMED (no
 * `=`, or a control character), and ERR_EXISTS (a name twice that isn't a
 * list). After an error, earlier lines stay set. */
[[nodiscard]] int settings_parse_file(struct settings *settings,
                                      const char *file_name, struct bytes text,
                                      struct buf *error);

/* Returns in `ret_is_on` whether links use TLS. ERR_BADARG: only some of the
 * files are set; appends a sentence to `error`. */
[[nodiscard]] int settings_check_tls(const struct settings *settings,
                                     bool *ret_is_on, struct buf *error);

/* Completes and checks the settings. To be called once, after all values are
 * set. Derives values that were not given: the listen address from the list of
 * members, and the times of the lease profile. Then checks conditions between
 * settings, above all ttl_owner * 1.01 + stop_budget <= ttl_leader * 0.99.
 * ERR_BADARG, with a sentence appended to `error`. */
[[nodiscard]] int settings_check(struct settings *settings, struct buf *error);

#endif
