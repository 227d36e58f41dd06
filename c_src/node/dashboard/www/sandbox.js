// SPDX-License-Identifier: Apache-2.0
// One sandbox: its owner, its earlier owners, and the commands for it.

import {plug} from './api.js';
import {h} from './dom.js';
import {count, textOf, time, words} from './format.js';
import {statusOf} from './sandboxes.js';
import {loadFailing, loadServer, serverCards} from './server.js';
import {traces} from './traces.js';
import {loadTree, treeCards} from './tree.js';
import {violationTable} from './violations.js';
import {LAST_SEEN, card, command, commandLine, empty, facts, link, muted, noMajority, nodeName, none}
  from './widgets.js';

const TRACES_MS = 3000;

const CAUSES = {
  lease_expired: ['warning', 'Its lease expired'],
  worker_exited: ['warning', 'The worker exited, or gave up its lease'],
  handed_over: ['idle', 'Handed over'],
  slept: ['idle', 'The sandbox went to sleep'],
  failed: ['critical', 'The sandbox failed there'],
  stopped: ['idle', 'The sandbox was stopped'],
};

const COMMANDS = {
  failed: [['Show why it failed', 'sandbox show'], ['Start it again', 'sandbox retry']],
  unplaced: [['Show why no worker takes it', 'explain'], ['Show its last failure', 'sandbox show']],
  sleeping: [['Wake it', 'sandbox wake']],
  other: [['Show it', 'sandbox show'], ['Show why it has this worker', 'explain']],
};

const commandsOf = (sandbox) => [
  ...(COMMANDS[sandbox.status] || COMMANDS.other),
  ['Show its traces from all members', 'trace'],
  ...(sandbox.history || sandbox.timers ? [['List its saved versions and their timers', 'state history']] : []),
];

const owner = (tone, worker, epoch, what, when) =>
  h('li', h('i.dot', {class: tone}),
    h('div', nodeName(worker), h('p.muted', what)),
    h('div', h('time', when), h('p.id.muted', `epoch ${epoch}`)));

function owners({sandbox, owners: earlier, owners_since: since}, {status}) {
  const [tone, title, when] = status.quorum ? ['ok', 'Current owner', 'now'] : ['idle', 'Last known owner', ''];
  return card('Owners', muted(`since ${time(since)}`),
    h('ol.owners',
      sandbox && sandbox.worker && owner(tone, sandbox.worker, sandbox.epoch, title, when),
      earlier.map(({worker, epoch, cause, ended, load}) => owner(CAUSES[cause][0], worker, epoch,
        CAUSES[cause][1] + (load ? `; the worker was hot: CPU ${load.cpu} %, memory ${load.memory} %` : ''),
        ended === null ? 'before this member started' : `until ${time(ended)}`))),
    earlier.length === 0 && h('p.muted', 'This member has seen no earlier owner.'));
}

function details(sandbox, isServer, {quorum}) {
  const reserved = [sandbox.cpu > 0 && `${count(sandbox.cpu)} millicores`,
    sandbox.memory > 0 && `${count(sandbox.memory)} MiB`].filter(Boolean);
  return card('Details', !quorum && muted(LAST_SEEN), facts([
    ['Owner', nodeName(sandbox.worker)],
    ['Process', sandbox.pid ? h('span.id', sandbox.pid) : none()],
    ['Epoch', h('span.id', sandbox.epoch)],
    ['Mode', words(sandbox.mode)],
    ['Priority', sandbox.priority],
    ['Reserved', reserved.join(', ') || none()],
    ['Replicas', sandbox.replicas.map((name) => h('div', name ? nodeName(name) : muted('a removed member')))],
    !isServer && sandbox.history && ['History', 'Earlier states are kept'],
    !isServer && sandbox.timers &&
      ['Timers', sandbox.next_timer ? `It wakes at ${time(sandbox.next_timer)}` : 'Enabled'],
    sandbox.failures > 0 && ['Failed starts in a row', sandbox.failures],
    sandbox.crashes > 0 && ['Recent crashes', sandbox.crashes],
  ]));
}

const view = {
  path: 'sandbox',
  parent: 'sandboxes',
  title: 'Sandbox',
  async load(get, params, before, cluster) {
    const {id} = params;
    // A busy sandbox has many spans, so they are requested less often.
    const isFresh = before && before.id === id && Math.abs(Date.now() - before.traced) < TRACES_MS;
    const [data, violations, spans, server, [broken]] = await Promise.all([get('sandbox', {id}),
      get('violations', {id}), isFresh ? before.spans : get('traces', {id}),
      loadServer(get, params, before && before.server, cluster.status),
      loadFailing(get, cluster, {prefix: id, limit: 1})]);
    if (data.sandbox && broken && broken.server === data.sandbox.id) data.sandbox.loadError = broken.reason;
    const tree = cluster.status.quorum && await loadTree(get, id, data.sandbox, before && before.tree);
    return {...data, id, violations, spans, server, tree, traced: isFresh ? before.traced : Date.now()};
  },
  pauseMs: ({server, tree}) => ((tree || server).status === 'pending' ? 150 : 1000),
  render(data, cluster, params) {
    const {sandbox} = data;
    const id = textOf(params.id || '');
    const [name] = id.split('/');
    const {quorum} = cluster.status;
    const missing = h('section.card', quorum ? empty(`No such ${this.path}`, 'It was removed, or it never existed.')
      : noMajority(`This ${this.path} is unknown`));
    const top = [
      h('header.heading', h('div',
        this === view ? h('a.back', {href: link('sandboxes')}, 'Sandboxes')
          : h('a.back.text', {href: link('module', {name: encodeURIComponent(name)})}, name),
        h('h1', h('span.id', id), sandbox && statusOf(sandbox, cluster)))),
      quorum ? [serverCards(data.server, params), data.tree && treeCards(data.tree)]
        : ((sandbox && sandbox.tree) || data.server.status !== 'not_found') &&
          h('section.card', noMajority('Its state and its work are unknown')),
    ];
    return plug.mode === 'local' ? [top, !sandbox && missing] : [
      top,
      h('.pair', sandbox ? details(sandbox, data.server.status === 'ok', cluster.status) : missing,
        owners(data, cluster)),
      data.violations.length > 0 && card('Violations', null, violationTable(data.violations)),
      traces(data.spans),
      sandbox && card('Commands', null, commandsOf(sandbox).map(([what, verb]) =>
        h('.step', h('p.muted', what), command(commandLine(cluster, verb, sandbox.key))))),
    ];
  },
};

export default view;
export const server = {...view, path: 'server', parent: 'servers', title: 'Server'};
