/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/job_marks.h"

#include "base/mem.h"
#include "etf/term.h"

#include <string.h>

/* Few sandboxes have one, so it is no field of them. */
struct marked {
    struct bytes id; /* of the sandbox, the tree's key */
    struct tree_node by_id;
    const struct sandbox *sandbox;
};

enum job_mark job_mark_of(struct bytes options)
{
    struct bytes mark = term_at(term_get(options, JOB_MARK_KEY), 0);

    if (term_is(mark, "failed")) {
        return JOB_MARK_FAILED;
    }
    return term_is(mark, "failing") ? JOB_MARK_FAILING : JOB_MARK_NONE;
}

/* Most sandboxes have no outbox, which shows without a look at the options. */
static enum job_mark mark_of(const struct sandbox *sandbox)
{
    return sandbox->has_timers ? job_mark_of(sandbox->options) : JOB_MARK_NONE;
}

static const void *find(const struct tree *tree, struct bytes id,
                        bool is_inclusive)
{
    return is_inclusive ? tree_from(tree, id) : tree_after(tree, id);
}

const struct sandbox *job_marks_find(const struct registry *registry,
                                     struct bytes id, bool is_inclusive)
{
    const struct marked *marked;

    if (registry->unindexed_marks > 0) {
        const struct tree *all = &registry->sandbox_ids;
        const struct sandbox *sandbox = find(all, id, is_inclusive);

        while (sandbox != NULL && mark_of(sandbox) == JOB_MARK_NONE) {
            sandbox = tree_after(all, sandbox->id);
        }
        return sandbox;
    }
    marked = find(&registry->job_marks, id, is_inclusive);
    return marked == NULL ? NULL : marked->sandbox;
}

struct bytes job_marks_module(struct bytes id)
{
    const uint8_t *slash = memchr(id.data, '/', id.size);

    return bytes_of(id.data, slash == NULL ? 0 : (size_t)(slash - id.data));
}

static struct failed_module *find_module(const struct registry *registry,
                                         struct bytes name)
{
    struct failed_module *module = tree_from(&registry->failed_modules, name);

    return module != NULL && bytes_equal(module->name, name) ? module : NULL;
}

uint64_t registry_failed_servers(const struct registry *registry,
                                 struct bytes module)
{
    const struct failed_module *found = find_module(registry, module);

    return found == NULL ? 0 : found->servers;
}

void job_marks_init(struct registry *registry)
{
    tree_init(&registry->job_marks, offsetof(struct marked, by_id));
    tree_init(&registry->failed_modules,
              offsetof(struct failed_module, by_name));
    registry->unindexed_marks = 0;
}

static void free_records(struct tree *tree)
{
    void *record;

    while ((record = tree_from(tree, bytes_of("", 0))) != NULL) {
        tree_remove(tree, record);
        mem_free(record);
    }
}

void job_marks_close(struct registry *registry)
{
    free_records(&registry->job_marks);
    free_records(&registry->failed_modules);
}

/* Without memory for a module's record, its count stays too low. */
void job_marks_count_failed(struct registry *registry, struct bytes module,
                            int64_t change)
{
    struct failed_module *found = find_module(registry, module);

    if (found == NULL && change > 0 && module.size > 0) {
        found = mem_alloc(sizeof(*found) + module.size);
        if (found != NULL) {
            memcpy(found + 1, module.data, module.size);
            *found = (struct failed_module){
                .name = bytes_of(found + 1, module.size)};
            tree_add(&registry->failed_modules, found);
        }
    }
    if (found == NULL) {
        return;
    }
    if ((int64_t)found->servers + change > 0) {
        found->servers += (uint64_t)change;
    } else {
        tree_remove(&registry->failed_modules, found);
        mem_free(found);
    }
}

void job_marks_add(struct registry *registry, const struct sandbox *sandbox)
{
    enum job_mark mark = mark_of(sandbox);
    struct marked *marked;

    if (mark == JOB_MARK_NONE) {
        return;
    }
    if (mark == JOB_MARK_FAILED) {
        job_marks_count_failed(registry, job_marks_module(sandbox->id), 1);
    }
    marked = mem_alloc(sizeof(*marked));
    if (marked == NULL) {
        registry->unindexed_marks++;
    } else {
        *marked = (struct marked){.id = sandbox->id, .sandbox = sandbox};
        tree_add(&registry->job_marks, marked);
    }
}

void job_marks_remove(struct registry *registry, const struct sandbox *sandbox)
{
    enum job_mark mark = mark_of(sandbox);
    struct marked *marked;

    if (mark == JOB_MARK_NONE) {
        return;
    }
    if (mark == JOB_MARK_FAILED) {
        job_marks_count_failed(registry, job_marks_module(sandbox->id), -1);
    }
    marked = tree_from(&registry->job_marks, sandbox->id);
    if (marked == NULL || marked->sandbox != sandbox) {
        registry->unindexed_marks--;
    } else {
        tree_remove(&registry->job_marks, marked);
        mem_free(marked);
    }
}
