/* SPDX-License-Identifier: Apache-2.0
 * The TLS configuration of all links: our certificate and key, and the
 * authorities that sign peers' certificates. TLS 1.2 and 1.3; both sides show a
 * certificate; sessions are not resumed. */
#ifndef QUORATE_IO_TLS_H
#define QUORATE_IO_TLS_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"

#include <stdbool.h>
#include <stdint.h>

/* The quorate command adds this to the name of the node whose certificate it
 * uses: NAME-cli-...@HOST. */
#define TLS_COMMAND_MARK "-cli-"

/* A certificate names the role of its node as a URI: this and the role. */
#define TLS_ROLE_URI "urn:quorate:role:"

struct settings;
struct tls;

struct tls_config {
    const char *cert_file; /* PEM, ours first; borrowed for life */
    const char *key_file;  /* PEM; must not be open to others; idem */
    const char *ca_file;   /* PEM; idem */
    bool verify_name;      /* the peer's name must be in its certificate */
    const char *member; /* a member's node name, whose own certificate is then
                           verified as its peers would; or NULL; idem */
};

/* Reads the three files. ERR_NOT_FOUND, ERR_FORBIDDEN (others can read the
 * key), ERR_BADARG (a malformed file, or the key of another certificate),
 * ERR_IO, ERR_NOMEM, with a line in `error` that says what is wrong and what to
 * do. */
int tls_new(const struct tls_config *config, struct tls **ret_tls,
            struct buf *error) MUST_USE;

/* As tls_new(), by the settings, which must outlive the result. NULL if TLS is
 * off. ERR_BADARG also if the settings are incomplete. */
int tls_open(const struct settings *settings, struct tls **ret_tls,
             struct buf *error) MUST_USE;

/* As tls_open(), for the member that the settings name. */
int tls_open_member(const struct settings *settings, struct tls **ret_tls,
                    struct buf *error) MUST_USE;

/* Reads the files again for later handshakes. Existing links are not affected.
 * After an error (as in tls_new()) the old files stay in use. */
int tls_reload(struct tls *tls, struct buf *error) MUST_USE;

/* Frees the configuration. Links may outlive it. NULL is allowed. */
void tls_free(struct tls *tls);

/* Returns a node name that our own certificate allows, borrowed until the next
 * reload; empty if there is none. */
struct bytes tls_own_name(const struct tls *tls);

/* The earliest expiry in our own certificate chain: Unix time, seconds. */
uint64_t tls_valid_until_s(const struct tls *tls);

#endif
