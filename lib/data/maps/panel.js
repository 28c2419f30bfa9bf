import { asText, ask, messageOf } from '../../server/ui/page/api.js';
import { closeView, openDialog, updateDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { counted, visible } from '../../server/ui/page/format.js';
import { valueOf, valueView } from '../../server/ui/page/names/names.js';
import { readFirst } from '../../server/ui/page/paging.js';
import { refreshButton, reloadViews } from '../../server/ui/page/views.js';
import { button, faultView } from '../../server/ui/page/widgets.js';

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
  /** @type {{ items: readonly { key: string }[], hasMore: boolean }} */
  let entries = { items: [], hasMore: false };
  let wanted = PAGE;
  /** @type {{ key: string, value?: string, fault?: string } | null} */
  let chosen = null;
  const load = async () => {
    entries = await readFirst(wanted, 'entries', (query) =>
      ask(`${path}?${new URLSearchParams({ ...query, values: 'false' })}`),
    );
    if (chosen !== null) await show(chosen.key);
  };
  const showMore = () => {
    wanted += PAGE;
    reloadViews();
  };
  const show = async (/** @type {string} */ key) => {
    const answer = ask(`${path}/${encodeURIComponent(key)}`, { read: asText });
    chosen = await answer.then(
      (text) => ({ key, value: valueOf(text) }),
      (error) => ({ key, fault: messageOf(error) }),
    );
    updateDialog();
  };
  const entryView = (/** @type {{ key: string }} */ { key }) => {
    const name = button(h('bdi', null, visible(key)), () => show(key), { class: 'plain' });
    const { value, fault = null } = chosen?.key === key ? chosen : {};
    return h('li', { key }, name, value !== undefined && valueView(value), faultView(fault));
  };
  const content = () => [
    h('p', null, `The map had ${counted(size, 'key')} when the list was loaded.`),
    h('ul', { class: 'keys' }, entries.items.map(entryView)),
    entries.hasMore && button(`Next ${PAGE}`, showMore),
    closeView(refreshButton()),
  ];
  openDialog(name, content, load);
}
