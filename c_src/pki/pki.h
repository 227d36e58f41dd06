/* SPDX-License-Identifier: Apache-2.0
 * Certificates for TLS between the nodes of a cluster.
 *
 *   DIR/ca.pem, DIR/ca-key.pem      the authority, created once
 *   OUT/NAME@HOST/cert.pem, key.pem, ca.pem, ssl_dist.conf      of each node
 *
 * All files are PEM with mode 0600 in directories with mode 0700; keys are EC
 * P-256. The alternative names of a certificate identify its node: the DNS name
 * or IP address of the host (others can be added), the node name as an e-mail
 * address, and the role as a URI, `urn:quorate:role:ROLE`.
 *
 * These are standard types, so all tools show them, and Erlang checks the host
 * itself. The authority only signs nodes (`pathlen:0`). It signs no revocation
 * list, which would stop a cluster once it is outdated: revocations are in the
 * replicated log.
 *
 * The files of a node appear together, since their directory is renamed into
 * place. A renewal removes the old certificate first and writes the new one
 * last, so that a certificate never has the key of another one beside it.
 *
 * Functions return 0 or an error, with one line in `error` that says what is
 * wrong and what to do: ERR_BADARG (wrong arguments), ERR_EXISTS,
 * ERR_NOT_FOUND, ERR_FORBIDDEN (others can read a file), ERR_IN_USE (another
 * process uses the directory), ERR_CORRUPT, ERR_LIMIT, ERR_IO, ERR_NO_SPACE,
 * ERR_NOMEM. */
#ifndef QUORATE_PKI_PKI_H
#define QUORATE_PKI_PKI_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    PKI_DAYS_MAX = 36500,
    PKI_AUTHORITY_DAYS = 3650, /* default */
    PKI_NODE_DAYS = 365,       /* default */
    PKI_CLUSTER_SIZE_MAX = 48, /* bytes of a cluster's name */
    PKI_SANS_MAX = 64,         /* alternative names issued or shown */
    PKI_CONF_SIZE_MAX = 65536, /* bytes of an ssl_dist.conf */
    PKI_TEXT_SIZE_MAX = 1024,  /* bytes of a subject, an issuer, a path */
};

struct pki_authority {
    const char *dir;
    const char *cluster; /* letters, digits, `-`, `_`, `.` and blanks */
    uint32_t days;       /* 1..PKI_DAYS_MAX, as for a node */
};

/* Creates the authority of a cluster. ERR_EXISTS: there is one already, and
 * nothing was changed. */
[[nodiscard]] int pki_init(const struct pki_authority *authority,
                           struct buf *error);

/* Checks a node's name, which becomes part of certificates and the name of a
 * directory. ERR_BADARG. */
[[nodiscard]] int pki_check_node(const char *name, struct buf *error);

struct pki_node {
    const char *dir;         /* of the authority */
    const char *out;         /* NAME@HOST/ is created here; NULL: `dir` */
    const char *name;        /* NAME@HOST */
    const char *role;        /* member, worker or client */
    const char *const *sans; /* each TYPE:VALUE[,TYPE:VALUE...] */
    size_t san_count;
    uint32_t days; /* at most until the authority's own end */
    bool force;    /* replace an existing certificate */
};

/* Creates the key and the certificate of a node, and `ssl_dist.conf` for
 * Erlang's -ssl_dist_optfile, whose text is appended to `conf`. ERR_EXISTS:
 * there is a certificate already, without `force`; nothing was changed. */
[[nodiscard]] int pki_issue(const struct pki_node *node, struct buf *conf,
                            struct buf *error);

/* Returns whether a node's name ends with an IP address. Erlang/OTP 25 accepts
 * no certificate for such a name. */
bool pki_is_ip_name(const char *name);

struct pki_certificate {
    char path[PKI_TEXT_SIZE_MAX];    /* of the file */
    char subject[PKI_TEXT_SIZE_MAX]; /* truncated if longer, as the issuer */
    char issuer[PKI_TEXT_SIZE_MAX];
    char serial[64];      /* hexadecimal */
    char fingerprint[65]; /* SHA-256 of the certificate, hexadecimal */
    char role[16];        /* "": none */
    bool is_authority;
    int64_t not_before_s; /* Unix time, as the end */
    int64_t not_after_s;
    struct buf sans; /* blocks, such as "DNS:host" and "email:q1@host" */
};

enum pki_validity { PKI_VALID, PKI_NOT_YET, PKI_EXPIRED };

enum pki_validity pki_validity_at(const struct pki_certificate *certificate,
                                  int64_t now_s);

/* Calls `each` for the certificates in a PEM file or a directory: a node's own,
 * or that of an authority and those of its nodes, sorted by name. The
 * certificate is borrowed until `each` returns. */
[[nodiscard]] int
pki_show(const char *path, struct buf *error, void *arg,
         void (*each)(void *arg, const struct pki_certificate *certificate));

#endif
