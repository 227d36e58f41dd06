/* SPDX-License-Identifier: Apache-2.0 */
#include "consensus/membership.h"

#include "base/ensure.h"
#include "base/fields.h"

static bool is_list_good(const uint64_t *ids, uint32_t count, uint32_t max)
{
    if (count > max) {
        return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (ids[i] == 0 || u64_is_among(ids[i], ids, i)) {
            return false;
        }
    }
    return true;
}

int membership_check(const struct membership *membership)
{
    if (membership->voter_count == 0 ||
        !is_list_good(membership->voters, membership->voter_count,
                      MEMBERSHIP_VOTERS_MAX) ||
        !is_list_good(membership->voters_old, membership->voter_old_count,
                      MEMBERSHIP_VOTERS_MAX) ||
        !is_list_good(membership->learners, membership->learner_count,
                      MEMBERSHIP_LEARNERS_MAX)) {
        return ERR_MALFORMED;
    }
    for (uint32_t i = 0; i < membership->learner_count; i++) {
        if (u64_is_among(membership->learners[i], membership->voters,
                         membership->voter_count)) {
            return ERR_MALFORMED;
        }
    }
    return 0;
}

static size_t put_list(uint8_t *bytes, const uint64_t *ids, uint32_t count)
{
    bytes[0] = (uint8_t)count;
    for (size_t i = 0; i < count; i++) {
        big_endian_put(bytes + 1 + 8 * i, ids[i], 8);
    }
    return 1 + 8 * (size_t)count;
}

size_t membership_encode(const struct membership *membership, uint8_t *bytes)
{
    size_t size = 0;

    ensure(membership_check(membership) == 0);
    bytes[size++] = MEMBERSHIP_VERSION;
    size += put_list(bytes + size, membership->voters, membership->voter_count);
    size += put_list(bytes + size, membership->voters_old,
                     membership->voter_old_count);
    size +=
        put_list(bytes + size, membership->learners, membership->learner_count);
    ensure(size <= MEMBERSHIP_SIZE_MAX);
    return size;
}

static const struct field list_fields[] = {
    FIELD_LIST(membership, voters, voter_count, 0, u64_item),
    FIELD_LIST(membership, voters_old, voter_old_count, 0, u64_item),
    FIELD_LIST(membership, learners, learner_count, 0, u64_item),
    {0},
};

int membership_decode(struct bytes bytes, struct membership *ret_membership)
{
    struct membership membership = {.voter_count = 0};
    struct fields fields = fields_of(bytes);

    fields_require(&fields, take_u8(&fields) == MEMBERSHIP_VERSION);
    fields_take(&fields, list_fields, &membership);
    if (!fields_end(&fields) || membership_check(&membership) != 0) {
        return ERR_MALFORMED;
    }
    *ret_membership = membership;
    return 0;
}

uint32_t membership_roles(const struct membership *membership, uint64_t id)
{
    uint32_t roles = 0;

    if (u64_is_among(id, membership->voters, membership->voter_count)) {
        roles |= ROLE_VOTER;
    }
    if (u64_is_among(id, membership->voters_old, membership->voter_old_count)) {
        roles |= ROLE_VOTER_OLD;
    }
    if (u64_is_among(id, membership->learners, membership->learner_count)) {
        roles |= ROLE_LEARNER;
    }
    return roles;
}

static bool is_part(const uint64_t *ids, uint32_t count,
                    const uint64_t *whole_ids, uint32_t whole_count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (!u64_is_among(ids[i], whole_ids, whole_count)) {
            return false;
        }
    }
    return count == whole_count;
}

bool membership_equal(const struct membership *a, const struct membership *b)
{
    return is_part(a->voters, a->voter_count, b->voters, b->voter_count) &&
           is_part(a->voters_old, a->voter_old_count, b->voters_old,
                   b->voter_old_count) &&
           is_part(a->learners, a->learner_count, b->learners,
                   b->learner_count);
}
