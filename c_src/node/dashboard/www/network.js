// SPDX-License-Identifier: Apache-2.0
// The links between the members, the groups of a partition, and the members themselves.

import {h} from './dom.js';
import {count, duration, latency, plural, shortName, words} from './format.js';
import {isMajority, linkState, linkedMembers, partitionKind, ring} from './links.js';
import {card, heading, icon, mark, meter, muted, nodeName, none, pill, table} from './widgets.js';

const KINDS = {
  'none': ['All members reach each other', 'Each member probes every other member four times a second.'],
  'full': ['Full partition', 'Some members are down, or the network to them is cut.'],
  'partial': ['Partial partition', 'Some members can’t reach each other, although other members reach both.'],
  'one-way': ['One-way partition', 'Messages pass in one direction only. Look for a firewall rule or a route.'],
};

const STATES = {
  'ok': ['ok', 'ok', 'Connected'],
  'one-way': ['warning', 'arrow', 'Arrives, but gets no answer'],
  'cut': ['critical', 'critical', 'Cut'],
  'unknown': ['idle', 'idle', 'Unknown from here'],
};

function cell(cluster, from, to) {
  if (from === to) return h('td.self');
  const state = linkState(cluster.partitions, from, to);
  const [tone, symbol, text] = STATES[state];
  const rtt = from === cluster.status.name && state === 'ok' && cluster.partitions.rtt[to];
  return h('td', {class: tone, 'data-state': state, 'aria-label': text, 'title': `${from} → ${to}: ${text}`},
    icon(symbol), rtt ? h('small', latency(rtt.median / 1000)) : null);
}

function matrix(cluster) {
  const names = linkedMembers(cluster).map((member) => member.name);
  const title = (name, scope) => h('th', {scope, title: name}, shortName(name, cluster.members));
  return [
    h('.scroll', h('table.matrix', {style: `min-width:${(names.length + 1) * 52}px`},
      h('thead', h('tr', h('th.muted', 'from ╲ to'), names.map((name) => title(name, 'col')))),
      h('tbody', names.map((from) =>
        h('tr', title(from, 'row'), names.map((to) => cell(cluster, from, to))))))),
    h('p.legend', Object.values(STATES).map(([tone, symbol, text]) =>
      h('span', {class: tone}, icon(symbol), muted(text)))),
  ];
}

function groups({partitions, members}) {
  const row = (tone, title, names) =>
    h('li', pill(tone, title), h('span.text', names.map((name) => shortName(name, members)).join(', ')));
  return h('ul.groups',
    partitions.groups.map((group) =>
      (isMajority(group, members) ? row('ok', 'Majority', group) : row('critical', 'Minority', group))),
    partitions.unheard.length > 0 && row('idle', 'Unreachable', partitions.unheard));
}

function condition(member, {partitions}) {
  if (member.outdated) return pill('critical', 'Outdated');
  if (member.left) return pill('idle', 'Left');
  if (member.lost) return pill('critical', 'Lost');
  if (member.up && !partitions.missing.includes(member.name)) return pill('ok', 'Up');
  return pill('warning', member.silent_ms === null ? 'Never seen' : `Silent for ${duration(member.silent_ms)}`);
}

function replicas(row, {quorum}) {
  if (!row || row.states === 0) return none();
  if (!quorum) return muted(`Last seen ${count(row.complete)} of ${count(row.states)}`);
  return meter(row.complete / row.states, `${count(row.complete)} of ${count(row.states)}`,
    {tone: row.complete === row.states ? '' : 'warning'});
}

export default {
  path: 'network',
  title: 'Network',
  load: (get) => get('replicas'),
  render(stores, cluster) {
    const kind = partitionKind(cluster.partitions);
    const tone = !cluster.status.quorum ? 'critical' : kind === 'none' ? 'ok' : 'warning';
    return [
      heading('Network', 'Which members reach each other, as this member knows it.'),
      h('.pair',
        h('section.card.partition', {'data-kind': kind},
          h('header', mark(tone), h('h2', KINDS[kind][0])),
          h('p.muted', KINDS[kind][1]), ring(cluster), groups(cluster)),
        card('Links', muted('with round-trip times from this member'), matrix(cluster))),
      card('Members', muted(plural(cluster.members.length, 'member')), table([
        ['Member', (m) => nodeName(m.name)],
        ['Status', (m) => condition(m, cluster)],
        ['Role', (m) => (m.role === 'unknown' ? none() : words(m.role))],
        ['Standing', (m) => words(m.standing)],
        ['Address', (m) => (m.address ? h('span.id', m.address) : none())],
        ['Fully replicated states', (m) => replicas(stores.find((row) => row.name === m.name), cluster.status)],
      ], [...cluster.members].sort((a, b) => a.name.localeCompare(b.name, 'en', {numeric: true})))),
    ];
  },
};
