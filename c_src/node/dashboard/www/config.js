// SPDX-License-Identifier: Apache-2.0
// The keys of the cluster's configuration, its last changes, and the workers that lack it.
// Values are not served.

import {h} from './dom.js';
import {bytes, count, plural, textOf, time, words} from './format.js';
import {card, command, commandLine, empty, heading, muted, nodeName, none, pill, searchField, table}
  from './widgets.js';

const SHOWN = 100;

const keysOf = ({keys}) => h('span.text', keys.slice(0, 5).join(', '),
  keys.length > 5 && muted(` and ${count(keys.length - 5)} more`));

function problems(cluster) {
  const found = cluster.health.findings.filter(({name}) => name.startsWith('config_'));
  return found.length > 0 && card('Workers that have not applied it', null, table([
    ['Worker', (f) => nodeName(f.about)],
    ['Status', (f) => pill('warning', words(f.name.slice(7)))],
    ['Detail', (f) => h('span.muted.text', f.detail)],
  ], found), command(commandLine(cluster, 'config status')));
}

export default {
  path: 'config',
  title: 'Config',
  load: (get) => Promise.all([get('config'), get('config-history')]),
  pauseMs: ([{keys}]) => Math.max(1000, keys.length * 2),
  render([{revision, keys}, changes], cluster, params) {
    const text = textOf(params.search || '').toLowerCase();
    const found = keys.filter(({key}) => key.toLowerCase().includes(text));
    return [
      heading('Configuration', `Revision ${revision}. Values are not shown here.`),
      problems(cluster),
      h('section.card',
        h('.tools', searchField('config', params, 'Filter by key'),
          muted(found.length > SHOWN && `${SHOWN} of `, plural(found.length, 'key'))),
        found.length === 0 ? empty('No keys', h('code', 'quorate config set'), ' sets a key.') : table([
          ['Key', (k) => h('span.id', k.key)],
          ['Workers', (k) => (k.label ? h('span.label.text', k.label) : none())],
          ['Revision', (k) => h('span.id', k.revision)],
          ['Size', (k) => bytes(k.size), 'number'],
        ], found.slice(0, SHOWN))),
      changes.length > 0 && card('Last changes', null, table([
        ['Time', (c) => time(c.time_ms)],
        ['Action', (c) => words(c.action)],
        ['Keys', keysOf, 'wide'],
        ['Revision', (c) => h('span.id', c.revision)],
      ], changes), command(commandLine(cluster, 'config list'))),
    ];
  },
};
