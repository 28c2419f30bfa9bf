import { removeButton } from '../../server/ui/page/confirmation.js';
import { closeView, openDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count } from '../../server/ui/page/format.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @typedef {Named & { readonly value: number }} Counter */

/** @type {Kind<Counter>} */
export const panel = {
  title: 'Counters',
  path: 'counters',
  facts: ({ value }) => count(value),
  open: openCounter,
};

/**
 * @param {Counter} counter
 * @param {readonly string[]} rights
 */
function openCounter({ name, value }, rights) {
  openDialog(name, () => [
    h('p', null, `The value was ${count(value)} when the list was loaded.`),
    closeView(
      rights.includes('write') &&
        removeButton('Reset …', {
          title: `Reset ${name}`,
          warning: 'The counter restarts from 0, so it will return numbers that it has returned before.',
          expected: name,
          label: 'Type the name of the counter to continue',
          action: 'Reset the counter',
          path: `v1/counters/${encodeURIComponent(name)}`,
          seen: { value },
          done: 'The counter was reset to 0.',
        }),
    ),
  ]);
}
