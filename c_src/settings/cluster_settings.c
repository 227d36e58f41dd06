/* SPDX-License-Identifier: Apache-2.0 */
#include "settings/cluster_settings.h"

#include "base/ensure.h"
#include "base/err.h"
#include "etf/match.h"
#include "etf/writer.h"
#include "settings/settings.h"
#include "settings/text.h"
#include "settings/value.h"

enum { TEXT_SIZE_MAX = 64 };

bool cluster_setting_exists(struct bytes key)
{
#define NAME(name) #name " "
    return text_is_among(key, CLUSTER_SETTINGS(NAME));
#undef NAME
}

bool cluster_setting_is_lease_time(struct bytes key)
{
    return text_is_among(
        key, "lease_profile stop_budget_ms ttl_leader_ms ttl_owner_ms");
}

/* Other terms leave the text empty. */
static void put_text(struct buf *text, struct bytes raw)
{
    int64_t number;

    if (TERM_MATCH(raw, AS_I64(&number)) == 0) {
        buf_printf(text, "%lld", (long long)number);
    } else {
        buf_put_bytes(text, term_has_type(raw, ETF_STRING) ? term_string(raw)
                                                           : term_text(raw));
    }
}

static int parse(const struct setting *setting, struct bytes text,
                 uint32_t *ret_value, struct buf *error)
{
    uint64_t ms;
    int rv;

    if (text.size == 0) {
        buf_printf(error, "give %s",
                   setting->type == SETTING_WORD
                       ? "a word, as for the member's own setting"
                       : "milliseconds, or a duration such as 90s");
        return ERR_BADARG;
    }
    if (setting->type == SETTING_WORD) {
        return value_word(text, setting->words, setting->refusal, ret_value,
                          error);
    }
    rv = value_duration(text, VALUE_MS, setting->min, setting->max, &ms, error);
    if (rv == 0) {
        *ret_value = (uint32_t)ms;
    }
    return rv;
}

int cluster_setting_parse(struct bytes key, struct bytes raw,
                          uint32_t *ret_value, struct buf *error)
{
    struct buf text;
    int rv;

    ensure(cluster_setting_exists(key));
    buf_init(&text, TEXT_SIZE_MAX);
    put_text(&text, raw);
    rv = buf_error(&text) == ERR_NOMEM
             ? ERR_NOMEM
             : parse(settings_find(key), text_trimmed(buf_bytes(&text)),
                     ret_value, error);
    buf_close(&text);
    return rv;
}

void cluster_setting_put(struct buf *term, struct bytes key, uint32_t value)
{
    const struct setting *setting = settings_find(key);

    ensure(setting != NULL);
    if (setting->type == SETTING_WORD) {
        etf_put_atom(term, setting->words[value]);
    } else {
        etf_put_u64(term, value);
    }
}
