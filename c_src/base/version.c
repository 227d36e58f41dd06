/* SPDX-License-Identifier: Apache-2.0
 * The Makefile defines these macros for this file alone, so that a new commit
 * compiles nothing else again. Linters and simulators do without them. */
#include "base/version.h"

#ifndef QUORATE_RELEASE
#define QUORATE_RELEASE "unknown"
#define QUORATE_COMMIT  "unknown"
#define QUORATE_EI      "unknown"
#endif

const char version_release[] = QUORATE_RELEASE;
const char version_commit[] = QUORATE_COMMIT;
const char version_ei[] = QUORATE_EI;
