import { messageOf } from './api.js';
import { h, render } from './element.js';
import { faultView } from './widgets.js';

/** @import { Content } from './element.js' */

/** The page of one queue, job or run. It takes the place of the overview, and has an address of its own. */
const element = /** @type {HTMLElement} */ (document.getElementById('page'));

/** @type {(() => Content) | null} */
let shown = null;

/**
 * Opens a page. Returns a function that runs a request for it, and then shows the new content, with the reason if the
 * request failed.
 *
 * @param {{ title: string, link: string, parent?: { title: string, link: string } | undefined }} place
 * @param {() => Content} view
 * @returns {(action: () => Promise<void>) => Promise<void>}
 */
export function openPage({ title, link, parent }, view) {
  /** @type {string | null} */
  let fault = null;
  shown = () => [
    h(
      'nav',
      { 'aria-label': 'Back to' },
      h('a', { href: '#' }, 'Overview'),
      parent && [' / ', h('a', { href: parent.link }, h('bdi', null, parent.title))],
    ),
    h('h1', { tabindex: '-1' }, h('bdi', null, title)),
    faultView(fault),
    view(),
  ];
  // A link that was followed has its entry in the history already, perhaps in another spelling.
  if (isFollowing) history.replaceState(null, '', link);
  else history.pushState(null, '', link);
  render(element);
  updatePage();
  element.querySelector('h1')?.focus();
  scrollTo(0, 0);
  return async (action) => {
    fault = await action().then(() => null, messageOf);
    updatePage();
  };
}

let isFollowing = false;

/**
 * Shows what the address names: the page that `open` opens, or else the overview.
 *
 * @param {() => void} [open]
 */
export function followAddress(open) {
  shown = null;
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
