// SPDX-License-Identifier: Apache-2.0
// The findings of the health checks, each with the commands that help.

import {h} from './dom.js';
import {duration, plural, shortName, words} from './format.js';
import {command, commandLine, empty, heading, link, mark, more, muted, nodeName, prose}
  from './widgets.js';

// For each check: its title, in which NODE is the node that it is about; the view that shows
// more; and its commands. A command that begins with `quorate` asks this member. A check that
// is not here gets its name as the title, and the commands in its advice.
const CHECKS = {
  no_quorum: ['No majority', 'network', 'quorate partitions'],
  member_down: ['Member NODE is down', 'network', 'journalctl -u quorate'],
  member_silent: ['Member NODE doesn’t answer', 'network', 'quorate partitions'],
  member_refused: ['NODE is refused as a member', 'events', 'quorate members'],
  member_outdated: ['Member NODE is outdated', 'network', 'quorate member remove NODE'],
  members_apart: ['Two members can’t reach each other', 'network', 'quorate partitions'],
  no_failure_tolerance: ['The next failure stops the cluster', 'network', 'quorate members'],
  clusters_apart: ['Nodes belong to another cluster', null, 'quorate cluster merge plan'],
  peer_refuses: ['A peer refuses this node', 'network', 'quorate health'],
  few_voters: ['Too few voters', 'network', 'quorate members'],
  leader_changes: ['The leader changes often', 'events', 'quorate top'],
  log_full: ['The disk of NODE is full'],
  disk_filling: ['The disk of NODE is almost full'],
  clock_differs: ['The clock of NODE differs', null, 'timedatectl'],
  worker_silent: ['Worker NODE doesn’t answer', 'workers', 'quorate workers'],
  provisional_waiting: ['A sandbox on NODE can’t save', 'workers', 'quorate workers'],
  worker_hung: ['Worker NODE hangs', 'workers', 'quorate workers'],
  drain_stuck: ['The drain of NODE is stuck', 'workers', 'quorate workers',
    'quorate worker uncordon NODE'],
  replicas_missing: ['States are unreachable', 'network', 'quorate replicas'],
  replicas_incomplete: ['States lack replicas', 'network', 'quorate wait --for replicas'],
  replicas_stale: ['NODE has stale replicas', 'network', 'quorate wait --for replicas'],
  sandbox_quarantined: ['A sandbox is quarantined', 'sandboxes?status=failed',
    'quorate sandbox show ID', 'quorate sandbox retry ID'],
  trial_blocked: ['A quarantined sandbox waits for its trial', 'sandboxes?status=failed',
    'quorate members', 'quorate sandbox retry ID'],
  sandbox_crash_loop: ['A sandbox keeps crashing', null,
    'quorate sandbox show ID', 'quorate sandbox retry ID'],
  sandboxes_unplaced: ['Sandboxes wait for a worker', 'sandboxes?status=unplaced', 'quorate workers'],
  sandboxes_failed: ['Sandboxes have failed', 'sandboxes?status=failed'],
  locks_failed: ['Locks have lost their state', 'locks', 'quorate locks'],
  budget_exceeded: ['A sandbox exceeds its budget', 'violations', 'quorate violations'],
  server_calls_raising: ['Calls to MODULE keep raising', 'servers'],
  timers_failing: ['Timers keep failing', 'servers?sort=timers_failing'],
  tree_hints: ['A move would break a tree'],
  servers_not_loading: ['Servers can’t load their states', 'servers'],
  states_not_starting: ['Saved states fail to start on NODE'],
  workers_apart: ['NODE can’t connect to other workers'],
  servers_hung: ['Callbacks of servers hang'],
  work_failing: ['Jobs or messages keep failing'],
  work_given_up: ['Work is given up', 'servers'],
  jobs_failed: ['Jobs of MODULE have failed', null, 'quorate jobs list --status failed --summary'],
  calls_failing: ['Calls to NODE fail', null, 'quorate trace'],
  sandbox_calls_failing: ['Calls to sandboxes fail', null, 'quorate trace'],
  starts_failing: ['Starts of sandboxes fail', 'events'],
  storage_full_soon: ['The storage of NODE will soon be full', 'capacity', 'quorate capacity'],
  cluster_full_soon: ['The cluster will soon be full', 'capacity', 'quorate capacity'],
  no_spare_capacity: ['A failover would not fit', 'capacity', 'quorate capacity'],
  alerts_failing: ['Alerts of NODE don’t arrive', 'operations', 'quorate alert test'],
  config_refused: ['NODE refuses the configuration', 'config', 'quorate config status'],
  config_not_applied: ['NODE lacks the configuration', 'config', 'quorate config status'],
  postgres_unavailable: ['NODE can’t use PostgreSQL', 'operations', 'quorate store status'],
  postgres_refuses: ['PostgreSQL refuses requests, or is slow', 'operations'],
  postgres_suspect: ['PostgreSQL may have lost states', 'operations', 'quorate store status'],
  postgres_fenced: ['Another cluster has adopted the states', 'operations'],
  postgres_held: ['The database has states of another cluster', 'operations'],
  restore_incomplete: ['The restore has not finished', 'operations'],
  cluster_stopped: ['The cluster is stopped for a final backup', 'operations'],
  backup_failed: ['The last backup failed', 'operations'],
  backup_overdue: ['A backup is overdue', 'operations'],
  drill_failed: ['The last restore drill failed', 'operations'],
  drill_overdue: ['A restore drill is overdue', 'operations'],
  not_ready: ['Member NODE is not ready', 'network', 'quorate wait --for ready'],
  releases_differ: ['NODE runs another release', 'network', 'quorate cluster version'],
};

