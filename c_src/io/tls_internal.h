/* SPDX-License-Identifier: Apache-2.0
 * Structures that the files of io/tls share. */
#ifndef QUORATE_IO_TLS_INTERNAL_H
#define QUORATE_IO_TLS_INTERNAL_H

#include "dist/node_name.h"
#include "io/tls.h"

#include <openssl/ssl.h>

struct tls {
    struct tls_config config;
    struct tls_identity own;
    struct buf authorities;            /* TLS_AUTHORITY_SIZE bytes each */
    const struct revocations *revoked; /* NULL: none */
    SSL_CTX *context;                  /* owned; links have references */
    size_t own_name_size;
    char own_name[NODE_NAME_SIZE_MAX];
};

struct tls_link {
    SSL *ssl;
    BIO *in;                           /* input from the peer; owned by `ssl` */
    BIO *out;                          /* output to the peer; owned by `ssl` */
    X509 *peer;                        /* its certificate once ready; owned */
    struct tls_identity identity;      /* of `peer` */
    const struct revocations *revoked; /* NULL: none */
    bool is_ready;
    bool verifies_name;
    const char *failure;
};

/* tls_identity.c. `chain` is the verified chain, or NULL. */
void tls_identify(X509 *certificate, const STACK_OF(X509) * chain,
                  struct tls_identity *ret_identity);
struct serial tls_serial_of(const X509 *certificate);
void tls_authority_of(const X509 *certificate,
                      char ret_text[TLS_AUTHORITY_SIZE]);

#endif
