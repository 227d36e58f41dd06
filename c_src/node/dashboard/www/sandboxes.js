// SPDX-License-Identifier: Apache-2.0
// The search for sandboxes.

import {h} from './dom.js';
import {bytesOf, count, textOf, words} from './format.js';
import {choices, empty, heading, icon, link, more, muted, nextPage, nodeName, pill, sandboxLink, searchField,
  statusPill, table} from './widgets.js';

const PAGE = 50;
const TONES = {
  running: 'ok', starting: 'idle', unplaced: 'warning', failed: 'critical', sleeping: 'idle', stopping: 'idle',
};

export function statusOf(sandbox, {status, partitions}) {
  if (sandbox.loadError) return h('span.labels', pill('critical', 'Can’t load'), h('span.label.id', sandbox.loadError));
  const isSure = status.quorum && !partitions.missing.includes(sandbox.worker);
  return h('span.labels',
    statusPill(isSure, TONES[sandbox.status], sandbox.status),
    ['moving', 'pinned', 'quarantined'].map((flag) => sandbox[flag] && h('span.label', flag)));
}

// The member examines one slice of its table for each request; this merges the slices.
async function search(get, {search: text, status, worker, after}) {
  const found = new Map();
  const counts = {};
  let slices = 0;
  let error;
  for (let from = 0; from !== null; slices++) {
    const slice = await get('sandboxes', {search: text, status, worker, after, from, limit: PAGE + 1});
    for (const sandbox of slice.sandboxes) found.set(bytesOf(sandbox.key), sandbox);
    for (const [name, n] of Object.entries(slice.counts)) counts[name] = (counts[name] || 0) + n;
    error = error || slice.evicted_error;
    from = slice.next;
  }
  const rows = [...found.keys()].sort().slice(0, PAGE).map((id) => found.get(id));
  return {rows, counts, slices, error, hasMore: found.size > PAGE};
}

function filters(counts, total, params) {
  const choice = (text, status, n) =>
    [text, link('sandboxes', {...params, status, after: null}), status === params.status, count(n)];
  return choices('Status', [
    choice('All', undefined, total),
    ...Object.keys(TONES).filter((name) => counts[name] > 0 || name === params.status)
      .map((name) => choice(words(name), name, counts[name])),
  ]);
}

export default {
  path: 'sandboxes',
  title: 'Sandboxes',
  load: search,
  // The pause grows with the table, so that the member's share of work stays the same.
  pauseMs: ({slices}) => slices * 2000 - 1000,
  render({rows, counts, error, hasMore}, cluster, params) {
    const total = Object.values(counts).reduce((sum, n) => sum + n, 0);
    return [
      heading('Sandboxes', 'Each sandbox has at most one live owner.',
        h('span.labels', more(link('locks'), 'Locks'), more(link('violations'), 'Violations'))),
      h('section.card',
        h('.tools', searchField('sandboxes', params, 'Search by id'),
          params.worker && h('a.button',
            {href: link('sandboxes', {...params, worker: null, after: null}), title: 'Show all workers'},
            nodeName(textOf(params.worker)), icon('critical')),
          filters(counts, total, params)),
        rows.length === 0
          ? empty('No sandboxes', cluster.status.sandboxes > 0 ? 'None matches this search.'
            : 'They appear here when your application creates them.')
          : h('.compact', table([
            ['Id', (s) => sandboxLink(s.id, s.key)],
            ['Status', (s) => statusOf(s, cluster)],
            ['Owner', (s) => nodeName(s.worker)],
            ['Epoch', (s) => h('span.id.muted', s.epoch), 'number'],
          ], rows)),
        error ? h('footer', pill('warning', `Evicted sandboxes are missing: ${error}`))
          : params.search && cluster.status.sandboxes_evicted > 0 &&
            h('footer', muted('Evicted sandboxes match only by the beginning of their id.')),
        (hasMore || params.after) && h('footer',
          muted(`${count(rows.length)} of ${count(counts[params.status] || total)}, in the order of their ids`),
          params.after && h('a', {href: link('sandboxes', {...params, after: null})}, 'First page'),
          hasMore && nextPage(link('sandboxes', {...params, after: rows[rows.length - 1].key})))),
    ];
  },
};
