/* SPDX-License-Identifier: Apache-2.0 */
#include "io/polling.h"

bool polling_turn(struct polling *polling)
{
    if (polling->turns_left == 0) {
        return true;
    }
    polling->turns_left--;
    return false;
}

static void begin_pause(struct polling *polling)
{
    if (polling->pause == 0) {
        polling->pause = POLLING_PAUSE_MIN;
    } else if (polling->pause < POLLING_PAUSE_MAX) {
        polling->pause *= 2;
    }
    polling->turns_left = polling->pause;
    polling->credit = 0;
}

void polling_note(struct polling *polling, bool is_hit)
{
    if (is_hit && polling->credit < POLLING_CREDIT_MAX) {
        polling->credit++;
    } else if (is_hit) {
        polling->pause = 0;
    } else if (polling->credit >= POLLING_MISS_COST) {
        polling->credit -= POLLING_MISS_COST;
    } else {
        begin_pause(polling);
    }
}
