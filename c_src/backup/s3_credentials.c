/* SPDX-License-Identifier: Apache-2.0
 * Temporary credentials, from the command of `credential_process` or from STS.
 * No error shows what they have returned. */
#include "backup/s3.h"
#include "base/err.h"
#include "etf/term.h"
#include "io/loop.h"
#include "io/sys.h"
#include "settings/text.h"
#include "settings/timestamp.h"

#include "json/json_read.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

enum { TEXT_SIZE_MAX = 64 * 1024, READ_SIZE = 4096, POLL_MS = 10 };
enum { ACCESS_KEY, SECRET_KEY, TOKEN, EXPIRATION, FIELDS };

/* The JSON of a command and the XML of STS have the same names. */
static const char *const names[FIELDS] = {"AccessKeyId", "SecretAccessKey",
                                          "SessionToken", "Expiration"};

static int take_fields(struct s3_credentials *keys,
                       const struct bytes fields[FIELDS], const char *source,
                       struct buf *error)
{
    int rv;

    keys->expires_ms = 0;
    if (fields[ACCESS_KEY].size == 0 || fields[SECRET_KEY].size == 0) {
        buf_printf(error, "%s lacks AccessKeyId or SecretAccessKey", source);
        return ERR_REFUSED;
    }
    if (fields[EXPIRATION].size > 0 &&
        !timestamp_read(fields[EXPIRATION], &keys->expires_ms)) {
        buf_printf(error, "the Expiration in %s is not a time with a zone",
                   source);
        return ERR_REFUSED;
    }
    rv = s3_copy(fields[ACCESS_KEY], source, keys->access_key,
                 sizeof(keys->access_key), error);
    rv = rv != 0 ? rv
                 : s3_copy(fields[SECRET_KEY], source, keys->secret_key,
                           sizeof(keys->secret_key), error);
    return rv != 0 ? rv
                   : s3_copy(fields[TOKEN], source, keys->token,
                             sizeof(keys->token), error);
}

/* --- A command ------------------------------------------------------------ */

/* It keeps standard input and error, for a prompt. Returns an errno. */
static int spawn(char *command, int output, pid_t *ret_pid)
{
    char shell[] = "/bin/sh";
    char flag[] = "-c";
    char *const arguments[] = {shell, flag, command, NULL};
    posix_spawn_file_actions_t actions;
    int rv = posix_spawn_file_actions_init(&actions);

    if (rv != 0) {
        return rv;
    }
    rv = posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
    rv = rv != 0
             ? rv
             : posix_spawn(ret_pid, shell, &actions, NULL, arguments, environ);
    (void)posix_spawn_file_actions_destroy(&actions);
    return rv;
}

static void read_available(int fd, struct buf *output)
{
    struct pollfd input = {.fd = fd, .events = POLLIN};

    while (poll(&input, 1, 0) > 0) {
        uint8_t *room = buf_reserve(output, READ_SIZE);
        ssize_t size = room == NULL ? 0 : read(fd, room, READ_SIZE);

        if (size <= 0) {
            return;
        }
        buf_commit(output, (size_t)size);
    }
}

/* Waits for the exit: an agent that the command starts may keep the pipe open.
 */
static int collect(pid_t pid, int fd, uint32_t timeout_ms, struct buf *output,
                   struct buf *error)
{
    uint64_t until_us = loop_clock_us() + (uint64_t)timeout_ms * 1000;
    bool is_running;
    int status = 0;

    do {
        (void)poll(NULL, 0, POLL_MS);
        is_running = waitpid(pid, &status, WNOHANG) == 0;
        read_available(fd, output);
    } while (is_running && buf_error(output) == 0 &&
             loop_clock_us() < until_us);
    if (is_running) {
        (void)kill(pid, SIGKILL);
        (void)waitpid(pid, NULL, 0);
    }
    if (buf_error(output) != 0) {
        buf_printf(error, "the output of credential_process is too long");
        return ERR_REFUSED;
    }
    if (is_running) {
        buf_printf(error, "credential_process did not finish within --timeout");
        return ERR_TIMEOUT;
    }
    if (status != 0) {
        buf_printf(error,
                   "credential_process failed with %s %d; check that command "
                   "in the AWS profile",
                   WIFEXITED(status) ? "exit code" : "signal",
                   WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
        return ERR_REFUSED;
    }
    return 0;
}

static int run(char *command, uint32_t timeout_ms, struct buf *output,
               struct buf *error)
{
    pid_t pid = 0;
    int ends[2];
    int rv;

