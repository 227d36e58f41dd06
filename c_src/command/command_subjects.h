/* SPDX-License-Identifier: Apache-2.0
 * The fields of commands, by subject: the union of `struct command`. */
#ifndef QUORATE_COMMAND_COMMAND_SUBJECTS_H
#define QUORATE_COMMAND_COMMAND_SUBJECTS_H

#include "base/bytes.h"
#include "registry/backups.h"
#include "registry/config_store.h"
#include "registry/conflict_copies.h"
#include "registry/database.h"
#include "registry/evicted.h"
#include "registry/registry.h"
#include "registry/release_limits.h"
#include "registry/takeover.h"

#include <stdint.h>

/* ATTACH ATTACH_PROCESS RENEW EXTEND EXPIRE SERVE */
struct command_agent {
    struct bytes incarnation; /* 16 bytes */
    uint64_t clock;           /* the agent's clock, ms */
    uint64_t renewed_index;   /* EXPIRE: the last known renewal */
    uint64_t member;          /* id of the worker's member */
    uint32_t term_ms; /* how long the member waits before another worker owns */
    uint32_t extension_ms; /* see struct worker */
    struct resources capacity;
    uint32_t sandboxes_max;
    struct bytes process; /* see struct worker */
    enum worker_serves serves;
};

/* CORDON LABEL */
struct command_standing {
    enum worker_standing value;
    uint64_t since;       /* applies only if set by this entry; 0: always */
    uint64_t drain_until; /* Unix time, seconds */
    struct bytes labels;  /* raw map */
};

/* SET_LABEL */
struct command_label {
    struct bytes key;
    struct bytes value;
};

/* CLAIM CHANGE PIN */
struct command_sandbox {
    struct bytes spec;    /* raw term */
    struct bytes options; /* raw map */
    struct resources need;
    uint8_t priority;
    uint8_t is_pinned;
};

/* STARTED FAILED STOPPED RETURN: what an owner reports, as raw terms. */
struct command_report {
    struct bytes pid;
    struct bytes reason;
};

/* LOCK UNLOCK */
struct command_lock {
    struct bytes holder; /* raw term, or empty */
    uint32_t ttl_ms;
    uint8_t rf;             /* 0: as before, or the default */
    uint8_t is_acquisition; /* 0: for a write without an epoch */
    uint8_t is_lost;        /* UNLOCK: its seal has found the state lost */
};

/* REGISTER UNREGISTER: raw terms. */
struct command_name {
    struct bytes key;
    struct bytes pid; /* UNREGISTER: empty means any */
    struct bytes meta;
};

/* KEEP DISCARD RESTORE RESTORED: conflict copies. */
struct command_copy {
    uint64_t number;
    uint64_t time_s;      /* Unix time */
    uint64_t size;        /* of the state, bytes */
    struct bytes about;   /* raw term */
    struct bytes outcome; /* raw term */
    enum copy_restore how;
};

/* MOVE MOVED: the replica set of a state. */
struct command_replica_set {
    uint64_t created_epoch; /* MOVE: of the sandbox, or the copy's number */
    uint64_t number;        /* MOVED: of the next replica set */
};

/* TAKE_OVER */
struct command_takeover {
    uint64_t from;
    uint64_t to;
    enum takeover_step step;
};

enum { COMMAND_ITEMS_SIZE_MAX = 96 * 1024 };

enum evicted_move_step {
    EVICTED_MOVE_BEGIN,
    EVICTED_MOVE_FINISH,
    EVICTED_MOVE_CANCEL,
    EVICTED_MOVE_FORCE,     /* of the holders, without a copy */
    EVICTED_MOVE_RECOVERED, /* no sandbox is left to follow the recovery EPOCH
                             */
};

enum bucket_step {
    BUCKET_STEP_DOUBT, /* about all buckets of the store */
    BUCKET_STEP_SOUND,
    BUCKET_STEP_LOST,
    BUCKET_STEP_CLEAR, /* its loss is accepted */
};

/* See command_kept.c. */
enum kept_step {
    KEPT_STEP_ACCEPT,
    KEPT_STEP_FOUND,
    KEPT_STEP_SEARCHED,
    KEPT_STEP_ADOPT,
    KEPT_STEP_ERASE,
};

/* KEPT_STATES */
struct command_kept {
    struct bytes items;
    uint64_t member;
    uint8_t step;
};

/* MARK EVICT LOAD BURY MOVE_EVICTED BUCKET VOID_ENTRIES */
struct command_eviction {
    struct bytes items; /* see command_evict.c; LOAD: an entry */
    uint64_t set;
    uint32_t bucket;
    enum entry_store store;
    uint8_t step;
};

