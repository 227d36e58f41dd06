/* SPDX-License-Identifier: Apache-2.0
 * The senders' thread, over libcurl's multi interface. */
#include "outbound/sender.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "outbound/libcurl.h"
#include "store/clock.h"
#include "store/thread.h"

#include <stdio.h>

enum { IDLE_MS = 60000, HEADER_SIZE_MAX = 256, ANSWER_SIZE_MAX = 64 * 1024 };

struct request {
    struct list link;
    size_t size;
    uint8_t body[] __attribute__((counted_by(size)));
};

struct sender {
    /* Constant. */
    bool is_post;
    uint32_t attempts_max;
    size_t queue_size_max;
    uint64_t (*count_rejected)(struct bytes answer);
    /* Under `shared.lock`. */
    struct list link;  /* in `shared.senders` */
    struct list queue; /* of struct request; the first may be under way */
    struct sender_state state;
    uint64_t failing_since_ms;
    bool is_freed; /* it belongs to the thread, which frees it */
    /* Only for the thread. */
    CURL *easy;
    struct curl_slist *headers;
    bool is_active;    /* `easy` is in the multi handle */
    uint32_t attempts; /* of the first request */
    uint64_t began_ms; /* of the attempt */
    uint64_t waits_ms; /* no attempt before this time */
    struct buf answer;
};

static struct {
    pthread_mutex_t life; /* for starting and joining the thread */
    size_t count;         /* senders that their owners have not freed */
    pthread_t thread;
    CURLM *multi;
    pthread_mutex_t lock;
    struct list senders;
} shared = {.life = PTHREAD_MUTEX_INITIALIZER,
            .lock = PTHREAD_MUTEX_INITIALIZER,
            .senders = {&shared.senders, &shared.senders}};

static void lock(void)
{
    ensure(pthread_mutex_lock(&shared.lock) == 0);
}

static void unlock(void)
{
    ensure(pthread_mutex_unlock(&shared.lock) == 0);
}

static void wake(void)
{
    /* It fails only if its pipe is full, and then the thread wakes anyway. */
    (void)libcurl.multi_wakeup(shared.multi);
}

/* --- One sender ----------------------------------------------------------- */

/* NOLINTNEXTLINE(readability-non-const-parameter): libcurl's signature */
static size_t on_answer(char *data, size_t size, size_t count, void *arg)
{
    struct buf *answer = &((struct sender *)arg)->answer;

    buf_put(answer, data,
            size_min(size * count, ANSWER_SIZE_MAX - answer->size));
    return size * count;
}

static void destroy(struct sender *sender)
{
    struct list *node;

    while ((node = list_take_first(&sender->queue)) != NULL) {
        mem_free(LIST_ENTRY(node, struct request, link));
    }
    libcurl.easy_cleanup(sender->easy);
    libcurl.slist_free_all(sender->headers);
    buf_wipe(&sender->answer);
    mem_free(sender);
}

static int add_header(struct sender *sender, const char *line,
                      struct buf *error)
{
    size_t name_size = strcspn(line, ": \t");
    struct curl_slist *longer;

    if (name_size == 0 || line[name_size] != ':' ||
        line[strcspn(line, "\r\n")] != '\0') {
        buf_printf(error, "a header must be one line of the form Name: value");
        return ERR_BADARG;
    }
    longer = libcurl.slist_append(sender->headers, line);
    if (longer == NULL) {
        return ERR_NOMEM;
    }
    sender->headers = longer;
    return 0;
}

static int add_headers(struct sender *sender,
                       const struct sender_config *config, struct buf *error)
{
    /* Without it libcurl waits for "100 Continue" before a large body. */
    int rv = add_header(sender, "Expect:", error);

    if (rv == 0 && sender->is_post) {
        char line[HEADER_SIZE_MAX];

        (void)snprintf(line, sizeof(line), "Content-Type: %s",
                       config->content_type);
        rv = add_header(sender, line, error);
    }
    for (const char *const *line = config->headers;
         rv == 0 && line != NULL && *line != NULL; line++) {
        rv = add_header(sender, *line, error);
    }
    return rv;
}

