/* SPDX-License-Identifier: Apache-2.0
 * Decodes the options of a spawn request (erts: erlang:spawn_opt/4,
 * erlang:spawn_request/5). */
#ifndef QUORATE_DIST_OPTIONS_H
#define QUORATE_DIST_OPTIONS_H

#include "etf/reader.h"

struct spawn_options {
    bool is_linked;
    bool is_monitored;
    bool is_bad; /* has an option that a virtual machine would refuse */
};

/* Reads the list of options. ERR_BADARG if it is not a proper list. */
[[nodiscard]] int spawn_options_read(struct etf_reader *reader,
                                     struct spawn_options *ret_options);

#endif
