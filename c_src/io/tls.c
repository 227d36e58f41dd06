/* SPDX-License-Identifier: Apache-2.0
 * The OpenSSL context for new links. A reload replaces it; the old one is freed
 * with its last link. */
#include "io/tls.h"

#include "base/err.h"
#include "base/mem.h"
#include "io/sys.h"
#include "io/tls_internal.h"
#include "io/tls_names.h"
#include "settings/settings.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <string.h>
#include <unistd.h>

enum { AUTHORITIES_SIZE_MAX = 1024 * 1024 }; /* bytes */

/* Appends OpenSSL's reason for the last failure. */
static void put_reason(struct buf *error)
{
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());

    buf_printf(error, "%s", reason == NULL ? "no reason is known" : reason);
    ERR_clear_error();
}

/* Checks that a file can be read, and the key by this process alone. */
static int check_file(const char *what, const char *path, bool is_secret,
                      struct buf *error)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int rv = 0;

    if (fd < 0) {
        buf_printf(error, "cannot read the %s %s: %s", what, path,
                   strerror(errno));
        return errno == ENOENT || errno == ENOTDIR ? ERR_NOT_FOUND : ERR_IO;
    }
    if (is_secret) {
        rv = sys_check_secret(fd, what, path, error);
    }
    (void)close(fd); /* nothing was written */
    return rv;
}

/* Replaces the question at the terminal, which would block the loop. Sets `arg`
 * to tell that a pass phrase was needed. */
/* NOLINTNEXTLINE(readability-non-const-parameter): OpenSSL's type. */
static int no_passphrase(char *text, int size, int rwflag, void *arg)
{
    bool *is_encrypted = (bool *)arg;

    (void)text;
    (void)size;
    (void)rwflag;
    *is_encrypted = true;
    return -1;
}

static int load_certificate(SSL_CTX *context, const char *path,
                            struct buf *error)
{
    int rv = check_file("certificate", path, false, error);

    if (rv == 0 && SSL_CTX_use_certificate_chain_file(context, path) != 1) {
        buf_printf(error, "%s holds no certificate in PEM form (", path);
        put_reason(error);
        buf_printf(error, "); `quorate pki issue` makes one");
        rv = ERR_BADARG;
    }
    return rv;
}

static int load_key(SSL_CTX *context, const struct tls_config *config,
                    struct buf *error)
{
    const char *path = config->key_file;
    bool is_encrypted = false;
    int rv = check_file("key", path, true, error);

    if (rv != 0) {
        return rv;
    }
    SSL_CTX_set_default_passwd_cb_userdata(context, &is_encrypted);
    /* OpenSSL accepts a key of another type, and then has no certificate for
     * it. */
    rv = SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM) == 1 &&
                 SSL_CTX_check_private_key(context) == 1
             ? 0
             : ERR_BADARG;
    SSL_CTX_set_default_passwd_cb_userdata(context, NULL);
    if (is_encrypted) {
        ERR_clear_error();
        buf_printf(
            error,
            "the key %s is encrypted, and there is nobody to ask for its "
            "pass phrase; `openssl pkey -in %s` shows it without one",
            path, path);
    } else if (rv != 0) {
        buf_printf(error,
                   "%s holds no key in PEM form that fits the certificate %s "
                   "(",
                   path, config->cert_file);
        put_reason(error);
        buf_printf(error, "); give both as they were issued together");
    }
    return rv;
}

static int load_authorities(SSL_CTX *context, const char *path,
                            struct buf *error)
{
    STACK_OF(X509_NAME) * names;
    int rv = check_file("authorities", path, false, error);

    if (rv != 0) {
        return rv;
    }
    /* The order matters: the second call would ask for the pass phrase of an
     * encrypted file, on which the first one fails. */
    names = SSL_CTX_load_verify_locations(context, path, NULL) == 1
                ? SSL_load_client_CA_file(path)
                : NULL;
    if (names == NULL) {
        sk_X509_NAME_pop_free(names, X509_NAME_free);
        buf_printf(error, "%s holds no certificate of an authority (", path);
        put_reason(error);
        buf_printf(error, "); give the ca.pem of the cluster");
        return ERR_BADARG;
    }
    SSL_CTX_set_client_CA_list(context, names); /* takes them */
    return 0;
}

/* Sets everything that doesn't depend on files. Erlang nodes renegotiate TLS
 * 1.2 after 2^28 records, and drop a link that refuses. */
static bool set_rules(SSL_CTX *context)
{
    SSL_CTX_set_verify(context,
                       SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    (void)SSL_CTX_set_options(context, SSL_OP_NO_TICKET |
                                           SSL_OP_ALLOW_CLIENT_RENEGOTIATION |
                                           SSL_OP_NO_COMPRESSION);
    (void)SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    (void)SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE |
                                        SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                        SSL_MODE_RELEASE_BUFFERS);
    return SSL_CTX_set_num_tickets(context, 0) == 1 &&
           SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1;
}

