/* SPDX-License-Identifier: Apache-2.0 */
#include "io/linked.h"

#include <openssl/crypto.h>
#include <uv.h>

#ifdef __GLIBC__
#include <gnu/libc-version.h>
#endif

const char *linked_libuv(void)
{
    return uv_version_string();
}

const char *linked_openssl(void)
{
    return OpenSSL_version(OPENSSL_VERSION_STRING);
}

const char *linked_glibc(void)
{
#ifdef __GLIBC__
    return gnu_get_libc_version();
#else
    return NULL;
#endif
}
