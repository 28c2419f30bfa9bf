import { performance } from 'node:perf_hooks';
import { clearInterval, clearTimeout, setInterval, setTimeout } from 'node:timers';
import { setTimeout as delay } from 'node:timers/promises';
import type { Requests } from '../../node/api/requests.ts';
import { type Figure, FIGURES, KEPT_SECONDS, type Recorder, STEP_MS } from '../../node/telemetry/recorder.ts';
import type { Telemetry } from '../../node/telemetry/telemetry.ts';
import { JSON_TYPE } from '../http/content-types.ts';
import { errorReply, jsonReply, type Reply } from '../http/http-reply.ts';
import type { Route } from '../http/http-routes.ts';
import type { ClientTable } from './client-table.ts';
import { makeOverview, OverviewFindings } from './make-overview.ts';
import type {
  Overview,
  OverviewEvent,
  OverviewFigures,
  OverviewHistory,
  OverviewMessage,
} from './overview.ts';

const EVERY_MS = 1_000;
/** A change of the leader is reported at once, but no more often than this. */
const PAUSE_MS = 100;
/** How long the first overview waits for the summaries of the other nodes, and for requests of clients. */
const FIRST_LOOK_MS = 250;

interface Made {
  readonly atMs: number;
  readonly leader: number | undefined;
  readonly overview: Overview;
  readonly events: readonly OverviewEvent[];
}

/**
 * Creates the overview: at most once a second, however many people look at it, and never while nobody does. All
 * watchers get the same bytes.
 */
export class OverviewFeed {
  readonly #node: Requests;
  readonly #telemetry: Telemetry;
  readonly #clients: ClientTable;
  readonly #findings = new OverviewFindings();
  readonly #watchers = new Set<(message: Buffer) => void>();
  #made: Made | null = null;
  #timer: NodeJS.Timeout | null = null;
  #stopNews: (() => void) | null = null;
  /** Set while a change of the leader waits to be reported. */
  #news: NodeJS.Timeout | null = null;

  constructor(node: Requests, telemetry: Telemetry, clients: ClientTable) {
    this.#node = node;
    this.#telemetry = telemetry;
    this.#clients = clients;
  }

  /** Returns an overview that is at most one second old. */
  async overview(): Promise<Overview> {
    await this.#warmUp();
    return this.#make().overview;
  }

  /** Returns the last 15 minutes as JSON. */
  async history(): Promise<string> {
    await this.#warmUp();
    const { events } = this.#make();
    this.#telemetry.catchUp();
    return JSON.stringify(overviewHistory(this.#node.id, this.#telemetry.recorder, events));
  }

  /**
   * Calls `send` with an `OverviewMessage` as JSON now, each second and when the leader changes. The returned function
   * stops this.
   */
  watch(send: (message: Buffer) => void): () => void {
    this.#watchers.add(send);
    if (this.#watchers.size === 1) this.#begin();
    void this.#warmUp().then(() => {
      if (this.#watchers.has(send)) send(this.#message());
    });
    return () => {
      this.#watchers.delete(send);
      if (this.#watchers.size === 0) this.#end();
    };
  }

  #begin(): void {
    this.#timer = setInterval(() => this.#tell(), EVERY_MS);
    this.#stopNews = this.#node.onLeader(() => {
      const sinceMs = performance.now() - (this.#made?.atMs ?? -Infinity);
      // A leader may be lost and replaced within milliseconds. The delay ensures that the last message contains the new
      // one.
      this.#news ??= setTimeout(() => this.#tell(), Math.max(0, PAUSE_MS - sinceMs));
    });
  }

  #end(): void {
    if (this.#timer !== null) clearInterval(this.#timer);
    if (this.#news !== null) clearTimeout(this.#news);
    this.#news = null;
    this.#stopNews?.();
  }

  #tell(): void {
    this.#news = null;
    this.#made = null;
    const message = this.#message();
    for (const send of this.#watchers) send(message);
  }

  #message(): Buffer {
    const { overview } = this.#make();
    this.#telemetry.catchUp();
    const { recorder } = this.#telemetry;
    const newest = { time: recorder.newestMs, figures: newestFigures(recorder) };
    const message: OverviewMessage = { type: 'overview', overview, newest };
    return Buffer.from(JSON.stringify(message));
  }

  #make(): Made {
    const now = performance.now();
    const leader = this.#node.leader?.id;
    const made = this.#made;
    if (made !== null && now - made.atMs < EVERY_MS - PAUSE_MS && made.leader === leader) return made;
    this.#telemetry.known.look();
    const [overview, events] = makeOverview({
      status: this.#node.status(),
      telemetry: this.#telemetry,
      findings: this.#findings,
      clients: this.#clients.look(),
      merged: this.#node.merged?.() ?? null,
      time: Date.now(),
    });
    this.#made = { atMs: now, leader, overview, events };
    return this.#made;
  }

  /** If nobody has looked for a while, the first overview waits a moment for the other nodes and the clients. */
  async #warmUp(): Promise<void> {
    if (this.#clients.isWatched) return;
    this.#clients.watch();
    this.#telemetry.known.look();
    await delay(FIRST_LOOK_MS);
  }
}

/** Events that explain why the figures change. */
const MARKS: readonly OverviewEvent['kind'][] = ['leader', 'restart', 'members'];
const SHARES: readonly Figure[] = ['busy'];

/** Returns all figures that a node has recorded. @param events newest first */
function overviewHistory(
  node: number,
  recorder: Recorder,
  events: readonly OverviewEvent[],
): OverviewHistory {
  const from = recorder.newestMs - (KEPT_SECONDS - 1) * STEP_MS;
  const figures = FIGURES.map((name) => [
    name,
    Array.from({ length: KEPT_SECONDS }, (_, i) => figureOf(recorder, name, KEPT_SECONDS - 1 - i)),
  ]);
  return {
    node,
    from,
    stepMs: STEP_MS,
    figures: Object.fromEntries(figures) as OverviewHistory['figures'],
    marks: events.filter(({ kind, time }) => time >= from && MARKS.includes(kind)).reverse(),
  };
}

/** Returns the figures of the last complete second. */
function newestFigures(recorder: Recorder): OverviewFigures {
  return Object.fromEntries(FIGURES.map((name) => [name, figureOf(recorder, name, 0)])) as never;
}

function figureOf(recorder: Recorder, name: Figure, ago: number): number | null {
  const value = recorder.figure(name, ago);
  if (Number.isNaN(value)) return null;
  // Three digits are as precise as a chart can show.
  if (SHARES.includes(name) || name.endsWith('Ms')) return Number(value.toPrecision(3));
  return value;
}

/**
 * `GET /v1/overview`: the state of the cluster, as this node knows it without asking. `GET /v1/overview/history`: its
 * last 15 minutes, second by second.
 *
 * @param feed null if the node has no overview
 */
export function overviewRoutes(feed: OverviewFeed | null): Route[] {
  const route = (path: string, answer: (feed: OverviewFeed) => Promise<Reply>): Route => ({
    method: 'GET',
    path,
    right: 'read',
    handle: () =>
      feed === null ? errorReply(400, 'UNSUPPORTED', 'this node has no overview') : answer(feed),
  });
  return [
    route('/v1/overview', async (feed) => jsonReply(200, await feed.overview())),
    route('/v1/overview/history', async (feed) => ({
      status: 200,
      type: JSON_TYPE,
      body: `${await feed.history()}\n`,
    })),
  ];
}
