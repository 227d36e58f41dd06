// SPDX-License-Identifier: Apache-2.0
// The modules of the application's servers.

import {plug} from './api.js';
import {chart} from './charts.js';
import {h} from './dom.js';
import {exceptionCard, loadMessages} from './exceptions.js';
import {count, duration, latency, number, perSecond, plural, textOf} from './format.js';
import {LAST_SEEN, card, empty, heading, link, mark, more, muted, none, pill, searchField, table, tile}
  from './widgets.js';

const P99_MAX_US = 3276800; // the bound of the last bucket

const p99 = (us) => (us === null ? '–' : `${us >= P99_MAX_US ? '> ' : ''}${latency(us / 1000)}`);
const errorShare = (row) => (row.errors > 0 ? row.errors / Math.max(row.calls, row.errors) : 0);
const percent = (share) => (share < 0.0001 ? '< 0.01 %' : `${number(share * 100)} %`);
const errorTone = (row) => (errorShare(row) >= 0.05 ? 'critical' : 'warning');

export function callCharts({history}) {
  const slots = {slotMs: history.slot_ms, slots: history.calls.map((_, i) => ({i}))};
  const rate = (series) => ({i}) => (series[i] * 1000) / history.slot_ms;
  return h('.charts',
    chart(slots, 'Calls', rate(history.calls), perSecond),
    h('.errors', {class: history.errors.some(Boolean) && 'critical'},
      chart(slots, 'Errors', rate(history.errors), perSecond)),
    chart(slots, 'p99', ({i}) => (history.p99_us[i] ?? NaN) / 1000, latency));
}

// Workers report waiting work and failing timers, but without a majority they run no servers.
export function summary(data, {status: {quorum}}) {
  const {total} = data;
  return [
    // In a cluster this is a finding.
    plug.mode === 'local' && data.modules.filter((row) => row.keeps_raising).map((row) =>
      h('.banner.warning', mark('warning'), h('strong.text', `Calls to ${row.module} keep raising.`))),
    h('.tiles',
      tile(null, 'Awake', total.awake, total.awake + total.asleep,
        quorum ? `${count(total.asleep)} asleep` : LAST_SEEN),
      tile(null, 'Calls in the last minute', total.calls, null, `p99 ${p99(total.p99_us)}`),
      tile(null, 'Errors in the last minute', total.errors, null,
        [total.errors > 0 && `${percent(errorShare(total))} of calls`, plural(total.exceptions, 'exception')]
          .filter(Boolean).join(' · '), total.errors + total.exceptions > 0 && errorTone(total)),
      !quorum ? tile(null, 'Waiting work', null, null, 'There is no majority') :
      tile(null, 'Waiting work', total.waiting_work, null,
        total.timers_failing > 0 ? `${plural(total.timers_failing, 'server')} with a failing timer`
          : 'Jobs, messages and projections', total.timers_failing > 0 && 'warning')),
    h('section.card', callCharts(data)),
  ];
}

function trend(values) {
  const top = Math.max(1, ...values);
  return h('svg.trend', {viewBox: `0 0 ${values.length * 4} 20`, 'aria-hidden': 'true'}, h('path',
    {d: values.map((n, i) => `M${i * 4 + 2} 20v-${Math.max(0.6, (n / top) * 20).toFixed(1)}`).join('')}));
}

const name = (row) => h('span.labels',
  h('a.id', {href: link('module', {name: encodeURIComponent(row.module)})}, row.module),
  row.keeps_raising && pill('critical', 'Raising'));

function errors(row) {
  if (row.errors === 0) return row.exceptions > 0 ? h('span.warning', plural(row.exceptions, 'exception')) : none();
  return h('span', {class: errorTone(row), title: `${count(row.errors)} of ${plural(row.calls, 'call')}`},
    percent(errorShare(row)));
}

// The field by which it sorts, its title, its cell, and whether it needs a majority.
const COLUMNS = [
  ['awake', 'Awake', (row) => count(row.awake)],
  ['asleep', 'Asleep', (row) => muted(count(row.asleep))],
  ['calls_per_second', 'Calls a second',
    (row) => h('.rate', trend(row.trend), h('span', number(row.calls_per_second)))],
  ['error_share', 'Errors', errors],
  ['p99_us', 'p99', (row) => (row.p99_us === null ? none() : p99(row.p99_us))],
  ['timers_failing', 'Failing timers',
    (row) => (row.timers_failing ? pill('warning', count(row.timers_failing)) : none()), true],
  ['waiting_work', 'Waiting work', (row) => (row.waiting_work ? count(row.waiting_work) : none()), true],
];

function modules(all, {status}, params) {
  const text = textOf(params.search || '').toLowerCase();
  const order = params.sort || 'keeps_raising';
  const rows = all.filter((row) => row.module.toLowerCase().includes(text))
    .map((row) => ({...row, error_share: errorShare(row)})).sort((a, b) => b[order] - a[order]);
  const sorter = (sort, title) =>
    h('a.plain', {href: link('servers', {...params, sort}), 'aria-current': sort === params.sort && 'true'}, title);
  return h('section.card.modules',
    h('.tools', searchField('servers', params, 'Filter modules'), muted(plural(rows.length, 'module'))),
    rows.length === 0 ? empty('No modules', 'None matches this filter.') : table([
      ['Module', name, null, sorter(null, 'Module')],
      ...COLUMNS.map(([sort, title, cell, needsMajority]) =>
        [title, needsMajority && !status.quorum ? () => muted('Unknown') : cell, 'number', sorter(sort, title)]),
    ], rows));
}

const limits = (rows) => rows && rows.length > 0 && card('Limits for jobs',
  more(link('jobs', {status: 'queued'}), 'Why jobs wait'), table([
    ['Limit', (row) => h('span.id', row.name)],
    ['Running', (row) => count(row.running), 'number'],
    ['Waiting', (row) => count(row.waiting), 'number'],
    ['Longest wait', (row) => (row.waiting ? duration(row.longest_wait_ms) : none()), 'number'],
  ], rows));

export async function loadServers(get, module, before) {
  const data = await get('servers', {module});
  return {...data, messages: await loadMessages(get, data.latest_exceptions, before && before.messages)};
}

export default {
  path: 'servers',
  title: 'Servers',
  load: (get, params, before) => loadServers(get, null, before),
  render: (data, cluster, params) => [
    heading('Servers', 'The durable processes of your application, by module.'),
    data.modules.length === 0
      ? card('Modules', null, empty('No servers yet', 'A module with ', h('code', 'use Quorate.Server'),
        ' appears here with its first call. ', h('code', 'mix quorate.gen.server'), ' creates such a module.'))
      : [summary(data, cluster), modules(data.modules, cluster, params),
        cluster.status.quorum && limits(data.limits),
        exceptionCard(data.latest_exceptions, data.messages)],
  ],
};