static int make_context(const struct tls_config *config, SSL_CTX **ret_context,
                        struct buf *error)
{
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    int rv = ERR_NOMEM;

    if (context != NULL && set_rules(context)) {
        SSL_CTX_set_default_passwd_cb(context, no_passphrase);
        rv = load_certificate(context, config->cert_file, error);
        rv = rv != 0 ? rv : load_key(context, config, error);
        rv = rv != 0 ? rv : load_authorities(context, config->ca_file, error);
    } else {
        buf_printf(error, "TLS cannot be set up: ");
        put_reason(error);
    }
    if (rv != 0) {
        SSL_CTX_free(context);
        return rv;
    }
    *ret_context = context;
    return 0;
}

/* Refuses an expired certificate, since every peer would. At the start it is
 * accepted nevertheless: the clock may be wrong, and be corrected later. */
static int check_dates(const struct tls *tls, const SSL_CTX *context,
                       struct buf *error)
{
    const X509 *certificate = SSL_CTX_get0_certificate(context);
    const char *why = NULL;

    if (X509_cmp_current_time(X509_get0_notAfter(certificate)) < 0) {
        why = "has expired";
    } else if (X509_cmp_current_time(X509_get0_notBefore(certificate)) > 0) {
        why = "is not valid yet";
    }
    if (tls->context == NULL || why == NULL) {
        return 0;
    }
    buf_printf(error,
               "the certificate %s %s; `quorate pki issue --force` "
               "makes a new one",
               tls->config.cert_file, why);
    return ERR_BADARG;
}

static int ignore_dates(int is_ok, X509_STORE_CTX *check)
{
    int reason = X509_STORE_CTX_get_error(check);

    return is_ok || reason == X509_V_ERR_CERT_HAS_EXPIRED ||
           reason == X509_V_ERR_CERT_NOT_YET_VALID;
}

/* Verifies our own certificate with our own authorities, without the dates, for
 * a purpose of OpenSSL. Returns X509_V_OK or the reason. */
static int verify_chain(SSL_CTX *context, const char *purpose,
                        struct tls_identity *ret_identity)
{
    X509 *certificate = SSL_CTX_get0_certificate(context);
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    STACK_OF(X509) *sent = NULL;
    int reason = X509_V_ERR_OUT_OF_MEM;

    (void)SSL_CTX_get0_chain_certs(context, &sent);
    if (check != NULL &&
        X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context), certificate,
                            sent) == 1 &&
        X509_STORE_CTX_set_default(check, purpose) == 1) {
        /* With dates it prefers a valid authority to an expired namesake. */
        X509_STORE_CTX_set_verify_cb(check, ignore_dates);
        reason = X509_verify_cert(check) == 1 ? X509_V_OK
                                              : X509_STORE_CTX_get_error(check);
    }
    tls_identify(certificate,
                 reason == X509_V_OK ? X509_STORE_CTX_get0_chain(check) : NULL,
                 ret_identity);
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return reason;
}

static bool allows_member(const struct tls_identity *identity)
{
    return identity->role[0] == '\0' || strcmp(identity->role, "member") == 0;
}

static bool may_dial(SSL_CTX *context)
{
    struct tls_identity identity;

    return verify_chain(context, "ssl_client", &identity) == X509_V_OK;
}

/* Refuses a certificate that is worse than the certificate in use. */
static int check_renewal(const struct tls *tls, SSL_CTX *context,
                         const struct tls_identity *next, struct buf *error)
{
    const struct tls_config *config = &tls->config;

    if (next->not_after_s < sys_wall_s()) {
        buf_printf(
            error,
            "the authority of the certificate %s has expired; renew %s first",
            config->cert_file, config->ca_file);
    } else if (tls->revoked != NULL &&
               revocations_have(tls->revoked, &next->number)) {
        buf_printf(error,
                   "the certificate %s is revoked; `quorate pki issue --force` "
                   "makes a new one",
                   config->cert_file);
    } else if (allows_member(&tls->own) && !allows_member(next)) {
        buf_printf(error,
                   "the certificate %s has the role %s; issue it with `--role "
                   "member`",
                   config->cert_file, next->role);
    } else if (may_dial(tls->context) && !may_dial(context)) {
        buf_printf(error,
                   "the certificate %s lacks the key usage clientAuth, so "
                   "peers would refuse this member's connections",
                   config->cert_file);
    } else {
        return 0;
    }
    return ERR_BADARG;
}

/* Refuses a certificate with which no peer would accept this member. */
static int check_as_peer(const struct tls *tls, SSL_CTX *context,
                         struct tls_identity *ret_identity, struct buf *error)
{
    const struct tls_config *config = &tls->config;
    int reason = verify_chain(context, "ssl_server", ret_identity);