static bool set_file(CURL *easy, CURLoption option, const char *path)
{
    return path == NULL || path[0] == '\0' ||
           libcurl.easy_setopt(easy, option, path) == CURLE_OK;
}

static int set_options(struct sender *sender,
                       const struct sender_config *config)
{
    CURL *easy = sender->easy;

    if (libcurl.easy_setopt(easy, CURLOPT_PRIVATE, sender) != CURLE_OK ||
        libcurl.easy_setopt(easy, CURLOPT_WRITEDATA, sender) != CURLE_OK ||
        libcurl.easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_answer) !=
            CURLE_OK ||
        libcurl.easy_setopt(easy, CURLOPT_HTTPHEADER, sender->headers) !=
            CURLE_OK ||
        libcurl.easy_setopt(easy, CURLOPT_TIMEOUT_MS,
                            (long)config->timeout_ms) != CURLE_OK ||
        !set_file(easy, CURLOPT_CAINFO, config->ca_file) ||
        !set_file(easy, CURLOPT_SSLCERT, config->cert_file) ||
        !set_file(easy, CURLOPT_SSLKEY, config->key_file)) {
        return ERR_NOMEM;
    }
    return 0;
}

static int create(const struct sender_config *config,
                  struct sender **ret_sender, struct buf *error)
{
    struct sender *sender;
    int rv = libcurl_load(error);

    ensure(config->timeout_ms > 0);
    if (rv != 0) {
        return rv;
    }
    sender = mem_alloc(sizeof(*sender));
    if (sender == NULL) {
        return ERR_NOMEM;
    }
    sender->is_post = config->content_type != NULL;
    sender->attempts_max = config->attempts_max;
    sender->queue_size_max = config->queue_size_max;
    sender->count_rejected = config->count_rejected;
    buf_init(&sender->answer, ANSWER_SIZE_MAX);
    list_init(&sender->queue);
    sender->easy = libcurl.easy_init();
    rv = sender->easy == NULL
             ? ERR_NOMEM
             : libcurl_set_url(sender->easy, config->url, error);
    if (rv == 0) {
        rv = add_headers(sender, config, error);
    }
    if (rv == 0) {
        rv = set_options(sender, config);
    }
    if (rv != 0) {
        destroy(sender);
        return rv;
    }
    *ret_sender = sender;
    return 0;
}

/* --- The thread ----------------------------------------------------------- */

/* Only libcurl's fixed texts: its detailed ones quote parts of the URL. */
static void describe(struct sender_state *state, CURLcode code)
{
    if (code != CURLE_OK) {
        (void)snprintf(state->error, sizeof(state->error), "%s",
                       libcurl.easy_strerror(code));
    } else if (state->is_failing) {
        (void)snprintf(state->error, sizeof(state->error), "HTTP status %u%s",
                       (unsigned)state->status,
                       state->status / 100 == 3 ? "; redirects are not followed"
                                                : "");
    } else {
        state->error[0] = '\0';
    }
}

static void take_answer(struct sender *sender)
{
    struct sender_state *state = &sender->state;
    size_t end = 0;

    for (size_t i = 0; i < sender->answer.size && i < sizeof(state->answer) - 1;
         i++) {
        uint8_t byte = sender->answer.data[i];

        state->answer[i] = (char)(byte > ' ' && byte <= '~' ? byte : ' ');
        end = state->answer[i] == ' ' ? end : i + 1;
    }
    state->answer[end] = '\0';
    if (sender->count_rejected != NULL) {
        state->rejected = sender->count_rejected(buf_bytes(&sender->answer));
    }
}

static bool is_transient(CURLcode code, uint32_t status)
{
    return code != CURLE_OK || status == 408 || status == 429 || status >= 500;
}

