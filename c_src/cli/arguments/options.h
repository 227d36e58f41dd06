/* SPDX-License-Identifier: Apache-2.0
 * Reads the command line (`quorate COMMAND [OPTION...]`), the environment and
 * the configuration file. If they differ, the strongest wins: option >
 * QUORATE_* > file > default.
 *
 * Every setting of settings/settings.h is an option of `start`: data_dir is
 * --data-dir, and QUORATE_DATA_DIR in the environment. */
#ifndef QUORATE_CLI_ARGUMENTS_OPTIONS_H
#define QUORATE_CLI_ARGUMENTS_OPTIONS_H

#include "base/buf.h"
#include "cli/command_table.h"
#include "cli/option_table.h"
#include "settings/settings.h"

#include <stdint.h>

/* Exit codes, mostly those of sysexits.h. */
enum cli_exit {
    CLI_EXIT_OK = 0,
    CLI_EXIT_VIOLATION = 1,    /* verify: a rule was broken */
    CLI_EXIT_UNDECIDED = 2,    /* verify: the journals do not tell all */
    CLI_EXIT_LATE = 3,         /* verify: an end came after its lease's */
    CLI_EXIT_WARNING = 1,      /* health: something is not well */
    CLI_EXIT_CRITICAL = 2,     /* health: and badly so */
    CLI_EXIT_ROLLED_BACK = 1,  /* deploy --wait */
    CLI_EXIT_PAUSED = 2,       /* deploy --wait */
    CLI_EXIT_USAGE = 64,       /* the command line is wrong */
    CLI_EXIT_DATAERR = 65,     /* what a file holds is damaged or foreign */
    CLI_EXIT_UNAVAILABLE = 69, /* no member answers */
    CLI_EXIT_SOFTWARE = 70,    /* internal error */
    CLI_EXIT_IOERR = 74,       /* can't read or write a file */
    CLI_EXIT_TEMPFAIL = 75,    /* no answer in time; try again */
    CLI_EXIT_CONFIG = 78       /* wrong setting; a restart doesn't help */
};

/* OPTIONS_START etc., in the order of the table. */
#define OPTIONS_CONSTANT(id, ...) OPTIONS_##id,
enum options_command {
    CLI_COMMANDS(OPTIONS_CONSTANT, OPTIONS_CONSTANT) OPTIONS_COMMANDS
};

enum options_output { OPTIONS_TABLE, OPTIONS_JSON };

/* Conditions of `quorate wait`. */
enum options_wait {
    OPTIONS_WAIT_READY,
    OPTIONS_WAIT_QUORUM,
    OPTIONS_WAIT_REPLICAS,
    OPTIONS_WAIT_TOLERANCE,
    OPTIONS_WAIT_STARTS,
};

/* The member that a command asks. */
struct options_target {
    char name[SETTINGS_NAME_SIZE_MAX + 1]; /* NAME@HOST */
    bool has_address;                      /* false: ask epmd on the host */
    struct settings_address address;
};

enum {
    OPTIONS_WORDS_MAX = 1024, /* names or paths after a command */
    OPTIONS_SANS_MAX = 32,    /* --san */
    OPTIONS_LIMIT_MAX = 100000,
    OPTIONS_COPIES_SIZE_MAX = 64 * 1024,
};

/* The types of options, and their fields in struct options_local. Options of
 * most commands have fields in struct options. */
#define OPTIONS_FIELD_PATH(name)   const char *name;
#define OPTIONS_FIELD_TEXT(name)   const char *name;
#define OPTIONS_FIELD_WORD(name)   const char *name; /* of A|B|C in its row */
#define OPTIONS_FIELD_NUMBER(name) uint32_t name;
#define OPTIONS_FIELD_INDEX(name)  uint64_t name;
/* The position among all flags, since the last of two contradicting flags wins;
 * 0: not given. */
#define OPTIONS_FIELD_FLAG(name)   uint32_t name;
#define OPTIONS_FIELD_SAN(name)            \
    const char *name##s[OPTIONS_SANS_MAX]; \
    size_t name##_count;
#define OPTIONS_FIELD_IDS(name)                \
    const char *name##_ids[OPTIONS_WORDS_MAX]; \
    size_t name##_count;
#define OPTIONS_FIELD_NODE(name) /* added to the words */
#define OPTIONS_FIELD_TARGET(name)
#define OPTIONS_FIELD_OUTPUT(name)
#define OPTIONS_FIELD_TIMEOUT(name)
#define OPTIONS_FIELD_CONFIG(name)
#define OPTIONS_FIELD_WAIT(name)
#define OPTIONS_FIELD_NONE(name) /* --help, --version */

#define OPTIONS_FIELD(id, name, letter, kind, ...) OPTIONS_FIELD_##kind(name)

/* Options of single commands. Texts are borrowed from the arguments; NULL or 0:
 * not given. */
struct options_local {
    CLI_OPTIONS(OPTIONS_FIELD)
    uint32_t flag_count;                  /* number of flags given */
    const char *words[OPTIONS_WORDS_MAX]; /* after the command; also --name */
    size_t word_count;
    /* Texts that were trimmed, split or lower-cased; the pointers above refer
     * to these instead of the arguments. */
    char copies[OPTIONS_COPIES_SIZE_MAX];
    size_t copies_size;
};

struct options {
    enum options_command command;
    enum options_command help_topic; /* OPTIONS_HELP: of all commands */
    const char *help_group;          /* such as "pki"; or NULL */
    enum options_output output;
    enum options_wait wait;
    uint32_t timeout_ms; /* for the whole command */
    bool timeout_has_unit;
    struct options_target target; /* the member to ask */
    const char *cookie; /* of a release, instead of a file; borrowed; or NULL */
    struct settings_member subject;               /* of `member ...` */
    char config_file[SETTINGS_PATH_SIZE_MAX + 1]; /* "": none */
    /* The options and settings of which only the last value counts. */
    char overridden[256];
    struct settings settings;   /* settings that the command uses */
    struct options_local local; /* options of single commands */
};

/* Reads arguments, environment and file. `argv` and `environment` are
 * NULL-terminated, and must outlive `ret_options`. Returns CLI_EXIT_OK, or the
 * program's exit code with one line appended to `error`, without a line end;
 * then only `output` is valid in the options. */
[[nodiscard]] enum cli_exit options_read(struct options *ret_options,
                                         const char *const argv[],
                                         const char *const environment[],
                                         struct buf *error);

/* The settings that a command uses: all of them, as a member does; those needed
 * to ask a member; or none. */
enum options_settings {
    OPTIONS_NO_SETTINGS,
    OPTIONS_SHARED_SETTINGS,
    OPTIONS_ALL_SETTINGS
};
enum options_settings options_settings_of(enum options_command command);

/* Returns the default timeout of a command. */
uint32_t options_default_timeout_ms(enum options_command command);

/* Returns the name of a command, such as "status" or "pki init". */
const char *options_command_name(enum options_command command);

/* Appends the text of `quorate help [COMMAND]`. Lines have fewer than 80
 * columns. */
void options_help(struct buf *text, enum options_command topic);

/* Appends the help on all commands of a group, such as "pki". */
void options_help_group(struct buf *text, const char *group);

#endif
