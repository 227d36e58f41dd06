/* SPDX-License-Identifier: Apache-2.0
 * Private to node/links/. */
#ifndef QUORATE_NODE_LINKS_INTERNAL_H
#define QUORATE_NODE_LINKS_INTERNAL_H

#include "base/list.h"
#include "dist/inbox.h"
#include "io/peers.h"
#include "node/links/links.h"
#include "node/shared/parts.h"
#include "security/cookies.h"
#include "security/revocations.h"

enum { MEMBER_MESSAGES_MAX = 64, RELOAD_ERROR_SIZE = 512 };

/* A process that was refused under the name of a member: clones.c. */
struct clone {
    uint64_t member; /* its id; 0: unused */
    uint32_t creation;
    uint64_t since_ms;   /* the first refusal */
    uint64_t refused_ms; /* the last refusal */
    uint64_t barred_ms;  /* until then it is refused without another link */
    bool is_suspect;     /* it has shown an old log */
    bool is_confirmed;   /* another process of the member runs too */
    char address[PEERS_ADDRESS_SIZE];
};

/* The process of a member to which another member has last reported a link. */
struct sighting {
    uint64_t member; /* its id; 0: unused */
    uint32_t creation;
    uint64_t reporter; /* its id */
    uint64_t until_ms;
};

struct links {
    struct tls *tls;            /* NULL: links are not encrypted */
    struct cookies *cookies;    /* secrets.c */
    struct revocations revoked; /* trust.c */
    struct revocations loaded;  /* its own certificates since the start */
    /* Why the last reload has failed; "": it has not. */
    char cookies_error[RELOAD_ERROR_SIZE];
    char tls_error[RELOAD_ERROR_SIZE];
    struct peers *peers;
    struct inbox inbox;
    struct list all; /* struct link */
    struct clone clones[MEMBERS_MAX];
    struct sighting sightings[MEMBERS_MAX];
    /* Collected from the parts. */
    const struct member_message *messages[MEMBER_MESSAGES_MAX];
    size_t message_count;
    const struct part *inbox_parts[INBOX_EVENTS];
    const struct part *agents;
};

extern const struct metric links_metrics[];

#endif
