// SPDX-License-Identifier: Apache-2.0
// Locks, with their holders and waiters.

import {h} from './dom.js';
import {count, duration, latency} from './format.js';
import {card, command, commandLine, empty, heading, link, muted, nextPage, none, pill, searchField, statusPill,
  table} from './widgets.js';

const TONES = {locked: 'ok', unlocked: 'idle', failed: 'critical'};

const holder = ({holder: term}) =>
  (term === null ? none() : h('span.id', typeof term === 'string' ? term : JSON.stringify(term)));

export default {
  path: 'locks',
  parent: 'sandboxes',
  title: 'Locks',
  load: (get, {search, after}) => get('locks', {prefix: search, after, limit: 50}),
  render: ({locks, next, evicted_error: error}, cluster, params) => [
    heading('Locks', 'Any node can hold a lock, and save a state under it.'),
    h('section.card',
      h('.tools', searchField('locks', params, 'Beginning of the id'),
        muted(`${count(cluster.status.locks_held)} of ${count(cluster.status.locks)} `,
          cluster.status.quorum ? 'are held' : 'were last seen held')),
      locks.length === 0
        ? empty('No locks', params.search ? 'None matches this search.' : 'They appear here when a node acquires them.')
        : h('.compact', table([
          ['Id', (lock) => h('a.id', {href: link('locks', {search: lock.key})}, lock.id)],
          ['Status', (lock) => statusPill(cluster.status.quorum, TONES[lock.status], lock.reason || lock.status)],
          ['Holder', holder],
          ['Held for', ({age}) => (age === undefined || !cluster.status.quorum ? none() : duration(age)), 'number'],
          ['Waiters', ({waiters}) =>
            (waiters === undefined || !cluster.status.quorum ? none() : count(waiters)), 'number'],
          ['TTL', (lock) => (lock.was_acquired ? latency(lock.ttl) : none()), 'number'],
          ['Epoch', (lock) => h('span.id.muted', lock.epoch), 'number'],
        ], locks)),
      error && h('footer', pill('warning', `Evicted locks are missing: ${error}`)),
      (next || params.after) && h('footer',
        params.after && h('a', {href: link('locks', {...params, after: null})}, 'First page'),
        next && nextPage(link('locks', {...params, after: next})))),
    locks.slice(0, 1).filter((lock) => lock.key === params.search).map(({key, status}) =>
      card('Commands', null, ['state show', status === 'locked' ? 'lock release' : 'lock delete']
        .map((verb) => h('.step', command(commandLine(cluster, verb, key)))))),
  ],
};
