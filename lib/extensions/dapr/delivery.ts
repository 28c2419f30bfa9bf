import { clearInterval, setInterval } from 'node:timers';
import { setTimeout as sleep } from 'node:timers/promises';
import { MAX_LEASE_MS } from '../../data/queues/limits.ts';
import type { Client } from '../../built-in/client.ts';
import type { Job } from '../../data/queues/client/job.ts';
import { CallError } from './call-error.ts';
import { fromStored, type DaprMessage, type Metadata } from './messages.ts';
import type { StoredMessage, Subscriptions } from './topics.ts';

/** A message that is being delivered to an app. */
export interface SentMessage extends DaprMessage {
  /** The id that the app's answer refers to. */
  readonly id: string;
  readonly topicName: string;
}

export interface DeliveryDeps {
  readonly client: Client;
  readonly subscriptions: Subscriptions;
  readonly topic: string;
  /** The app, or whatever else shares the messages of one subscription. */
  readonly consumer: string;
  readonly settings: DeliverySettings;
  readonly send: (message: SentMessage) => void;
  readonly log: (line: string) => void;
}

const MAX_PAUSE_MS = 60_000;
const RETRY_MS = 1000;
const MAX_RENEWAL_MS = 3_600_000;
/** The app disconnected before it answered. */
const GONE = Symbol('gone');

/**
 * Delivers the messages of a subscription to one instance of an app: the next one when it has answered the last.
 *
 * With ordered delivery, a message is repeated until the app accepts it or it has failed too often, and no other
 * instance gets another message in the meantime. Otherwise a failed message is repeated later, and the next one follows
 * at once.
 */
export class Delivery {
  readonly #deps: DeliveryDeps;
  readonly #closed = new AbortController();
  readonly #answers = new Map<string, (problem: string | null | typeof GONE) => void>();
  /** Aborts when no more messages must be taken from the current queue. */
  #round = new AbortController();
  #isPaused = false;
  #resume: (() => void) | null = null;

