// SPDX-License-Identifier: Apache-2.0
// Graphs of the member's metrics of the last 15 minutes.

import {h, redraw} from './dom.js';
import {duration} from './format.js';
import {muted} from './widgets.js';

const SPAN_MS = 900000;
const SLOTS = 60;

// Returns {names, points, at}; a point is {at, values}, the oldest first, in the member's uptime.
// Only the points that are not in `before` are requested.
export async function loadMetrics(get, before) {
  const missed = before ? Math.ceil(Math.abs(Date.now() - before.loaded) / 1000) + 2 : Infinity;
  const {uptime_ms: at, history} = await get('metrics', {limit: Math.min(missed, SPAN_MS / 1000)});
  const fresh = history.points.map(([age, values]) => ({at: at - age, values})).reverse();
  const from = fresh.length > 0 ? fresh[0].at : at;
  const hasRestarted = before && (at < before.at || fresh.length < missed);
  const kept = before && !hasRestarted ? before.points.filter((p) => p.at < from && p.at > at - SPAN_MS) : [];
  return {names: history.names, points: [...kept, ...fresh], at, loaded: Date.now()};
}

// Divides the points into slots of equal time, the newest last. The span grows with the uptime.
// Each slot begins with the last point of the slot before it, so that it has differences.
export function slotsOf({names, points, at}) {
  const slotMs = [1000, 2000, 5000].find((ms) => ms * SLOTS >= at) || SPAN_MS / SLOTS;
  const last = Math.floor((points.length > 0 ? points[points.length - 1].at : at) / slotMs);
  const slots = Array.from({length: SLOTS}, () => []);
  points.forEach((point, i) => {
    const slot = slots[Math.floor(point.at / slotMs) - last + SLOTS - 1];
    if (slot && slot.length === 0 && i > 0) slot.push(points[i - 1]);
    if (slot) slot.push(point);
  });
  const column = (name) => names.indexOf(`quorate_${name}`);
  return {slotMs, slots: slots.map((slot) => slot.length > 1 && measures(slot, column))};
}

function measures(points, column) {
  const [first, last] = [points[0], points[points.length - 1]];
  const growth = (name) => last.values[column(name)] - first.values[column(name)];
  return {
    level: (name) => last.values[column(name)],
    some: (name, test) => points.slice(1).some((point) => test(point.values[column(name)])),
    rate: (name) => (growth(name) * 1000) / (last.at - first.at),
    meanMs: (name) => (growth(`${name}_sum`) * 1000) / growth(`${name}_count`),
  };
}

// The next of 1, 2, 5, 10, 20, ... in the unit that is shown.
function ceiling(value, unit) {
  const power = unit * 10 ** Math.floor(Math.log10(value / unit || 1));
  return power * [1, 2, 5, 10].find((factor) => factor * power >= value);
}

let pointed = null; // the slot under the pointer, in all graphs

function follow(event) {
  const {left, width} = event.currentTarget.getBoundingClientRect();
  const slot = Math.round(((event.clientX - left) / width) * (SLOTS - 1));
  const next = event.type === 'pointerleave' ? null : Math.max(0, Math.min(SLOTS - 1, slot));
  if (next !== pointed) {
    pointed = next;
    redraw();
  }
}

// `measure` gives the value of a slot; NaN if it has none, such as the latency without calls.
export function chart({slots, slotMs}, title, measure, format, unit = 1) {
  const values = slots.map((slot) => (slot ? measure(slot) : NaN));
  const known = values.map((value, x) => [x, value]).filter(([, value]) => Number.isFinite(value));
  const top = ceiling(Math.max(0, ...known.map(([, value]) => value)), unit);
  const line = known.map(([x, value]) => `${x} ${(100 - (value / top) * 100).toFixed(1)}`).join('L');
  const value = values[pointed === null ? SLOTS - 1 : pointed];
  return h('figure.chart',
    h('figcaption', h('span', title), h('strong', Number.isFinite(value) ? format(value) : '–')),
    h('.plot', h('small', format(top)),
      h('svg', {viewBox: `0 0 ${SLOTS - 1} 100`, preserveAspectRatio: 'none', 'aria-hidden': 'true',
        onpointermove: follow, onpointerleave: follow},
      h('path.grid', {d: `M0 0H${SLOTS - 1}M0 50H${SLOTS - 1}M0 100H${SLOTS - 1}`}),
      line && h('path.area', {d: `M${known[0][0]} 100L${line}V100z`}),
      line && h('path.line', {d: `M${line}h0`}),
      pointed !== null && h('path.cursor', {d: `M${pointed} 0V100`}))),
    h('.axis', muted(`${duration(slotMs * SLOTS)} ago`),
      muted(pointed === null ? 'now' : `at −${duration((SLOTS - 1 - pointed) * slotMs)}`)));
}

function condition(slot) {
  if (slot.some('quorum', (value) => value === 0)) return ['critical', 'No majority'];
  if (slot.some('partition', (value) => value > 0)) return ['warning', 'Nodes were missing'];
  return ['ok', 'All nodes connected'];
}

// One bar for each slot: whether there was a majority, and whether nodes were missing.
export function timeline({slots, slotMs}) {
  let before = ['idle', 'Before this member started'];
  return h('.timeline',
    h('.bars', slots.map((slot, i) => {
      // Points are a little more than a second apart, so a short slot may be empty.
      if (slot) before = condition(slot);
      return h('i', {class: before[0], title: `${before[1]}, ${duration((SLOTS - i) * slotMs)} ago`});
    })),
    h('.axis', muted(`${duration(slotMs * SLOTS)} ago`), muted('Majority and connectivity'), muted('now')));
}
