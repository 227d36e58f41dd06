/* SPDX-License-Identifier: Apache-2.0
 * LMDB has no call that finds a page without reading it, so this file follows
 * the branch pages of the last commit itself. It knows version 1 of LMDB's data
 * format. It works on copies and trusts nothing in them, since a page may be
 * damaged, or reused by a later commit. */
#include "store/state/read_ahead.h"

#include "base/buf.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "store/clock.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    FILE_PAGES_MIN = 256,
    DEPTH_MAX = 12,
    NOTED_MAX = 1024,          /* pages */
    RUN_SIZE_MAX = 128 * 1024, /* the kernel may cut a longer hint short */
    GAP_MAX = 2,               /* unneeded pages between two pages of a run */
    KEYS_SIZE_MAX = 2 * 1024 * 1024,
    COLD_READS = 16,  /* from the disk, since the last batch */
    COLD_BATCHES = 3, /* that get hints after that */
    IDLE_MS = 1000,   /* after which the last batch tells nothing */
};

/* --- LMDB's format, in the byte order of the machine ---------------------- */

#define META_MAGIC 0xbeefc0deU

enum { PAGE_IS_BRANCH = 1, PAGE_IS_LEAF = 2, NODE_OVERFLOWS = 1 };

/* Followed by a 16-bit offset for each node. */
struct page_head {
    size_t number;
    uint16_t unused;
    uint16_t flags;
    uint16_t offsets_end;
    uint16_t nodes_begin;
};

/* Followed by the key, and in a leaf by the value or its first page. */
struct node_head {
    uint32_t number; /* the child's page; in a leaf the size of the value */
    uint16_t flags;
    uint16_t key_size;
};

struct meta_page {
    struct page_head head;
    uint32_t magic;
    uint32_t version;
    size_t map[2];
    struct {
        uint16_t unused[3];
        uint16_t depth;
        size_t counts[4];
        size_t root;
    } free_pages, table;
    size_t last_page;
    size_t commit;
};

/* --- The tree ------------------------------------------------------------- */

struct level {
    size_t page;
    size_t count; /* of its nodes; 0: it is unusable */
    size_t index; /* of the node on the path */
    uint8_t *bytes;
};

struct read_ahead {
    int fd;
    bool has_overflows;
    size_t page_size;
    size_t root;
    size_t leaf_level;
    struct level path[DEPTH_MAX]; /* their bytes are after this structure */
    struct buf keys;              /* blocks; of read_ahead_value() */
    size_t noted_count;
    size_t noted[NOTED_MAX];
};

static bool load(struct read_ahead *ahead, size_t depth, size_t page)
{
    struct level *level = &ahead->path[depth];
    size_t size = ahead->page_size;
    struct page_head head = {0};

    if (level->page != page) {
        if (pread(ahead->fd, level->bytes, size,
                  (off_t)((uint64_t)page * size)) == (ssize_t)size) {
            memcpy(&head, level->bytes, sizeof(head));
        }
        level->page = page;
        level->count = 0;
        if (head.number == page && head.offsets_end > sizeof(head) &&
            head.offsets_end <= size &&
            (head.flags & (depth == ahead->leaf_level ? PAGE_IS_LEAF
                                                      : PAGE_IS_BRANCH)) != 0) {
            level->count = (head.offsets_end - sizeof(head)) / sizeof(uint16_t);
        }
    }
    level->index = 0;
    return level->count > 0;
}

/* Returns the key. A node that exceeds its page is all zeros. */
static struct bytes node_at(const struct read_ahead *ahead,
                            const struct level *level, size_t index,
                            struct node_head *ret_node)
{
    uint16_t offset;
    size_t key_at;

    memcpy(&offset,
           level->bytes + sizeof(struct page_head) + index * sizeof(offset),
           sizeof(offset));
    key_at = offset + sizeof(*ret_node);
    if (key_at <= ahead->page_size) {
        memcpy(ret_node, level->bytes + offset, sizeof(*ret_node));
        if (ret_node->key_size <= ahead->page_size - key_at) {
            return bytes_of(level->bytes + key_at, ret_node->key_size);
        }
    }
    *ret_node = (struct node_head){0};
    return bytes_of(level->bytes, 0);
}

