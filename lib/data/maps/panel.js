import { asText, ask, messageOf } from '../../server/ui/page/api.js';
import { closeView, openDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { counted } from '../../server/ui/page/format.js';
import { valueOf, valueView } from '../../server/ui/page/names/names.js';
import { button } from '../../server/ui/page/widgets.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @typedef {Named & { readonly size: number }} Sized */

/** @type {Kind<Sized>} */
export const panel = {
  title: 'Maps',
  path: 'maps',
  facts: ({ size }) => counted(size, 'key'),
  open: openMap,
};

const PAGE = 100;

/** @param {Sized} map */
function openMap({ name, size }) {
  const path = `v1/maps/${encodeURIComponent(name)}`;
  /** @type {readonly { key: string }[]} */
  let entries = [];
  /** @type {string | null} */
  let next = '';
  /** @type {{ key: string, value: string } | null} */
  let chosen = null;
  const more = async () => {
    const query = new URLSearchParams({ after: next ?? '', limit: String(PAGE), values: 'false' });
    const answer = await ask(`${path}?${query}`);
    entries = [...entries, ...answer.entries];
    next = answer.next;
  };
  const show = async (/** @type {string} */ key) => {
    const answer = ask(`${path}/${encodeURIComponent(key)}`, { read: asText });
    chosen = { key, value: await answer.then(valueOf, messageOf) };
  };
  const entryView = (/** @type {{ key: string }} */ { key }) => {
    const name = button(h('bdi', null, key), () => attempt(() => show(key)), { class: 'plain' });
    return h('li', { key }, name, chosen?.key === key && valueView(chosen.value));
  };
  const attempt = openDialog(name, () => [
    h('p', null, counted(size, 'key')),
    h('ul', { class: 'keys' }, entries.map(entryView)),
    next !== null && entries.length > 0 && button(`Next ${PAGE}`, () => attempt(more)),
    closeView(),
  ]);
  void attempt(more);
}
