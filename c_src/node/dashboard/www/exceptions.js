// SPDX-License-Identifier: Apache-2.0
// The latest exceptions of servers. Only the Plug with `states: true` has their messages.

import {showsStates} from './api.js';
import {h} from './dom.js';
import {count, time} from './format.js';
import {card, link, muted, nodeName, pill} from './widgets.js';

const nameOf = (exception) => `${exception.group} ${exception.time}`;

export async function loadMessages(get, exceptions, before = {}) {
  const load = async ({group, id, key = encodeURIComponent(id), worker}) =>
    (await get('message', {group, id: key, worker: encodeURIComponent(worker)})).message;
  return Object.fromEntries(await Promise.all((showsStates ? exceptions : [])
    .map(async (each) => [nameOf(each), before[nameOf(each)] ?? await load(each)])));
}

export function frame(text) {
  const [, call, place] = text.match(/^(.*?)(?: \(([^(]*)\))?$/s);
  return h('li.id', call, ' ', muted(place));
}

const exception = (each, message) => h('article.exception',
  h('header', h('strong.critical.text', each.kind), muted('in ', h('code', each.callback), ' of'),
    h('a.id', {href: link('server', {id: each.key || encodeURIComponent(each.id)})}, each.id),
    h('time.muted', time(each.time)), pill('idle', each.count > 1 ? `${count(each.count)} times` : 'once')),
  message && h('pre.message', message),
  h('.stack', h('ol', each.frames.map(frame)), each.worker !== 'nonode@nohost' && nodeName(each.worker)));

export function exceptionCard(exceptions, messages) {
  if (exceptions.length === 0) return null;
  // Groups that keep occurring keep their places.
  const age = (each) => Math.floor((exceptions[0].time - each.time) / 60000);
  return card('Latest exceptions', !showsStates && muted('Their messages are in the application’s log'),
    [...exceptions].sort((a, b) => age(a) - age(b) || a.group - b.group)
      .map((each) => exception(each, messages[nameOf(each)])));
}
