/* SPDX-License-Identifier: Apache-2.0
 * The syntax of an entry of `network`. Only the worker interprets it. */
#include "registry/policy_keys.h"

enum { NAME_SIZE_MAX = 253, IPV6_GROUPS = 8 };

/* Splits at the last such character. False: there is none. */
static bool split(struct bytes text, uint8_t at, struct bytes *ret_front,
                  struct bytes *ret_back)
{
    for (size_t i = text.size; i > 0; i--) {
        if (text.data[i - 1] == at) {
            *ret_back = bytes_of(text.data + i, text.size - i);
            *ret_front = bytes_of(text.data, i - 1);
            return true;
        }
    }
    return false;
}

static bool has_only(struct bytes text, const char *characters)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == 0 || strchr(characters, text.data[i]) == NULL) {
            return false;
        }
    }
    return text.size > 0;
}

static bool is_number(struct bytes text, uint32_t min, uint32_t max)
{
    uint32_t value = 0;

    if (!has_only(text, "0123456789")) {
        return false;
    }
    for (size_t i = 0; i < text.size && value <= max; i++) {
        value = value * 10 + (uint32_t)(text.data[i] - '0');
    }
    return value >= min && value <= max;
}

static bool is_octet(struct bytes text)
{
    return is_number(text, 0, UINT8_MAX) &&
           (text.size == 1 || text.data[0] != '0');
}

static bool is_ipv4(struct bytes text)
{
    struct bytes octet;

    for (int i = 0; i < 3; i++) {
        if (!split(text, '.', &text, &octet) || !is_octet(octet)) {
            return false;
        }
    }
    return is_octet(text);
}

/* Counts groups that colons separate; more than an address has if one is
 * wrong. */
static size_t count_groups(struct bytes text, bool may_end_with_ipv4)
{
    size_t count = 0;

    for (bool has_more = text.size > 0; has_more;) {
        struct bytes group = text;

        has_more = split(text, ':', &text, &group);
        if (count == 0 && may_end_with_ipv4 && is_ipv4(group)) {
            count += 2;
        } else if (group.size <= 4 && has_only(group, "0123456789abcdef")) {
            count++;
        } else {
            return IPV6_GROUPS + 1;
        }
    }
    return count;
}

static bool is_ipv6(struct bytes text)
{
    struct bytes zone;

    (void)split(text, '%', &text, &zone);
    for (size_t i = 0; i + 1 < text.size; i++) {
        if (text.data[i] == ':' && text.data[i + 1] == ':') {
            return count_groups(bytes_of(text.data, i), false) +
                       count_groups(
                           bytes_of(text.data + i + 2, text.size - i - 2),
                           true) <
                   IPV6_GROUPS;
        }
    }
    return count_groups(text, true) == IPV6_GROUPS;
}

/* A name that ends with a number would be an address in another notation. */
static bool is_name(struct bytes text)
{
    bool has_more = text.size > 0 && text.size <= NAME_SIZE_MAX;
    bool is_valid = has_more;

    text.size -= has_more && text.data[text.size - 1] == '.';
    for (bool is_last = true; is_valid && has_more; is_last = false) {
        struct bytes label = text;

        has_more = split(text, '.', &text, &label);
        is_valid = has_only(label, "abcdefghijklmnopqrstuvwxyz0123456789_-") &&
                   (!is_last || label.data[0] >= 'a');
    }
    return is_valid;
}

static bool is_host(struct bytes text)
{
    struct bytes bits;

    if (text.size > 2 && text.data[0] == '*' && text.data[1] == '.') {
        return is_name(bytes_of(text.data + 2, text.size - 2));
    }
    if (split(text, '/', &text, &bits)) {
        return is_ipv4(text) ? is_number(bits, 0, 32)
                             : is_ipv6(text) && is_number(bits, 0, 128);
    }
    return is_ipv4(text) || is_ipv6(text) || is_name(text);
}

static bool is_bracket(uint8_t character)
{
    return character == '[' || character == ']';
}

bool policy_is_destination(struct bytes text)
{
    struct bytes host;
    struct bytes port;

    if (!split(text, ':', &host, &port)) {
        return false;
    }
    while (host.size > 0 && is_bracket(host.data[0])) {
        host = bytes_of(host.data + 1, host.size - 1);
    }
    while (host.size > 0 && is_bracket(host.data[host.size - 1])) {
        host.size--;
    }
    return is_number(port, 1, UINT16_MAX) && is_host(host);
}
