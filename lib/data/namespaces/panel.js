import { removeButton } from '../../server/ui/page/confirmation.js';
import { closeView, openDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { bytes as size, counted } from '../../server/ui/page/format.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @typedef {Named & { readonly bytes: number, readonly commands: number }} Namespace */

/** @type {Kind<Namespace>} */
export const panel = {
  title: 'Namespaces',
  path: 'namespaces',
  isForOperators: true,
  facts: ({ bytes, commands }) => `${size(bytes)}, ${counted(commands, 'command')}`,
  open: ({ name, bytes, commands }, rights) =>
    openDialog(name, () => [
      h('p', null, `The namespace held ${size(bytes)} when the list was loaded.`),
      closeView(
        rights.includes('write') &&
          removeButton('Drop …', {
            title: `Drop ${name}`,
            warning: 'All data in this namespace will be deleted permanently.',
            expected: name,
            label: 'Type the name of the namespace to continue',
            action: 'Drop the namespace',
            path: `v1/namespaces/${encodeURIComponent(name)}`,
            seen: { commands },
            done: 'The namespace was dropped.',
          }),
      ),
    ]),
};
