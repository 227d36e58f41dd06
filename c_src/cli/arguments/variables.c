/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/arguments/variables.h"

#include "base/err.h"
#include "cli/tables.h"
#include "settings/suggest.h"
#include "settings/text.h"
#include "settings/value.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const char prefix[] = "QUORATE_";

enum {
    PREFIX_SIZE = sizeof(prefix) - 1,
    EDITS_MIN = 1, /* edits in a misspelt name; more in long ones */
    EDITS_SHARE = 8,
    PORT_MAX = 65535,
};

/* Variables that are no settings: a secret, those of the application and of its
 * build, and that of destructive.h. */
static const char *const application[] = {
    "QUORATE_POSTGRES_URL", "QUORATE_EPMD_NODES", "QUORATE_EPMD_FALLBACK",
    "QUORATE_PROGRAM", "QUORATE_CONFIRM"};

const char *variables_find(const char *const environment[], const char *name)
{
    size_t size = strlen(name);

    for (; *environment != NULL; environment++) {
        const char *text = *environment;

        if (strncmp(text, name, size) == 0 && text[size] == '=' &&
            text_trimmed(bytes_of_string(text + size + 1)).size > 0) {
            return text + size + 1;
        }
    }
    return NULL;
}

/* --- Misspelt variables --------------------------------------------------- */

/* The search for the name that a variable was meant to have. */
struct guess {
    struct suggestion suggestion;
    const char *begun; /* a name that begins with the word, or NULL */
    bool is_known;     /* the word is a correct name */
};

static void consider(struct guess *guess, const char *name)
{
    struct bytes word = guess->suggestion.word;

    guess->is_known = guess->is_known || text_is(word, name);
    suggestion_consider(&guess->suggestion, name);
    if (guess->begun == NULL && word.size < strlen(name) &&
        name[word.size] == '_' && memcmp(name, word.data, word.size) == 0) {
        guess->begun = name;
    }
}

/* Compares a word with all names, which are in lower case here. */
static void consider_all(struct guess *guess, struct bytes word)
{
    size_t count;
    const struct setting *schema = settings_schema(&count);

    suggestion_init(&guess->suggestion, word);
    for (size_t i = 0; i < count; i++) {
        consider(guess, schema[i].name);
    }
    for (int i = 0; i < CLI_OPTION_COUNT; i++) {
        const struct cli_option *option = cli_option((enum cli_option_id)i);

        if (option->variable != NULL) {
            consider(guess, option->name);
        }
    }
}

