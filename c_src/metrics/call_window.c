/* SPDX-License-Identifier: Apache-2.0 */
#include "metrics/call_window.h"

enum {
    MINUTE_SLOTS = 60000 / CALL_SLOT_MS,
    RAISED_MIN = 5,
    RAISED_PERCENT_MIN = 5,
    RAISING_SLOTS_MIN = 4,
};

void call_counts_add(struct call_counts *to, const struct call_counts *counts)
{
    to->calls += counts->calls;
    to->errors += counts->errors;
    to->raised += counts->raised;
    to->exceptions += counts->exceptions;
    to->job_errors += counts->job_errors;
    to->sum_us += counts->sum_us;
    for (size_t i = 0; i < HISTOGRAM_BUCKETS_MAX; i++) {
        to->buckets[i] += counts->buckets[i];
    }
}

uint64_t call_counts_p99_us(const struct call_counts *counts)
{
    uint64_t total = 0;
    uint64_t low = 0;
    double rank;

    for (size_t i = 0; i < HISTOGRAM_BUCKETS_MAX; i++) {
        total += counts->buckets[i];
    }
    rank = 0.99 * (double)total;
    for (size_t i = 0; total > 0 && i + 1 < HISTOGRAM_BUCKETS_MAX; i++) {
        uint64_t high = histogram_bound_us(HISTOGRAM_NETWORK, i);
        double count = (double)counts->buckets[i];

        if (rank <= count) {
            return low + (uint64_t)((double)(high - low) * rank / count);
        }
        rank -= count;
        low = high;
    }
    return low;
}

/* Begins so high that no age leads below 1. */
static uint64_t number_at(uint64_t now_ms)
{
    return now_ms / CALL_SLOT_MS + CALL_RING;
}

static void add_to_slot(struct call_window *window, uint64_t number,
                        const struct call_counts *counts)
{
    size_t place = (size_t)(number % CALL_RING);

    if (window->numbers[place] != number) {
        window->numbers[place] = number;
        window->slots[place] = (struct call_counts){0};
    }
    call_counts_add(&window->slots[place], counts);
}

void call_window_add(struct call_window *window,
                     const struct call_counts *counts, uint64_t period_ms,
                     uint64_t now_ms)
{
    uint64_t length_ms = period_ms < CALL_SLOT_MS ? period_ms : CALL_SLOT_MS;
    uint64_t left_ms = CALL_SLOT_MS - now_ms % CALL_SLOT_MS;
    struct call_counts now = *counts;

    /* cppcheck-suppress knownConditionTrueFalse ; it ignores the % */
    if (length_ms > left_ms) {
        const struct call_counts later = {
            .calls = counts->calls * (length_ms - left_ms) / length_ms,
            .errors = counts->errors * (length_ms - left_ms) / length_ms};

        add_to_slot(window, number_at(now_ms) + 1, &later);
        now.calls -= later.calls;
        now.errors -= later.errors;
    }
    add_to_slot(window, number_at(now_ms), &now);
}

const struct call_counts *call_window_slot(const struct call_window *window,
                                           size_t age, uint64_t now_ms)
{
    static const struct call_counts empty = {0};
    uint64_t number = number_at(now_ms) - age;
    size_t place = (size_t)(number % CALL_RING);

    return window->numbers[place] == number ? &window->slots[place] : &empty;
}

struct call_counts call_window_minute(const struct call_window *window,
                                      uint64_t now_ms)
{
    struct call_counts sum =
        *call_window_slot(window, 0, now_ms + CALL_SLOT_MS);

    for (size_t age = 0; age <= MINUTE_SLOTS; age++) {
        call_counts_add(&sum, call_window_slot(window, age, now_ms));
    }
    /* A call is counted when it begins, and may fail in a later slot. */
    sum.calls = sum.calls > sum.errors ? sum.calls : sum.errors;
    return sum;
}

double call_window_rate(const struct call_window *window, uint64_t now_ms)
{
    return (double)(call_window_slot(window, 1, now_ms)->calls +
                    call_window_slot(window, 2, now_ms)->calls) *
           1000 / (2 * CALL_SLOT_MS);
}

bool call_window_keeps_raising(const struct call_window *window,
                               uint64_t now_ms)
{
    struct call_counts minute;
    size_t slots = 0;

    for (size_t age = 0; age <= MINUTE_SLOTS; age++) {
        slots += call_window_slot(window, age, now_ms)->raised > 0;
    }
    if (slots < RAISING_SLOTS_MIN) {
        return false;
    }
    minute = call_window_minute(window, now_ms);
    return minute.raised >= RAISED_MIN &&
           minute.raised * 100 >= minute.calls * RAISED_PERCENT_MIN;
}
