/* SPDX-License-Identifier: Apache-2.0
 * The version of this build, and the commit that it was made from. */
#ifndef QUORATE_BASE_VERSION_H
#define QUORATE_BASE_VERSION_H

/* Such as "0.6.0", from erl/quorate.app.src. */
extern const char version_release[];
/* As packaging/commit.sh prints it. */
extern const char version_commit[];
/* Of erl_interface, which has no function for it. */
extern const char version_ei[];

#endif
