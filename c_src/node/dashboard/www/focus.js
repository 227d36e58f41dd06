// SPDX-License-Identifier: Apache-2.0
// A redraw reuses elements by their position. This keeps the focus with the control that had it.

// A control whose address or text changes, or is not unique, has a `data-key`.
const keyOf = (element) => element.dataset.key || element.getAttribute('href') ||
  (element.matches('input, select') && element.getAttribute('aria-label'));

const find = (key) => key &&
  [...document.querySelectorAll('main :is(a, button:enabled, input, select)')].find((each) => keyOf(each) === key);

let lost = {}; // the `key` of a control that has gone, and the `place` that has the focus until it is back

// Without the control, Tab continues from its card, or from the heading.
export function focusOn(key, card) {
  const control = find(key);
  const place = control || (card && card.isConnected ? card : document.querySelector('h1'));
  if (!place) return;
  if (!control) place.tabIndex = -1;
  place.focus({preventScroll: true});
  lost = control ? {} : {key, place};
}

export function keepFocus(draw) {
  const main = document.querySelector('main');
  const had = document.activeElement;
  const view = main && main.dataset.view;
  const isInMain = main && main.contains(had);
  const key = isInMain && (had === lost.place ? lost.key : keyOf(had));
  const card = had.closest('.card');
  draw();
  if (!isInMain) return;
  if (view !== main.dataset.view) focusOn(null);
  else if (had !== document.activeElement || had.disabled) focusOn(key, card);
  else if (key && keyOf(had) !== key && (had !== lost.place || find(key))) focusOn(key, card);
}

// Scrolls to the focus, if the keyboard has put it there.
export function showFocus() {
  const focused = document.querySelector('main :focus-visible');
  if (focused) focused.scrollIntoView({block: focused.matches('.card') ? 'start' : 'nearest'});
}
