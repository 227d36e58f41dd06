/* SPDX-License-Identifier: Apache-2.0
 * Structures that the files of io/tls share. */
#ifndef QUORATE_IO_TLS_INTERNAL_H
#define QUORATE_IO_TLS_INTERNAL_H

#include "dist/node_name.h"
#include "io/tls.h"

#include <openssl/ssl.h>

struct tls {
    struct tls_config config;
    uint64_t valid_until_s;
    SSL_CTX *context; /* owned; links have references */
    size_t own_name_size;
    char own_name[NODE_NAME_SIZE_MAX];
};

struct tls_link {
    SSL *ssl;
    BIO *in;    /* input from the peer; owned by `ssl` */
    BIO *out;   /* output to the peer; owned by `ssl` */
    X509 *peer; /* its certificate once ready; owned */
    bool is_ready;
    bool verifies_name;
    const char *failure;
};

#endif
