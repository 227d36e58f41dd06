// SPDX-License-Identifier: Apache-2.0
// What several views are made of. A tone is 'ok', 'warning', 'critical' or 'idle'.

import {query} from './api.js';
import {h, redraw} from './dom.js';
import {count, shellWord, textOf, words} from './format.js';

const ICONS = {
  ok: 'M3.5 8.5l3 3 6-7',
  warning: 'M8 3.5V9M8 12.2v.1',
  critical: 'M4.5 4.5l7 7M11.5 4.5l-7 7',
  idle: 'M4.5 8h7',
  arrow: 'M3 8h10M9 4l4 4-4 4',
  copy: 'M6 6h7.5v7.5H6zM10 3.5v-1H2.5V10h1',
  search: 'M11.5 7a4.5 4.5 0 1 1-9 0 4.5 4.5 0 0 1 9 0zM10.5 10.5L14 14',
  theme: 'M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0zM8 2v12M8 5.5h5.3M8 8h6M8 10.5h5.3',
};

export const icon = (name) =>
  h('svg.icon', {viewBox: '0 0 16 16', 'aria-hidden': 'true'}, h('path', {d: ICONS[name]}));

// The shape tells the tone too, for those who can't tell the colors apart.
export const mark = (tone) => h('span.mark', {class: tone, role: 'img', 'aria-label': tone}, icon(tone));

export const pill = (tone, text) => h('span.pill', {class: tone}, text);
// Without a majority the status may be outdated: leases expire, and the other members may continue.
export const statusPill = (isSure, tone, status) =>
  (isSure ? pill(tone, words(status)) : pill('idle', `Last seen ${status.replace(/_/g, ' ')}`));
export const muted = (...children) => h('span.muted', ...children);
export const none = () => muted('–');

export const link = (view, params = {}) => `#/${view}${query(params)}`;
export const more = (href, text) => h('a.more', {href}, text, icon('arrow'));
export const nextPage = (href) => h('a.more', {href, 'data-key': 'next'}, 'Next page', icon('arrow'));
export const sandboxLink = (id, key = encodeURIComponent(id)) =>
  h('a.id', {href: link('sandbox', {id: key})}, id);

export function nodeName(name) {
  if (!name) return none();
  const at = name.includes('@') ? name.indexOf('@') : name.length;
  return h('span.node', name.slice(0, at), muted(name.slice(at)));
}

// A text of the member, in which `code` has backticks.
export const prose = (text) => text.split('`').map((part, i) => (i % 2 ? h('code', part) : part));

export const heading = (title, note, ...tools) =>
  h('header.heading', h('div', h('h1', title), note && h('p.muted', note)), tools);

export const card = (title, aside, ...body) =>
  h('section.card', h('header', h('h2', title), aside), body);

export const tile = (view, title, value, total, note, tone) =>
  h(view ? 'a.card.tile' : '.card.tile', {href: view && link(view)}, h('h2', title),
    h('strong', value === null ? 'Unknown' : count(value), total !== null && muted(` of ${count(total)}`)),
    h('span', {class: tone || 'muted'}, note));

export const empty = (title, ...note) => h('.empty', h('strong', title), h('p.muted', ...note));

export const LAST_SEEN = 'As last seen with a majority';
export const noMajority = (title) => empty(title, 'This member has no majority. ',
  more(link('findings'), 'What to do'));

export const facts = (pairs) =>
  h('dl.facts', pairs.filter(Boolean).map(([name, value]) => h('div', h('dt', name), h('dd', value))));

// A column is [title, cell of a row, class, head]. In a narrow window each row becomes a block.
export function table(columns, rows) {
  return h('table.rows',
    h('thead', h('tr', columns.map(([title, , kind, head = title]) => h('th', {class: kind, scope: 'col'}, head)))),
    h('tbody', rows.map((row) => h('tr', columns.map(([title, cell, kind]) =>
      h('td', {class: kind, 'data-title': title}, cell(row)))))));
}

export const shareTone = (share) => (share >= 0.95 ? 'critical' : share >= 0.8 ? 'warning' : '');

export const meter = (share, text, {tone = shareTone(share), note} = {}) =>
  h('.meter', {class: tone}, h('span', text),
    h('.track', h('i', {style: `width:${(Math.min(share, 1) * 100).toFixed(1)}%`})),
    note && h('small', note));

// A choice is [text, address, is it the current one, count].
export const choices = (label, list) =>
  h('nav.choices', {'aria-label': label}, list.map(([text, href, isCurrent, n]) =>
    h('a', {href, 'aria-current': isCurrent && 'true'}, text, n !== undefined && muted(n))));

// For a field that changes the address. It keeps its text, which other changes of the address reset.
export function navigate(how, href) {
  history[how](null, '', href);
  window.dispatchEvent(new Event('navigate'));
}

let typing;

// The text is the parameter `search` of the address, so a search can be shared.
export function searchField(view, params, label) {
  const oninput = ({target}) => {
    const from = location.hash;
    const search = encodeURIComponent(target.value.trim());
    clearTimeout(typing);
    typing = setTimeout(() => {
      if (location.hash === from) navigate('replaceState', link(view, {...params, search, after: null}));
    }, 150);
  };
  return h('label.search', icon('search'),
    h('input', {type: 'search', placeholder: label, 'aria-label': label, maxlength: 255,
      spellcheck: 'false', autocapitalize: 'off', value: textOf(params.search || ''), oninput}),
    h('kbd', '/'));
}

// The command line that asks this member. `keys` are percent-encoded arguments.
export function commandLine(cluster, verb, ...keys) {
  const {name} = cluster.status;
  const {address} = cluster.members.find((member) => member.name === name) || {};
  const target = `-t ${shellWord(encodeURIComponent(address ? `${name}=${address}` : name))}`;
  const quoted = keys.map(shellWord);
  const isLikeOption = keys.some((key) => textOf(key).startsWith('-'));
  return ['quorate', verb, ...(isLikeOption ? [target, '--', ...quoted] : [...quoted, target])].join(' ');
}

let copied = null;

async function copy(button, text) {
  getSelection().selectAllChildren(button.previousSibling);
  try {
    await navigator.clipboard.writeText(text);
  } catch (refused) {
    return; // It stays selected, for the keyboard.
  }
  getSelection().removeAllRanges();
  copied = text;
  redraw();
}

function forgetCopy() {
  copied = null;
  redraw();
}

export const command = (text) =>
  h('.command', h('code', text),
    h('button', {type: 'button', 'data-key': text, onclick: (event) => copy(event.currentTarget, text),
      onblur: forgetCopy}, icon(copied === text ? 'ok' : 'copy'), copied === text ? 'Copied' : 'Copy'));
