/* SPDX-License-Identifier: Apache-2.0
 * Functions shared by the files of pki/. The caller frees returned objects with
 * OpenSSL's functions. */
#ifndef QUORATE_PKI_PKI_INTERNAL_H
#define QUORATE_PKI_PKI_INTERNAL_H

#include "pki/pki.h"

#include <openssl/evp.h>
#include <openssl/x509v3.h>

enum {
    PKI_PEM_SIZE_MAX = 1024 * 1024, /* size limit of files that are read */
};

/* --- pki_names.c ---------------------------------------------------------- */

/* Check the name of a cluster, or a role. ERR_BADARG. */
[[nodiscard]] int pki_check_cluster(const char *cluster, struct buf *error);
[[nodiscard]] int pki_check_role(const char *role, struct buf *error);

/* Returns the alternative names of a node whose name was checked. */
[[nodiscard]] int pki_make_sans(const struct pki_node *node,
                                GENERAL_NAMES **ret_sans, struct buf *error);

/* --- pki_make.c ----------------------------------------------------------- */

/* Creates a key. ERR_NOMEM. */
[[nodiscard]] int pki_make_key(EVP_PKEY **ret_key);

/* Creates the certificate of an authority for its own key. ERR_NOMEM. */
[[nodiscard]] int pki_make_authority(const char *cluster, uint32_t days,
                                     EVP_PKEY *key, X509 **ret_certificate);

struct pki_signer {
    X509 *certificate;
    EVP_PKEY *key;
};

/* Creates the certificate for a node's key. ERR_NOMEM. */
[[nodiscard]] int pki_make_node(const struct pki_signer *signer,
                                const struct pki_node *node,
                                const GENERAL_NAMES *sans, EVP_PKEY *key,
                                X509 **ret_certificate);

/* --- pki_files.c ---------------------------------------------------------- */

/* Writes DIR/FILE into PATH_MAX bytes. ERR_BADARG: too long, with a line in
 * `error`. */
[[nodiscard]] int pki_path(const char *dir, const char *file, char *ret_path,
                           struct buf *error);

/* Creates the directory if needed, and locks it until pki_unlock_dir(). Refuses
 * a directory that others may write to. */
[[nodiscard]] int pki_lock_dir(const char *dir, int *ret_fd, struct buf *error);
void pki_unlock_dir(int fd);

[[nodiscard]] int pki_write_key(const char *path, EVP_PKEY *key,
                                struct buf *error);
[[nodiscard]] int pki_write_certificate(const char *path, X509 *certificate,
                                        struct buf *error);
[[nodiscard]] int pki_read_key(const char *path, EVP_PKEY **ret_key,
                               struct buf *error);

/* Reads a file into memory for OpenSSL. */
[[nodiscard]] int pki_read_pem(const char *path, BIO **ret_bio,
                               struct buf *error);

/* Appends "cannot WHAT PATH: why", and returns `err`. */
int pki_fail(struct buf *error, int err, const char *what, const char *path);

#endif
