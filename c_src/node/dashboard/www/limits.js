// SPDX-License-Identifier: Apache-2.0
// Why a job waits for its limit.

import {h} from './dom.js';
import {count, plural, time} from './format.js';
import {muted} from './widgets.js';

// A rule with a tone needs somebody to act.
const RULES = {
  paused: ['it is paused', 'warning'],
  rate: ['its rate is used up'],
  tenant_rate: ['its rate for this tenant is used up'],
  concurrency: ['all its places are taken'],
  tenant_concurrency: ['all its places for this tenant are taken'],
  unknown_limit: ['no limit has this name', 'critical'],
  invalid_limit: ['its configuration is invalid', 'critical'],
  forbidden_limit: ['the server’s isolation policy forbids it', 'critical'],
};
const UNITS = [[864e5, 'day'], [36e5, 'hour'], [6e4, 'minute'], [1e3, 'second'], [1, 'millisecond']];

function period(ms) {
  const [size, unit] = UNITS.find(([each]) => ms % each === 0);
  return ms === size ? unit : plural(ms / size, unit);
}

const bounds = (concurrency, rate, ms) =>
  [concurrency && `${count(concurrency)} at a time`, rate && `${count(rate)} per ${period(ms)}`]
    .filter(Boolean).join(', ');

function settingsOf(limit) {
  const ofTenant = bounds(limit.tenant_concurrency, limit.tenant_rate, limit.tenant_period_ms);
  return [bounds(limit.concurrency, limit.rate, limit.period_ms), ofTenant && `for each tenant ${ofTenant}`]
    .filter(Boolean).join('; ');
}

// For a queued job, or for that event of a timeline. The rule is saved a few seconds after the job.
export function limitWait({limit, rule, until, settings}) {
  const [reason, tone] = RULES[rule] || [];
  const allowed = settings && settingsOf(settings);
  return [h('span.id', limit), reason && [': ', h('span', {class: tone}, reason)],
    until && ` until ${time(until)}`, allowed ? muted(` (${allowed})`) : null];
}