static bool is_of_application(const char *variable, size_t size)
{
    for (size_t i = 0; i < sizeof(application) / sizeof(application[0]); i++) {
        if (strlen(application[i]) == size &&
            memcmp(application[i], variable, size) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether a variable has our prefix, and is none of ours. `ret_meant`
 * is the setting that it resembles, such as "data_dir" for "QUORATE_DATADIR";
 * or NULL. */
static bool is_unknown(const char *variable, size_t size,
                       const char **ret_meant)
{
    struct guess guess = {.is_known = false};
    uint8_t word[SUGGEST_WORD_SIZE_MAX];
    size_t word_size;

    *ret_meant = NULL;
    if (size <= PREFIX_SIZE || strncmp(variable, prefix, PREFIX_SIZE) != 0 ||
        is_of_application(variable, size)) {
        return false;
    }
    word_size = size - PREFIX_SIZE;
    if (word_size > sizeof(word)) {
        return true;
    }
    for (size_t i = 0; i < word_size; i++) {
        char character = variable[PREFIX_SIZE + i];

        word[i] = (uint8_t)(character >= 'A' && character <= 'Z'
                                ? character - 'A' + 'a'
                                : character);
    }
    consider_all(&guess, bytes_of(word, word_size));
    if (guess.is_known) {
        return false;
    }
    *ret_meant =
        guess.suggestion.best != NULL &&
                guess.suggestion.distance <= EDITS_MIN + word_size / EDITS_SHARE
            ? guess.suggestion.best
            : guess.begun;
    return true;
}

bool variables_misspelt(const char *const environment[], struct buf *text)
{
    for (; *environment != NULL; environment++) {
        size_t size = strcspn(*environment, "=");
        const char *meant;

        if (!is_unknown(*environment, size, &meant) || meant == NULL) {
            continue;
        }
        value_put_quoted(text, bytes_of(*environment, size));
        buf_printf(text, " in the environment is unknown; did you mean '%s",
                   prefix);
        for (; *meant != '\0'; meant++) {
            buf_put_u8(text, (uint8_t)(*meant >= 'a' && *meant <= 'z'
                                           ? *meant - 'a' + 'A'
                                           : *meant));
        }
        buf_printf(text, "'?");
        return true;
    }
    return false;
}

/* Kubernetes sets such variables for each service whose name begins with
 * `quorate`. */
static bool is_of_service(struct bytes name)
{
    return memmem(name.data, name.size, "_SERVICE_", strlen("_SERVICE_")) !=
               NULL ||
           memmem(name.data, name.size, "_PORT", strlen("_PORT")) != NULL;
}

bool variables_unused(const char *const environment[], struct buf *names)
{
    static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
                                "abcdefghijklmnopqrstuvwxyz-.";

    for (; *environment != NULL; environment++) {
        struct bytes name = bytes_of(*environment, strspn(*environment, plain));
        const char *meant;

        if (is_unknown(*environment, name.size, &meant) &&
            !is_of_service(name) && names->size + name.size < names->size_max) {
            buf_printf(names, "%s", names->size == 0 ? "" : ",");
            buf_put_bytes(names, name);
        }
    }
    return names->size > 0;
}

/* --- Variables of Erlang -------------------------------------------------- */

int variables_check_epmd(const char *const environment[], struct buf *error)
{
    const char *text = variables_find(environment, "ERL_EPMD_PORT");
    size_t error_size = error->size;
    uint64_t port;
    int rv;

    if (text == NULL) {
        return 0;
    }
    buf_printf(error, "ERL_EPMD_PORT: ");
    rv = value_number(text_trimmed(bytes_of_string(text)), 1, PORT_MAX, &port,
                      error);
    if (rv == 0) {
        error->size = error_size;
    }
    return rv;
}

/* Sets the cookie file to DIR/REST. False: it doesn't exist. */
static bool try_cookie(struct settings *settings, const char *dir,
                       const char *rest)
{
    int size = snprintf(settings->cookie_file, sizeof(settings->cookie_file),
                        "%s%s", dir, rest);

    if (size < 0 || (size_t)size >= sizeof(settings->cookie_file)) {
        settings->cookie_file[0] = '\0';
        return false;
    }
    return access(settings->cookie_file, F_OK) == 0;
}

void variables_default_cookie(const char *const environment[],
                              struct settings *settings)
{
    const char *home = variables_find(environment, "HOME");
    const char *config = variables_find(environment, "XDG_CONFIG_HOME");

    if (settings->cookie_file[0] != '\0' || home == NULL ||
        try_cookie(settings, home, "/.erlang.cookie")) {
        return;
    }
    if (config != NULL
            ? try_cookie(settings, config, "/erlang/.erlang.cookie")
            : try_cookie(settings, home, "/.config/erlang/.erlang.cookie")) {
        return;
    }
    /* There is none: error messages should name the usual one. */
    (void)try_cookie(settings, home, "/.erlang.cookie");
}

/* --- Variables of a release ----------------------------------------------- */

/* A name without a host gets the short name of this host, as with `-sname`. */
static int read_release_node(struct bytes node, struct options_target *target,
                             struct buf *error)
{
    char host[SETTINGS_NAME_SIZE_MAX + 1] = "@";
    char name[2 * sizeof(host) + sizeof("quorate-")];
    size_t error_size = error->size;
    int rv;

    if (memchr(node.data, '@', node.size) != NULL ||
        gethostname(host + 1, sizeof(host) - 2) != 0) {
        host[0] = '\0';
    }
    host[strcspn(host, ".")] = '\0';
    (void)snprintf(name, sizeof(name), "quorate-%.*s%s",
                   (int)size_min(node.size, SETTINGS_NAME_SIZE_MAX),
                   (const char *)node.data, host);
    buf_printf(error, "RELEASE_NODE: ");
    rv = value_name(bytes_of_string(name), target->name, error);
    if (rv == 0) {
        error->size = error_size;
    }
    return rv;
}

int variables_read_release(const char *const environment[],
                           struct options *options, struct buf *error)
{
    const char *node = variables_find(environment, "RELEASE_NODE");

    if (node == NULL) {
        return 0;
    }
    if (options->settings.cookie_file[0] == '\0') {
        options->cookie = variables_find(environment, "RELEASE_COOKIE");
    }
    if (options->target.name[0] != '\0' || options->settings.name[0] != '\0') {
        return 0;
    }
    return read_release_node(text_trimmed(bytes_of_string(node)),
                             &options->target, error);
}
