import { h } from './element.js';

/** @import { Content } from './element.js' */

/** @typedef {Readonly<Record<string, unknown>>} Props */

/**
 * A button that does not submit its form.
 *
 * @param {Content} content
 * @param {(event: MouseEvent) => unknown} onclick
 * @param {Props} [props]
 */
export function button(content, onclick, props) {
  return h('button', { type: 'button', onclick, ...props }, content);
}

/**
 * A form that the page handles itself.
 *
 * @param {Props | null} props
 * @param {(data: FormData) => unknown} onSubmit
 * @param {...Content} content
 */
export function form(props, onSubmit, ...content) {
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    onSubmit(new FormData(/** @type {HTMLFormElement} */ (event.currentTarget)));
  };
  return h('form', { ...props, onsubmit }, content);
}

/**
 * A text field with its label. Browsers must not complete or correct what is typed: it is a name or a number.
 *
 * @param {string} id
 * @param {string} label
 * @param {Props} props
 */
export function field(id, label, props) {
  const plain = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
  return [h('label', { for: id }, label), h('input', { id, ...plain, ...props })];
}

/** @param {...Content} content */
export function buttons(...content) {
  return h('div', { class: 'buttons' }, content);
}

/**
 * Says why buttons are missing.
 *
 * @param {boolean} mayWrite
 */
export function readOnlyView(mayWrite) {
  return !mayWrite && h('p', { class: 'small' }, 'Retry and Discard require the permission "write".');
}

/** @param {string | null} fault */
export function faultView(fault) {
  return fault !== null && h('p', { class: 'fault', role: 'alert' }, fault);
}

/**
 * A table whose rows become cards on a narrow screen.
 *
 * @param {string} title id of its heading
 * @param {Content} heads
 * @param {Content} rows
 */
export function cardTable(title, heads, rows) {
  const head = h('thead', null, h('tr', null, heads));
  return h('table', { class: 'cards', 'aria-labelledby': title }, head, h('tbody', null, rows));
}

/**
 * A cell of a `cardTable`, which shows its own title on a card.
 *
 * @param {string} title
 * @param {...Content} content
 */
export function cell(title, ...content) {
  return h('td', { 'data-title': title }, h('div', null, content));
}
