// SPDX-License-Identifier: Apache-2.0
// Is the cluster well, and if not, what helps?

import {chart, loadMetrics, slotsOf, timeline} from './charts.js';
import {h} from './dom.js';
import {eventList, folded, loadEvents} from './events.js';
import {commandsOf, linkOf, titleOf} from './findings.js';
import {bytes, count, duration, latency, number, perSecond, plural, shortName} from './format.js';
import {ring} from './links.js';
import {callCharts} from './servers.js';
import {LAST_SEEN, card, command, link, mark, more, muted, prose, tile} from './widgets.js';

const MIB = 1024 * 1024;

// What the cluster can do now, whatever the findings are.
function service({status, members, health}) {
  if (!status.quorum) return 'This member accepts no changes, and what it shows may be out of date.';
  const spare = status.failure_tolerance;
  const leader = status.leader ? `, with ${shortName(status.leader, members)} as its leader` : '';
  return `The cluster accepts changes${leader}. ${spare > 0
    ? `It can lose ${plural(spare, 'voter')} and keep working.`
    : health.postgres_failover ? 'If that node is lost, another node takes over through PostgreSQL.'
      : 'It can’t afford to lose a voter.'}`;
}

// Failed starts are only a note while other nodes run the states, but the deployment has to stop.
const problemsOf = ({health: {findings, notes = []}}) =>
  [...findings, ...notes.filter((note) => note.name === 'states_not_starting').slice(0, 1)
    .map((note) => ({...note, severity: 'warning'}))];

// The tone and the headline of the cluster, also for the other views.
export function verdictOf(cluster) {
  const [first] = problemsOf(cluster);
  if (first) return {tone: first.severity, title: titleOf(first, cluster)};
  return cluster.status.quorum ? {tone: 'ok', title: 'The cluster is healthy'}
    : {tone: 'warning', title: 'The cluster waits for members'};
}

function advice(cluster) {
  const [first, ...others] = problemsOf(cluster);
  if (!first) return null;
  return h('.advice',
    h('h3', 'What to do'),
    h('p', prose(first.advice), ' ', linkOf(first)),
    commandsOf(first, cluster).slice(0, 1).map(command),
    others.length > 0 && h('ul.others',
      others.slice(0, 2).map((finding) =>
        h('li', h('a', {href: link('findings')}, mark(finding.severity), titleOf(finding, cluster)))),
      others.length > 2 && h('li', more(link('findings'), `${count(others.length - 2)} more`))));
}

function hero(cluster, slots) {
  const {tone, title} = verdictOf(cluster);
  const [first] = problemsOf(cluster);
  return h('section.card.hero', {class: tone},
    h('.verdict',
      h('h1', mark(tone), h('span.text', title)),
      first && h('p.detail.text', [first.detail, `for ${duration(first.since)}`].filter(Boolean).join(' · ')),
      h('p.lead', service(cluster)),
      advice(cluster)),
    h('a', {href: link('network'), 'aria-label': 'Network'}, ring(cluster)),
    timeline(slots));
}

function tiles({status, partitions, members}, {names, points}) {
  const newest = points[points.length - 1];
  const waiting = newest ? newest.values[names.indexOf('quorate_sandboxes_unplaced')] : 0;
  const isMember = (name) => members.some((member) => member.name === name);
  const expected = members.filter((member) => !member.left);
  const away = expected.filter((member) => !member.up || partitions.missing.includes(member.name)).length;
  const silent = partitions.missing.filter((name) => !isMember(name)).length;
  const partial = status.states - status.states_complete;
  const idle = [[status.sandboxes_failed, 'failed'], [waiting, 'waiting'], [status.sandboxes_sleeping, 'asleep']]
    .filter(([n]) => n > 0).map(([n, what]) => `${count(n)} ${what}`).join(' · ');
  const known = (note, tone) => (status.quorum ? [note, tone] : [LAST_SEEN]);
  return h('.tiles',
    tile('network', 'Members', expected.length - away, expected.length,
      away > 0 ? `${count(away)} unreachable` : `Term ${count(status.term)}`, away > 0 && 'warning'),
    tile('workers', 'Workers', status.workers, null,
      ...known(silent > 0 ? `${count(silent)} unreachable` : 'With a lease', silent > 0 && 'warning')),
    tile('sandboxes', 'Sandboxes', status.sandboxes, null,
      ...known(idle || (status.sandboxes > 0 ? 'All have an owner' : 'None yet'),
        status.sandboxes_failed + waiting > 0 && 'warning')),
    status.locks > 0 && tile('locks', 'Locks held', status.locks_held, status.locks,
      ...known(status.locks_failed > 0 ? `${count(status.locks_failed)} failed` : 'None has failed',
        status.locks_failed > 0 && 'warning')),
    tile('network', 'States', status.states, null,
      ...known(partial > 0 ? `${count(partial)} miss a replica` : 'Fully replicated', partial > 0 && 'warning')));
}

const charts = (slots) => h('.charts',
  chart(slots, 'Requests', (s) => s.rate('calls_total'), perSecond),
  chart(slots, 'Latency', (s) => s.meanMs('call_duration_seconds'), latency),
  chart(slots, 'Commits', (s) => s.rate('log_commit_index'), perSecond),
  chart(slots, 'Log fsync', (s) => s.meanMs('log_flush_duration_seconds'), latency),
  chart(slots, 'CPU', (s) => s.rate('cpu_seconds_total') * 100, (n) => `${number(n)} %`),
  chart(slots, 'Memory', (s) => s.level('memory_bytes'), bytes, MIB));

export default {
  path: '',
  title: 'Overview',
  async load(get, params, before = {}) {
    const [metrics, recent, servers] =
      await Promise.all([loadMetrics(get, before.metrics), loadEvents(get, before.recent), get('servers')]);
    return {metrics, recent, servers, slots: slotsOf(metrics)};
  },
  render: ({metrics, recent, servers, slots}, cluster) => [
    hero(cluster, slots),
    tiles(cluster, metrics),
    servers.modules.length > 0 && card('Calls to servers', more(link('servers'),
      `${plural(servers.total.awake + servers.total.asleep, 'server')} in ${plural(servers.modules.length, 'module')}`),
    callCharts(servers)),
    card('Activity', muted('of this member'), charts(slots)),
    card('Latest events', more(link('events'), 'All events'), eventList(folded(recent.events).slice(0, 5))),
  ],
};
