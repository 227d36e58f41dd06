/* SPDX-License-Identifier: Apache-2.0
 * Takes the place of sender.c in a program without libcurl, where no sender
 * can be created. */
#include "base/ensure.h"
#include "base/err.h"
#include "outbound/libcurl.h"
#include "outbound/sender.h"

#if !HAS_LIBCURL

int sender_check(const struct sender_config *config, struct buf *error)
{
    (void)config;
    return libcurl_load(error);
}

int sender_new(const struct sender_config *config, struct sender **ret_sender,
               struct buf *error)
{
    (void)ret_sender;
    return sender_check(config, error);
}

/* cppcheck-suppress constParameter ; the signature is given */
void sender_free(struct sender *sender)
{
    ensure(sender == NULL);
}

int sender_send(struct sender *sender, struct bytes body)
{
    (void)sender;
    (void)body;
    return ERR_UNSUPPORTED;
}

void sender_get_state(const struct sender *sender,
                      struct sender_state *ret_state)
{
    (void)sender;
    *ret_state = (struct sender_state){.queued = 0};
}

void sender_flush(const struct sender *sender, uint32_t wait_ms)
{
    (void)sender;
    (void)wait_ms;
}

#endif
