// SPDX-License-Identifier: Apache-2.0
// The recent log events of this member.

import {h} from './dom.js';
import {count, textOf, time, words} from './format.js';
import {choices, empty, heading, link, muted, sandboxLink, searchField} from './widgets.js';

const KEPT = 512;
const TONES = {error: 'critical', warn: 'warning', info: 'idle'};

// Returns {events, since}, the newest event first. Only new events are requested, until the
// member has restarted or dropped old events.
export async function loadEvents(get, before) {
  const after = before && before.events.length > 0 ? before.events[0].number : 0;
  const {events, since} = await get('events', {after});
  if (after > 0 && since !== before.since) return loadEvents(get);
  return {since, events: [...events.reverse(), ...(after > 0 ? before.events : [])].slice(0, KEPT)};
}

function field([name, value]) {
  const isExactId = name === 'id' && !String(value).includes('?');
  return value !== '' &&
    h('span', muted(`${name} `), isExactId ? sandboxLink(String(value)) : h('span.text', value));
}

// Of a run of one kind of event only the newest two stay, so that a flood hides no other event.
export function folded(events) {
  const kept = [];
  events.forEach((event, i) => {
    const isInRun = i >= 2 && events.slice(i - 2, i).every((newer) => newer.event === event.event);
    if (isInRun) kept[kept.length - 1].suppressed += 1 + event.suppressed;
    else kept.push({...event});
  });
  return kept;
}

export const eventList = (events) => h('ol.events', events.map((event) =>
  h('li', {'data-event': event.event},
    h('time.muted', time(event.time)),
    h('i.dot', {class: TONES[event.level], role: 'img', 'aria-label': event.level, title: event.level}),
    h('strong', {class: event.level !== 'info' && TONES[event.level], title: event.event}, words(event.event)),
    h('.fields', Object.entries(event.fields).map(field),
      event.suppressed > 0 && muted(`and ${count(event.suppressed)} more before it`)))));

export default {
  path: 'events',
  title: 'Events',
  load: (get, params, before) => loadEvents(get, before),
  render({events, since}, cluster, params) {
    const text = textOf(params.search || '').toLowerCase();
    const found = events.filter(({event, fields}) =>
      [event, words(event), ...Object.values(fields)].join(' ').toLowerCase().includes(text));
    const problems = found.filter((event) => event.level !== 'info');
    const shown = params.only ? problems : found;
    return [
      heading('Events', `What this member has logged since ${time(since)}. Its log also has the reasons.`),
      h('section.card',
        h('.tools', searchField('events', params, 'Filter events'), choices('Level', [
          ['All', link('events', {...params, only: null}), !params.only, count(found.length)],
          ['Problems', link('events', {...params, only: 'problems'}), Boolean(params.only), count(problems.length)],
        ])),
        shown.length > 0 ? eventList(text ? shown : folded(shown))
          : empty('No such events', 'New events appear here at once.')),
    ];
  },
};
