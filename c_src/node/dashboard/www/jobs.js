// SPDX-License-Identifier: Apache-2.0
// The jobs of servers: a summary, the list, and the latest jobs that gave up.

import {actionButtons, actionPanel, actionsDone} from './actions.js';
import {allowsActions, plug, pollOf, showsStates} from './api.js';
import {h, redraw} from './dom.js';
import {frame} from './exceptions.js';
import {count, duration, plural, sentence, shellWord, textOf, time, words} from './format.js';
import {ago, label, workStatus} from './server.js';
import {doubts} from './timeline.js';
import {card, choices, command, commandLine, empty, heading, link, mark, muted, navigate, nextPage, noMajority, none,
  pill, prose, table} from './widgets.js';

const PAGE = 25;
const GROUPS = 8;
const STATUSES = new Map([
  ['failed', 'Failed jobs have given up, and stay until you retry, fail or discard them.'],
  ['failing', 'Failing jobs have failed three times in a row, and are still trying.'],
  ['waiting', 'Waiting jobs pause before their next attempt, after a failure or a snooze.'],
  ['awaiting', 'Awaiting jobs wait for a signal or a time, in await/2 or sleep/2.'],
  ['queued', 'Queued jobs wait for their limit.'],
  ['running', 'Running jobs are in an attempt, or are about to begin one.'],
  ['finished', 'Finished jobs have a result that handle_async/3 hasn’t taken yet, usually because it raises.'],
  ['held', 'Held jobs came back with an earlier state, and wait for release_work or discard_work.'],
  ['all', 'The jobs in the outboxes of your servers.'],
]);
const FIELDS = [['servers', 'Module or id'], ['name', 'Name'], ['function', 'Function'], ['error', 'Kind of error']];
const AGES = [['Any age'], ...[[6e5, '10 minutes'], [36e5, 'an hour'], [864e5, 'a day']].flatMap(([ms, text]) =>
  [[`Newer than ${text}`, 'newer_than', ms], [`Older than ${text}`, 'older_than', ms]])];

const open = new Set(); // the ids of the jobs whose details are shown

// Anyone can send a link, so other parameters reach neither a request nor a command.
function filterOf({status = 'failed', ...params}) {
  const keys = [...FIELDS.map(([name]) => name), 'older_than', 'newer_than'].filter((key) => params[key]);
  return {...Object.fromEntries(keys.map((key) => [key, params[key]])), status: status !== 'all' && status};
}

// Takes one step of a search, which may need many. The pause before the next search grows with
// the time that this one took, so that the worker's share of work stays the same.
async function follow(get, params, before = {}) {
  const key = JSON.stringify([params, actionsDone()]);
  const last = before.key === key ? before : {key};
  if (!last.poll && Date.now() < last.due) return last;
  const began = last.poll ? last.began : Date.now();
  try {
    const answer = await get('jobs', last.poll || params);
    return answer.status === 'pending'
      ? {...last, began, poll: pollOf(answer)}
      : {key, answer, due: Date.now() + 5 * (Date.now() - began)};
  } catch (error) {
    if (!error.status || error.status === 401) throw error;
    return {key, error};
  }
}

const isNarrowed = (params) => Object.keys(params).some((key) => key !== 'status' && key !== 'after');
const page = (params, changes) => link('jobs', {...params, after: null, ...changes});

function filters(params, {groups} = {groups: []}) {
  const counts = new Map(groups.filter((row) => row.count > 0 || !row.partial)
    .map((row) => [row.status, `${count(row.count)}${row.partial ? '+' : ''}`]));
  const go = (changes) => navigate('pushState', page(params, changes));
  const age = AGES.findIndex(([, key, ms]) => key && params[key] === String(ms));
  const chooseAge = ({target}) => {
    const [, key, ms] = AGES[target.value];
    go({older_than: null, newer_than: null, ...(key && {[key]: ms})});
  };
  return h('section.card.filters',
    h('.tools', choices('Status', [...STATUSES.keys()].map((status) =>
      [words(status), page(params, {status}), status === (params.status || 'failed'), counts.get(status)])),
    isNarrowed(params) && h('a', {href: link('jobs', {status: params.status})}, 'Clear the filters')),
    h('.inputs',
      FIELDS.map(([name, text]) => h('input', {name, placeholder: text, 'aria-label': text, maxlength: 255,
        spellcheck: 'false', autocapitalize: 'off', value: textOf(params[name] || ''),
        onchange: ({target}) => go({[name]: encodeURIComponent(target.value.trim())})})),
      h('select', {'aria-label': 'Age', value: String(Math.max(age, 0)), onchange: chooseAge},
        AGES.map(([text], i) => h('option', {value: String(i), selected: i === age}, text)))));
}

