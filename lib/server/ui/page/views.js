import { messageOf } from './api.js';
import { h } from './element.js';
import { button } from './widgets.js';

/** @typedef {'overview' | 'page' | 'dialog'} Layer */

/** @type {Map<Layer, View>} */
const views = new Map();
/**
 * Why no view can be current.
 *
 * @type {string | null}
 */
let outage = null;

/** The overview, a page or a dialog. Everything that it shows of the cluster comes from its one `load` function. */
export class View {
  /**
   * When the latest successful load began.
   *
   * @type {number | null}
   */
  loadedMs = null;
  /** @type {string | null} */
  #fault = null;
  #isLoading = false;
  #isDue = false;
  #load;

  /**
   * Replaces the view of a layer.
   *
   * @param {Layer} layer
   * @param {() => void} draw
   * @param {() => unknown} [load]
   */
  constructor(layer, draw, load) {
    this.draw = draw;
    this.#load = load;
    views.set(layer, this);
  }

  /** Loads run one at a time, so that an old response cannot replace a newer one. */
  async reload() {
    this.#isDue = true;
    if (this.#isLoading || this.#load === undefined) return;
    this.#isLoading = true;
    while (this.#isDue && [...views.values()].includes(this)) {
      this.#isDue = false;
      const startedMs = Date.now();
      try {
        await this.#load();
        this.loadedMs = startedMs;
        this.#fault = null;
      } catch (error) {
        this.#fault = messageOf(error);
      }
      this.draw();
    }
    this.#isLoading = false;
  }

  /** Says why the view is not current. The mark stays in the window while the view scrolls. */
  markView() {
    const reason = this.#load === undefined ? null : (this.#fault ?? outage);
    return (
      reason !== null &&
      h(
        'div',
        { key: 'mark', class: 'mark-old' },
        h('p', { role: 'alert' }, this.loadedMs !== null && h('b', null, 'Out of date. '), reason),
        button('Try again', reloadViews),
      )
    );
  }
}

/** @param {Layer} layer */
export function closeLayer(layer) {
  views.delete(layer);
}

/** @param {Layer} layer */
export function isOpen(layer) {
  return views.has(layer);
}

/** Reloads whatever is visible. This follows every change, and whatever uncovers a view. */
export function reloadViews() {
  for (const [layer, view] of views) if (layer !== 'overview' || !isOpen('page')) void view.reload();
}

export function redrawViews() {
  for (const view of views.values()) view.draw();
}

/**
 * Marks the views as old while there is a reason, and reloads them afterwards.
 *
 * @param {string | null} reason
 */
export function setOutage(reason) {
  if (reason === outage) return;
  outage = reason;
  redrawViews();
  if (reason === null) reloadViews();
}

export function refreshButton() {
  return button('Refresh', reloadViews, { key: 'refresh' });
}
