/* SPDX-License-Identifier: Apache-2.0
 * Copies what identifies a certificate, for rules, logs and reports. */
#include "base/hex.h"
#include "io/tls_internal.h"
#include "io/tls_names.h"

#include <stdio.h>
#include <time.h>

/* Writes as many digits of the SHA-256 fingerprint as fit. */
static void put_fingerprint(const X509 *certificate, char *ret_text,
                            size_t size)
{
    uint8_t digest[EVP_MAX_MD_SIZE];
    unsigned count = 0;

    ret_text[0] = '\0';
    if (X509_digest(certificate, EVP_sha256(), digest, &count) == 1) {
        hex_format(ret_text, size, bytes_of(digest, count));
    }
}

/* OpenSSL escapes all bytes but printable ASCII. */
static void put_name(const X509_NAME *name, char ret_text[TLS_NAME_SIZE])
{
    BIO *bio = BIO_new(BIO_s_mem());
    int size = 0;

    if (bio != NULL && X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253) >= 0) {
        size = BIO_read(bio, ret_text, TLS_NAME_SIZE - 1);
    }
    ret_text[size > 0 ? size : 0] = '\0';
    BIO_free(bio);
}

static uint64_t expiry_s(const X509 *certificate)
{
    struct tm until = {0};
    time_t seconds;

    /* It was read when it was loaded. */
    (void)ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &until);
    seconds = timegm(&until);
    return seconds < 0 ? 0 : (uint64_t)seconds;
}

struct serial tls_serial_of(const X509 *certificate)
{
    const ASN1_INTEGER *number = X509_get0_serialNumber(certificate);

    return serial_of(bytes_of(ASN1_STRING_get0_data(number),
                              (size_t)ASN1_STRING_length(number)));
}

void tls_authority_of(const X509 *certificate,
                      char ret_text[TLS_AUTHORITY_SIZE])
{
    put_fingerprint(certificate, ret_text, TLS_AUTHORITY_SIZE);
}

void tls_identify(X509 *certificate, const STACK_OF(X509) * chain,
                  struct tls_identity *ret_identity)
{
    struct tls_identity identity = {.number = tls_serial_of(certificate),
                                    .not_after_s = expiry_s(certificate),
                                    .role = tls_names_role(certificate),
                                    .names_node =
                                        tls_names_has_node(certificate)};

    put_name(X509_get_subject_name(certificate), identity.subject);
    put_name(X509_get_issuer_name(certificate), identity.issuer);
    serial_format(&identity.number, identity.serial);
    put_fingerprint(certificate, identity.fingerprint,
                    sizeof(identity.fingerprint));
    for (int i = 0; i < sk_X509_num(chain); i++) {
        const X509 *signer = sk_X509_value(chain, i);

        if (expiry_s(signer) < identity.not_after_s) {
            identity.not_after_s = expiry_s(signer);
        }
        tls_authority_of(signer, identity.authority);
    }
    *ret_identity = identity;
}