const warning = (...text) => h('.banner.warning', mark('warning'), h('p.text', text));

const unread = ({errors}) => errors.length > 0 && warning(h('strong', 'The jobs of some servers can’t be read. '),
  errors.slice(0, 3).map(({server, reason}) => `${server}: ${reason}`).join(', '));

function summary({groups, functions, worker}, params) {
  const narrow = (row) => page(params, Object.fromEntries(Object.entries(
    {servers: row.module, name: row.name, function: row.function, error: row.reason})
    .map(([key, value]) => [key, (key === 'servers' && params.servers) || encodeURIComponent(value || '')])));
  const missing = functions.filter((each) => each.missing);
  return groups.length > 0 && [
    missing.slice(0, 3).map((each) => warning(h('strong', h('span.id', each.function), ' is missing'),
      `${plug.mode === 'local' ? '' : ` on ${worker}`}, and is named by ${plural(each.count, 'job')}. `,
      'Deploy it again, or retry with the option ', h('code', 'call'), '.')),
    card('Summary', groups.length > GROUPS && muted(`the largest ${GROUPS} of ${count(groups.length)} groups`),
      h('.summary', table([
        ['Function', (row) => h('a.id', {href: narrow(row), title: 'Show only these jobs'}, row.function)],
        ['Module', (row) => h('span.id', row.module)],
        ['Name', label],
        ['Status', (row) => pill({failed: 'critical', running: 'ok'}[row.status] || 'idle', words(row.status))],
        ['Error', (row) => (row.reason ? h('span.text', row.reason) : none())],
        ['Oldest', ago, 'number'],
        ['Jobs', (row) => h('strong', count(row.count)), 'number'],
      ], groups.slice(0, GROUPS)))),
  ];
}

const serverLink = (job) => h('a.id', {href: link('server', {id: job.key})}, job.server);

const failure = (job) => job.reason &&
  h('p.failure', h('strong.critical', job.reason), ' ', h('span', job.message));

const names = (title, shown = [], total = 0) => shown.length > 0 &&
  [title, h('span.labels', shown.map((name) => h('span.label.id', name || '…')), total > shown.length && '…')];

const values = (job) => h('.values',
  job.values.map(({kind, name, value}) => [
    h('span', {class: kind === 'error' ? 'critical' : 'muted'}, words(kind)), h('span.id', name || '…'),
    value ? h('code', value) : muted('Hidden')]),
  job.value_count > job.values.length && h('p.muted',
    `${count(job.values.length)} of ${count(job.value_count)}. A shorter list shows more, and jobs/2 has all.`));

function details(job) {
  return h('dl.details',
    [['Id', h('span.id', job.id)], ['Since', time(job.since)], job.failed_at && ['Failed', time(job.failed_at)],
      names('Saved steps', job.steps, job.step_count), names('Kept signals', job.signals, job.signal_count),
      job.options && ['Options', h('span.id', Object.entries(job.options).map((pair) => pair.join(': ')).join(', '))],
      showsStates && ['Arguments', job.arguments ? h('pre', job.arguments) : muted('Hidden')],
      job.value_count > 0 && ['Values', values(job)],
      job.reason && ['Error', h('pre', h('strong.critical', job.reason), job.message && ` ${job.message}`)],
      job.frames && job.frames.length > 0 && ['Stack', h('.stack', h('ol', job.frames.map(frame)))],
    ].filter(Boolean).map(([name, value]) => [h('dt', name), h('dd', value)]));
}

