import { performance } from 'node:perf_hooks';
import { clearInterval, clearTimeout, setInterval, setTimeout } from 'node:timers';
import { setTimeout as delay } from 'node:timers/promises';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import {
  type Figure,
  FIGURES,
  KEPT_SECONDS,
  type Recorder,
  STEP_MS,
} from '../../node/8-api/telemetry/recorder.ts';
import type { Telemetry } from '../../node/8-api/telemetry/telemetry.ts';
import { jsonReply, type Reply } from '../routes/http-reply.ts';
import type { Route } from '../routes/http-routes.ts';
import type { ClientTable } from './client-table.ts';
import { makeOverview, OverviewFindings } from './make-overview.ts';
import type { Overview, OverviewEvent, OverviewHistory, OverviewMessage } from './overview.ts';

const EVERY_MS = 1_000;
/** A change of the leader is reported at once, but no more often than this. */
const PAUSE_MS = 100;
/** How long the first overview waits for the summaries of the other nodes, and for requests of clients. */
const FIRST_LOOK_MS = 250;
/** Events that explain why the figures change. */
const MARKS: readonly OverviewEvent['kind'][] = ['leader', 'restart', 'members'];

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
  /**
   * Resolves when the warm-up has ended. Later callers wait for it too: otherwise they would cache an
   * overview without the other nodes, which the first caller would then get.
   */
  #warm = Promise.resolve();
  #timer: NodeJS.Timeout | undefined;
  #stopNews: (() => void) | null = null;
  /** Set while a change of the leader waits to be reported. */
  #news: NodeJS.Timeout | undefined;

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

  /** Returns all figures that the node has recorded. */
  async history(): Promise<OverviewHistory> {
    await this.#warmUp();
    const { events } = this.#make();
    const recorder = this.#telemetry.recorded();
    const from = recorder.newestMs - (KEPT_SECONDS - 1) * STEP_MS;
    const agos = Array.from({ length: KEPT_SECONDS }, (_, i) => KEPT_SECONDS - 1 - i);
    const figures = byFigure((name) => agos.map((ago) => figureOf(recorder, name, ago)));
    const marks = events.filter(({ kind, time }) => time >= from && MARKS.includes(kind)).reverse();
    return { node: this.#node.id, from, stepMs: STEP_MS, figures, marks };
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
    clearInterval(this.#timer);
    clearTimeout(this.#news);
    this.#news = undefined;
    this.#stopNews?.();
  }

  #tell(): void {
    clearTimeout(this.#news);
    this.#news = undefined;
    this.#made = null;
    const message = this.#message();
    for (const send of this.#watchers) send(message);
  }

  #message(): Buffer {
    const { overview } = this.#make();
    const recorder = this.#telemetry.recorded();
    const newest = { time: recorder.newestMs, figures: byFigure((name) => figureOf(recorder, name, 0)) };
    const message: OverviewMessage = { type: 'overview', overview, newest };
    return Buffer.from(JSON.stringify(message));
  }

  #make(): Made {
    const now = performance.now();
    const leader = this.#node.leader?.id;
    const made = this.#made;
    if (made !== null && now - made.atMs < EVERY_MS - PAUSE_MS && made.leader === leader) return made;
    this.#telemetry.summaries.look();
    const [overview, events] = makeOverview(
      this.#node,
      this.#telemetry,
      this.#findings,
      this.#clients.look(),
    );
    this.#made = { atMs: now, leader, overview, events };
    return this.#made;
  }

  /** If nobody has looked for a while, the first overview waits a moment for the other nodes and the clients. */
  #warmUp(): Promise<void> {
    if (this.#clients.isWatched) return this.#warm;
    this.#clients.watch();
    this.#telemetry.summaries.look();
    return (this.#warm = delay(FIRST_LOOK_MS));
  }
}

function byFigure<Value>(valueOf: (name: Figure) => Value): Record<Figure, Value> {
  return Object.fromEntries(FIGURES.map((name) => [name, valueOf(name)])) as Record<Figure, Value>;
}

function figureOf(recorder: Recorder, name: Figure, ago: number): number | null {
  const value = recorder.figure(name, ago);
  if (Number.isNaN(value)) return null;
  // Three digits are as precise as a chart can show.
  if (name === 'busy' || name.endsWith('Ms')) return Number(value.toPrecision(3));
  return value;
}

/**
 * `GET /v1/overview`: the state of the cluster, as this node knows it without asking. `GET /v1/overview/history`: its
 * last 15 minutes, second by second.
 *
 * @param feed null if the node has no overview
 */
export function overviewRoutes(feed: OverviewFeed): Route[] {
  const route = (path: string, handle: () => Promise<Reply>): Route => ({
    method: 'GET',
    path,
    right: 'read',
    handle,
  });
  return [
    route('/v1/overview', async () => jsonReply(200, await feed.overview())),
    route('/v1/overview/history', async () => jsonReply(200, await feed.history())),
  ];
}