/* Records the result of an attempt, under the lock. */
static void end_attempt(struct sender *sender, CURLcode code, uint32_t status)
{
    struct sender_state *state = &sender->state;
    struct request *request;
    uint64_t now = clock_now_ms();

    if (!state->is_failing) {
        sender->failing_since_ms = now;
    }
    state->is_failing = code != CURLE_OK || status / 100 != 2;
    state->status = status;
    state->took_ms = (uint32_t)(now - sender->began_ms);
    describe(state, code);
    take_answer(sender);
    if (state->is_failing && is_transient(code, status) &&
        sender->attempts < sender->attempts_max) {
        size_t pause_ms = (size_t)SENDER_RETRY_MS
                          << size_min(sender->attempts - 1, 10);

        sender->waits_ms = now + size_min(pause_ms, SENDER_RETRY_MS_MAX);
        return;
    }
    request = LIST_ENTRY(sender->queue.next, struct request, link);
    list_remove(&request->link);
    state->queued--;
    state->queued_size -= sizeof(*request) + request->size;
    state->failed += state->is_failing ? 1 : 0;
    state->sent += state->is_failing ? 0 : 1;
    sender->attempts = 0;
    mem_free(request);
}

/* Hands the first request to libcurl, under the lock. It does no I/O yet. */
static void begin_attempt(struct sender *sender)
{
    const struct request *request =
        LIST_ENTRY(sender->queue.next, struct request, link);

    sender->attempts++;
    sender->began_ms = clock_now_ms();
    buf_clear(&sender->answer);
    if (sender->is_post) {
        /* Both only store their value. */
        (void)libcurl.easy_setopt(sender->easy, CURLOPT_POSTFIELDSIZE_LARGE,
                                  (curl_off_t)request->size);
        (void)libcurl.easy_setopt(sender->easy, CURLOPT_POSTFIELDS,
                                  request->body);
    }
    sender->is_active =
        libcurl.multi_add_handle(shared.multi, sender->easy) == CURLM_OK;
    if (!sender->is_active) {
        end_attempt(sender, CURLE_OUT_OF_MEMORY, 0);
    }
}

static void deactivate(struct sender *sender)
{
    if (sender->is_active) {
        /* It fails only for a handle that is not in there. */
        (void)libcurl.multi_remove_handle(shared.multi, sender->easy);
        sender->is_active = false;
    }
}

/* Begins the attempts that are due, and frees senders. Returns how long the
 * thread may sleep, or -1 if no sender is left. */
static int serve_senders(void)
{
    uint64_t now = clock_now_ms();
    size_t sleep_ms = IDLE_MS;
    struct list freed;
    struct list *node;
    bool is_over;

    list_init(&freed);
    lock();
    for (node = shared.senders.next; node != &shared.senders;) {
        struct sender *sender = LIST_ENTRY(node, struct sender, link);

        node = node->next;
        if (sender->is_freed) {
            list_remove(&sender->link);
            list_append(&freed, &sender->link);
        } else if (sender->waits_ms > now) {
            sleep_ms = size_min(sleep_ms, (size_t)(sender->waits_ms - now));
        } else if (!sender->is_active && sender->state.queued > 0) {
            begin_attempt(sender);
            sleep_ms = 0;
        }
    }
    is_over = list_is_empty(&shared.senders);
    unlock();
    while ((node = list_take_first(&freed)) != NULL) {
        deactivate(LIST_ENTRY(node, struct sender, link));
        destroy(LIST_ENTRY(node, struct sender, link));
    }
    return is_over ? -1 : (int)sleep_ms;
}

static void end_transfers(void)
{
    const CURLMsg *message;
    int left;

    while ((message = libcurl.multi_info_read(shared.multi, &left)) != NULL) {
        CURLcode code = message->data.result;
        void *owner = NULL;
        long status = 0;
        curl_off_t after_s = 0;

        /* These only read a field. */
        (void)libcurl.easy_getinfo(message->easy_handle, CURLINFO_PRIVATE,
                                   &owner);
        (void)libcurl.easy_getinfo(message->easy_handle, CURLINFO_RESPONSE_CODE,
                                   &status);
        (void)libcurl.easy_getinfo(message->easy_handle, CURLINFO_RETRY_AFTER,
                                   &after_s);
        ensure(owner != NULL);
        deactivate((struct sender *)owner);
        lock();
        ((struct sender *)owner)->state.retry_after_s =
            after_s > 0 && after_s <= UINT32_MAX ? (uint32_t)after_s : 0;
        end_attempt((struct sender *)owner, code, (uint32_t)status);
        unlock();
    }
}

