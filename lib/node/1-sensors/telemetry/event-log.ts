import type { EventKind, NodeEvent } from '../../../../protocol/peer/peer-summary.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Runtime } from '../../../util/runtime.ts';

/** Number of events kept of each kind. A kind that floods the log thus does not push out the others. */
const KEPT = 30;
/** If an event is repeated within this time, it is counted and not listed again. */
const REPEAT_MS = 60_000;
const REPEATED: readonly EventKind[] = ['connection', 'refusal', 'login', 'reload'];

/** Remembers the recent events of a node, for people who ask later. */
export class EventLog {
  readonly #runtime: Pick<Runtime, 'wallNow'>;
  readonly #events = new Map<EventKind, NodeEvent[]>();
  #version = 0;

  constructor(runtime: Pick<Runtime, 'wallNow'>) {
    this.#runtime = runtime;
  }

  /** Increases with each change. */
  get version(): number {
    return this.#version;
  }

  /** @param about the other node that the event concerns, if there is one */
  add(kind: EventKind, text: string, about?: NodeId): void {
    this.#version++;
    const time = Math.round(this.#runtime.wallNow());
    let events = this.#events.get(kind);
    if (events === undefined) this.#events.set(kind, (events = []));
    const at = REPEATED.includes(kind) ? events.findLastIndex((event) => event.text === text) : -1;
    const [repeated] = at !== -1 && time - events[at]!.time < REPEAT_MS ? events.splice(at, 1) : [];
    events.push({ time, kind, text, about, times: 1 + (repeated?.times ?? 0) });
    if (events.length > KEPT) events.shift();
  }

  /** Returns the remembered events, oldest first. */
  list(): NodeEvent[] {
    return [...this.#events.values()].flat().sort((a, b) => a.time - b.time);
  }
}
