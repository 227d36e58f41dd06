// SPDX-License-Identifier: Apache-2.0
// Who reaches whom: derived from the partition report, and drawn as a ring of members.

import {h} from './dom.js';
import {shortName} from './format.js';

// The members that the report is about, by name.
export const linkedMembers = ({members, partitions}) =>
  members.filter((member) => partitions.expected.includes(member.name))
    .sort((a, b) => a.name.localeCompare(b.name, 'en', {numeric: true}));

// What becomes of messages from one member to another: 'ok', 'cut', 'one-way' (they arrive, but
// the answers don't), or 'unknown' (both members are beyond a partition).
export function linkState({groups, unheard, one_way: oneWay}, from, to) {
  if (groups.some((group) => group.includes(from) && group.includes(to))) return 'ok';
  if (oneWay.some(([a, b]) => a === from && b === to)) return 'one-way';
  return unheard.includes(from) && unheard.includes(to) ? 'unknown' : 'cut';
}

export function partitionKind({groups, unheard, one_way: oneWay}) {
  if (oneWay.length > 0) return 'one-way';
  if (unheard.length > 0) return 'full';
  return groups.length > 1 ? 'partial' : 'none';
}

// Whether a group of members has most of the voters.
export function isMajority(group, members) {
  const voters = members.filter((member) => ['voter', 'leaving'].includes(member.standing));
  return voters.filter((voter) => group.includes(voter.name)).length * 2 > voters.length;
}

function place(members) {
  const n = members.length;
  const radius = n === 1 ? 0 : n === 3 ? 88 : 80;
  return members.map((member, i) => {
    const angle = (2 * Math.PI * i) / n - (n === 2 ? Math.PI : Math.PI / 2);
    const x = Math.round(radius * Math.cos(angle) * (n > 3 ? 1.3 : 1.1));
    return {...member, x, y: Math.round(radius * Math.sin(angle)) + (n === 3 ? 22 : 0)};
  });
}

// In a large ring, the links to unreachable members would hide all other links.
function edge(partitions, a, b, n) {
  if (n > 5 && [a, b].some((member) => partitions.unheard.includes(member.name))) return null;
  const [from, to] = linkState(partitions, b.name, a.name) === 'one-way' ? [b, a] : [a, b];
  const state = linkState(partitions, from.name, to.name);
  const degrees = (Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI;
  const share = n > 3 ? 0.65 : 0.5; // not where diagonals cross
  const middle = `translate(${a.x + (b.x - a.x) * share} ${a.y + (b.y - a.y) * share})`;
  return h('g.edge', {class: state},
    h('line', {x1: from.x, y1: from.y, x2: to.x, y2: to.y}),
    state === 'cut' && h('g', {transform: middle}, h('circle', {r: 8}), h('path', {d: 'M-3-3l6 6M3-3l-6 6'})),
    state === 'one-way' && h('g', {transform: `${middle} rotate(${degrees})`},
      h('circle', {r: 9}), h('path', {d: 'M-4 0h8M1-3l3 3-3 3'})));
}

// Where a name stands, away from the middle of the ring, and how many characters fit there.
function labelOf({x, y}, n, size, lines) {
  const side = n > 3 && Math.abs(x) > 5 ? Math.sign(x) : 0;
  const anchor = ['end', 'middle', 'start'][side + 1];
  if (n > 7 && Math.abs(y) < 75) return {x: side * (size + 12), y: 4, anchor, room: 9};
  return {x: -side * size, y: y < -10 ? -size - 15 * lines : size + 24, anchor, room: n > 3 ? 13 : 18};
}

// A long name loses its beginning, unless that is where it differs from the other names.
function clipped(name, others, room) {
  if (name.length <= room) return name;
  const end = name.slice(1 - room);
  const [at] = others.filter((other) => other !== name && other.endsWith(end))
    .map((other) => name.split('').findIndex((letter, i) => letter !== other[i]));
  const from = Math.max(0, at + 5 - room);
  return at === undefined ? `…${end}` : `${from > 0 ? '…' : ''}${name.slice(from, from + room - 2)}…`;
}

function vertex(member, cluster, n, size) {
  const isSelf = member.name === cluster.status.name;
  const isLeader = member.name === cluster.status.leader && cluster.status.quorum;
  const isAway = cluster.partitions.unheard.includes(member.name);
  const name = shortName(member.name, cluster.members);
  const notes = [isLeader && 'leader', isSelf && 'this member', isAway && 'unreachable'].filter(Boolean);
  const hasNotes = notes.length > 0 && n <= 7;
  const {x, y, anchor, room} = labelOf(member, n, size, hasNotes ? 2 : 1);
  return h('g.vertex', {class: isAway ? 'away' : isLeader ? 'leader' : '', 'text-anchor': anchor,
    transform: `translate(${member.x} ${member.y})`},
  h('title', [member.name, ...notes].join(', ')),
  h('circle', {r: size}),
  isLeader && h('path', {d: 'M-6 4.5h12l1-8-4 2.5-3-4.5-3 4.5-4-2.5z', transform: `scale(${size / 15})`}),
  h('text', {x, y}, clipped(name, cluster.members.map((each) => shortName(each.name, cluster.members)), room)),
  hasNotes && h('text.note', {x, y: y + 14}, notes.join(' · ')));
}

export function ring(cluster) {
  const {partitions} = cluster;
  const members = place(linkedMembers(cluster));
  const size = members.length > 7 ? 9 : 15;
  const hull = (group) => h('path.hull', {
    class: isMajority(group, cluster.members) ? 'ok' : 'critical',
    'stroke-width': size * 2 + 18,
    d: `M${members.filter((m) => group.includes(m.name)).map((m) => `${m.x} ${m.y}`).join('L')}h0z`,
  });
  return h('svg.ring', {viewBox: '-180 -136 360 272', role: 'img', 'aria-label': 'Links between the members'},
    h('g', partitions.groups.map(hull)),
    h('g', members.map((a, i) => members.slice(i + 1).map((b) => edge(partitions, a, b, members.length)))),
    h('g', members.map((member) => vertex(member, cluster, members.length, size))));
}