function jobRow(job) {
  const key = `${job.key} ${job.id}`;
  const toggle = () => {
    if (!open.delete(key)) open.add(key);
    redraw();
  };
  return h('article.job',
    h('button.toggle', {type: 'button', onclick: toggle, 'aria-expanded': String(open.has(key)),
      'aria-label': 'Details', 'data-key': key}),
    h('div',
      h('header', serverLink(job), label(job), h('span', workStatus(job))),
      h('p.muted', h('span.id', job.function), job.attempts > 0 && ` · ${plural(job.attempts, 'attempt')}`,
        job.step_count > 0 && ` · ${plural(job.step_count, 'saved step')}`,
        job.signal_count > 0 && ` · ${plural(job.signal_count, 'kept signal')}`,
        ` · ${duration(Date.now() - job.since)} old`),
      !open.has(key) && failure(job), doubts(job),
      job.failed_steps && h('p.warning.text', 'The error is saved in ',
        h('span.id', job.failed_steps.map((name) => name || 'a step').join(', ')),
        ', so a plain retry fails again. Call ', h('code', 'retry_jobs'), ' with ', h('code', 'forget'), '.')),
    actionButtons({servers: job.key, id: encodeURIComponent(job.id), status: job.status}, job),
    open.has(key) && details(job));
}

// Without buttons, the command that does the same.
function retryCommand(cluster, {servers, status, ...filter}) {
  const options = Object.entries(filter).map(([key, value]) =>
    ` --${key.replace('_', '-')} ${shellWord(value)}${key.endsWith('_than') ? 'ms' : ''}`);
  return status === 'failed' && !allowsActions && plug.mode !== 'local' &&
    command(commandLine(cluster, `jobs retry${options.join('')}`, ...(servers ? [servers] : [])));
}

function list({answer, error}, total, cluster, params) {
  const filter = filterOf(params);
  const kind = filter.status ? `${textOf(filter.status)} ` : '';
  if (error) return h('section.card', empty('These jobs can’t be shown', prose(sentence(error.message))));
  if (!answer) return h('section.card', empty('Searching', 'This reads the saved states, and wakes no server.'));
  const {jobs, next} = answer;
  if (jobs.length === 0 && !params.after) {
    return [unread(answer), h('section.card', empty(`No ${kind}jobs`, isNarrowed(params) ? 'None matches the filters.'
      : filter.status === 'failed' &&
        ['A job with ', h('code', 'on_failure: :keep'), ' appears here after its last attempt.']))];
  }
  return [unread(answer) || (total && unread(total)), h('section.card.jobs',
    h('header', h('h2', total ? plural(total.count, `${kind}job`) : words(`${kind}jobs`)),
      !total && muted('counting…'), actionButtons(filter)),
    jobs.map(jobRow),
    h('footer',
      muted(showsStates ? 'In the order of their servers' : 'Arguments, values and error messages are not shown'),
      params.after && h('a', {href: page(params)}, 'First page'),
      next && nextPage(page(params, {after: next}))),
    retryCommand(cluster, filter))];
}

function gaveUp({jobs, silent}) {
  return (jobs.length > 0 || silent.length > 0) && h('section.card.gave-up',
    h('header', h('h2', 'Latest jobs that gave up'), muted('Their servers got the error, so they can’t be retried')),
    jobs.length > 0 && table([
      ['Server', serverLink], ['Name', label], ['Function', (job) => h('span.id', job.function)],
      ['Error', (job) => [failure(job), doubts(job)], 'wide'],
      ['Attempts', (job) => count(job.attempts), 'number'],
      ['When', (job) => h('time.muted', time(job.failed_at)), 'number'],
    ], jobs),
    silent.length > 0 && h('footer', h('span.warning.text', `No answer from ${silent.join(', ')}`)));
}

export default {
  path: 'jobs',
  title: 'Jobs',
  load: (get, params, before = [], {status}) => Promise.all([
    {...filterOf(params), after: params.after, limit: PAGE},
    {...filterOf(params), do: 'summary'},
    {do: 'gave_up', servers: params.servers, limit: 10},
    {...filterOf(params), status: false, do: 'statuses'},
  ].map((request, i) => (status.quorum ? follow(get, request, before[i]) : {}))),
  pauseMs: (searches) => (searches.some((search) => search.poll) ? 100 : 1000),
  render: ([jobs, {answer: total}, {answer: latest}, {answer: statuses}], cluster, params) => [
    heading('Jobs', STATUSES.get(params.status || 'failed') || STATUSES.get('all')),
    filters(params, statuses),
    // One element, so that the panel keeps the focus.
    h('.cards', cluster.status.quorum
      ? [total && summary(total, params), list(jobs, total, cluster, params), latest && gaveUp(latest)]
      : h('section.card', noMajority('The jobs are unknown'))),
    actionPanel(),
  ],
};
