// SPDX-License-Identifier: Apache-2.0
// The frame of the page, and what it requests when.
//
// A view has a `path`, a `title`, and `render(data, cluster, params)`. `cluster` has what all
// views need. `load(get, params, previous data, cluster)` gets the view's own data, every second
// or after `pauseMs(data)`; without a majority it must not ask workers, which would keep it waiting.
// `params` are those of the address, still percent-encoded. A view with a `parent` has no tab. With
// `keepsPlace`, its next page doesn't scroll to the top. A view opens at its element of the class
// `subject`, if it has one.

import {dropQuestion} from './actions.js';
import {allowsActions, plug, poller, session, storage} from './api.js';
import capacity from './capacity.js';
import config from './config.js';
import deployments from './deployments.js';
import {h, patch, resetFields} from './dom.js';
import events from './events.js';
import findings, {jobsLinkOf, merged} from './findings.js';
import {keepFocus, showFocus} from './focus.js';
import {duration, time} from './format.js';
import jobs from './jobs.js';
import locks from './locks.js';
import serverModule from './module.js';
import network from './network.js';
import operations from './operations.js';
import overview, {verdictOf} from './overview.js';
import sandbox, {server} from './sandbox.js';
import sandboxes from './sandboxes.js';
import servers from './servers.js';
import violations from './violations.js';
import {empty, icon, link, mark, more, muted, navigate, nodeName} from './widgets.js';
import workers from './workers.js';

const isLocal = plug.mode === 'local';
const VIEWS = isLocal ? [servers, serverModule, server, jobs, sandbox] : [overview, servers, serverModule, server, jobs,
  findings, network, workers, sandboxes, sandbox, locks, violations, events, capacity, operations, config,
  deployments];
const TABS = VIEWS.filter((view) => !view.parent);
const PROBE_MS = 330; // A member takes 2 s to detect a partition, and the page shows it within 3.
const PLUG_MS = 2000; // Each request passes the application's login, and is a line in its log.

const state = {
  cluster: null, // {status, health, members, partitions, loaded}
  error: null, // of the last request for it
  route: null, // {view, params}
  page: null, // {view, params, data} or {view, params, error}; an earlier route until it loads
  ahead: null, // what was typed after "/", until the search is there
};

// --- The frame ---

function switchTheme() {
  const root = document.documentElement;
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  const next = (root.dataset.theme || system) === 'dark' ? 'light' : 'dark';
  root.dataset.theme = next === system ? '' : next;
  storage('localStorage').theme = root.dataset.theme;
}

function tab(view, i) {
  const {health} = state.cluster;
  const current = state.route.view;
  return h('a', {href: link(view.path), title: i < 10 && `Key ${(i + 1) % 10}`,
    'aria-current': (view === current || view.path === current.parent) && 'page'},
  view.title,
  view === findings && health.findings.length > 0 &&
    h('span.badge', {class: health.verdict}, health.findings.length + health.more));
}

const topBar = (cluster) => h('header.top', h('.inner',
  h('a.brand', {href: link('')},
    h('img', {src: `${plug.base || ''}icon.svg`, alt: '', width: 24, height: 24}), 'Quorate'),
  h('nav.tabs', {'aria-label': 'Views'}, cluster && TABS.map(tab)),
  isLocal ? h('span.source', h('span.label', 'Local mode')) :
  h('span.source', {title: 'The member that answers'}, cluster && [
    h('i.dot', {class: state.error ? 'idle' : verdictOf(cluster).tone}), nodeName(cluster.status.name)]),
  h('button.button', {type: 'button', onclick: switchTheme, title: 'Light or dark', 'aria-label': 'Light or dark'},
    icon('theme'))));

function banner() {
  const {cluster, error, page} = state;
  const show = (tone, title, ...rest) =>
    h('.banner', {class: tone}, mark(tone), h('p', h('strong.text', title), ' ', rest));
  if (error) {
    return show('critical',
      error.status ? error.message : `${plug.base ? 'The application' : 'This member'} doesn’t answer.`,
      cluster && `The page shows ${time(cluster.loaded)}. `,
      plug.base ? 'Trying again.' : 'Trying again; every other member has a dashboard too.');
  }
  if (!cluster || !page || [overview, findings].includes(page.view)) return null;
  const {tone, title} = verdictOf(cluster);
  return tone !== 'ok' && show(tone, `${title}.`,
    !cluster.status.quorum && 'This page shows what was last seen. ',
    page.view !== jobs && cluster.health.findings.slice(0, 1).map(jobsLinkOf), more(link('findings'), 'What to do'));
}

function signIn() {
  const onsubmit = (event) => {
    event.preventDefault();
    session.token = event.target.elements.token.value.trim();
    state.error = null;
    refresh();
  };
  return h('form.card.sign-in', {onsubmit},
    h('h1', 'Enter the token'),
    h('p.muted', 'It is in the file that the setting ', h('code', 'http_token_file'),
      ' names. Only this tab keeps it.'),
    h('input', {type: 'password', name: 'token', 'aria-label': 'Token', autocomplete: 'current-password',
      required: true, autofocus: true, maxlength: 1000}),
    h('p.critical', {role: 'alert'}, session.token ? 'The member refuses this token.' : ''),
    h('button.button.primary', 'Open the dashboard'));
}

