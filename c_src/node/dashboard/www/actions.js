// SPDX-License-Identifier: Apache-2.0
// Retries, fails or discards jobs, with the Plug's option `actions: true`. An action counts its
// jobs, asks, and then shows its progress.

import {allowsActions, pollOf, post, request} from './api.js';
import {h, redraw} from './dom.js';
import {focusOn} from './focus.js';
import {count, plural, sentence, words} from './format.js';
import {mark, meter} from './widgets.js';

const UNFINISHED = ['failed', 'failing', 'waiting', 'queued', 'awaiting'];

// For each action: the statuses that it applies to, its participle, and its effect.
const ACTIONS = {
  retry: [[...UNFINISHED.slice(0, 3), 'finished'], 'retried',
    'A job continues after its saved steps, with the same idempotency keys.'],
  fail: [UNFINISHED, 'failed', 'The server gets the error in handle_async/3. This can’t be undone.'],
  discard: [UNFINISHED, 'discarded', 'No callback runs, so the server isn’t told. This can’t be undone.'],
};

let current = null; // {verb, filter, job, phase, total, answer, error}
let done = 0;

// Changes with each action, after which earlier lists are out of date.
export const actionsDone = () => done;

// Follows a request to its end, unless the panel is closed.
async function advance(action, phase, start, nextPhase) {
  const show = (changes) => {
    Object.assign(action, changes);
    redraw();
  };
  show({phase, answer: {}});
  try {
    let answer = await start();
    while (answer.status === 'pending' && action === current) {
      show({answer});
      answer = await request('jobs', pollOf(answer));
    }
    show({phase: nextPhase, answer});
  } catch (error) {
    show({phase: 'error', error, mayContinue: phase === 'running' && ![400, 403].includes(error.status)});
  }
}

const countJobs = (action) => advance(action, 'counting', () =>
  request('jobs', {...action.filter, do: action.filter.status === 'finished' ? 'count_retry' : 'count'}), 'asking');

async function begin(verb, filter, job) {
  const action = {verb, filter, job};
  current = action;
  await countJobs(action);
  ask(action);
}

function ask(action) {
  action.total = action.answer.matched;
  const button = document.querySelector('.action button');
  if (button) button.focus();
}

// More jobs may have failed while the question was open. It is then asked again.
async function confirm() {
  const action = current;
  await countJobs(action);
  if (action !== current || action.phase === 'error') return;
  if (action.answer.matched > action.total) {
    Object.assign(action, {hasGrown: true});
    redraw();
    ask(action);
    return;
  }
  await advance(action, 'running', () => post({...action.filter, do: action.verb}), 'done');
  done++;
  window.dispatchEvent(new Event('reload'));
}

// If this request fails, the progress continues, and the button stays.
const stop = () => post({...pollOf(current.answer), do: 'stop'}).catch(redraw);

const keyOf = (verb, job) => [verb, job && job.key, job && job.id].join(' ');

function close() {
  const {verb, job} = current;
  current = null;
  redraw();
  focusOn(keyOf(verb, job), document.querySelector('.jobs'));
}

// A question about the jobs of one list must not stand over another list.
export function dropQuestion() {
  if (current && ['counting', 'asking'].includes(current.phase)) current = null;
}

// For one job, or for all jobs of a filter.
export function actionButtons(filter, job) {
  const isBusy = Boolean(current) && current.phase === 'running';
  return h('.buttons', allowsActions && Object.keys(ACTIONS).filter((verb) => ACTIONS[verb][0].includes(filter.status))
    .map((verb) => h('button.button', {type: 'button', name: verb, disabled: isBusy,
      'data-key': keyOf(verb, job), onclick: () => begin(verb, filter, job)}, words(verb), !job && ' all')));
}

const button = (text, onclick, kind) => h('button.button', {type: 'button', onclick, class: kind}, text);

const leftOut = ({errors = []}) => errors.length > 0 && h('p.warning.text',
  `Left out: ${errors.slice(0, 3).map(({server, reason}) => `${server} (${reason})`).join(', ')}`,
  errors.length > 3 && ' and more', '. Repeat the action for these servers.');

// Returns the tone, the title, the text and the buttons.
function content({verb, filter, job, phase, answer, error, mayContinue, total, hasGrown}) {
  const [, participle, usual] = ACTIONS[verb];
  const effect = filter.status === 'finished' ? 'handle_async/3 gets the result again. The job doesn’t run.' : usual;
  const {matched = 0, changed = 0, errors = []} = answer;
  const closer = button('Close', close);
  if (phase === 'error') {
    return ['critical', 'The request has failed', h('p.muted.text', sentence(error.message),
      mayContinue && ' The action may continue; the list shows what is left.'), closer];
  }
  if (phase === 'counting') {
    return [null, 'Counting', h('p.muted', `${count(matched)} so far`), button('Cancel', close)];
  }
  if (phase === 'running') {
    return [null, `${words(verb)}ing`, meter(matched / total, `${count(matched)} of ${count(total)}`, {tone: ''}),
      answer.run && button('Stop', stop)];
  }
  if (phase === 'done') {
    const isWhole = answer.status === 'done' && changed > 0 && errors.length === 0;
    return [isWhole ? 'ok' : 'warning',
      `${answer.status === 'stopped' ? 'Stopped: ' : ''}${plural(changed, 'job')} ${participle}`,
      [answer.status === 'done' && errors.length === 0 && changed < total &&
        h('p.muted', `${count(total - changed)} had ended or changed since the count.`),
      leftOut(answer)], closer];
  }
  if (matched === 0) return ['warning', 'No job matches any more', leftOut(answer), closer];
  return [null, `${words(verb)} ${job ? `this job of ${job.server}` : plural(matched, 'job')}?`,
    [hasGrown && h('p.warning', 'More jobs match now. Nothing was changed.'), h('p.muted', effect), leftOut(answer)],
    [button('Cancel', close), button(words(verb), confirm, verb === 'retry' ? 'primary' : 'primary danger')]];
}

export function actionPanel() {
  if (!current) return null;
  const [tone, title, text, buttons] = content(current);
  const onkeydown = ({key}) => {
    if (key === 'Escape' && current.phase !== 'running') close();
  };
  return h('section.card.action', {role: 'dialog', 'aria-label': title, 'data-phase': current.phase, onkeydown},
    h('div', {'aria-live': 'polite'}, h('h2', tone && mark(tone), h('span.text', title)), text),
    h('.buttons', buttons));
}
