/* SPDX-License-Identifier: Apache-2.0
 * The remedies of check_table.h that differ for an embedded member. Its user
 * has never started a member, and knows only the application's node, log and
 * configuration. Private to monitoring/. */
#ifndef QUORATE_NODE_MONITORING_EMBEDDED_ADVICE_H
#define QUORATE_NODE_MONITORING_EMBEDDED_ADVICE_H

/* Returns the remedy for the check of this name; NULL: that of the table. */
const char *embedded_advice(const char *check);

#endif