function describe({name, advice}) {
  // Only commands of one word are complete and harmless, whatever the check is.
  return CHECKS[name] || [words(name), null, ...(advice.match(/(?<=`)quorate [a-z]+(?=`)/g) || [])];
}

const moduleOf = (finding) => (finding.detail.match(/^\d+ (?:of .*?, to|servers? of) the module (.+)$/) || [])[1];

export function titleOf(finding, cluster) {
  const {about} = finding;
  const isMember = cluster.members.some((member) => member.name === about);
  const name = isMember ? shortName(about, cluster.members) : about;
  return describe(finding)[0].replace(/NODE|MODULE/, () => moduleOf(finding) || name);
}

// The id in the detail of a finding about one sandbox. A question mark may replace a byte.
const sandboxOf = (finding) => (finding.detail.match(/: "([^"?]+)"$/) || [])[1];

export function commandsOf(finding, cluster) {
  const values = {NODE: finding.about, ID: sandboxOf(finding)};
  return describe(finding).slice(2).flatMap((template) => {
    const [, verb, variable] = template.match(/^quorate (.*?)(?: (NODE|ID))?$/) || [];
    // An embedded member is no service, so its advice doesn't have this command.
    if (template.startsWith('journalctl') && !finding.advice.includes(template)) return [];
    if (!verb) return [template];
    if (!variable) return [commandLine(cluster, verb)];
    return values[variable] ? [commandLine(cluster, verb, encodeURIComponent(values[variable]))] : [];
  });
}

const WORK = /^(jobs|work|wakeups|timers|servers?|sandbox(es)?|trial|trees|locks?|projections|calls|starts|budget)_/;
const STANDING = new RegExp('^(few_voters|zone_|host_|rotation_|backup_|drill_|alerts_|audit_|config_|cordon_|' +
  'no_spare_|conflict_|dropped_|final_|releases_|version_|clock_|states_without_)|' +
  '(_ends|_full_soon|(?<!disk|states)_filling)$');

// Among warnings, what endangers the cluster comes first, and so does a check that nobody has ranked.
// Then comes failing work, then work that is past saving, and last what may have stood for months.
function rank({severity, name}) {
  if (severity === 'critical') return 0;
  if (STANDING.test(name)) return 4;
  return name === 'work_given_up' ? 3 : WORK.test(name) ? 2 : 1;
}