/* PUT_MEMBER DROP_MEMBER OPEN_SESSION */
struct command_member {
    uint64_t id;
    struct bytes node;    /* node name */
    struct bytes address; /* host:port, or empty */
    uint64_t instance;    /* 0: unknown */
    uint64_t nonce;       /* random number of the session */
};

/* RAISE AWAIT BEGIN PAUSE */
struct command_cluster {
    uint32_t version;
    uint32_t awaited;      /* members */
    struct bytes unused;   /* AWAIT has an empty block in the log */
    uint64_t epoch_base;   /* later epochs are greater */
    uint64_t paused_until; /* Unix time, seconds */
};

/* REVOKE */
struct command_revocation {
    uint64_t time_s;      /* Unix time; expired entries are dropped */
    struct bytes entries; /* security/revocations.h */
};

/* RECOVER */
struct command_recovery {
    uint64_t member;  /* id of the remaining member */
    uint64_t cluster; /* id of the new cluster */
    uint64_t jump;    /* added to all later epochs */
};

/* Merging. RECEIVE BRING ADMIT DISMISS are in the log of the target cluster,
 * AGREE SUSPEND DEPART REMAIN STAY in the log of the source cluster. */
struct command_merge {
    uint64_t cluster; /* id of the source or target cluster */
    uint64_t attempt; /* counted by the source cluster */
    /* ADMIT */
    uint64_t last_epoch; /* the greatest epoch of the source cluster */
    uint32_t count;      /* of its sandboxes */
    struct bytes merged; /* clusters merged into it: id:64 attempt:64 each */
    /* BRING: a sandbox, and its state as a conflict copy. */
    struct bytes spec;
    struct bytes options;
    struct resources need;
    uint8_t priority;
    uint8_t has_run;
    uint64_t time_s;
    uint64_t size;
    struct bytes about;
};

#define COMMAND_ANY_REVISION UINT64_MAX

/* CONFIGURE */
struct command_config {
    uint64_t expected;  /* the present revision, or COMMAND_ANY_REVISION */
    uint64_t time_ms;   /* Unix time */
    struct bytes items; /* registry/config_items.h */
    enum config_action action;
};

/* BACKUP_NOTE BACKUP_STOP IMPORT_BEGIN IMPORT IMPORTED IMPORT_END ADOPT
 * IMPORT_POLICIES SET_ALARM NOTE_REPOSITORY */
struct command_backup {
    uint64_t run;     /* see struct backups */
    uint64_t time_ms; /* Unix time */
    uint64_t duration_ms;
    uint64_t sandboxes;
    uint64_t copies;
    uint64_t size;
    uint64_t place; /* see struct backups_repository */
    struct bytes location;
    struct bytes name;      /* of a backup */
    struct bytes ancestors; /* ids of clusters, 64 bits each */
    struct bytes record;    /* backup_record.h; or registry/enforced.h */
    enum backups_job job;
    uint8_t has_failed;
};

enum database_action : uint8_t {
    DATABASE_BIND, /* to this server; the first time also to a key */
    DATABASE_NOTE,
    DATABASE_SUSPECT,
    DATABASE_TO_MEMBERS,
    DATABASE_TO_POSTGRES,
    DATABASE_ADOPTED,
};

/* DATABASE ADOPT_BEGIN SUCCEED LEASE_RULE: see struct database. */
struct command_database {
    uint64_t key;
    uint64_t owner;
    uint64_t system;
    /* NOTE: the beat. ADOPTED: Unix time, ms. ADOPT_BEGIN: the former owner. */
    uint64_t number;
    uint64_t ancestor;    /* ADOPT_BEGIN: id of the lost cluster, or 0 */
    uint64_t time_ms;     /* SUCCEED: Unix time */
    uint64_t restored_ms; /* SUCCEED: the predecessor's; see struct backups */
    uint32_t timeline;
    uint8_t is_synchronous;
    uint8_t was_released; /* SUCCEED */
    enum lease_rule rule;
    enum database_action action;
};

/* OFFER DEPLOY DEPLOY_STEP DEPLOY_IMPORT */
struct command_deployment {
    struct bytes incarnation; /* OFFER: of the worker's run */
    struct bytes releases;    /* an offer (registry/releases.h) */
    struct bytes text;        /* the reason of a step; or the app to forget */
    struct bytes table;       /* releases_record.h */
    struct deployment_rules rules;
    uint64_t time_ms; /* Unix time */
    uint64_t writes;
    uint64_t run; /* see struct backups */
    uint32_t share;
    enum deployment_step step;
    uint8_t is_automatic;
};

#endif
