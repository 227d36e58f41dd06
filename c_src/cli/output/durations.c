/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/output/durations.h"

#include "settings/text.h"
#include "settings/value.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    OBSERVATION_MS_MIN = 1000,
    DEADLINE_MS_MIN = 10000,
    TIMEOUT_DIVISOR = 16 /* of the command's default */
};

struct duration_text duration_text(uint64_t ms)
{
    struct duration_text shown = {"0s"};
    struct buf text;

    buf_init(&text, sizeof(shown.text));
    value_put_duration(&text, ms * 1000);
    if (ms > 0 && text.size > 0) {
        (void)snprintf(shown.text, sizeof(shown.text), "%.*s", (int)text.size,
                       text.data);
    }
    buf_close(&text);
    return shown;
}

static void warn(const char *name, uint64_t ms)
{
    (void)fprintf(stderr,
                  "quorate: warning: %s %" PRIu64 " means %" PRIu64
                  "ms; for seconds write %" PRIu64 "s\n",
                  name, ms, ms, ms);
}

static void check(const char *name, const char *text, uint64_t plausible_ms)
{
    struct buf no_text;
    uint64_t ms;

    buf_init(&no_text, 0);
    if (text != NULL && value_number(text_trimmed(bytes_of_string(text)), 1,
                                     plausible_ms - 1, &ms, &no_text) == 0) {
        warn(name, ms);
    }
}

void durations_warn(const struct options *options)
{
    const struct options_local *local = &options->local;

    if (options->timeout_ms > 0 && !options->timeout_has_unit &&
        options->timeout_ms <
            options_default_timeout_ms(options->command) / TIMEOUT_DIVISOR) {
        warn("--timeout", options->timeout_ms);
    }
    check("--min-healthy-time", local->min_healthy_time, OBSERVATION_MS_MIN);
    check("--healthy-deadline", local->healthy_deadline, DEADLINE_MS_MIN);
    check("--progress-deadline", local->progress_deadline, DEADLINE_MS_MIN);
    if (options->command == OPTIONS_REBALANCE && local->word_count == 2) {
        check("pause", local->words[1], DEADLINE_MS_MIN);
    }
}
