// SPDX-License-Identifier: Apache-2.0
// The last backup and drill, and whether alerts reach their receivers.

import {h} from './dom.js';
import {bytes, count, duration, time, words} from './format.js';
import {card, command, commandLine, empty, facts, heading, muted, nodeName, none, pill, table} from './widgets.js';

const ago = (ms) => (ms === null ? none() : `${duration(ms)} ago`);

// `job` is 'backup' or 'drill', as in the names of the fields and of the findings.
function lastJob(backups, job, {health}, title, ...hint) {
  const last = backups[`last_${job}`];
  const failed = backups[`${job}_failed_ms`];
  const isOverdue = health.findings.some((finding) => finding.name === `${job}_overdue`);
  const status = failed ? pill('warning', `Failed at ${time(failed)}`)
    : isOverdue ? pill('warning', 'Overdue') : last && pill('ok', 'Succeeded');
  return card(title, status, !last ? empty(`No ${job} has succeeded yet`, ...hint) : facts([
    ['Last success', [ago(Date.now() - last.time_ms), muted(` · ${time(last.time_ms)}`)]],
    ['Backup', h('span.id', last.name)],
    ['Sandboxes', count(last.sandboxes)],
    ['States', bytes(last.size)],
    ['Took', duration(last.duration_ms)],
  ]));
}

function database(store, cluster) {
  const tone = {ready: 'ok', starting: 'idle'}[store.postgres] || 'critical';
  return (store.postgres !== 'not_configured' || store.in_postgres > 0) &&
    card('PostgreSQL', pill(tone, words(store.postgres)), facts([
      ['States', `${count(store.in_postgres)} in PostgreSQL, ${count(store.on_members)} on the members`],
      ['New sandboxes', words(store.default)],
      ['Commits', `${store.synchronous ? 'Synchronous' : 'No synchronous'} standby, timeline ${store.timeline}`],
    ]), store.why && h('p.muted.text', store.why), command(commandLine(cluster, 'store status')));
}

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

// A member keeps a pending alert for a while after its finding has ended.
function alertList(alerts, {health}) {
  const open = alerts.filter(({status, name, about}) =>
    status !== 'pending' || health.findings.some((finding) => finding.name === name && finding.about === about));
  return open.length > 0 && card('Alerts', null, table([
    ['Alert', (alert) => h('code', alert.name)],
    ['Status', (alert) => pill(alertTone(alert), words(alert.status))],
    ['About', (alert) => nodeName(alert.about)],
    ['Detail', (alert) => h('span.muted.text', alert.detail)],
  ], open));
}

export default {
  path: 'operations',
  title: 'Operations',
  load: (get) => Promise.all([get('backups'), get('alerts'), get('store')]),
  render: ([backups, alerts, store], cluster) => [
    heading('Operations', 'Whether there is a backup that can be restored, and whether alerts reach somebody.'),
    h('.pair',
      lastJob(backups, 'backup', cluster, 'Backups', h('code', 'quorate backup create'), ' takes a backup.'),
      lastJob(backups, 'drill', cluster, 'Restore drills', h('code', 'quorate backup drill'), ' tries a restore.')),
    backups.restore && h('p.muted', 'This cluster was restored from ', h('span.id', backups.restore.name), '.'),
    database(store, cluster),
    card('Alert receivers', muted('of this member'), receivers(alerts.receivers, cluster)),
    alertList(alerts.alerts, cluster),
  ],
};
