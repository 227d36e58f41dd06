/* SPDX-License-Identifier: Apache-2.0
 * Reads the node name and the role from a certificate's alternative names
 * (`quorate pki` makes such certificates, and other tools can). Private to io/.
 *
 *   email:q1@host               the node name
 *   DNS:host, IP:10.0.0.1       its host, if there is no e-mail address
 *   URI:urn:quorate:role:member the role that it may have */
#ifndef QUORATE_IO_TLS_NAMES_H
#define QUORATE_IO_TLS_NAMES_H

#include "base/bytes.h"

#include <openssl/x509.h>
#include <stddef.h>

/* Returns whether a node with this certificate may have the name: it is one of
 * the e-mail addresses, or the name of a command that uses the certificate.
 * Without e-mail addresses its host must be in the certificate. */
[[nodiscard]] bool tls_names_allow(X509 *certificate, struct bytes node_name);

/* Returns the role with the fewest rights that the certificate names, a static
 * text; "client" if one of the roles is unknown, "" if there is none. */
const char *tls_names_role(X509 *certificate);

/* Writes a node name that the certificate allows: the first e-mail address that
 * is a node name, or else `quorate` at the first host. Returns its size, 0 if
 * there is none or no capacity. */
size_t tls_names_own(X509 *certificate, char *ret_text, size_t room);

/* Returns whether the certificate names nodes, and not only hosts. */
bool tls_names_has_node(X509 *certificate);

#endif
