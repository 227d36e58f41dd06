/* SPDX-License-Identifier: Apache-2.0
 * The syntax of TOML and of Java properties, for config_values.c. Each function
 * takes the entry at the start of `rest`, which may span lines, and appends its
 * key and its value, as that would be written in an argument. It returns why
 * the entry is invalid, or NULL. Private to cli/. */
#ifndef QUORATE_CLI_ARGUMENTS_CONFIG_FORMATS_H
#define QUORATE_CLI_ARGUMENTS_CONFIG_FORMATS_H

#include "base/buf.h"

/* For the header of a table, `value` stays empty. */
const char *config_toml_entry(struct bytes *rest, struct buf *key,
                              struct buf *value);

const char *config_properties_entry(struct bytes *rest, struct buf *key,
                                    struct buf *value);

#endif
