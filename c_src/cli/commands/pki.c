/* SPDX-License-Identifier: Apache-2.0
 * `quorate pki init` and `quorate pki issue`. */
#include "pki/pki.h"

#include "cli/commands/local.h"

#include <stdio.h>

static const char role_default[] = "client";
static const char cluster_default[] = "cluster";

/* Prints an error in one line, and returns the exit code. */
static int tell(int rv, const struct buf *error)
{
    if (rv != 0) {
        print_sentence(error);
    }
    return local_exit_code(rv);
}

static int init(const struct options_local *local, struct buf *error)
{
    const struct pki_authority authority = {
        .dir = local->dir,
        .cluster = local->cluster == NULL ? cluster_default : local->cluster,
        .days = local->days == 0 ? PKI_AUTHORITY_DAYS : local->days};
    int rv = pki_init(&authority, error);

    if (rv == 0) {
        (void)printf("made %s/ca.pem and %s/ca-key.pem; keep the key secret: "
                     "it can issue certificates for this cluster\n",
                     local->dir, local->dir);
    }
    return tell(rv, error);
}

static int issue_one(const struct options_local *local, const char *name,
                     struct buf *error)
{
    const struct pki_node node = {
        .dir = local->dir,
        .out = local->out,
        .name = name,
        .role = local->role == NULL ? role_default : local->role,
        .sans = local->sans,
        .san_count = local->san_count,
        .days = local->days == 0 ? PKI_NODE_DAYS : local->days,
        .force = local->force};
    struct buf conf;
    int rv;

    buf_init(&conf, PKI_CONF_SIZE_MAX);
    rv = pki_issue(&node, &conf, error);
    if (rv == 0) {
        (void)printf("%% %s, role %s\n%.*s", name, node.role, (int)conf.size,
                     (const char *)conf.data);
        if (pki_is_ip_name(name)) {
            (void)fprintf(stderr,
                          "quorate: %s ends with an IP address; Erlang/OTP 25 "
                          "cannot connect to such a node over TLS, so use a "
                          "DNS name with that release\n",
                          name);
        }
    }
    buf_close(&conf);
    return tell(rv, error);
}

/* Issues the certificates one after the other, until one fails. An invalid name
 * is found before the first one. */
static int issue(const struct options_local *local, struct buf *error)
{
    int code = CLI_EXIT_OK;

    for (size_t i = 0; i < local->word_count; i++) {
        int rv = pki_check_node(local->words[i], error);

        if (rv != 0) {
            return tell(rv, error);
        }
    }
    for (size_t i = 0; code == CLI_EXIT_OK && i < local->word_count; i++) {
        code = issue_one(local, local->words[i], error);
    }
    return code;
}

static int run(const struct options *options,
               int (*work)(const struct options_local *local,
                           struct buf *error))
{
    struct buf error;
    int code;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    code = work(&options->local, &error);
    buf_close(&error);
    if (fflush(stdout) != 0 && code == CLI_EXIT_OK) {
        code = CLI_EXIT_IOERR; /* closed pipe: nobody reads the output */
    }
    return code;
}

int pki_init_run(const struct options *options)
{
    return run(options, init);
}

int pki_issue_run(const struct options *options)
{
    return run(options, issue);
}