    if (pipe2(ends, O_CLOEXEC) != 0) {
        buf_printf(error, "cannot run credential_process: %s", strerror(errno));
        return ERR_IO;
    }
    rv = spawn(command, ends[1], &pid);
    (void)close(ends[1]);
    if (rv != 0) {
        buf_printf(error, "cannot run /bin/sh for credential_process: %s",
                   strerror(rv));
    }
    rv = rv != 0 ? ERR_IO : collect(pid, ends[0], timeout_ms, output, error);
    (void)close(ends[0]);
    return rv;
}

/* Returns the raw value of a key, or empty bytes. */
static struct bytes member_of(struct bytes object, const char *name)
{
    TERM_FOREACH_PAIR (pair, object) {
        if (bytes_is(term_binary(pair.key), name)) {
            return pair.value;
        }
    }
    return bytes_of(NULL, 0);
}

static int take_json(struct s3_credentials *keys, struct bytes text,
                     struct buf *term, struct buf *error)
{
    struct json_reader json = {.rest = cursor_of(text)};
    struct bytes fields[FIELDS];

    if (json_read_value(&json, term) != 0) {
        buf_clear(term);
    }
    if (term_u64(member_of(buf_bytes(term), "Version")) != 1) {
        buf_printf(
            error,
            "credential_process must print a JSON object with \"Version\": 1");
        return ERR_REFUSED;
    }
    for (size_t i = 0; i < FIELDS; i++) {
        fields[i] = term_binary(member_of(buf_bytes(term), names[i]));
    }
    return take_fields(keys, fields, "the output of credential_process", error);
}

int s3_credentials_from_process(struct s3_config *config, uint32_t timeout_ms,
                                struct buf *error)
{
    struct buf output;
    struct buf term;
    int rv;

    buf_init(&output, TEXT_SIZE_MAX);
    buf_init(&term, TEXT_SIZE_MAX);
    rv = run(config->process, timeout_ms, &output, error);
    rv = rv != 0 ? rv
                 : take_json(&config->credentials, buf_bytes(&output), &term,
                             error);
    buf_wipe(&output);
    buf_wipe(&term);
    return rv;
}

/* --- A web identity ------------------------------------------------------- */

/* The file is read each time, since the platform rotates the token. */
int s3_credentials_put_form(struct buf *form, const struct s3_config *config,
                            struct buf *error)
{
    struct buf token;
    int rv;

    buf_init(&token, 0);
    rv = sys_read_file(config->token_file, TEXT_SIZE_MAX, &token);
    if (rv == 0) {
        buf_printf(
            form,
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
        s3_put_encoded(form, bytes_of_string(config->role), false);
        buf_printf(form, "&RoleSessionName=");
        s3_put_encoded(form,
                       bytes_of_string(config->session[0] != '\0'
                                           ? config->session
                                           : "quorate"),
                       false);
        buf_printf(form, "&WebIdentityToken=");
        s3_put_encoded(form, text_trimmed(buf_bytes(&token)), false);
        rv = buf_error(form);
    }
    if (rv != 0) {
        buf_printf(error,
                   "cannot read the web identity token %s: %s; check "
                   "AWS_WEB_IDENTITY_TOKEN_FILE and the file's permissions",
                   config->token_file, err_text(rv));
    }
    buf_wipe(&token);
    return rv == 0 ? 0 : ERR_REFUSED;
}

int s3_credentials_from_sts(struct s3_config *config, struct bytes xml,
                            struct buf *error)
{
    struct bytes fields[FIELDS];
    struct buf texts[FIELDS];
    int rv;

    for (size_t i = 0; i < FIELDS; i++) {
        buf_init(&texts[i], TEXT_SIZE_MAX);
        fields[i] = s3_find_element(xml, names[i], &texts[i])
                        ? text_trimmed(buf_bytes(&texts[i]))
                        : bytes_of(NULL, 0);
    }
    rv = take_fields(&config->credentials, fields, "the answer of STS", error);
    for (size_t i = 0; i < FIELDS; i++) {
        buf_wipe(&texts[i]);
    }
    return rv;
}
