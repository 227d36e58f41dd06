// SPDX-License-Identifier: Apache-2.0
// The workers with their load, and the heaviest sandboxes.

import {h} from './dom.js';
import {bytes, count, plural, textOf, words} from './format.js';
import {card, empty, heading, link, meter, muted, nodeName, none, pill, sandboxLink, searchField, table}
  from './widgets.js';

const SHOWN = 100;

function condition(worker, {status, partitions}) {
  if (!status.quorum) return pill('idle', worker.up ? 'Last seen up' : 'Last seen without a lease');
  if (!worker.up) return pill('idle', 'No lease');
  if (partitions.missing.includes(worker.name)) return pill('warning', 'Unreachable');
  if (worker.standing !== 'open') return pill('warning', words(worker.standing));
  return worker.serves === 'all' ? pill('ok', 'Up')
    : pill('idle', worker.serves === 'own' ? 'Starting' : 'Takes no sandboxes');
}

const labelsOf = (worker) => Object.entries(worker.labels).map((pair) => pair.join('='));

function name(worker) {
  return [
    h('a.plain', {href: link('sandboxes', {worker: encodeURIComponent(worker.name)})}, nodeName(worker.name)),
    h('.labels', labelsOf(worker).map((label) => h('span.label.text', label))),
  ];
}

function slots({sandboxes, capacity}) {
  return capacity.sandboxes > 0
    ? meter(sandboxes / capacity.sandboxes, count(sandboxes), {note: `of ${count(capacity.sandboxes)}`})
    : count(sandboxes);
}

const isMeasured = (worker, {status, partitions}) =>
  worker.up && status.quorum && !partitions.missing.includes(worker.name);

// The measured load, and the share of the capacity that sandboxes have reserved.
function load(worker, resource, cluster) {
  if (!isMeasured(worker, cluster)) return none();
  const reserved = worker.committed[resource] / worker.capacity[resource];
  return meter(worker.load[resource] / 100, `${worker.load[resource]} %`,
    {note: Number.isFinite(reserved) ? `${count(reserved * 100)} % reserved` : 'no limit'});
}

const WEIGHTS = [
  ['memory', 'Memory', bytes],
  ['reductions', 'Reductions', (n) => `${count(n)}/s`],
  ['messages', 'Message queue', count],
  ['state', 'State size', bytes],
  ['cpu', 'CPU, if isolated', (n) => `${(n / 10).toFixed(1)}%`],
];

const heaviestLists = (heaviest) => h('.heaviest', WEIGHTS.map(([key, title, format]) =>
  h('div', h('h3', title), heaviest[key].length === 0 ? h('p.muted', 'None')
    : h('ol', heaviest[key].slice(0, 5).map((row) =>
      h('li', sandboxLink(row.id, row.key), muted(format(row.value))))))));

export default {
  path: 'workers',
  title: 'Workers',
  async load(get) {
    const [workers, heaviest] = await Promise.all([get('workers'), get('heaviest')]);
    workers.sort((a, b) => b.up - a.up || a.name.localeCompare(b.name, 'en', {numeric: true}));
    return {workers, heaviest};
  },
  // A long list is requested less often, so that the member's work stays the same.
  pauseMs: ({workers}) => Math.max(1000, workers.length * 10),
  render({workers, heaviest}, cluster, params) {
    const text = textOf(params.search || '').toLowerCase();
    const found = workers.filter((w) => [w.name, ...labelsOf(w)].join(' ').toLowerCase().includes(text));
    return [
      heading('Workers', 'The Erlang nodes that run sandboxes, with their measured load.'),
      h('section.card',
        h('.tools', searchField('workers', params, 'Filter by name or label'),
          muted(found.length > SHOWN ? `${SHOWN} of ${count(found.length)} workers` : plural(found.length, 'worker'))),
        found.length === 0
          ? empty('No workers', text ? 'No name or label has this text.'
            : 'A node becomes a worker when it starts the application quorate.')
          : table([
            ['Worker', name],
            ['Status', (w) => condition(w, cluster)],
            ['Sandboxes', slots],
            ['CPU', (w) => load(w, 'cpu', cluster)],
            ['Memory', (w) => load(w, 'memory', cluster)],
            ['Run queue', (w) => (isMeasured(w, cluster) ? count(w.load.run_queue) : none()), 'number'],
            ['Member', (w) => nodeName(w.up && w.member)],
          ], found.slice(0, SHOWN))),
      card('Heaviest sandboxes',
        heaviest.missing.length > 0 &&
          muted(`without the workers of ${plural(heaviest.missing.length, 'unreachable member')}`),
        heaviestLists(heaviest)),
    ];
  },
};
