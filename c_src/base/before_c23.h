/* SPDX-License-Identifier: Apache-2.0
 * The keywords of C23 that c_src uses, for the compilers of Debian 12 and
 * Ubuntu 22.04. The Makefile includes this file for them, since the daemon is
 * also compiled in users' images, and for arm64 by Debian's cross compiler. */
#ifndef QUORATE_BASE_BEFORE_C23_H
#define QUORATE_BASE_BEFORE_C23_H

#if __STDC_VERSION__ < 202311L
#include <stdbool.h>

/* NOLINTBEGIN(readability-identifier-naming) */
#define static_assert _Static_assert
#define thread_local  _Thread_local
#define typeof        __typeof__
/* NOLINTEND(readability-identifier-naming) */
#endif

#endif