static size_t child_of(const struct read_ahead *ahead, size_t depth)
{
    struct node_head node;

    (void)node_at(ahead, &ahead->path[depth], ahead->path[depth].index, &node);
    return node.number;
}

/* Sets the first levels of the path to the last nodes that aren't after the
 * key. */
static bool descend(struct read_ahead *ahead, struct bytes key, size_t levels)
{
    for (size_t depth = 0; depth < levels; depth++) {
        struct level *level = &ahead->path[depth];

        if (!load(ahead, depth,
                  depth == 0 ? ahead->root : child_of(ahead, depth - 1))) {
            return false;
        }
        for (size_t end = level->count; end - level->index > 1;) {
            size_t middle = (level->index + end) / 2;
            struct node_head node;

            if (bytes_compare(node_at(ahead, level, middle, &node), key) <= 0) {
                level->index = middle;
            } else {
                end = middle;
            }
        }
    }
    return true;
}

static bool next_leaf(struct read_ahead *ahead)
{
    size_t depth = ahead->leaf_level - 1;

    while (++ahead->path[depth].index == ahead->path[depth].count) {
        if (depth == 0) {
            return false;
        }
        depth--;
    }
    for (; depth + 1 < ahead->leaf_level; depth++) {
        if (!load(ahead, depth + 1, child_of(ahead, depth))) {
            return false;
        }
    }
    return true;
}

/* --- Hints ---------------------------------------------------------------- */

static int compare_pages(const void *a, const void *b)
{
    return (*(const size_t *)a > *(const size_t *)b) -
           (*(const size_t *)a < *(const size_t *)b);
}

static void advise(const struct read_ahead *ahead, uint64_t page, size_t size)
{
    (void)posix_fadvise(ahead->fd, (off_t)(page * ahead->page_size),
                        (off_t)size_min(size, RUN_SIZE_MAX),
                        POSIX_FADV_WILLNEED);
}

void read_ahead_start(struct read_ahead *ahead)
{
    size_t *pages;

    if (ahead == NULL) {
        return;
    }
    pages = ahead->noted;
    qsort(pages, ahead->noted_count, sizeof(*pages), compare_pages);
    for (size_t first = 0, i = 1; i <= ahead->noted_count; i++) {
        if (i == ahead->noted_count || pages[i] - pages[i - 1] > GAP_MAX + 1 ||
            pages[i] - pages[first] >= RUN_SIZE_MAX / ahead->page_size) {
            advise(ahead, pages[first],
                   (pages[i - 1] - pages[first] + 1) * ahead->page_size);
            first = i;
        }
    }
    ahead->noted_count = 0;
}

static void note(struct read_ahead *ahead, size_t page)
{
    if (ahead->noted_count == NOTED_MAX) {
        read_ahead_start(ahead);
    }
    if (ahead->noted_count == 0 ||
        ahead->noted[ahead->noted_count - 1] != page) {
        ahead->noted[ahead->noted_count++] = page;
    }
}

void read_ahead_leaves(struct read_ahead *ahead, struct bytes key, size_t count)
{
    for (size_t i = 0;
         ahead != NULL && i < count &&
         (i == 0 ? descend(ahead, key, ahead->leaf_level) : next_leaf(ahead));
         i++) {
        note(ahead, child_of(ahead, ahead->leaf_level - 1));
    }
}

void read_ahead_value(struct read_ahead *ahead, struct bytes key)
{
    read_ahead_leaves(ahead, key, 1);
    if (ahead != NULL && ahead->has_overflows) {
        buf_put_block(&ahead->keys, key);
    }
}

