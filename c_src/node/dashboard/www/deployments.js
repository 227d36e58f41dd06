// SPDX-License-Identifier: Apache-2.0
// The releases of applications, and their deployments.

import {h} from './dom.js';
import {count, plural, time} from './format.js';
import {card, command, commandLine, empty, heading, muted, none, statusPill, table} from './widgets.js';

const TONES = {finished: 'ok', healthy: 'ok', paused: 'warning', rolling_back: 'warning',
  rolled_back: 'warning'};

const release = (r) => h('div', h('span.id', r.vsn), muted(` ${r.digest || 'incomplete'}, schema `,
  `${r.schema}, `, plural(r.workers, 'worker')));

const dropped = (d) => (d ? `${plural(d.writes, 'write')}${d.kept ? ', states kept' : ''}` : none());

export default {
  path: 'releases',
  title: 'Releases',
  load: (get) => get('deployments'),
  render: ({apps, deployments}, cluster) => [
    heading('Releases', 'Which release runs the sandboxes of each application.'),
    card('Applications', null, apps.length === 0
      ? empty('No applications', 'Name yours in the setting ', h('code', 'releases'), '.')
      : table([
        ['Application', (a) => h('span.id', a.app)],
        ['Current', (a) => release(a.current)],
        ['On workers', (a) => h('div', a.offered.map(release))],
      ], apps)),
    deployments.length > 0 && card('Deployments', null, table([
      ['Started', (d) => time(d.started_ms)],
      ['Release', (d) => h('span.text', `${d.app} ${d.from.vsn} to ${d.to.vsn}`)],
      ['Status', (d) => statusPill(cluster.status.quorum, TONES[d.status] || 'idle', d.status)],
      ['Share', (d) => `${d.canary} %`, 'number'],
      ['Moved', (d) => count(d.moved), 'number'],
      ['Dropped', (d) => dropped(d.dropped)],
      ['Reason', (d) => h('span.muted.text', d.reason || ''), 'wide'],
    ], deployments), command(commandLine(cluster, 'deploy list'))),
  ],
};
