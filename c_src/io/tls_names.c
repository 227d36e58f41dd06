/* SPDX-License-Identifier: Apache-2.0
 * Reads the alternative names of a certificate. OpenSSL's host check is not
 * used, because the node name comes from the handshake of the distribution
 * protocol. */
#include "io/tls_names.h"

#include "dist/node_name.h"
#include "io/tls.h"

#include <arpa/inet.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

enum { ROLE_COUNT = 3 };

/* In ascending order of their rights. */
static const char *const roles[ROLE_COUNT] = {"client", "worker", "member"};

static struct bytes bytes_of_asn1(const ASN1_STRING *string)
{
    int size = ASN1_STRING_length(string);

    return bytes_of(ASN1_STRING_get0_data(string), size < 0 ? 0 : (size_t)size);
}

static GENERAL_NAMES *names_of(X509 *certificate)
{
    return X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
}

/* Returns whether a node name is that of a command, NAME-cli-...@HOST, for the
 * address NAME@HOST. */
static bool is_command_of(struct bytes address, struct bytes node_name)
{
    static const size_t mark_size = sizeof(TLS_COMMAND_MARK) - 1;
    struct bytes alive;
    struct bytes host;
    struct bytes own_alive;
    struct bytes own_host;

    return node_name_split(address, &own_alive, &own_host) == 0 &&
           node_name_split(node_name, &alive, &host) == 0 &&
           bytes_equal(host, own_host) &&
           alive.size > own_alive.size + mark_size &&
           memcmp(alive.data, own_alive.data, own_alive.size) == 0 &&
           memcmp(alive.data + own_alive.size, TLS_COMMAND_MARK, mark_size) ==
               0;
}

/* Returns whether an e-mail address matches the name, and whether there is any
 * address. */
static bool fits_address(const GENERAL_NAMES *names, struct bytes node_name,
                         bool *ret_has_address)
{
    *ret_has_address = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        struct bytes address;

        if (name->type != GEN_EMAIL) {
            continue;
        }
        *ret_has_address = true;
        address = bytes_of_asn1(name->d.rfc822Name);
        if (bytes_equal(address, node_name) ||
            is_command_of(address, node_name)) {
            return true;
        }
    }
    return false;
}

static bool fits_host(X509 *certificate, struct bytes node_name)
{
    char text[NODE_NAME_SIZE_MAX + 1];
    struct bytes alive;
    struct bytes host;

    if (node_name_split(node_name, &alive, &host) != 0) {
        return false;
    }
    memcpy(text, host.data, host.size);
    text[host.size] = '\0';
    return X509_check_host(certificate, text, host.size,
                           X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) == 1 ||
           X509_check_ip_asc(certificate, text, 0) == 1;
}

bool tls_names_allow(X509 *certificate, struct bytes node_name)
{
    GENERAL_NAMES *names = names_of(certificate);
    bool has_address;
    bool fits = fits_address(names, node_name, &has_address);

    GENERAL_NAMES_free(names);
    return has_address ? fits : fits_host(certificate, node_name);
}

bool tls_names_has_node(X509 *certificate)
{
    GENERAL_NAMES *names = names_of(certificate);
    bool has_address;

    (void)fits_address(names, bytes_of_string(""), &has_address);
    GENERAL_NAMES_free(names);
    return has_address;
}

/* Returns the index of the role in a URI; unknown roles have the lowest one.
 * -1: not a role's URI. */
static int role_of(struct bytes uri)
{
    static const size_t prefix_size = sizeof(TLS_ROLE_URI) - 1;

    if (uri.size < prefix_size ||
        memcmp(uri.data, TLS_ROLE_URI, prefix_size) != 0) {
        return -1;
    }
    uri = bytes_of(uri.data + prefix_size, uri.size - prefix_size);
    for (int i = 0; i < ROLE_COUNT; i++) {
        if (bytes_is(uri, roles[i])) {
            return i;
        }
    }
    return 0;
}

const char *tls_names_role(X509 *certificate)
{
    GENERAL_NAMES *names = names_of(certificate);
    int least = -1;

    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        int role =
            name->type == GEN_URI
                ? role_of(bytes_of_asn1(name->d.uniformResourceIdentifier))
                : -1;

        if (role >= 0 && (least < 0 || role < least)) {
            least = role;
        }
    }
    GENERAL_NAMES_free(names);
    return least < 0 ? "" : roles[least];
}

/* Writes the host of an alternative name; for a wildcard, one that matches. 0:
 * not a host, or no capacity. */
static int put_host(const GENERAL_NAME *name, char *text, size_t room)
{
    struct bytes value;

    if (name->type == GEN_DNS) {
        value = bytes_of_asn1(name->d.dNSName);
        if (value.size > 1 && value.data[0] == '*') {
            return snprintf(text, room, "quorate%.*s", (int)value.size - 1,
                            (const char *)value.data + 1);
        }
        return snprintf(text, room, "%.*s", (int)value.size,
                        (const char *)value.data);
    }
    if (name->type == GEN_IPADD) {
        value = bytes_of_asn1(name->d.iPAddress);
        if ((value.size == sizeof(struct in_addr) ||
             value.size == sizeof(struct in6_addr)) &&
            inet_ntop(value.size == sizeof(struct in_addr) ? AF_INET : AF_INET6,
                      value.data, text, (socklen_t)room) != NULL) {
            return (int)strlen(text);
        }
    }
    return 0;
}

/* Writes the first e-mail address that is a node name. */
static size_t first_email(const GENERAL_NAMES *names, char *ret_text,
                          size_t room)
{
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);

        if (name->type == GEN_EMAIL) {
            struct bytes address = bytes_of_asn1(name->d.rfc822Name);

            if (node_name_is_valid(address) && address.size <= room) {
                memcpy(ret_text, address.data, address.size);
                return address.size;
            }
        }
    }
    return 0;
}

size_t tls_names_own(X509 *certificate, char *ret_text, size_t room)
{
    static const char alive[] = "quorate@";
    static const size_t alive_size = sizeof(alive) - 1;
    GENERAL_NAMES *names = names_of(certificate);
    char text[NODE_NAME_SIZE_MAX + 1];
    size_t size = first_email(names, ret_text, room);

    memcpy(text, alive, alive_size);
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && size == 0; i++) {
        int host_size = put_host(sk_GENERAL_NAME_value(names, i),
                                 text + alive_size, sizeof(text) - alive_size);
        size_t whole = alive_size + (size_t)(host_size > 0 ? host_size : 0);

        if (host_size > 0 && whole < sizeof(text) && whole <= room &&
            tls_names_allow(certificate, bytes_of(text, whole))) {
            memcpy(ret_text, text, whole);
            size = whole;
        }
    }
    GENERAL_NAMES_free(names);
    return size;
}
