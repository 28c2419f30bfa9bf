import { clearMessage } from './actions.js';
import { h, render } from './element.js';
import { moment, visible } from './format.js';
import { closeLayer, View } from './views.js';

/** @import { Content } from './element.js' */

/** The page of one queue, job or run. It takes the place of the overview, and has an address of its own. */
const element = /** @type {HTMLElement} */ (document.getElementById('page'));

/** @type {(() => Content) | null} */
let shown = null;

/**
 * Opens a page.
 *
 * @param {{ title: string, link: string, parent?: { title: string, link: string } | undefined }} place
 * @param {() => Content} content
 * @param {() => Promise<void>} [load] reads what the page shows, now and at each `reloadViews`
 */
export function openPage({ title, link, parent }, content, load) {
  const view = new View('page', updatePage, load);
  shown = () => [
    h(
      'nav',
      { 'aria-label': 'Back to' },
      h('a', { href: '#' }, 'Overview'),
      parent && [' / ', h('a', { href: parent.link }, h('bdi', null, visible(parent.title)))],
      view.loadedMs !== null && h('small', null, `As of ${moment(view.loadedMs, Date.now())}`),
    ),
    h('h1', { tabindex: '-1' }, h('bdi', null, visible(title))),
    view.markView(),
    content(),
  ];
  // A link that was followed has its entry in the history already, perhaps in another spelling.
  if (isFollowing) history.replaceState(null, '', link);
  else history.pushState(null, '', link);
  render(element);
  clearMessage();
  element.querySelector('h1')?.focus();
  scrollTo(0, 0);
  void view.reload();
}

let isFollowing = false;

/**
 * Shows what the address names: the page that `open` opens, or else the overview.
 *
 * @param {() => void} [open]
 */
export function followAddress(open) {
  shown = null;
  closeLayer('page');
  clearMessage();
  isFollowing = true;
  try {
    open?.();
  } finally {
    isFollowing = false;
  }
  updatePage();
}

/**
 * Returns the link to a page.
 *
 * @param {string} path of its panel
 * @param {{ readonly name: string, readonly namespace?: string | null | undefined }} item
 * @param {Record<string, string>} [query]
 */
export function pageLink(path, { name, namespace }, query = {}) {
  const search = String(
    new URLSearchParams({ ...query, ...(typeof namespace === 'string' && { namespace }) }),
  );
  return `#${path}/${encodeURIComponent(name)}${search && '?'}${search}`;
}

/** Updates the content of the page. */
export function updatePage() {
  render(element, shown?.());
  element.hidden = shown === null;
}
