// SPDX-License-Identifier: Apache-2.0
// Requests to the member, and their repetition while the page is visible.

const TIMEOUT_MS = 4000;
const RETRY_MS = 1000;

// A browser that blocks cookies also blocks these, and then nothing outlives the page.
export function storage(name) {
  try {
    return window[name] || {};
  } catch (blocked) {
    return {};
  }
}

// The token stays in this tab, and is sent only as a header.
export const session = storage('sessionStorage');

// The values must be percent-encoded already, since ids need not be UTF-8.
export function query(params) {
  const pairs = Object.entries(params).filter(([, value]) => value).map((pair) => pair.join('='));
  return pairs.length > 0 ? `?${pairs.join('&')}` : '';
}

function headers() {
  // A header carries bytes, so the token goes as UTF-8.
  const bytes = new TextEncoder().encode(session.token || '');
  return bytes.length > 0 ? {Authorization: `Bearer ${String.fromCharCode(...bytes)}`} : {};
}

// An error has the `status` of the answer, if there was one.
async function request(name, params) {
  const response = await fetch(`api/${name}${query(params)}`,
    {headers: headers(), signal: AbortSignal.timeout(TIMEOUT_MS)});
  if (response.ok) return response.json();
  const isJson = response.headers.get('Content-Type') === 'application/json';
  const message = isJson ? (await response.json()).message : await response.text();
  throw Object.assign(new Error(message), {status: response.status});
}

// Runs `task(get)` again and again; it returns the pause before its next run. The function
// that is returned abandons the current run, and begins the next unless the page is hidden.
export function poller(task, onError) {
  let runs = 0;
  let timer;
  return function run() {
    const number = ++runs;
    const get = async (name, params = {}) => {
      const answer = await request(name, params);
      if (number !== runs) throw new Error('abandoned');
      return answer;
    };
    clearTimeout(timer);
    if (document.hidden) return;
    task(get).catch((error) => {
      if (number === runs) onError(error);
      return RETRY_MS;
    }).then((pause) => {
      if (number === runs) timer = setTimeout(run, pause);
    });
  };
}
