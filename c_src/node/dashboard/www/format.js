// SPDX-License-Identifier: Apache-2.0
// Numbers, times and names as people read them.

const whole = new Intl.NumberFormat('en-US', {maximumFractionDigits: 0});
const digits = new Intl.NumberFormat('en-US', {maximumSignificantDigits: 3});
const clock = new Intl.DateTimeFormat('en-GB', {timeStyle: 'medium'});
const day = new Intl.DateTimeFormat('en-US', {dateStyle: 'medium'});

export const count = (n) => whole.format(n);
export const number = (n) => (n >= 100 ? whole : digits).format(n < 1 ? n.toFixed(2) : n);
export const perSecond = (n) => `${number(n)}/s`;
export const plural = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;

export function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  return `${number(n / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

export const latency = (ms) => (ms < 1000 ? `${number(ms)} ms` : `${number(ms / 1000)} s`);

export function duration(ms) {
  const s = Math.max(0, ms / 1000);
  if (s < 100) return `${count(s)} s`;
  if (s < 6000) return `${count(s / 60)} min`;
  return s < 172800 ? `${count(s / 3600)} h` : `${count(s / 86400)} days`;
}

// In the browser's time zone; with the day unless it is today.
export function time(ms) {
  if (Number.isNaN(new Date(ms).getTime())) return 'a time too far away';
  const isToday = new Date(ms).toDateString() === new Date().toDateString();
  return isToday ? clock.format(ms) : `${day.format(ms)}, ${clock.format(ms)}`;
}

// "member_down" becomes "Member down".
export const words = (name) =>
  name.replace(/_/g, ' ').replace(/^(http|tls|cpu)\b|^./, (begin) => begin.toUpperCase());

// The message of a worker is written for the command line.
export const sentence = (text) => text.replace(/^./, (first) => first.toUpperCase()).replace(/([^.?])$/, '$1.');

// The part of a member's name that tells it from the other members.
export function shortName(name, members) {
  const parts = name.split('@');
  const isUnique = (i) => members.every((m) => m.name === name || m.name.split('@')[i] !== parts[i]);
  if (isUnique(0)) return parts[0];
  if (!isUnique(1)) return name;
  // Of a host such as shop-0.shop.svc, the first label is enough if it is unique.
  const label = parts[1].replace(/^(\D[^.]*\.).*/, '$1');
  const isShared = members.some((m) => m.name !== name && m.name.includes(`@${label}`));
  return isShared ? parts[1] : label.replace(/\.$/, '');
}

// The bytes of a percent-encoded id, one character for each.
export const bytesOf = (key) =>
  key.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));

// The text of a percent-encoded id. As in the API, anything but UTF-8 is read as Latin-1.
export function textOf(key) {
  try {
    return decodeURIComponent(key);
  } catch (notUtf8) {
    return bytesOf(key);
  }
}

// A percent-encoded id or name as one word of a shell.
export function shellWord(key) {
  const text = textOf(key);
  if (/^[\w@][\w@%+=:,./-]*$/.test(text)) return text;
  if (!/\p{C}/u.test(text) && bytesOf(encodeURIComponent(text)) === bytesOf(key)) {
    return `'${text.replace(/'/g, '\'\\\'\'')}'`;
  }
  const escape = (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`;
  return `$'${bytesOf(key).replace(/[^\w-]/g, escape)}'`;
}
