/* SPDX-License-Identifier: Apache-2.0
 * The rights of peers. Each peer has one role, and a table (role.c) has the
 * rights of each role. A call needs the right in its row of
 * api/function_table.h, a message the right for the name that it is sent to.
 * Signals that a virtual machine sends by itself (ping, monitors, links) need
 * none. */
#ifndef QUORATE_SECURITY_ROLE_H
#define QUORATE_SECURITY_ROLE_H

#include "base/bytes.h"

/* The roles, in ascending order: each has all rights of the lower ones. */
enum security_role {
    ROLE_CLIENT, /* calls */
    ROLE_WORKER, /* also runs sandboxes */
    ROLE_MEMBER, /* a member of the cluster */
    ROLES        /* count */
};

enum security_right {
    RIGHT_NONE,    /* no role has it, so rows without a right are refused */
    RIGHT_READ,    /* read everything, including states */
    RIGHT_SANDBOX, /* create and stop sandboxes */
    RIGHT_SELECT,  /* ask where a sandbox would run */
    RIGHT_STATE,   /* write states */
    RIGHT_NAME,    /* register and unregister names */
    RIGHT_AGENT,   /* attach as a worker, and send an agent's messages */
    RIGHT_MEMBER,  /* the protocol between members */
    RIGHT_MANAGE,  /* add and remove members; see role_may_manage() */
    RIGHTS         /* count */
};

bool role_may(enum security_role role, enum security_right right);

/* Returns "client", "worker" or "member". */
const char *role_text(enum security_role role);

/* Parses the name of a role. 0, or ERR_NOT_FOUND. */
[[nodiscard]] int role_parse(struct bytes text, enum security_role *ret_role);

/* The facts that decide a peer's role. */
struct role_claims {
    bool is_member;             /* it has the name of a configured member */
    bool is_set;                /* a setting has a role for its name */
    enum security_role setting; /* that role */
    struct bytes certificate;   /* the role in its certificate; empty: none */
};

/* Returns the lowest role that the claims allow. A configured member may be a
 * member, all others at most a worker. An unknown role in a certificate counts
 * as the lowest one. */
enum security_role role_decide(const struct role_claims *claims);

/* Returns whether the peer has RIGHT_MANAGE: a member, or a peer that neither a
 * setting nor its certificate gives a lower role. */
bool role_may_manage(const struct role_claims *claims);

#endif