function content({cluster, page}) {
  if (!cluster || !page) return null;
  if (page.error) return h('section.card', empty('This view can’t be shown', page.error.message));
  return page.view.render(page.data, cluster, page.params);
}

const isLocked = () => Boolean(state.error) && state.error.status === 401;

function draw() {
  const cluster = isLocked() ? null : state.cluster;
  const {page} = state;
  // A hidden page requests nothing, so its title would keep an old verdict.
  const verdict = cluster && !state.error && !document.hidden && verdictOf(cluster);
  document.title = [verdict && verdict.tone !== 'ok' ? verdict.title : state.route.view.title,
    cluster && cluster.status.name, 'Quorate'].filter(Boolean).join(' · ');
  keepFocus(() => patch(document.getElementById('app'), [
    topBar(cluster),
    h('.inner', {role: 'status'}, !isLocked() && banner()),
    h('main.inner', {class: cluster && state.error && 'stale', 'data-view': cluster && page && page.view.title},
      isLocked() ? signIn() : content(state)),
    h('footer.inner', cluster && [
      muted(`Quorate ${cluster.status.version}${cluster.status.commit ? ` (${cluster.status.commit})` : ''}`
        + ` · up for ${duration(cluster.status.uptime_ms)}`),
      !allowsActions && muted(plug.base ? 'Read-only' : 'Read-only, from this member’s memory')]),
  ]));
}

// --- Requests ---

const linksOf = ({groups, unheard, missing, quorum, one_way: oneWay}) =>
  JSON.stringify([groups, unheard, missing, quorum, oneWay]);

// The links are requested often, and the rest once a second or when the links have changed.
async function loadCluster(get) {
  const before = state.error ? null : state.cluster;
  const probed = !plug.base && await get('partitions');
  if (!before || !probed || linksOf(before.partitions) !== linksOf(probed) ||
      Math.abs(Date.now() - before.loaded) > 1000 - PROBE_MS / 2) {
    const [status, health, members, partitions] =
      await Promise.all([get('status'), get('health'), get('members'), probed || get('partitions')]);
    const cluster = {status, health, members, partitions, loaded: Date.now()};
    health.findings = merged(health.findings, cluster);
    Object.assign(state, {cluster, error: null});
    draw();
    if (!before || before.status.quorum !== status.quorum) pollPage();
  }
  return plug.base ? PLUG_MS : PROBE_MS;
}

async function loadPage(get) {
  if (isLocked() || !state.cluster) return 1000;
  const {route: {view, params}, page: before} = state;
  const isSameView = before && before.view === view;
  const {member} = plug;
  const data = view.load &&
    await view.load(get, params, isSameView && before.member === member ? before.data : undefined, state.cluster);
  Object.assign(state, {page: {view, params, data, member}});
  draw();
  if (before && (!isSameView || (before.params.after !== params.after && !view.keepsPlace))) scrollTo(0, 0);
  if (before && before.params !== params) showFocus();
  if (state.ahead !== null) beginSearch();
  const subject = !isSameView && document.querySelector('.subject');
  if (subject) subject.scrollIntoView({block: 'nearest'});
  return (view.pauseMs ? view.pauseMs(data) : 1000) * (plug.base ? PLUG_MS / 1000 : 1);
}

const pollCluster = poller(loadCluster, (error) => {
  state.error = error;
  draw();
});

const pollPage = poller(loadPage, (error) => {
  state.ahead = null;
  // The banner tells of a member that doesn't answer.
  if (error.status && error.status !== 401) state.page = {...state.route, error};
  draw();
});

function refresh() {
  pollCluster();
  pollPage();
  draw();
}

function readAddress() {
  const [, path, search] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/);
  const params = Object.fromEntries(search.split('&').filter(Boolean).map((pair) => pair.split(/=(.*)/, 2)));
  state.route = {view: VIEWS.find((view) => view.path === path) || VIEWS[0], params};
}

function onNavigate() {
  readAddress();
  dropQuestion();
  pollPage();
  draw();
}

function beginSearch() {
  const field = document.querySelector('main input');
  if (field) field.focus();
  if (field && state.ahead) {
    field.value = state.ahead;
    field.dispatchEvent(new Event('input', {bubbles: true}));
  }
  state.ahead = null;
}

function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const field = document.querySelector('main input');
  const numbered = TABS[event.key === '0' ? 9 : event.key - 1];
  if (['input', 'select'].includes(event.target.localName)) {
    if (event.key === 'Escape') event.target.blur();
  } else if (state.ahead !== null && event.key.length === 1) {
    event.preventDefault();
    state.ahead += event.key;
  } else if (event.key === '/' && field) {
    event.preventDefault();
    field.focus();
    field.select();
  } else if (event.key === '/') {
    event.preventDefault();
    state.ahead = '';
    navigate('pushState', link(isLocal ? 'servers' : 'sandboxes'));
  } else if (numbered) {
    location.hash = link(numbered.path);
  }
}

document.documentElement.dataset.theme = storage('localStorage').theme || '';
document.addEventListener('keydown', onKey);
document.addEventListener('visibilitychange', refresh);
window.addEventListener('redraw', draw);
window.addEventListener('reload', pollPage);
window.addEventListener('navigate', onNavigate);
window.addEventListener('hashchange', () => {
  state.ahead = null;
  resetFields();
  onNavigate();
});
readAddress();
refresh();
