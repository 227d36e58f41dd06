// SPDX-License-Identifier: Apache-2.0
// The timeline on the page of a server.

import {h} from './dom.js';
import {duration, latency, sentence, time, words} from './format.js';
import {limitWait} from './limits.js';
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
  const next = rows.slice(i + 1).find(({id, event}) => event === 'gap' || (id === row.id && event !== 'signal'));
  return [row.at, next && next.id ? next.at : row.at];
}

// Returns a function from times to percent. Beside a wait of days no step would be visible, so
// nothing between two events is drawn longer than two of the longest step.
function scale(events) {
  const limit = 2 * Math.max(500, ...events.map((row) => (/step|error/.test(row.event) && row.duration) || 0));
  const places = new Map();
  let length = 0;
  events.forEach(({at}, i) => places.set(at, length += i && Math.min(limit, at - events[i - 1].at)));
  return (at) => (99.5 * places.get(at)) / length || 0;
}

// For an event or a job.
export const doubts = ({in_doubt: steps = [], in_doubt_count: total, next_step_in_doubt: isNext}) => [
  ...steps.map((step) => ['Step ', h('b.id', step.name || '…'), ' may have taken effect. Idempotency key: ',
    h('span.id', step.idempotency_key)]),
  total > steps.length && `${total} steps are in doubt in all.`,
  isNext && 'The next step may have run.',
].map((text) => text && h('p.warning.text', text));

function line(row, [from, to], place) {
  if (row.event === 'gap') return h('li.gap.warning', GAPS[row.cause] || 'Earlier events are not shown');
  return h('li', {class: tone(row)},
    h('time.muted', {title: `version ${row.version}`}, time(row.at)),
    h('span.id.muted', row.job),
    h('.text', h('strong', words(row.event)), ' ',
      h('span.id', row.name || row.function || row.to || (row.event === 'run' && row.run)), ' ',
      row.limit ? ['for ', limitWait(row)]
        : muted(row.reason || (!row.value && row.outcome), row.until && `until ${time(row.until)}`), ' ',
      row.value && h('code.label', row.value), doubts(row)),
    h('.lane', h('i', {style: `left:${place(from)}%;width:${place(to) - place(from)}%`})),
    muted(to > from && took(to - from)));
}

export function timelineCard({events = [], message}) {
  if (events.length === 0) return message && card('Timeline', null, muted(sentence(message)));
  const place = scale(events);
  return card('Timeline', muted(`${took(events.at(-1).at - events[0].at)} · long waits are not to scale`),
    h('.story', {tabindex: 0}, h('ol', events.map((row, i) => line(row, span(row, i, events), place)))));
}
