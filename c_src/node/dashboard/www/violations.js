// SPDX-License-Identifier: Apache-2.0
// What sandboxes were denied, and the budgets that they exceeded.

import {h} from './dom.js';
import {count, time, words} from './format.js';
import {empty, heading, muted, nodeName, sandboxLink, table} from './widgets.js';

export const violationTable = (rows, hasSandbox) => table([
  hasSandbox && ['Sandbox', (row) =>
    (row.sandbox === null ? muted('unknown') : sandboxLink(row.sandbox, row.key))],
  ['Kind', (row) => words(row.kind)],
  ['Object', (row) => (row.object === null ? muted('not kept') : h('span.id', row.object)), 'wide'],
  ['Count', (row) => count(row.count)],
  ['Last', (row) => time(row.last)],
  ['Worker', (row) => nodeName(row.worker)],
].filter(Boolean), rows);

export default {
  path: 'violations',
  parent: 'sandboxes',
  title: 'Violations',
  load: (get) => get('violations'),
  render: (rows) => [
    heading('Violations', 'The newest denials of isolated sandboxes, and exceeded budgets.'),
    h('section.card', rows.length > 0 ? violationTable(rows, true)
      : empty('No violations', 'New violations appear here at once.')),
  ],
};
