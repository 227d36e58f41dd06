// SPDX-License-Identifier: Apache-2.0
// When resources are full at the present trend, and whether a failover would fit.

import {h} from './dom.js';
import {bytes, count, duration, number, plural} from './format.js';
import {card, empty, heading, mark, meter, muted, noMajority, nodeName, pill, table} from './widgets.js';

const WEEK_MS = 7 * 24 * 3600 * 1000;

const RESOURCES = {
  disk: ['Disk', bytes],
  states: ['State store', bytes],
  cpu: ['Reserved CPU', (n) => `${number(n / 1000)} cores`],
  memory: ['Reserved memory', (n) => bytes(n * 1024 * 1024)],
  slots: ['Sandboxes on workers', count],
  sandboxes: ['All sandboxes', count],
  names: ['Names', count],
};

const amount = (row, n) => RESOURCES[row.resource][1](n);

function used(row) {
  if (!row.limit) return [amount(row, row.used), muted(' without a limit')];
  return meter(row.used / row.limit, [amount(row, row.used), muted(` of ${amount(row, row.limit)}`)]);
}

function trend(row) {
  if (row.trend === 'unknown') return muted('Too little data');
  return row.trend === 'growing' ? `+${amount(row, row.growth_per_day)} a day` : 'Steady';
}

function fullIn({full_in_ms: ms}) {
  if (ms === null) return muted('–');
  return pill(ms < WEEK_MS ? 'warning' : 'idle', ms === 0 ? 'Now' : `In about ${duration(ms)}`);
}

function failover({without, name, fits, majority, sandboxes, no_capacity: tooMany, no_worker: barred, unchecked}) {
  const notes = [
    majority === false ? 'No majority would be left' : `${plural(sandboxes, 'sandbox', 'sandboxes')} would move`,
    tooMany > 0 && `${count(tooMany)} would find no capacity`,
    barred > 0 && `${count(barred)} would find no suitable worker`,
    unchecked > 0 && `${count(unchecked)} not checked`,
  ];
  return h('li', mark(fits ? 'ok' : 'warning'), h('div',
    h('strong.text', `${fits ? 'Fits' : 'Doesn’t fit'} without ${without} ${name}`),
    h('p.muted', notes.filter(Boolean).join(' · '))));
}

export default {
  path: 'capacity',
  title: 'Capacity',
  load: (get) => get('capacity'),
  pauseMs: () => 5000,
  render: (capacity, {status}) => [
    heading('Capacity', 'Whether a failover would fit, and when resources are full at the present trend.'),
    card('If a worker or a zone were lost', null, !status.quorum ? noMajority('This is unknown')
      : capacity.failover.length > 0 ? h('ul.checks', capacity.failover.map(failover))
        : empty('Nothing to check yet', 'This needs several workers with sandboxes.')),
    card('Resources', muted('a trend needs 6 hours of data'), table([
      ['Resource', (row) => [h('strong', RESOURCES[row.resource][0]), ' ', row.member && nodeName(row.member)]],
      ['Used', used, 'wide'],
      ['Trend', trend],
      ['Full', fullIn],
    ], capacity.resources.filter((row) => RESOURCES[row.resource]))),
  ],
};