static void *run(void *arg)
{
    int sleep_ms;
    int running;

    (void)arg;
    while ((sleep_ms = serve_senders()) >= 0) {
        /* After an error, which is a lack of memory, the transfers continue in
         * the next round or time out. */
        (void)libcurl.multi_poll(shared.multi, NULL, 0, sleep_ms, NULL);
        (void)libcurl.multi_perform(shared.multi, &running);
        end_transfers();
    }
    return NULL;
}

/* Under `shared.life`. */
static int attach(struct sender *sender)
{
    int rv = 0;

    lock();
    list_append(&shared.senders, &sender->link);
    unlock();
    if (shared.count == 0) {
        shared.multi = libcurl.multi_init();
        rv = shared.multi == NULL ? ERR_NOMEM
                                  : thread_start(&shared.thread, run, NULL);
    }
    if (rv != 0) {
        list_remove(&sender->link);
        (void)libcurl.multi_cleanup(shared.multi); /* NULL is allowed */
        return rv;
    }
    shared.count++;
    return 0;
}

/* --- The interface -------------------------------------------------------- */

int sender_check(const struct sender_config *config, struct buf *error)
{
    struct sender *sender = NULL;
    int rv = create(config, &sender, error);

    if (rv == 0) {
        destroy(sender);
    }
    return rv;
}

int sender_new(const struct sender_config *config, struct sender **ret_sender,
               struct buf *error)
{
    struct sender *sender = NULL;
    int rv = create(config, &sender, error);

    if (rv != 0) {
        return rv;
    }
    ensure(pthread_mutex_lock(&shared.life) == 0);
    rv = attach(sender);
    ensure(pthread_mutex_unlock(&shared.life) == 0);
    if (rv != 0) {
        destroy(sender);
        return rv;
    }
    *ret_sender = sender;
    return 0;
}

void sender_free(struct sender *sender)
{
    if (sender == NULL) {
        return;
    }
    ensure(pthread_mutex_lock(&shared.life) == 0);
    lock();
    sender->is_freed = true;
    unlock();
    wake();
    if (--shared.count == 0) {
        ensure(pthread_join(shared.thread, NULL) == 0);
        (void)libcurl.multi_cleanup(shared.multi); /* the handle is valid */
    }
    ensure(pthread_mutex_unlock(&shared.life) == 0);
}

int sender_send(struct sender *sender, struct bytes body)
{
    size_t size = sizeof(struct request) + body.size;
    struct request *request = mem_alloc(size);
    int rv = ERR_NOMEM;

    if (request != NULL) {
        uint8_t *room;

        request->size = body.size;
        room = request->body;
        (void)bytes_copy_to(&room, body);
        rv = 0;
    }
    lock();
    if (size > sender->queue_size_max - sender->state.queued_size) {
        rv = ERR_BUSY;
    }
    if (rv == 0) {
        list_append(&sender->queue, &request->link);
        sender->state.queued++;
        sender->state.queued_size += size;
    } else {
        sender->state.dropped++;
    }
    unlock();
    if (rv != 0) {
        mem_free(request);
        return rv;
    }
    wake();
    return 0;
}

void sender_get_state(const struct sender *sender,
                      struct sender_state *ret_state)
{
    lock();
    *ret_state = sender->state;
    if (sender->state.is_failing) {
        ret_state->failing_ms = clock_now_ms() - sender->failing_since_ms;
    }
    unlock();
}

void sender_flush(const struct sender *sender, uint32_t wait_ms)
{
    uint64_t until_us = clock_now_us() + (uint64_t)wait_ms * 1000;
    struct sender_state state;

    sender_get_state(sender, &state);
    while (state.queued > 0 && !state.is_failing && clock_now_us() < until_us) {
        clock_sleep_ms(2);
        sender_get_state(sender, &state);
    }
}
