/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/receiver.h"

#include "base/buf.h"
#include "base/ensure.h"
#include "base/mem.h"

#include <arpa/inet.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum { REQUESTS_MAX = 4096, REQUEST_SIZE_MAX = 16 << 20, READ_SIZE = 65536 };

struct receiver {
    int listener;
    unsigned port;
    pthread_t thread;
    _Atomic unsigned status;
    _Atomic size_t count;
    struct buf requests[REQUESTS_MAX];
    int hanging[REQUESTS_MAX];
    size_t hanging_count;
    char url[512];
};

static bool is_complete(const struct buf *request)
{
    const char *text = (const char *)request->data;
    const char *end = strstr(text, "\r\n\r\n");
    const char *length = strcasestr(text, "Content-Length: ");

    return end != NULL &&
           (length == NULL || request->size - (size_t)(end + 4 - text) >=
                                  strtoul(length + 16, NULL, 10));
}

static bool read_request(int fd, struct buf *request)
{
    buf_init(request, REQUEST_SIZE_MAX);
    do {
        uint8_t *room = buf_reserve(request, READ_SIZE + 1);
        ssize_t size = room == NULL ? -1 : read(fd, room, READ_SIZE);

        if (size <= 0) {
            buf_close(request);
            return false;
        }
        room[size] = 0;
        buf_commit(request, (size_t)size);
    } while (!is_complete(request));
    return true;
}

static void answer(const struct receiver *receiver, int fd, unsigned status)
{
    char text[256];
    int size = snprintf(text, sizeof(text),
                        "HTTP/1.1 %u Status\r\nConnection: close\r\n"
                        "Location: http://127.0.0.1:%u/moved\r\n"
                        "Content-Length: 7\r\n\r\nanswer\n",
                        status, receiver->port);

    (void)send(fd, text, (size_t)size, MSG_NOSIGNAL); /* it may have left */
}

static void *serve(void *arg)
{
    struct receiver *receiver = (struct receiver *)arg;
    int fd;

    while ((fd = accept(receiver->listener, NULL, NULL)) >= 0) {
        if (receiver->count < REQUESTS_MAX &&
            read_request(fd, &receiver->requests[receiver->count])) {
            unsigned status = receiver->status;

            receiver->count++;
            if (status == RECEIVER_HANGS) {
                receiver->hanging[receiver->hanging_count++] = fd;
                continue;
            }
            answer(receiver, fd, status);
        }
        (void)close(fd);
    }
    return NULL;
}

struct receiver *receiver_new(void)
{
    struct receiver *receiver = mem_alloc(sizeof(*receiver));
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof(address);

    ensure(receiver != NULL);
    receiver->status = 200;
    receiver->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ensure(bind(receiver->listener, (struct sockaddr *)&address, size) == 0);
    ensure(listen(receiver->listener, 64) == 0);
    ensure(getsockname(receiver->listener, (struct sockaddr *)&address,
                       &size) == 0);
    receiver->port = ntohs(address.sin_port);
    ensure(pthread_create(&receiver->thread, NULL, serve, receiver) == 0);
    return receiver;
}

void receiver_free(struct receiver *receiver)
{
    if (receiver == NULL) {
        return;
    }
    ensure(shutdown(receiver->listener, SHUT_RDWR) == 0); /* ends accept() */
    ensure(pthread_join(receiver->thread, NULL) == 0);
    (void)close(receiver->listener);
    for (size_t i = 0; i < receiver->hanging_count; i++) {
        (void)close(receiver->hanging[i]);
    }
    for (size_t i = 0; i < receiver->count; i++) {
        buf_close(&receiver->requests[i]);
    }
    mem_free(receiver);
}

const char *receiver_url(struct receiver *receiver, const char *path)
{
    (void)snprintf(receiver->url, sizeof(receiver->url),
                   "http://127.0.0.1:%u%s", receiver->port, path);
    return receiver->url;
}

void receiver_set_status(struct receiver *receiver, unsigned status)
{
    receiver->status = status;
}

size_t receiver_count(struct receiver *receiver)
{
    return receiver->count;
}

const char *receiver_request(struct receiver *receiver, size_t index)
{
    ensure(index < receiver->count);
    return (const char *)receiver->requests[index].data;
}

const char *receiver_body(struct receiver *receiver, size_t index)
{
    return strstr(receiver_request(receiver, index), "\r\n\r\n") + 4;
}
