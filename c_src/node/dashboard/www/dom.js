// SPDX-License-Identifier: Apache-2.0
// Describes a page as plain objects, and changes the document only where it differs, so that
// focus, selection and scrolling survive a refresh. Strings always become text nodes.

const SVG = 'http://www.w3.org/2000/svg';

// h('a.button.small', {href}, child, ...). The attributes are optional. A child may be a list;
// null, undefined and false are skipped.
export function h(selector, ...rest) {
  const [tag, ...classes] = selector.split('.');
  const [first] = rest;
  const hasProps = first && typeof first === 'object' && !Array.isArray(first) && !first.children;
  const props = hasProps ? {...rest.shift()} : {};
  props.class = [...classes, props.class].filter(Boolean).join(' ') || null;
  const children = rest.flat(Infinity)
    .filter((child) => child !== null && child !== undefined && child !== false);
  return {tag: tag || 'div', props, children};
}

const applied = new WeakMap();

let edited = null; // the field whose text is ahead of the page
document.addEventListener('input', ({target}) => {
  edited = target;
});

// Drops what was typed, so that the fields agree with the rest of the page.
export function resetFields() {
  edited = null;
  for (const field of document.querySelectorAll('input, select')) {
    const {value} = applied.get(field) || {}; // an extension may add fields
    if (value !== undefined) field.value = value;
  }
}

function setProp(element, name, value) {
  if (name.startsWith('on')) {
    element[name] = value;
  } else if (name === 'style') {
    // The content security policy forbids the attribute, but not the property.
    element.style.cssText = value || '';
  } else if (name === 'value') {
    if (element !== edited || element !== document.activeElement) element.value = value || '';
  } else if (value === null || value === undefined || value === false) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value);
  }
}

function create(parent, node) {
  if (!node.children) return document.createTextNode('');
  return node.tag === 'svg' || parent.namespaceURI === SVG
    ? document.createElementNS(SVG, node.tag) : document.createElement(node.tag);
}

function update(element, node) {
  if (!node.children) {
    if (element.data !== String(node)) element.data = node;
    return;
  }
  const before = applied.get(element) || {};
  for (const name of Object.keys({...before, ...node.props})) {
    if (before[name] !== node.props[name]) setProp(element, name, node.props[name]);
  }
  applied.set(element, node.props);
  patch(element, node.children);
}

export function patch(parent, nodes) {
  nodes.forEach((node, i) => {
    const old = parent.childNodes[i];
    const element = old && old.localName === node.tag ? old : create(parent, node);
    update(element, node);
    if (!old) parent.append(element);
    else if (old !== element) old.replaceWith(element);
  });
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
}

// Asks for the page to be drawn again, after a change that is not in the data.
export function redraw() {
  window.dispatchEvent(new Event('redraw'));
}
