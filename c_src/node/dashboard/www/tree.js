// SPDX-License-Identifier: Apache-2.0
// What the page of a sandbox has if the sandbox has the option `tree`.

import {showsStates} from './api.js';
import {h} from './dom.js';
import {bytes, count, words} from './format.js';
import {list, stat} from './server.js';
import {empty, muted, none, pill, prose, table} from './widgets.js';

const TONES = {carried: 'ok', fresh: 'idle', not_carried: 'warning'};

export const loadTree = (get, id, sandbox) => sandbox && sandbox.tree &&
  (sandbox.status === 'running' ? get(showsStates ? 'tree-terms' : 'tree', {id}) : {status: 'not_running'});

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

// For each level above a row: whether its line goes on to a later row.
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

export function treeCards({status, details}) {
  if (!details || details.error) {
    return h('section.card', status === 'pending' ? empty('Reading the tree')
      : status === 'not_running' ? empty('The tree doesn’t run now', 'This page doesn’t wake it.')
        : empty('The tree doesn’t answer', details && words(details.error)));
  }
  const {counts} = details;
  const child = ['Child', (row) => [code(row.path || 'root'), h('p.muted.id', row.module)]];
  const reason = ['Reason', (row) => words(row.reason)];
  return [
    h('.tiles',
      stat('Processes', count(counts.children), `${count(counts.not_carried)} not carried`),
      stat('Restarts', count(counts.restarts), 'Since the tree has started'),
      stat('Rollbacks', count(counts.rollbacks), 'After failed saved calls'),
      stat('Set aside', count(counts.set_aside), 'States that no child has')),
    counts.not_carried > 0 && list(details, 'not_carried', '',
      [child, ['Field', (row) => code(row.field) || none()], reason, ['Remedy', (row) => prose(row.remedy)]]),
    counts.set_aside > 0 && list(details, 'set_aside', '',
      [child, reason, ['Size', (row) => bytes(row.size), 'number']],
      muted(h('code', 'Quorate.Tree.discard/2'), ' deletes a state')),
    h('section.card.tree', h('header', h('h2', 'Supervision tree'), !showsStates && muted('Only atoms are shown')),
      table([['Child', branch], ['Module', (row) => code(row.module)], ['Name', (row) => code(row.name)],
        ['State', (row) => row.status && pill(TONES[row.status], words(row.status))],
        ['Restarts', (row) => (row.restarts > 0 ? pill('warning', count(row.restarts)) : row.restarts), 'number']],
      withLines(withRest(details.children)))),
  ];
}
