/* SPDX-License-Identifier: Apache-2.0
 * What `quorate security revoke` has closed: it lists the links of the
 * certificates and their holders before and after. Private to cli/. */
#ifndef QUORATE_CLI_COMMANDS_REVOKE_REPORT_H
#define QUORATE_CLI_COMMANDS_REVOKE_REPORT_H

#include "cli/client/ask.h"

/* Runs the command's question, and reports on standard error. `entries` are the
 * certificates (security/revocations.h). CLI_EXIT_TEMPFAIL also if they are
 * revoked, but a link is known to be still open. */
[[nodiscard]] enum cli_exit revoke_with_report(const struct options *options,
                                               struct bytes entries);

#endif
