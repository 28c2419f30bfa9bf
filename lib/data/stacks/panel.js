import { asText, ask, messageOf } from '../../server/ui/page/api.js';
import { closeView, openDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { counted } from '../../server/ui/page/format.js';
import { valueOf, valueView } from '../../server/ui/page/names/names.js';
import { removeButton } from '../../server/ui/page/names/remove.js';
import { button } from '../../server/ui/page/widgets.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @typedef {Named & { readonly size: number }} Sized */

/** @type {Kind<Sized>} */
export const panel = {
  title: 'Stacks',
  path: 'stacks',
  facts: ({ size }) => counted(size, 'value'),
  open: openStack,
};

/**
 * @param {Sized} stack
 * @param {readonly string[]} rights
 * @param {(gone: null) => void} onNews
 */
function openStack({ name, size }, rights, onNews) {
  /** @type {string | null} */
  let value = null;
  const show = async () => {
    value = await topOf(name).catch(messageOf);
  };
  const attempt = openDialog(name, () => [
    h('p', null, counted(size, 'value')),
    value === null ? button('Show the top value', () => attempt(show)) : valueView(value),
    closeView(
      rights.includes('write') &&
        removeButton('Drop this stack …', {
          title: `Drop ${name}`,
          warning: 'The stack and all its values will be deleted permanently.',
          expected: name,
          label: 'Type the name of the stack to continue',
          action: 'Drop the stack',
          path: pathOf(name),
          done: 'The stack was dropped.',
          onDone: () => onNews(null),
        }),
    ),
  ]);
}

/** @param {string} name */
async function topOf(name) {
  /** @type {string | undefined} */
  const answer = await ask(`${pathOf(name)}/top`, { read: asText });
  return answer === undefined ? 'The stack is empty.' : valueOf(answer);
}

/** @param {string} name */
function pathOf(name) {
  return `v1/stacks/${encodeURIComponent(name)}`;
}
