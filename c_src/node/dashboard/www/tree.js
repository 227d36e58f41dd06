// SPDX-License-Identifier: Apache-2.0
// What the page of a sandbox has if the sandbox has the option `tree`.

import {showsStates} from './api.js';
import {h} from './dom.js';
import {bytes, count, duration, plural, time, words} from './format.js';
import {list, stat} from './server.js';
import {empty, muted, none, pill, prose, table} from './widgets.js';

const TONES = {carried: 'ok', fresh: 'idle', not_carried: 'warning'};
const FRESH_MS = 1500; // With an older answer the member has asked again.

let refreshes = 0;

// Reading pauses a tree briefly and counts as use, so an open page doesn't poll it.
export async function loadTree(get, id, sandbox, before) {
  if (!sandbox || !sandbox.tree) return null;
  if (sandbox.status !== 'running') return {status: 'not_running'};
  const shown = `${id} ${sandbox.epoch} ${refreshes}`;
  const {asked = Date.now(), read, details} = before && before.shown === shown ? before : {};
  if (read > asked - FRESH_MS && !details.error) return before;
  const tree = await get(showsStates ? 'tree-terms' : 'tree', {id});
  return {...tree, shown, asked, read: Date.now() - tree.age_ms};
}

// Adds a row for the children that are left out, after those that are shown.
function withRest(children) {
  const open = [];
  const rows = [];
  for (const row of [...children, {depth: 0}]) {
    while (open.length > row.depth) {
      const {depth, more} = open.pop();
      if (more > 0) rows.push({depth: depth + 1, rest: more});
    }
    open.push(row);
    rows.push(row);
  }
  return rows.slice(0, -1);
}

// For each level above a row: whether its line continues to a later row.
function withLines(rows) {
  let below = [];
  return rows.reverse().map((row) => {
    const lines = Array.from({length: row.depth}, (_, level) => below[level]);
    below = [...lines.slice(0, -1), true];
    return {...row, lines};
  }).reverse();
}

const code = (text) => text && h('span.id', text);

const branch = ({lines, rest, id, depth, type}) => h('.branch', lines.map((goesOn) => h('i', {class: goesOn && 'on'})),
  rest ? muted(`${count(rest)} more`) : h('span.id', {class: type}, depth > 0 ? id : 'root'));

export function treeCards({status, details, read}) {
  if (!details || details.error) {
    return h('section.card', status === 'pending' ? empty('Reading the tree')
      : status === 'not_running' ? empty('The tree doesn’t run now', 'This page doesn’t wake it.')
        : empty('The tree doesn’t answer', details && words(details.error)));
  }
  const {counts, saved_at: saved} = details;
  const child = ['Child', (row) => [code(row.path || 'root'), h('p.muted.id', row.module)]];
  const reason = ['Reason', (row) => words(row.reason)];
  return [
    h('.tiles',
      stat('Processes', count(counts.children), `${plural(counts.not_carried, 'field')} not carried`),
      stat('Restarts', count(counts.restarts), `${plural(counts.rollbacks, 'rollback')} since the tree started`),
      stat('Last saved', saved ? time(saved) : none(),
        saved ? `${duration(Math.max(0, read - saved))} before this reading` : 'No save is known'),
      stat('Set aside', count(counts.set_aside), 'States that no child has')),
    ['not_carried', 'hints'].map((key) => counts[key] > 0 && list(details, key, '',
      [child, ['Field', (row) => code(row.field) || none()], reason, ['Remedy', (row) => prose(row.remedy), 'wide']])),
    counts.advice > 0 && list(details, 'advice', '',
      [['Module', (row) => code(row.module)], reason,
        ['What a move would break', (row) => prose(row.message), 'wide']]),
    counts.set_aside > 0 && list(details, 'set_aside', '',
      [child, reason, ['Size', (row) => bytes(row.size), 'number']],
      muted(h('code', 'Quorate.Tree.discard/2'), ' deletes a state')),
    h('section.card.tree', h('header', h('h2', 'Supervision tree'),
      muted(`Read at ${time(read)}`, !showsStates && ' · atoms only'),
      h('button.button', {type: 'button', onclick: () => refreshes++}, 'Refresh')),
      table([['Child', branch], ['Module', (row) => code(row.module)], ['Name', (row) => code(row.name)],
        ['State', (row) => row.status && pill(TONES[row.status], words(row.status))],
        ['Restarts', (row) => (row.restarts > 0 ? pill('warning', count(row.restarts)) : row.restarts), 'number']],
      withLines(withRest(details.children)))),
    details.timers && h('.pair',
      list(details, 'timers', 'No timer is running.',
        [child, ['Message', (row) => code(row.message)], ['Due', (row) => time(row.at)]]),
      list(details, 'monitors', 'No process is monitored.', [child, ['Process', (row) => code(row.process)]])),
    details.states && list(details, 'states', 'Isolated and fresh children show no state.', [child,
      ['State', (row) => (row.text ? h('pre.state', {tabindex: 0}, row.text) : muted(words(row.hidden))), 'wide']]),
  ];
}
