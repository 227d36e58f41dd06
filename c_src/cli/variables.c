/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/variables.h"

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

/* Variables that are no settings: a secret, and those of the application. */
static const char *const application[] = {
    "QUORATE_POSTGRES_URL", "QUORATE_EPMD_NODES", "QUORATE_EPMD_FALLBACK"};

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

/* Returns the name that a variable was probably meant to have. NULL: it is
 * correct, or similar to none. All names are in lower case here. */
static const char *guess_name(struct bytes word)
{
    struct guess guess = {.is_known = false};
    size_t count;
    const struct setting *schema = settings_schema(&count);

    suggestion_init(&guess.suggestion, word);
    for (size_t i = 0; i < count; i++) {
        consider(&guess, schema[i].name);
    }
    for (int i = 0; i < CLI_OPTION_COUNT; i++) {
        const struct cli_option *option = cli_option((enum cli_option_id)i);

        if (option->variable != NULL) {
            consider(&guess, option->name);
        }
    }
    if (guess.is_known) {
        return NULL;
    }
    return guess.suggestion.best != NULL &&
                   guess.suggestion.distance <=
                       EDITS_MIN + word.size / EDITS_SHARE
               ? guess.suggestion.best
               : guess.begun;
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

/* Returns the setting for a misspelt variable, such as "data_dir" for
 * "QUORATE_DATADIR"; or NULL. */
static const char *meant_by(const char *variable, size_t size)
{
    uint8_t word[SUGGEST_WORD_SIZE_MAX];

    if (size <= PREFIX_SIZE || size - PREFIX_SIZE > sizeof(word) ||
        strncmp(variable, prefix, PREFIX_SIZE) != 0 ||
        is_of_application(variable, size)) {
        return NULL;
    }
    for (size_t i = 0; i < size - PREFIX_SIZE; i++) {
        char character = variable[PREFIX_SIZE + i];

        word[i] = (uint8_t)(character >= 'A' && character <= 'Z'
                                ? character - 'A' + 'a'
                                : character);
    }
    return guess_name(bytes_of(word, size - PREFIX_SIZE));
}

bool variables_misspelt(const char *const environment[], struct buf *text)
{
    for (; *environment != NULL; environment++) {
        size_t size = strcspn(*environment, "=");
        const char *meant = meant_by(*environment, size);

        if (meant == NULL) {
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
