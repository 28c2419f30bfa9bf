import type { Route } from '../http/http-routes.ts';

/**
 * Statuses for which alarms are usually defined. Their counters exist from the start, because a counter that first
 * appears with the value 1 has no rate.
 */
const EXPECTED = [200, 500, 503, 504];

type HttpCount = [labels: { method: string; route: string; status: string }, count: number];

/** HTTP requests since the start, by method, route and status. */
export class HttpTotals {
  /** Requests that `--tls require` would have refused. */
  plain: number = 0;
  /** Reads and writes of data that were carried out, and those that were not or whose outcome is unknown. */
  answered: number = 0;
  refused: number = 0;
  /** Open WebSockets of dashboards. */
  watchers: number = 0;
  /** Counters by route. A text made of all three labels would have to be hashed for each request. */
  readonly #routes = new Map<string, { readonly method: string; readonly status: number; count: number }[]>();

  /** Creates the counters for possible requests that have not come yet. */
  expect(routes: readonly Route[]): void {
    for (const { method, path } of routes) for (const status of EXPECTED) this.add(method, path, status, 0);
  }

  add(method: string, route: string, status: number, requests = 1): void {
    let counters = this.#routes.get(route);
    if (counters === undefined) this.#routes.set(route, (counters = []));
    const counter = counters.find((each) => each.status === status && each.method === method);
    if (counter === undefined) counters.push({ method, status, count: requests });
    else counter.count += requests;
  }

  /** Counts the answer to a read or write of data. */
  addData(status: number): void {
    // These statuses are regular answers: an item does not exist, or does not match a condition.
    if (status < 400 || status === 404 || status === 409 || status === 412) this.answered++;
    else this.refused++;
  }

  list(): HttpCount[] {
    return [...this.#routes].flatMap(([route, counters]) =>
      counters.map(({ method, status, count }): HttpCount => [
        { method, route, status: String(status) },
        count,
      ]),
    );
  }
}
