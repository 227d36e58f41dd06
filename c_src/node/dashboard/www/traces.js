// SPDX-License-Identifier: Apache-2.0
// The traces of a sandbox, as far as this member has their spans.

import {h} from './dom.js';
import {latency, time, words} from './format.js';
import {card, empty, muted, pill} from './widgets.js';

const SHOWN = 5; // ownerships, and as many requests

// The rows of one trace, each parent before its children. A span whose parent is on another
// member is a root. A child that lies outside its parent by the clocks of their nodes is moved
// into it, and `skew` says by how much.
function rowsOf(spans) {
  const ids = new Set(spans.map((span) => span.span_id));
  const rows = [];
  const add = (span, depth, parent) => {
    if (rows.some((row) => row.span === span)) return;
    let start = span.timestamp + (parent ? parent.skew : 0);
    if (parent && parent.span.node !== span.node) {
      const latest = parent.start + Math.max(0, parent.span.duration - span.duration);
      start = Math.min(Math.max(span.timestamp, parent.start), latest);
    }
    const row = {span, depth, start, skew: start - span.timestamp};
    rows.push(row);
    spans.filter((child) => child.parent_id === span.span_id).forEach((child) => add(child, depth + 1, row));
  };
  spans.filter((span) => !ids.has(span.parent_id)).forEach((span) => add(span, 0));
  return rows;
}

function spanRow({span, depth, start, skew}, begin, length) {
  const percent = (us) => `${((us / length) * 100).toFixed(2)}%`;
  const clock = Math.abs(skew) >= 1000 && `clock ${latency(Math.abs(skew) / 1000)} ${skew > 0 ? 'behind' : 'ahead'}`;
  return h('li', {class: span.error && 'critical'},
    h('span.text', {style: `padding-left:${Math.min(depth, 6) * 12}px`}, span.name, ' ',
      muted([span.attributes.member || span.node, span.error, clock].filter(Boolean).join(' · '))),
    h('.lane', h('i', {style: `left:${percent(start - begin)};width:${percent(span.duration)}`})),
    muted(latency(span.duration / 1000)));
}

function trace(rows, i) {
  const {span: root} = rows[0];
  const begin = Math.min(...rows.map((row) => row.start));
  const length = Math.max(...rows.map((row) => row.start + row.span.duration)) - begin;
  const {cause, previous_worker: from, worker: to, previous_cpu: cpu, previous_memory: memory} = root.attributes;
  return h('details.trace', {open: i === 0 && ''},
    h('summary',
      h('strong.text', cause ? words(cause) : root.name),
      root.error && pill('critical', root.error),
      h('span.muted.text', [from, to].filter(Boolean).join(' → ')),
      cpu !== undefined && pill('warning', `left at CPU ${cpu} %, memory ${memory} %`),
      h('time.muted', time(begin / 1000)),
      h('strong', latency(length / 1000))),
    h('ol', rows.map((row) => spanRow(row, begin, length || 1))),
    h('p.id.muted', `trace ${root.trace_id}`));
}

export function traces(spans) {
  const ids = [...new Set(spans.map((span) => span.trace_id))].reverse();
  const found = ids.map((id) => rowsOf(spans.filter((span) => span.trace_id === id))).filter((rows) => rows.length > 0);
  const all = [true, false].flatMap((isOwnership) =>
    found.filter(([{span}]) => (span.name === 'ownership') === isOwnership).slice(0, SHOWN));
  return card('Traces', muted('as far as this member has them'), all.length > 0 ? all.map(trace)
    : empty('No traces', 'Starts, moves, failovers, and slow or failed requests appear here.'));
}
