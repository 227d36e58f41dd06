/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/isolation.h"

#include "etf/writer.h"

void isolation_wrap(struct buf *wrapped, struct bytes spec)
{
    etf_put_tuple(wrapped, 3);
    etf_put_atom(wrapped, "quorate_isolated");
    etf_put_atom(wrapped, "start_link");
    etf_put_list(wrapped, 1);
    etf_put_raw(wrapped, spec);
    etf_put_nil(wrapped);
}