// Findings that differ only in what they were seen on become the first of them, with the others
// in `all`. Workers report up to three servers each, so one bug would fill the page.
export function merged(findings, cluster) {
  const groups = new Map();
  for (const finding of [...findings].sort((a, b) => rank(a) - rank(b))) {
    const key = JSON.stringify([finding.name, finding.severity, finding.advice, titleOf(finding, cluster),
      commandsOf(finding, cluster)]);
    groups.set(key, [...(groups.get(key) || []), finding]);
  }
  return [...groups.values()].map((all) => ({...all[0], all, since: Math.max(...all.map((each) => each.since))}));
}

export function jobsLinkOf(finding) {
  const {name, all = []} = finding;
  const module = moduleOf(finding) || '?';
  const open = (params) => more(link('jobs', params), 'Open the jobs');
  if (name === 'jobs_failed') return open({servers: !module.includes('?') && encodeURIComponent(module)});
  return name === 'work_failing' && all.some((each) => each.detail.startsWith('job: ')) && open({status: 'failing'});
}

// The module of the servers that can't load, if they all have the same.
function failingModule({name, all = []}) {
  const names = new Set(all.map((each) => (each.detail.match(/ in "([^"/?]+)\//) || [])[1]));
  return name === 'servers_not_loading' && names.size === 1 && [...names][0];
}

export function linkOf(finding) {
  const id = (finding.all || []).length <= 1 && sandboxOf(finding);
  const view = describe(finding)[1];
  const name = moduleOf(finding);
  const failing = failingModule(finding);
  if (jobsLinkOf(finding)) return jobsLinkOf(finding);
  if (failing) return more(link('module', {name: encodeURIComponent(failing), status: 'failing'}), 'Open the keys');
  if (name && !name.includes('?')) return more(link('module', {name: encodeURIComponent(name)}), 'Open the module');
  if (id) return more(link('sandbox', {id: encodeURIComponent(id)}), 'Open the sandbox');
  return view && more(`#/${view}`, `Open ${words(view.split('?')[0])}`);
}

function findingCard(finding, cluster) {
  const {all = [finding]} = finding;
  const about = (each) => [each.about && nodeName(each.about), each.detail && h('span.text', each.detail)];
  return h('article.card.finding', {'data-name': finding.name},
    h('header', finding.severity !== 'note' && mark(finding.severity), h('h2', titleOf(finding, cluster)),
      muted(`for ${duration(finding.since)}`)),
    h('p.about', h('code', finding.name), about(finding)),
    all.length > 1 && h('details.reports',
      h('summary', plural(all.length - 1, 'more report')), all.slice(1).map((each) => h('p.about', about(each)))),
    h('.columns',
      h('div', h('h3', 'What it means'), h('p', prose(finding.meaning))),
      h('div', h('h3', 'What Quorate does'), h('p', prose(finding.action))),
      h('div', h('h3', 'What you can do'), h('p', prose(finding.advice), ' ', linkOf(finding)))),
    commandsOf(finding, cluster).map(command));
}

export default {
  path: 'findings',
  title: 'Findings',
  render(data, cluster) {
    const {findings, more: left, notes = []} = cluster.health;
    return [
      heading('Findings', 'Problems that the health checks see now, the most serious first.'),
      findings.map((finding) => findingCard(finding, cluster)),
      left > 0 && h('p.muted', `${plural(left, 'more finding')} didn’t fit.`),
      findings.length === 0 && h('section.card.calm', mark('ok'),
        empty('All checks pass', 'To ask from a script or a terminal:'),
        command(commandLine(cluster, 'health'))),
      notes.length > 0 && h('p.muted', 'Notes don’t change the verdict, and send no alert.'),
      notes.map((note) => findingCard(note, cluster)),
    ];
  },
};