    if (config->member == NULL) {
        return 0;
    }
    if (reason != X509_V_OK) {
        buf_printf(error,
                   "the certificate %s fails verification with the authorities "
                   "in %s (%s); give a certificate of this cluster",
                   config->cert_file, config->ca_file,
                   X509_verify_cert_error_string(reason));
        return ERR_BADARG;
    }
    if (config->verify_name &&
        !tls_names_allow(SSL_CTX_get0_certificate(context),
                         bytes_of_string(config->member))) {
        buf_printf(error,
                   "the certificate %s is not for %s; `quorate pki issue "
                   "--role member %s` makes one",
                   config->cert_file, config->member, config->member);
        return ERR_BADARG;
    }
    return tls->context == NULL
               ? 0
               : check_renewal(tls, context, ret_identity, error);
}

static int list_authorities(const SSL_CTX *context, struct buf *list,
                            struct buf *error)
{
    const STACK_OF(X509_OBJECT) *objects =
        X509_STORE_get0_objects(SSL_CTX_get_cert_store(context));

    for (int i = 0; i < sk_X509_OBJECT_num(objects); i++) {
        const X509 *certificate =
            X509_OBJECT_get0_X509(sk_X509_OBJECT_value(objects, i));
        char authority[TLS_AUTHORITY_SIZE] = "";

        if (certificate != NULL) {
            tls_authority_of(certificate, authority);
            buf_put(list, authority, sizeof(authority));
        }
    }
    if (buf_error(list) != 0) {
        buf_printf(error, "%s", err_text(buf_error(list)));
    }
    return buf_error(list);
}

int tls_reload(struct tls *tls, struct buf *error)
{
    SSL_CTX *context = NULL;
    struct tls_identity own;
    struct buf authorities;
    int rv = make_context(&tls->config, &context, error);

    if (rv != 0) {
        return rv;
    }
    buf_init(&authorities, AUTHORITIES_SIZE_MAX);
    rv = check_dates(tls, context, error);
    rv = rv != 0 ? rv : check_as_peer(tls, context, &own, error);
    rv = rv != 0 ? rv : list_authorities(context, &authorities, error);
    if (rv != 0) {
        buf_close(&authorities);
        SSL_CTX_free(context);
        return rv;
    }
    SSL_CTX_free(tls->context);
    buf_close(&tls->authorities);
    tls->context = context;
    tls->authorities = authorities;
    tls->own = own;
    tls->own_name_size = tls_names_own(SSL_CTX_get0_certificate(context),
                                       tls->own_name, sizeof(tls->own_name));
    return 0;
}

int tls_new(const struct tls_config *config, struct tls **ret_tls,
            struct buf *error)
{
    struct tls *tls = mem_alloc(sizeof(*tls));
    int rv;

    if (tls == NULL) {
        buf_printf(error, "%s", err_text(ERR_NOMEM));
        return ERR_NOMEM;
    }
    tls->config = *config;
    rv = tls_reload(tls, error);
    if (rv != 0) {
        tls_free(tls);
        return rv;
    }
    *ret_tls = tls;
    return 0;
}

static int open_for(const char *member, const struct settings *settings,
                    struct tls **ret_tls, struct buf *error)
{
    const struct tls_config config = {.member = member,
                                      .cert_file = settings->tls_cert_file,
                                      .key_file = settings->tls_key_file,
                                      .ca_file = settings->tls_ca_file,
                                      .verify_name = settings->verify_name ==
                                                     SETTINGS_VERIFY_STRICT};
    bool is_on;
    int rv = settings_check_tls(settings, &is_on, error);

    if (rv == 0 && is_on) {
        return tls_new(&config, ret_tls, error);
    }
    if (rv == 0) {
        *ret_tls = NULL;
    }
    return rv;
}

int tls_open(const struct settings *settings, struct tls **ret_tls,
             struct buf *error)
{
    return open_for(NULL, settings, ret_tls, error);
}

int tls_open_member(const struct settings *settings, struct tls **ret_tls,
                    struct buf *error)
{
    return open_for(settings->name[0] == '\0' ? NULL : settings->name, settings,
                    ret_tls, error);
}

void tls_free(struct tls *tls)
{
    if (tls != NULL) {
        SSL_CTX_free(tls->context);
        buf_close(&tls->authorities);
        mem_free(tls);
    }
}

struct bytes tls_own_name(const struct tls *tls)
{
    return bytes_of(tls->own_name, tls->own_name_size);
}

uint64_t tls_valid_until_s(const struct tls *tls)
{
    return tls->own.not_after_s;
}

const struct tls_identity *tls_own_identity(const struct tls *tls)
{
    return &tls->own;
}

const char *tls_authority(const struct tls *tls, size_t position)
{
    return position < tls->authorities.size / TLS_AUTHORITY_SIZE
               ? (const char *)tls->authorities.data +
                     position * TLS_AUTHORITY_SIZE
               : NULL;
}

bool tls_trusts(const struct tls *tls, const char *authority)
{
    const char *trusted;

    for (size_t i = 0; (trusted = tls_authority(tls, i)) != NULL; i++) {
        if (strcmp(trusted, authority) == 0) {
            return true;
        }
    }
    return false;
}

void tls_set_revocations(struct tls *tls, const struct revocations *revoked)
{
    tls->revoked = revoked;
}
