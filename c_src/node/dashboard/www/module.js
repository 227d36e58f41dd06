// SPDX-License-Identifier: Apache-2.0
// One module of servers: its calls, its exceptions and its keys.

import {plug} from './api.js';
import {h} from './dom.js';
import {exceptionCard} from './exceptions.js';
import {bytesOf, count, textOf} from './format.js';
import {statusOf} from './sandboxes.js';
import {loadFailing} from './server.js';
import {loadServers, summary} from './servers.js';
import {card, choices, empty, link, muted, nextPage, nodeName, pill, searchField, table} from './widgets.js';

const PAGE = 25;

async function loadKeys(get, {name, search = '', status, after}, cluster) {
  const prefix = `${name}%2F${search}`;
  const broken = await loadFailing(get, cluster, {prefix, after_id: after});
  if (status === 'failing') {
    const found = broken.map((row) => ({id: row.server, key: row.key, loadError: row.reason}));
    return {rows: found.slice(0, PAGE), hasMore: found.length > PAGE, hasFailing: true, requests: 1};
  }
  const rows = [];
  let next = after;
  let requests = 0;
  do {
    const part = await get('server-keys', {prefix, status, after: next, limit: PAGE + 1});
    rows.push(...part.servers);
    next = part.next;
    requests++;
  } while (next && rows.length <= PAGE);
  const errors = new Map(broken.map((row) => [bytesOf(row.key), row.reason]));
  return {rows: rows.slice(0, PAGE).map((row) => ({...row, loadError: errors.get(bytesOf(row.key))})),
    hasMore: rows.length > PAGE, hasFailing: broken.length > 0, requests};
}

function keys({rows, hasMore, hasFailing, total}, cluster, params) {
  const page = (changes) => link('module', {...params, after: null, ...changes});
  const choice = (text, status, n) => [text, page({status}), status === params.status, count(n)];
  const subject = params.status === 'failing' && 'subject';
  return card('Keys', null,
    h('.tools', searchField('module', params, 'Keys that begin with'), choices('Status', [
      choice('All', undefined, total.awake + total.asleep), choice('Awake', 'awake', total.awake),
      choice('Asleep', 'asleep', total.asleep),
      ...(hasFailing ? [['Can’t load', page({status: 'failing'}), params.status === 'failing']] : [])])),
    rows.length === 0 ? empty('No keys', 'No server matches.') : h('.compact.keys', {class: subject}, table([
      ['Key', (s) => h('a.id', {href: link('server', {id: s.key})}, s.id.slice(s.id.indexOf('/') + 1))],
      ['Status', (s) => statusOf(s, cluster)],
      plug.mode !== 'local' && params.status !== 'failing' && ['Owner', (s) => nodeName(s.worker)],
    ].filter(Boolean), rows)),
    (hasMore || params.after) && h('footer', muted('In the order of their keys'),
      params.after && h('a', {href: page()}, 'First page'),
      hasMore && nextPage(page({after: rows[rows.length - 1].key}))));
}

export default {
  path: 'module',
  parent: 'servers',
  title: 'Module',
  keepsPlace: true,
  load: async (get, params, before, cluster) =>
    Object.assign(...await Promise.all([loadServers(get, params.name, before), loadKeys(get, params, cluster)])),
  pauseMs: ({requests}) => requests * 1000,
  render: (data, cluster, params) => [
    h('header.heading', h('div', h('a.back', {href: link('servers')}, 'Servers'),
      h('h1', h('span.id', textOf(params.name || '')), data.total.keeps_raising && pill('critical', 'Raising')))),
    // One element, so that a first exception doesn't take the focus from the search.
    h('.cards', summary(data, cluster), exceptionCard(data.latest_exceptions, data.messages)),
    keys(data, cluster, params),
  ],
};
