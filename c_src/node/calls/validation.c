/* SPDX-License-Identifier: Apache-2.0
 * Checks big states in a thread, so that the loop isn't blocked: their maps
 * must not have equal keys, and their checksum is calculated. They are checked
 * one by one, in the order of their arrival. Later requests on states wait,
 * too, so that they don't overtake. */
#include "api/results.h"
#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/keys.h"
#include "node/calls/internal.h"

/* The job of the thread. It only shares the bytes with the loop. */
struct validation {
    struct node *node; /* NULL: the member has stopped */
    uint64_t number;   /* of the request, which may be gone */
    struct blob *blob; /* held */
    struct bytes raw;  /* the state, in `blob` */
    uint64_t seed;
    bool is_term;
    int rv;
    uint32_t crc;
};

static void look(void *arg)
{
    struct validation *check = (struct validation *)arg;

    check->rv =
        check->is_term ? etf_keys_of_state_differ(check->raw, check->seed) : 0;
    check->crc = crc32c(0, check->raw);
}

static void refuse(struct node *node, struct request *request, int err)
{
    /* Always ERR_BADARG. */
    (void)api_fail_term(err, "state",
                        results_begin_error(result_begin(node), "badarg"));
    request_finish(node, request);
}

void validation_forget(struct request *request)
{
    if (!request->is_checking) {
        return;
    }
    request->is_checking = false;
    if (request->link != NULL) {
        ensure(request->link->validation_count > 0);
        request->link->validation_count--;
    }
}

static void finish(struct node *node, struct request *request, int rv)
{
    validation_forget(request);
    if (rv == 0) {
        request_start(node, request);
    } else if (rv == ERR_MALFORMED || rv == ERR_LIMIT) {
        refuse(node, request, rv);
    } else {
        request_fail(node, request, rv);
    }
}

static void start_next(struct node *node);

static void on_looked(void *arg)
{
    struct validation *check = (struct validation *)arg;
    struct node *node = check->node;
    struct request *request;

    blob_release(check->blob);
    if (node == NULL) {
        mem_free(check);
        return;
    }
    ensure(node->calls->validation == check);
    node->calls->validation = NULL;
    node->now_ms = loop_now_ms(node->loop);
    request = requests_find(node, check->number);
    if (request != NULL) {
        request->has_crc = true;
        request->crc = check->crc;
        finish(node, request, check->rv);
    }
    mem_free(check);
    start_next(node);
}

/* Begins to check a state in the thread. */
static int begin(struct node *node, const struct request *request)
{
    struct validation *check = mem_alloc(sizeof(*check));
    int rv;

    if (check == NULL) {
        return ERR_NOMEM;
    }
    *check = (struct validation){.node = node,
                                 .number = request->number,
                                 .blob = blob_hold(request->blob),
                                 .raw = request->api.state,
                                 .is_term = !request->api.is_chain,
                                 .seed = rng_next(&node->rng)};
    rv = loop_work(node->loop, look, on_looked, check);
    if (rv != 0) {
        blob_release(check->blob);
        mem_free(check);
        return rv;
    }
    node->calls->validation = check;
    return 0;
}

static void start_next(struct node *node)
{
    struct list *first;

    while (node->calls->validation == NULL &&
           (first = list_take_first(&node->calls->validations)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);
        int rv = 0;

        if (validation_is_big(&request->api) &&
            (request->blob != NULL || !request->api.is_chain)) {
            rv = request->blob != NULL
                     ? begin(node, request)
                     /* Just above the limit, or no memory for a blob. */
                     : etf_keys_of_state_differ(request->api.state,
                                                rng_next(&node->rng));
        }
        if (node->calls->validation == NULL) {
            finish(node, request, rv);
        }
    }
}

bool validation_is_big(const struct api_request *api)
{
    return api->state.size >= VALIDATION_SIZE_MIN;
}

void validation_start(struct node *node, struct request *request)
{
    ensure(request->link != NULL);
    request->is_checking = true;
    request->link->validation_count++;
    list_append(&node->calls->validations, &request->queue);
    start_next(node);
}

void validation_close(struct node *node)
{
    if (node->calls->validation != NULL) {
        node->calls->validation->node = NULL;
        node->calls->validation = NULL;
    }
}
