// SPDX-License-Identifier: Apache-2.0
// An expression for the browser: what a person can't read or reach on the page, at its present width.
(() => {
  const faults = new Set();
  const note = (what, element) => faults.add(`${what}: ${element.outerHTML.slice(0, 150)}`);
  // The hint for the key, what a click unfolds, and the titles that a narrow table repeats in its cells.
  const SPARED = 'kbd, option, title, details:not([open]) > :not(summary), .job .failure, .rows th:not(:has(a))';
  const isScrolled = (element) => /auto|scroll/.test(getComputedStyle(element).overflowX);

  function checkText(node) {
    const element = node.parentElement;
    const range = document.createRange();
    range.selectNodeContents(node);
    const {left, right, width} = range.getBoundingClientRect();
    if (width === 0) return note('hidden', element);
    const lines = new Set([...range.getClientRects()].map((rect) => Math.round(rect.top))).size;
    if (lines > 2 && width < 50) note('squeezed', element);
    if (lines > 1 && /^\w+$/.test(node.data) && !element.closest('.id, .text, .node, code')) note('broken', element);
    for (let box = element; box !== document.body && !isScrolled(box); box = box.parentElement) {
      const edges = box.getBoundingClientRect();
      const isFrame = box.matches('td, th, .card') || getComputedStyle(box).overflowX === 'hidden';
      if (isFrame && (left < edges.left - 1 || right > edges.right + 1)) note('cut off', element);
    }
    return null;
  }

  const texts = document.createTreeWalker(document.getElementById('app'), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const node = texts.currentNode;
    if (node.data.trim() && !node.parentElement.closest(SPARED)) checkText(node);
  }
  for (const control of document.querySelectorAll('a, button, input, select')) {
    if (!(control.ariaLabel || control.innerText.trim())) note('no name', control);
  }
  for (const cell of document.querySelectorAll('.rows td:not(:first-child, :empty)')) {
    const head = cell.closest('table').querySelectorAll('th')[cell.cellIndex];
    const hasHead = head.checkVisibility() && getComputedStyle(cell).display === 'table-cell';
    if (!hasHead && !getComputedStyle(cell, '::before').content.includes(cell.dataset.title)) note('no title', cell);
  }
  if (document.documentElement.scrollWidth > innerWidth) faults.add('wider than the window');
  return [...faults];
})()
