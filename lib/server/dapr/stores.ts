import { clearTimeout, setTimeout } from 'node:timers';
import type { Client } from '../../client/index.ts';
import { CallError } from './call-error.ts';
import { Initialisations } from './initialisations.ts';
import { Publisher } from './publisher.ts';
import { RepeatedWrites } from './repeated-writes.ts';
import { StateStore } from './state-store.ts';
import { Subscriptions } from './subscriptions.ts';

/** How long a call waits for the first connection. Dapr gives a component 5 seconds to initialise. */
const PATIENCE_MS = 4000;

export interface PubSub {
  readonly client: Client;
  readonly subscriptions: Subscriptions;
  readonly publisher: Publisher;
}

/** All components that are used through one socket, by name. */
export class Stores {
  readonly initialisations: Initialisations = new Initialisations();
  readonly #client: Promise<Client>;
  readonly #repeated = new RepeatedWrites();
  readonly #states = new Map<string, StateStore>();
  readonly #pubSubs = new Map<string, PubSub>();

  constructor(client: Promise<Client>) {
    this.#client = client;
  }

  /** Rejects if the cluster has not been reached for a few seconds. */
  async client(): Promise<Client> {
    let timer: NodeJS.Timeout | undefined;
    const tooLate = new Promise<never>((_, reject) => {
      timer = setTimeout(() => {
        reject(new CallError('UNAVAILABLE', 'no node of the cluster can be reached yet'));
      }, PATIENCE_MS);
    });
    return Promise.race([this.#client, tooLate]).finally(() => {
      clearTimeout(timer);
    });
  }

  async state(name: string): Promise<StateStore> {
    const known = this.#states.get(name);
    if (known !== undefined) return known;
    const store = new StateStore(await this.client(), name, this.#repeated);
    this.#states.set(name, store);
    return store;
  }

  async pubSub(name: string): Promise<PubSub> {
    const known = this.#pubSubs.get(name);
    if (known !== undefined) return known;
    const client = await this.client();
    // Another call may have waited at the same time, but there must be only one publisher, because it keeps the order.
    const made = this.#pubSubs.get(name);
    if (made !== undefined) return made;
    const subscriptions = new Subscriptions(client, name);
    const pubSub = { client, subscriptions, publisher: new Publisher(client, subscriptions) };
    this.#pubSubs.set(name, pubSub);
    return pubSub;
  }
}
