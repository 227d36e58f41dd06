/* SPDX-License-Identifier: Apache-2.0
 * The TLS configuration of all links: our certificate and key, and the
 * authorities that sign peers' certificates. TLS 1.2 and 1.3; both sides show a
 * certificate; sessions are not resumed. */
#ifndef QUORATE_IO_TLS_H
#define QUORATE_IO_TLS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "security/revocations.h"

#include <stdint.h>

/* The quorate command adds this to the name of the node whose certificate it
 * uses: NAME-cli-...@HOST. */
#define TLS_COMMAND_MARK "-cli-"

/* A certificate names the role of its node as a URI: this and the role. */
#define TLS_ROLE_URI "urn:quorate:role:"

/* The reason for refusing or cutting a link. */
#define TLS_REVOKED "the peer's certificate is revoked"

struct settings;
struct tls;

enum {
    TLS_NAME_SIZE = 256,
    TLS_FINGERPRINT_SIZE = 65,
    /* An authority is known by the first 16 digits of its fingerprint. */
    TLS_AUTHORITY_SIZE = 17,
};

/* A certificate. Its texts are printable ASCII, and may be truncated. */
struct tls_identity {
    char subject[TLS_NAME_SIZE]; /* RFC 2253 */
    char issuer[TLS_NAME_SIZE];
    char serial[SERIAL_TEXT_SIZE];
    char fingerprint[TLS_FINGERPRINT_SIZE]; /* SHA-256 */
    char authority[TLS_AUTHORITY_SIZE];     /* at the top of its chain */
    struct serial number;
    uint64_t not_after_s; /* the earliest expiry in its chain; Unix time */
    const char *role;     /* static; "": none */
    bool names_node;      /* and not only a host */
};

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
[[nodiscard]] int tls_new(const struct tls_config *config, struct tls **ret_tls,
                          struct buf *error);

/* As tls_new(), by the settings, which must outlive the result. NULL if TLS is
 * off. ERR_BADARG also if the settings are incomplete. */
[[nodiscard]] int tls_open(const struct settings *settings,
                           struct tls **ret_tls, struct buf *error);

/* As tls_open(), for the member that the settings name. */
[[nodiscard]] int tls_open_member(const struct settings *settings,
                                  struct tls **ret_tls, struct buf *error);

/* Reads the files again for later handshakes. Existing links are not affected.
 * After an error (as in tls_new()) the old files stay in use. */
[[nodiscard]] int tls_reload(struct tls *tls, struct buf *error);

/* Frees the configuration. Links may outlive it. NULL is allowed. */
void tls_free(struct tls *tls);

/* Returns a node name that our own certificate allows, borrowed until the next
 * reload; empty if there is none. */
struct bytes tls_own_name(const struct tls *tls);

/* The earliest expiry in our own certificate chain: Unix time, seconds. */
uint64_t tls_valid_until_s(const struct tls *tls);

/* Returns our own certificate, borrowed until the next reload. */
const struct tls_identity *tls_own_identity(const struct tls *tls);

/* Iterates over the trusted authorities; NULL after the last one. */
const char *tls_authority(const struct tls *tls, size_t position);
bool tls_trusts(const struct tls *tls, const char *authority);

/* Makes handshakes and reloads refuse the certificates in a list, which is
 * borrowed for the life of all links, and may change. */
void tls_set_revocations(struct tls *tls, const struct revocations *revoked);

#endif
