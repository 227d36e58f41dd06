/* SPDX-License-Identifier: Apache-2.0
 * Objects in an S3 bucket, by libcurl. */
#include "backup/object.h"
#include "backup/s3_client.h"
#include "base/err.h"
#include "base/mem.h"

#include <stdio.h>

enum {
    TEXT_SIZE_MAX = 64 * 1024,
    PAGE_SIZE_MAX = 16 * 1024 * 1024,
    PAGES_MAX = 100000,
};

struct s3_storage {
    struct storage storage;
    struct s3_client client;
};

static int ask_about(struct storage *storage, const char *method,
                     const char *name, struct bytes body, struct buf *answer)
{
    struct s3_storage *s3 = (struct s3_storage *)storage;
    struct s3_exchange exchange = {
        .s3 = &s3->client,
        .request = {.method = method, .query = "", .body = body},
        .name = name,
        .answer = answer};
    struct buf path;
    int rv;

    buf_init(&path, TEXT_SIZE_MAX);
    buf_printf(&path, "%s/", s3->client.config.root);
    s3_put_encoded(&path, bytes_of_string(s3->client.config.prefix), true);
    s3_put_encoded(&path, bytes_of_string(name), true);
    buf_put_u8(&path, '\0');
    exchange.request.path = (const char *)path.data;
    rv =
        buf_error(&path) != 0 ? buf_error(&path) : s3_client_perform(&exchange);
    if (rv == 0 && exchange.is_delete_marker) {
        storage->keeps_removed = true;
    }
    buf_close(&path);
    return rv;
}

static int put(struct storage *storage, const char *name, struct bytes content)
{
    return ask_about(storage, "PUT", name, content, NULL);
}

static int get(struct storage *storage, const char *name, struct buf *content)
{
    return ask_about(storage, "GET", name, bytes_of(NULL, 0), content);
}

static int remove_object(struct storage *storage, const char *name)
{
    int rv = ask_about(storage, "DELETE", name, bytes_of(NULL, 0), NULL);

    return rv == ERR_NOT_FOUND ? 0 : rv;
}

static int get_page(struct s3_storage *s3, const char *folder,
                    const struct buf *token, struct buf *page)
{
    char path[sizeof(s3->client.config.root) + 1];
    struct s3_exchange exchange = {.s3 = &s3->client,
                                   .request = {.method = "GET", .path = path},
                                   .name = folder,
                                   .answer = page};
    struct buf query;
    int rv;

    (void)snprintf(path, sizeof(path), "%s%s", s3->client.config.root,
                   s3->client.config.is_virtual ? "/" : "");
    buf_init(&query, TEXT_SIZE_MAX);
    if (token->size > 0) {
        buf_printf(&query, "continuation-token=");
        s3_put_encoded(&query, buf_bytes(token), false);
        buf_put_u8(&query, '&');
    }
    buf_printf(&query, "list-type=2&prefix=");
    s3_put_encoded(&query, bytes_of_string(s3->client.config.prefix), false);
    s3_put_encoded(&query, bytes_of_string(folder), false);
    buf_put_u8(&query, '\0');
    exchange.request.query = (const char *)query.data;
    rv = buf_error(&query) != 0 ? buf_error(&query)
                                : s3_client_perform(&exchange);
    buf_close(&query);
    return rv;
}

static int list(struct storage *storage, const char *folder,
                storage_visit_cb *visit, void *arg)
{
    struct s3_storage *s3 = (struct s3_storage *)storage;
    struct buf tokens[2]; /* of this page and of the next page, in turns */
    struct buf page;
    int rv = 0;

    buf_init(&tokens[0], S3_TOKEN_SIZE);
    buf_init(&tokens[1], S3_TOKEN_SIZE);
    buf_init(&page, PAGE_SIZE_MAX);
    for (int i = 0; rv == 0 && (i == 0 || tokens[i % 2].size > 0); i++) {
        struct buf *next = &tokens[(i + 1) % 2];

        rv = get_page(s3, folder, &tokens[i % 2], &page);
        rv = rv != 0 ? rv
                     : s3_read_page(buf_bytes(&page), s3->client.config.prefix,
                                    visit, arg, next);
        if (rv == 0 && next->size > 0 &&
            (i == PAGES_MAX ||
             bytes_equal(buf_bytes(next), buf_bytes(&tokens[i % 2])))) {
            rv = ERR_MALFORMED;
        }
    }
    if (rv == ERR_MALFORMED || rv == ERR_LIMIT) {
        buf_printf(storage->error,
                   "%s did not answer with a complete S3 listing",
                   s3->client.config.host);
        rv = ERR_IO;
    }
    buf_close(&tokens[0]);
    buf_close(&tokens[1]);
    buf_close(&page);
    return rv;
}

static void close_storage(struct storage *storage)
{
    struct s3_storage *s3 = (struct s3_storage *)storage;

    s3_client_close(&s3->client);
    mem_free(s3);
}

int storage_open_s3(const char *location, uint32_t timeout_ms,
                    struct buf *error, struct storage **ret_storage)
{
    struct s3_storage *s3;
    int rv = libcurl_load(error);

    if (rv != 0) {
        return rv;
    }
    s3 = mem_alloc(sizeof(*s3));
    if (s3 == NULL) {
        return ERR_NOMEM;
    }
    s3->storage = (struct storage){.put = put,
                                   .get = get,
                                   .remove = remove_object,
                                   .list = list,
                                   .close = close_storage,
                                   .error = error};
    rv = s3_client_open(&s3->client, location, timeout_ms, error);
    if (rv != 0) {
        close_storage(&s3->storage);
        return rv;
    }
    if (s3->client.config.warning[0] != '\0') {
        s3->storage.warning = s3->client.config.warning;
    }
    *ret_storage = &s3->storage;
    return 0;
}
