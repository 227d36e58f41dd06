/* SPDX-License-Identifier: Apache-2.0
 * Finds the functions whose work too often fails permanently. Such work leaves
 * nothing behind that a check could see, so the finding lasts for a fixed time,
 * which is long enough for an alert. A function is remembered beyond the row of
 * its module, because its last success may be long ago. */
#include "base/mem.h"
#include "etf/match.h"
#include "node/server_modules/internal.h"

enum { AGE_WINDOWS = 10 }; /* of `health_window_ms` */

#define AS_COUNT(to) AS_U64_IN(to, 0, UINT32_MAX)

struct work_function {
    struct bytes key; /* in `data`: its kind's index, and both names */
    struct tree_node by_key;
    struct list by_use;
    size_t module_size;
    struct outcomes outcomes;
    uint8_t data[];
};

static const char *const kinds[] = {"job", "cast", "task", "message"};

static void forget_oldest(struct server_modules *own)
{
    struct work_function *oldest =
        LIST_ENTRY(own->functions_by_use.next, struct work_function, by_use);

    list_remove(&oldest->by_use);
    tree_remove(&own->functions, oldest);
    own->function_count--;
    mem_free(oldest);
}

/* NULL: no memory. */
static struct work_function *use(struct server_modules *own, size_t kind,
                                 struct bytes module, struct bytes name)
{
    uint8_t data[2 + REGISTRY_ID_SIZE_MAX + WORK_FUNCTION_NAME_MAX];
    struct bytes key = bytes_of(data, 2 + module.size + name.size);
    struct work_function *function;

    data[0] = (uint8_t)kind;
    memcpy(data + 1, module.data, module.size);
    data[1 + module.size] = '/';
    memcpy(data + 2 + module.size, name.data, name.size);
    function = tree_from(&own->functions, key);
    if (function != NULL && bytes_equal(function->key, key)) {
        list_remove(&function->by_use);
    } else {
        function = mem_alloc(sizeof(*function) + key.size);
        if (function == NULL) {
            return NULL;
        }
        memcpy(function->data, key.data, key.size);
        function->key = bytes_of(function->data, key.size);
        function->module_size = module.size;
        list_init(&function->by_use);
        tree_add(&own->functions, function);
        if (++own->function_count > WORK_FUNCTIONS_MAX) {
            forget_oldest(own);
        }
    }
    list_append(&own->functions_by_use, &function->by_use);
    return function;
}

static void take(struct node *node, size_t kind, struct bytes module,
                 struct bytes name, struct bytes counts)
{
    struct work_function *function;
    uint64_t succeeded;
    uint64_t failed;

    if (TERM_MATCH_TUPLE(counts, AS_COUNT(&succeeded), AS_COUNT(&failed)) !=
        0) {
        return;
    }
    function = use(node->server_modules, kind, module, name);
    if (function != NULL) {
        outcomes_add(&function->outcomes, (uint32_t)succeeded, (uint32_t)failed,
                     node->now_ms,
                     (uint64_t)AGE_WINDOWS * node->settings->health_window_ms);
    }
}

void given_up_take(struct node *node, struct bytes module, struct bytes row)
{
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        take(node, i, module, bytes_of("", 0),
             term_get(term_get(row, "outcomes"), kinds[i]));
        TERM_FOREACH (each, term_get(term_get(row, "functions"), kinds[i])) {
            struct bytes name = bytes_of("", 0);
            struct bytes counts = bytes_of(NULL, 0);

            if (TERM_MATCH_TUPLE(each,
                                 AS_BINARY_IN(&name, 1, WORK_FUNCTION_NAME_MAX),
                                 AS_RAW(&counts)) == 0) {
                take(node, i, module, name, counts);
            }
        }
    }
}

void given_up_open(struct server_modules *own)
{
    tree_init(&own->functions, offsetof(struct work_function, by_key));
    list_init(&own->functions_by_use);
}

void given_up_close(struct server_modules *own)
{
    while (own->function_count > 0) {
        forget_oldest(own);
    }
}

bool server_modules_next_given_up(const struct node *node,
                                  struct bytes *position,
                                  struct given_up *ret_found)
{
    const struct tree *functions = &node->server_modules->functions;
    struct outcome_share share;

    for (const struct work_function *each = tree_after(functions, *position);
         each != NULL; each = tree_after(functions, each->key)) {
        size_t name_at = 2 + each->module_size;

        if (outcomes_are_alarming(&each->outcomes, node->now_ms, &share)) {
            *position = each->key;
            *ret_found = (struct given_up){
                .module = bytes_of(each->data + 1, each->module_size),
                .function =
                    bytes_of(each->data + name_at, each->key.size - name_at),
                .kind = kinds[each->data[0]],
                .failed = share.failed,
                .count = share.count};
            return true;
        }
    }
    return false;
}
