/* SPDX-License-Identifier: Apache-2.0
 * Revoked certificates, by serial number. A fingerprint would not do: the
 * holder of a certificate can change its ECDSA signature, and keep it valid.
 *
 * The log, snapshots, backups and messages to agents all have the entries as
 * they are in memory:
 *
 *   serial:160 expiry_s:64 */
#ifndef QUORATE_SECURITY_REVOCATIONS_H
#define QUORATE_SECURITY_REVOCATIONS_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum {
    SERIAL_NUMBER_SIZE = 20, /* bytes (RFC 5280 4.1.2.2) */
    SERIAL_TEXT_SIZE = 2 * SERIAL_NUMBER_SIZE + 1,
    REVOCATION_SIZE = SERIAL_NUMBER_SIZE + 8,
    REVOCATIONS_MAX = 1024,
    REVOCATIONS_SIZE_MAX = REVOCATIONS_MAX * REVOCATION_SIZE,
    /* An entry outlasts its certificate by this time, for wrong clocks. */
    REVOCATION_KEPT_S = 30 * 24 * 3600,
};

#define REVOCATION_FOREVER UINT64_MAX

struct serial {
    uint8_t bytes[SERIAL_NUMBER_SIZE]; /* big-endian */
};

struct revocation {
    struct serial serial;
    uint64_t expiry_s; /* of the certificate, or REVOCATION_FOREVER */
};

/* Zeros are an empty list. */
struct revocations {
    uint8_t *entries; /* owned; sorted by serial number */
    uint32_t count;
    uint32_t sum; /* checksum of the entries, to notice a change */
};

/* Makes a serial number from the last bytes of a big-endian number. */
struct serial serial_of(struct bytes number);

/* Reads hexadecimal digits in either case, also with colons, blanks, `0x` or
 * OpenSSL's `serial=`. */
[[nodiscard]] bool serial_parse(struct bytes text, struct serial *ret_serial);

/* Writes it as `quorate pki show` does. */
void serial_format(const struct serial *serial,
                   char ret_text[SERIAL_TEXT_SIZE]);

void revocation_put(struct buf *entries, const struct revocation *revocation);
/* Reads the next entry. False: there is none. */
bool revocation_next(struct cursor *entries, struct revocation *ret_revocation);

void revocations_close(struct revocations *list);

/* Returns the entries, borrowed until the next change. */
struct bytes revocations_bytes(const struct revocations *list);

bool revocations_have(const struct revocations *list,
                      const struct serial *serial);

/* Drops the entries whose certificates expired long before `now_s`, and adds
 * entries in any order. Of two expiries the later one counts. After
 * ERR_MALFORMED, ERR_LIMIT or ERR_NOMEM nothing has changed. */
[[nodiscard]] int revocations_add(struct revocations *list,
                                  struct bytes entries, uint64_t now_s);

#endif
