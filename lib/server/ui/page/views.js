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
  /** @type {Promise<void> | null} */
  #loading = null;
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
    if (this.#load === undefined || ![...views.values()].includes(this)) return;
    await (this.#loading ??= this.#loadWhileDue(this.#load));
  }

  /** @param {() => unknown} load */
  async #loadWhileDue(load) {
    while (this.#isDue && [...views.values()].includes(this)) {
      this.#isDue = false;
      const startedMs = Date.now();
      try {
        await (async () => load())();
        this.loadedMs = startedMs;
        this.#fault = null;
      } catch (error) {
        this.#fault = messageOf(error);
      }
      this.draw();
    }
    this.#loading = null;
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

/** Marks a part of the overview that is not polled, during an outage. */
export function outageView() {
  return (
    outage !== null &&
    h(
      'div',
      { key: 'mark', class: 'mark-old' },
      h('p', null, h('b', null, 'These lists may be old. '), outage),
    )
  );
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
  void viewsReloaded();
}

/** Like `reloadViews`, and resolves when the views show the result. */
export async function viewsReloaded() {
  const visible = [...views].filter(([layer]) => layer !== 'overview' || !isOpen('page'));
  await Promise.all(visible.map(([, view]) => view.reload()));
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
