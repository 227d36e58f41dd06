// SPDX-License-Identifier: Apache-2.0
// What the page of a sandbox has if the sandbox is a server.

import {showsStates} from './api.js';
import {h} from './dom.js';
import {bytes, count, duration, latency, time, words} from './format.js';
import {card, empty, link, muted, none, pill, table} from './widgets.js';

const HIDDEN = {
  isolated: 'This server is isolated, so its code doesn’t run here.',
  no_code: 'This node lacks the server’s module.',
  newer_state: 'A newer version of the module has saved it.',
  older_state: 'The module has no load/2 for its version.',
  unknown_struct: 'It has a struct that doesn’t fit this node’s code, so Inspect would show hidden fields.',
  failed: 'load/2 or Inspect has raised.',
  not_found: 'This version is no longer kept.',
};

// A state is read again only when the server has another version.
export async function loadServer(get, {id, version}, before) {
  const server = await get('server', {id});
  const {details} = server;
  if (!showsStates || !details || !details.version) return server;
  const shown = `${id} ${version || details.version}`;
  const isKnown = before && before.shown === shown && (before.state.text || HIDDEN[before.state.hidden]);
  return {...server, shown, state: isKnown ? before.state : await get('state', {id, version})};
}

const label = ({name}) => (name ? h('span.id', name.replace(/^\$/, '')) : muted('name hidden'));
const failures = (row) => (row.failures > 0 ? pill('warning', count(row.failures)) : none());
const ago = ({since}) => (since ? duration(Date.now() - since) : none());
const due = ({at}) => h('span', {title: time(at)}, at > Date.now() ? `in ${duration(at - Date.now())}` : 'now');

function workStatus(row) {
  if (row.queued_at) return ['Waits for ', h('span.id', row.limit || 'its turn'), ' · ', ago({since: row.queued_at})];
  if (row.status === 'waiting') return ['Retry ', due(row)];
  return pill(row.status === 'held' ? 'warning' : 'ok', words(row.status));
}

function list(details, key, note, columns) {
  const rows = details[key];
  const total = details.counts[key];
  return h('section.card.list', {class: key},
    h('header', h('h2', words(key)), total > rows.length && muted(`${rows.length} of ${count(total)}`)),
    rows.length > 0 ? h('div', table(columns, rows)) : h('p.muted', note));
}

function stateCard({state, details}, {id, version}) {
  const {size} = details.versions.find((row) => row.version === version) || details;
  return card('State', version ? muted(`version ${version} · `, h('a', {href: link('server', {id})}, 'Show the newest'))
    : muted('after load/2, through Inspect'),
  state.text ? h('pre.state', {tabindex: 0}, state.text) : empty(`A state of ${bytes(size)}`,
    HIDDEN[state.hidden.split(':')[0]] || `It can’t be read: ${state.hidden}.`));
}

const stat = (title, value, note) => h('.card.tile', h('h2', title), h('strong', value), h('span.muted.text', note));

export function serverCards(server, params) {
  const {status, details} = server;
  if (status === 'not_found') return null;
  if (status === 'pending') return h('section.card', empty('Reading the server', 'This doesn’t wake it.'));
  if (!details || details.error) {
    return h('section.card', empty('Timers, tasks and the outbox are unknown', details
      ? `The state can’t be read: ${details.error}.` : 'No worker has answered. It may run an earlier release.'));
  }
  const {counts} = details;
  const failing = (key) => `${count(details[key].filter((row) => row.failures > 0).length)} failing`;
  const versionCell = ({version}) => (showsStates && version !== params.version
    ? h('a.id', {href: link('server', {id: params.id, version})}, version) : h('span.id', version));
  return [
    h('.tiles',
      stat('Size', bytes(details.size), details.version ? `vsn ${details.vsn} · ${details.version}` : 'No saved state'),
      stat('Timers', count(counts.timers), failing('timers')),
      stat('Tasks', count(counts.tasks), 'Running now'),
      stat('Outbox', count(counts.outbox), failing('outbox'))),
    server.state && stateCard(server, params),
    h('.pair',
      list(details, 'timers', 'No timer is set.', [['Name', label], ['Due', due],
        ['Every', ({every, cron, zone}) => (cron && `${cron} (${zone})`) ||
          (every ? (every < 1e4 ? latency : duration)(every) : none())],
        ['Failures', failures, 'number']]),
      list(details, 'tasks', 'No task is running.', [['Name', label], ['Running for', ago, 'number']]),
      list(details, 'outbox', 'No job, message or projection is waiting.', [
        ['Work', (row) => [words(row.kind), row.kind === 'message' ? ' to ' : ' ',
          row.kind !== 'projection' && label(row)]],
        ['Status', workStatus],
        ['Age', ago], ['Failures', failures, 'number']]),
      list(details, 'versions', ['Earlier versions are kept with the option ', h('code', 'history'), '.'],
        [['Version', versionCell], ['Saved', (row) => time(row.time)],
          ['Size', (row) => bytes(row.size), 'number']])),
  ];
}
