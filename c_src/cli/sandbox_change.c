/* SPDX-License-Identifier: Apache-2.0
 * The commands of `quorate sandbox` that take only an id: show, stop, sleep,
 * wake, pin and unpin. */
#include "cli/commands.h"
#include "cli/render.h"
#include "etf/writer.h"

static void put_call_of(struct buf *out, const char *function,
                        const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, function);
    etf_put_list(out, 1);
    etf_put_string_binary(out, options->local.words[0]);
    etf_put_nil(out);
}

static void put_show(struct buf *out, const struct options *options)
{
    put_call_of(out, "sandbox", options);
}

static void put_stop(struct buf *out, const struct options *options)
{
    put_call_of(out, "stop_sandbox", options);
}

static void put_sleep(struct buf *out, const struct options *options)
{
    put_call_of(out, "sleep", options);
}

static void put_wake(struct buf *out, const struct options *options)
{
    put_call_of(out, "wake", options);
}

static void put_pin(struct buf *out, const struct options *options)
{
    put_call_of(out, "pin", options);
}

static void put_unpin(struct buf *out, const struct options *options)
{
    put_call_of(out, "unpin", options);
}

const struct question sandbox_show_question = {
    .put_call = put_show,
    .render = sandbox_render,
};

const struct question sandbox_stop_question = {
    .put_call = put_stop,
    .render = render_nothing,
};

const struct question sandbox_sleep_question = {
    .put_call = put_sleep,
    .render = render_nothing,
};

const struct question sandbox_wake_question = {
    .put_call = put_wake,
    .render = render_nothing,
};

const struct question sandbox_pin_question = {
    .put_call = put_pin,
    .render = render_nothing,
};

const struct question sandbox_unpin_question = {
    .put_call = put_unpin,
    .render = render_nothing,
};
