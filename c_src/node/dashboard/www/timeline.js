// SPDX-License-Identifier: Apache-2.0
// The timeline on the page of a server.

import {h} from './dom.js';
import {duration, latency, sentence, time, words} from './format.js';
import {card, muted} from './widgets.js';

const GAPS = {
  dropped: 'The history has dropped writes here',
  restart: 'The server restarted, and writes may be missing',
  restore: 'A restore may have undone writes here',
  too_large: 'A result was too large to keep',
};
// These last until the next event of their job. Other events end their duration.
const LASTING = ['wait', 'paused', 'queued', 'failed', 'held'];

const took = (ms) => (ms < 1e5 ? latency : duration)(ms);

function tone({event, outcome}) {
  if (/error|failed/.test(event + outcome)) return 'critical';
  if (/held|reverted|timeout|unknown|canceled/.test(event + outcome)) return 'warning';
  return event === 'result' ? 'ok' : event !== 'step' && 'idle';
}

function span(row, i, rows) {
  if (!LASTING.includes(row.event)) return [row.at - (row.event !== 'wait_ended' && row.duration || 0), row.at];
  const next = rows.slice(i + 1).find(({id, event}) => id === row.id && event !== 'signal');
  return [row.at, next ? next.at : row.at];
}

export function timelineCard({events = [], message}) {
  if (events.length === 0) return message && card('Timeline', null, muted(sentence(message)));
  const begin = events[0].at;
  const length = events.at(-1).at - begin;
  const percent = (ms) => `${Math.max(0, ms / (length || 1)) * 99.5}%`;
  return card('Timeline', muted(`${took(length)} from ${time(begin)}`), h('ol.story', {tabindex: 0}, events.map((row, i) => {
    if (row.event === 'gap') return h('li.gap.warning', GAPS[row.cause] || 'Earlier events are not shown');
    const [from, to] = span(row, i, events);
    return h('li', {class: tone(row)},
      h('time.muted', time(row.at)),
      h('span.id.muted', row.job),
      h('.text', h('strong', words(row.event)), ' ',
        h('span.id', row.name || row.function || row.to || {run: row.run, state: row.version}[row.event]), ' ',
        muted(row.reason || row.outcome, row.until && `until ${time(row.until)}`),
        row.value && h('pre.muted', row.value)),
      h('.lane', h('i', {style: `left:${percent(from - begin)};width:${percent(to - Math.max(from, begin))}`})),
      muted(to > from && took(to - from)));
  })));
}
