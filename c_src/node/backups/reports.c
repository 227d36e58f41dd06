/* SPDX-License-Identifier: Apache-2.0
 * Reports the writes and seals that this member coordinates, while a backup
 * watches them (test/sim/models/moment.py).
 *
 * A member that doesn't report can write only to replicas that it is linked
 * with. So a report is lost once this member has a link to such a member. */
#include "base/mem.h"
#include "node/backups/watch.h"

enum {
    IDS_SIZE = 16 * 1024, /* at which they are sent without a question */
    MESSAGE_SIZE_MAX = 64 + MEMBERS_MAX * 8,
};

struct reporter {
    struct list link;
    uint64_t to; /* a member */
    uint64_t run;
    struct watchers watchers;
    struct buf ids;
    bool has_written;
    bool has_paused;
    bool is_lost;
};

static const struct field order_fields[] = {
    FIELD_U64(watch_order, run),
    FIELD_U64(watch_order, question),
    FIELD_U8_IN(watch_order, step, WATCH_BEGIN, WATCH_END),
    FIELD_LIST(watch_order, watchers.ids, watchers.count, 1, u64_item),
    {0},
};

static struct reporter *reporter_at(struct list *link)
{
    return LIST_ENTRY(link, struct reporter, link);
}

static void send_report(struct node *node, struct reporter *reporter,
                        uint64_t question)
{
    reporter->is_lost |= buf_error(&reporter->ids) != 0;
    watches_report(node, reporter->to,
                   &(struct watch_report){.run = reporter->run,
                                          .question = question,
                                          .has_written = reporter->has_written,
                                          .is_lost = reporter->is_lost,
                                          .ids = buf_bytes(&reporter->ids)});
    buf_clear(&reporter->ids);
    reporter->has_written &= question == 0;
}

static void observe(struct node *node, struct bytes ended, bool is_write)
{
    LIST_FOREACH (link, &node->backups->reports) {
        struct reporter *reporter = reporter_at(link);

        reporter->has_written |= is_write;
        if (ended.size > 0) {
            buf_put_block(&reporter->ids, ended);
        }
        if (reporter->ids.size >= IDS_SIZE) {
            send_report(node, reporter, 0);
        }
    }
}

static void free_reporter(struct reporter *reporter)
{
    list_remove(&reporter->link);
    buf_close(&reporter->ids);
    mem_free(reporter);
}

static void end(struct node *node, struct reporter *reporter)
{
    if (reporter->has_paused) {
        states_resume(node);
    }
    free_reporter(reporter);
    if (list_is_empty(&node->backups->reports)) {
        states_observe(node, NULL);
    }
}

static void check_link(struct reporter *reporter, const struct member *member)
{
    reporter->is_lost |=
        member != NULL && !u64_is_among(member->id, reporter->watchers.ids,
                                        reporter->watchers.count);
}

static struct reporter *begin(struct node *node, uint64_t to,
                              const struct watch_order *order)
{
    struct reporter *reporter = mem_alloc(sizeof(*reporter));

    if (reporter == NULL) {
        return NULL;
    }
    reporter->to = to;
    reporter->run = order->run;
    reporter->watchers = order->watchers;
    buf_init(&reporter->ids, (size_t)2 * IDS_SIZE);
    list_init(&reporter->link);
    list_append(&node->backups->reports, &reporter->link);
    states_observe(node, observe);
    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        check_link(reporter, link->member);
    }
    return reporter;
}

static void obey(struct node *node, uint64_t from,
                 const struct watch_order *order)
{
    struct reporter *reporter = NULL;
    size_t count = 0;

    LIST_FOREACH (link, &node->backups->reports) {
        count += reporter_at(link)->to == from;
        if (reporter_at(link)->to == from &&
            reporter_at(link)->run == order->run) {
            reporter = reporter_at(link);
        }
    }
    if (reporter == NULL && order->step == WATCH_BEGIN && count < WATCHES_MAX) {
        reporter = begin(node, from, order);
    }
    if (reporter == NULL) {
        watches_report(
            node, from,
            &(struct watch_report){.run = order->run, .is_lost = true});
    } else if (order->step == WATCH_END) {
        end(node, reporter);
    } else {
        if (order->step == WATCH_PAUSE) {
            reporter->has_paused = true;
            states_pause(node);
        }
        send_report(node, reporter, order->question);
    }
}

void reports_order(struct node *node, const struct watch_order *order)
{
    struct buf message;

    buf_init(&message, MESSAGE_SIZE_MAX);
    fields_put(&message, order_fields, order);
    for (size_t i = 0; i < order->watchers.count; i++) {
        if (order->watchers.ids[i] == node->self->id) {
            obey(node, node->self->id, order);
        } else if (buf_error(&message) == 0) {
            links_send_member(node, order->watchers.ids[i], "watch",
                              buf_bytes(&message));
        }
    }
    buf_close(&message);
}

int reports_receive(struct node *node, struct link *link, struct bytes content,
                    struct blob *shared)
{
    struct fields fields = fields_of(content);
    struct watch_order order = {.run = 0};

    (void)shared;
    if (fields_take(&fields, order_fields, &order)) {
        obey(node, link->member->id, &order);
    }
    return fields.rv;
}

void reports_member_up(struct node *node, struct member *member)
{
    LIST_FOREACH (link, &node->backups->reports) {
        check_link(reporter_at(link), member);
    }
}

void reports_member_down(struct node *node, const struct member *member)
{
    struct list *all = &node->backups->reports;
    struct list *next;

    for (struct list *link = all->next; link != all; link = next) {
        next = link->next;
        if (reporter_at(link)->to == member->id) {
            end(node, reporter_at(link));
        }
    }
}

void reports_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->backups->reports)) != NULL) {
        free_reporter(reporter_at(first));
    }
}