static void advise_overflow(struct read_ahead *ahead, struct bytes key)
{
    const struct level *leaf = &ahead->path[ahead->leaf_level];
    struct node_head node;
    struct bytes found;
    size_t page;

    if (!descend(ahead, key, ahead->leaf_level + 1)) {
        return;
    }
    found = node_at(ahead, leaf, leaf->index, &node);
    if ((node.flags & NODE_OVERFLOWS) != 0 && bytes_equal(found, key) &&
        (size_t)(found.data - leaf->bytes) + found.size + sizeof(page) <=
            ahead->page_size) {
        memcpy(&page, found.data + found.size, sizeof(page));
        advise(ahead, page, sizeof(struct page_head) + node.number);
    }
}

/* --- A batch -------------------------------------------------------------- */

/* Hints for cached pages would only cost CPU. The reads that hints start are no
 * faults, but count as blocks of 512 bytes. */
static bool is_cold(void)
{
    static thread_local struct {
        uint64_t reads;
        uint64_t time_ms;
        unsigned batches_left;
    } last;
    uint64_t now_ms = clock_now_ms();
    bool was_idle = now_ms - last.time_ms >= IDLE_MS;
    struct rusage usage = {0};
    uint64_t reads;

    (void)getrusage(RUSAGE_THREAD, &usage);
    reads = u64_max((uint64_t)usage.ru_majflt, (uint64_t)usage.ru_inblock / 8);
    last.batches_left = reads - last.reads >= COLD_READS
                            ? COLD_BATCHES
                            : last.batches_left - (last.batches_left > 0);
    last.reads = reads;
    last.time_ms = now_ms;
    return was_idle || last.batches_left > 0;
}

static bool read_meta(int fd, size_t page_size, struct meta_page *ret_meta)
{
    struct meta_page metas[2];

    for (size_t i = 0; i < 2; i++) {
        if (pread(fd, &metas[i], sizeof(*metas), (off_t)(i * page_size)) !=
            (ssize_t)sizeof(*metas)) {
            return false;
        }
    }
    *ret_meta = metas[metas[1].commit > metas[0].commit];
    return ret_meta->magic == META_MAGIC && ret_meta->version == 1 &&
           ret_meta->table.depth > 1 && ret_meta->table.depth <= DEPTH_MAX;
}

struct read_ahead *read_ahead_begin(MDB_txn *txn)
{
    struct read_ahead *ahead;
    struct meta_page meta;
    MDB_stat stat;
    int fd;

    if (txn == NULL || mdb_env_stat(mdb_txn_env(txn), &stat) != 0 ||
        stat.ms_leaf_pages + stat.ms_overflow_pages < FILE_PAGES_MIN ||
        !is_cold() || mdb_env_get_fd(mdb_txn_env(txn), &fd) != 0 ||
        !read_meta(fd, stat.ms_psize, &meta)) {
        return NULL;
    }
    ahead =
        mem_alloc(sizeof(*ahead) + (size_t)meta.table.depth * stat.ms_psize);
    if (ahead == NULL) {
        return NULL;
    }
    ahead->fd = fd;
    ahead->has_overflows = stat.ms_overflow_pages > 0;
    ahead->page_size = stat.ms_psize;
    ahead->root = meta.table.root;
    ahead->leaf_level = meta.table.depth - 1U;
    for (size_t i = 0; i <= ahead->leaf_level; i++) {
        ahead->path[i].bytes = (uint8_t *)(ahead + 1) + i * stat.ms_psize;
    }
    buf_init(&ahead->keys, KEYS_SIZE_MAX);
    return ahead;
}

void read_ahead_end(struct read_ahead *ahead)
{
    struct cursor keys;
    struct bytes key;

    if (ahead == NULL) {
        return;
    }
    read_ahead_start(ahead);
    keys = cursor_of(buf_bytes(&ahead->keys));
    while (cursor_left(&keys) > 0 && cursor_block(&keys, &key) == 0) {
        advise_overflow(ahead, key);
    }
    buf_close(&ahead->keys);
    mem_free(ahead);
}
