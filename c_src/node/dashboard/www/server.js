// SPDX-License-Identifier: Apache-2.0
// What the page of a sandbox has if the sandbox is a server.

import {plug, pollOf, showsStates} from './api.js';
import {h} from './dom.js';
import {bytes, count, duration, latency, time, words} from './format.js';
import {limitWait} from './limits.js';
import {timelineCard} from './timeline.js';
import {card, empty, link, more, muted, none, pill, table} from './widgets.js';

// A timeline decodes each version, and is read again after each write.
const TIMELINE_BYTES = 4 << 20;
const HIDDEN = {
  isolated: 'This server is isolated, so its code doesn’t run here.',
  no_code: 'This node lacks the server’s module.',
  newer_state: 'A newer version of the module has saved it.',
  older_state: 'The module has no load/2 for its version.',
  unknown_struct: 'It has a struct that doesn’t fit this node’s code, so Inspect would show hidden fields.',
  failed: 'load/2 or Inspect has raised.',
  not_found: 'This version is no longer kept.',
};

async function askWorker(get, params) {
  try {
    let answer = await get('jobs', params);
    while (answer.status === 'pending') answer = await get('jobs', pollOf(answer));
    return answer;
  } catch (error) {
    if (!error.status || error.status === 401) throw error;
    return {message: error.message}; // The rest of the page is still of use.
  }
}

// The servers that can't load their states. Only workers know them, so they are asked only if the
// health has that finding, or can't tell.
export async function loadFailing(get, cluster, params) {
  const {findings, more: left} = cluster.health;
  if (!cluster.status.quorum) return [];
  if (plug.mode !== 'local' && left === 0 && !findings.some(({name}) => name === 'servers_not_loading')) return [];
  return (await askWorker(get, {...params, do: 'not_loading'})).servers || [];
}

// A state and a timeline are read again only when the server has another version.
export async function loadServer(get, {id, version}, before, {quorum}) {
  const server = await get('server', {id});
  if (!quorum) return server;
  const {details} = server;
  const hasHistory = details && details.counts && details.counts.versions > 0;
  if (hasHistory && details.size > TIMELINE_BYTES) {
    server.timeline = {message: 'This state is too large to follow here. The command quorate timeline prints it'};
  } else if (hasHistory) {
    server.told = `${id} ${details.versions[0].version}`;
    server.timeline = before && before.told === server.told && before.timeline.events ? before.timeline
      : await askWorker(get, {do: 'timeline', servers: id});
  }
  if (!showsStates || !details || !details.version) return server;
  const shown = `${id} ${version || details.version}`;
  const isKnown = before && before.shown === shown && (before.state.text || HIDDEN[before.state.hidden]);
  return {...server, shown, state: isKnown ? before.state : await get('state', {id, version})};
}

export const label = ({name}) => (name ? h('span.id', name.replace(/^\$/, '')) : muted('name hidden'));
const failures = (row) => (row.failures > 0 ? pill('warning', count(row.failures)) : none());
export const ago = ({since}) => (since ? duration(Date.now() - since) : none());
const due = ({at}) => h('span', {title: time(at)}, at > Date.now() ? `in ${duration(at - Date.now())}` : 'now');

export function workStatus(row) {
  if (row.status === 'awaiting') {
    const isSleep = row.waits_for === undefined;
    return [pill('idle', isSleep ? 'Sleeping' : 'Awaiting'), ' ', label({name: isSleep ? row.wait : row.waits_for}),
      muted(` since ${time(row.waiting_since)}`, row.at && [isSleep ? ' · ends ' : ' · times out ', due(row)])];
  }
  if (row.queued_at) return ['Waits for ', row.limit ? limitWait(row) : 'its turn', ' · ', ago({since: row.queued_at})];
  if (row.status === 'waiting') return [pill('idle', 'Waiting'), muted(' next attempt ', due(row))];
  return pill({held: 'warning', failed: 'critical'}[row.status] || 'ok', words(row.status));
}

export function list(details, key, note, columns, aside) {
  const rows = details[key];
  const total = details.counts[key];
  return h('section.card.list', {class: key},
    h('header', h('h2', words(key)), total > rows.length && muted(`${rows.length} of ${count(total)}`), aside),
    rows.length > 0 ? h('div', table(columns, rows)) : h('p.muted', note));
}

function stateCard({state, details}, {id, version}) {
  const {size} = details.versions.find((row) => row.version === version) || details;
  return card('State', version ? muted(`version ${version} · `, h('a', {href: link('server', {id})}, 'Show the newest'))
    : muted('after load/2, through Inspect'),
  state.text ? h('pre.state', {tabindex: 0}, state.text) : empty(`A state of ${bytes(size)}`,
    HIDDEN[state.hidden.split(':')[0]] || `It can’t be read: ${state.hidden}.`));
}

export const stat = (title, value, note) =>
  h('.card.tile', h('h2', title), h('strong', value), h('span.muted.text', note));

export function serverCards(server, params) {
  const {status, details} = server;
  if (status === 'not_found') return null;
  if (status === 'pending') return h('section.card', empty('Reading the server', 'This doesn’t wake it.'));
  if (!details || details.error) {
    return h('section.card', empty('Timers, tasks and the outbox are unknown', details
      ? `The state can’t be read: ${details.error}.` : 'No worker has answered. '));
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
    server.timeline && timelineCard(server.timeline),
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
        ['Age', ago], ['Failures', failures, 'number']],
      details.outbox.some((row) => row.kind === 'job') &&
        more(link('jobs', {servers: params.id, status: 'all'}), 'Open the jobs')),
      list(details, 'versions', ['Earlier versions are kept with the option ', h('code', 'history'), '.'],
        [['Version', versionCell], ['Saved', (row) => time(row.time)],
          ['Size', (row) => bytes(row.size), 'number']])),
  ];
}