  constructor(deps: DeliveryDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves after `close`, when no message is being delivered. Rejects with a `CallError` if such a subscription is
   * impossible.
   */
  async run(): Promise<void> {
    const { log, topic } = this.#deps;
    while (!this.#isClosed) {
      if (this.#isPaused) await new Promise<void>((resolve) => (this.#resume = resolve));
      else
        await this.#runRound().catch(async (error: unknown) => {
          if (this.#isClosed) return;
          if (error instanceof CallError) throw error;
          // Dapr would not ask again if the stream ended, so this continues for as long as the app is connected.
          log(`topic ${topic}: ${(error as Error).message}`);
          await this.#pause(RETRY_MS);
        });
    }
  }

  /** Handles the app's answer to a message: null, or the error. */
  answer(id: string, problem: string | null): void {
    this.#answers.get(id)?.(problem);
  }

  /** Takes no more messages until `resume`. A message that is being delivered can still be answered. */
  pause(): void {
    this.#isPaused = true;
    this.#round.abort();
  }

  resume(): void {
    this.#isPaused = false;
    this.#resume?.();
  }

  /** The app has disconnected: a message that is being delivered goes to the next instance. */
  close(): void {
    this.#closed.abort();
    this.#round.abort();
    this.#resume?.();
    for (const answer of this.#answers.values()) answer(GONE);
  }

  get #isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  async #runRound(): Promise<void> {
    const { client, consumer, log, settings, subscriptions, topic } = this.#deps;
    const { backoffMs, leaseMs, maxMessages, maxTries, ordered, subscriptionTtlMs } = settings;
    const round = new AbortController();
    this.#round = round;
    const renew = (): Promise<string> =>
      subscriptions.renew(topic, consumer, subscriptionTtlMs, this.#closed.signal);
    const name = await renew();
    const queue = client.queue<StoredMessage>(name);
    const limits = { leaseMs, maxJobs: maxMessages, maxTries };
    await queue.set(
      ordered ? { ...limits, backoffMs: 0, maxTaken: 1 } : { ...limits, backoffMs, maxTaken: 0 },
      { signal: this.#closed.signal },
    );
    const look = async (): Promise<void> => {
      // If the cluster was away for long, the subscription may have ended, and may exist again with another queue.
      if ((await renew()) !== name) round.abort();
      await subscriptions.sweep();
    };
    const report = (error: unknown): void => {
      if (!this.#isClosed) log(`topic ${topic}: ${(error as Error).message}`);
    };
    subscriptions.sweep().catch(report);
    const timer = setInterval(
      () => void look().catch(report),
      Math.min(subscriptionTtlMs / 4, MAX_RENEWAL_MS),
    );
    try {
      await queue.work((job) => this.#deliver(job), { leaseMs, signal: round.signal, onError: report });
    } finally {
      clearInterval(timer);
    }
  }

  /** Resolves if the app accepted the message, or if the message went back into the queue. */
  async #deliver(job: Job<StoredMessage>): Promise<void> {
    const { send, settings, topic } = this.#deps;
    const id = String(job.token);
    const { contentType, data, metadata } = job.value;
    const answered = new Promise<string | null | typeof GONE>((resolve) => this.#answers.set(id, resolve));
    if (this.#isClosed) this.#answers.get(id)!(GONE);
    else send({ id, topicName: topic, data: fromStored(data), contentType, metadata });
    const problem = await answered;
    this.#answers.delete(id);
    if (problem === null) return;
    if (problem === GONE) {
      // If this fails, the message still goes back, but the failure counts as an attempt.
      await job.giveBack();
      return;
    }
    if (settings.ordered)
      await this.#pause(Math.min(settings.backoffMs * 2 ** Math.min(job.tries - 1, 32), MAX_PAUSE_MS));
    throw new Error(problem);
  }

  async #pause(ms: number): Promise<void> {
    await sleep(ms, undefined, { signal: this.#closed.signal }).catch(() => undefined);
  }
}

/** The delivery settings of a subscription, from the metadata of the component or of the subscription itself. */
export interface DeliverySettings {
  /** Deliver one message at a time, for all instances of the app together. */
  readonly ordered: boolean;
  /** Maximum number of attempts before a message is put aside. */
  readonly maxTries: number;
  /** Pause after the first failure. It doubles with each further one. */
  readonly backoffMs: number;
  /** Maximum number of messages that wait for a subscription, including those that were put aside. */
  readonly maxMessages: number;
  /** If an instance dies, another one gets its message after this time. */
  readonly leaseMs: number;
  /** How long a subscription exists that no app serves. Infinity: until an operator ends it. */
  readonly subscriptionTtlMs: number;
}

const NUMBERS = {
  maxTries: [1, 32_767, 10],
  backoffMs: [0, MAX_LEASE_MS, 1000],
  maxMessages: [1, 0xffffffff, 100_000],
  leaseMs: [100, MAX_LEASE_MS, 15_000],
  subscriptionTtlMs: [1000, 2 ** 40, Infinity],
} as const satisfies Partial<
  Record<keyof DeliverySettings, readonly [least: number, most: number, normal: number]>
>;

/** Reads the settings. Missing ones get their default. */
export function deliverySettings(metadata: Metadata): DeliverySettings {
  const { ordered = 'true' } = metadata;
  if (ordered !== 'true' && ordered !== 'false')
    throw refusal(`ordered must be "true" or "false", not ${JSON.stringify(ordered)}`);
  const numbers = Object.entries(NUMBERS).map(([name, [least, most, normal]]) => {
    const text = metadata[name];
    if (text === undefined) return [name, normal];
    const value = /^\d+$/.test(text) ? Number(text) : NaN;
    if (value >= least && value <= most) return [name, value];
    throw refusal(`${name} must be a whole number from ${least} to ${most}, not ${JSON.stringify(text)}`);
  });
  return {
    ordered: ordered === 'true',
    ...(Object.fromEntries(numbers) as Omit<DeliverySettings, 'ordered'>),
  };
}

function refusal(text: string): CallError {
  return new CallError('INVALID_ARGUMENT', text);
}
