// SPDX-License-Identifier: Apache-2.0
// Whether alerts reach their receivers.

import {h} from './dom.js';
import {count, duration, words} from './format.js';
import {card, command, commandLine, empty, heading, muted, nodeName, none, pill, table} from './widgets.js';

const ago = (ms) => (ms === null ? none() : `${duration(ms)} ago`);

function delivery(receiver) {
  if (receiver.failing) return [pill('warning', 'Failing'), ' ', h('span.muted.text', receiver.error)];
  if (!receiver.active) return pill('idle', 'Another member sends');
  return receiver.sent > 0 ? pill('ok', 'Working') : pill('idle', 'Nothing sent yet');
}

function receivers(list, cluster) {
  if (list.length === 0) {
    return empty('This member sends no alerts', 'Settings such as ', h('code', 'alert_slack_url_file'),
      ' name an Alertmanager, a webhook, Slack or a heartbeat URL.');
  }
  return [
    table([
      ['Receiver', (r) => h('strong', words(r.kind), muted(` ${r.number}`))],
      ['Status', delivery, 'wide'],
      ['Last success', (r) => ago(r.last_success_ms)],
      ['Last failure', (r) => ago(r.last_failure_ms)],
      ['Sent', (r) => count(r.sent), 'number'],
      ['Failed', (r) => count(r.failed), 'number'],
    ], list),
    command(commandLine(cluster, 'alert test')),
  ];
}

const alertTone = ({status, severity}) => (status === 'firing' ? severity : status === 'resolved' ? 'ok' : 'idle');

export default {
  path: 'operations',
  title: 'Operations',
  load: (get) => get('alerts'),
  render: (alerts, cluster) => [
    heading('Operations', 'Whether alerts reach somebody.'),
    card('Alert receivers', muted('of this member'), receivers(alerts.receivers, cluster)),
    alerts.alerts.length > 0 && card('Alerts', null, table([
      ['Alert', (alert) => h('code', alert.name)],
      ['Status', (alert) => pill(alertTone(alert), words(alert.status))],
      ['About', (alert) => nodeName(alert.about)],
      ['Detail', (alert) => h('span.muted.text', alert.detail), 'optional'],
    ], alerts.alerts)),
  ],
};
