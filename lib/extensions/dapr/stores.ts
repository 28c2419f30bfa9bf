import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../built-in/client.ts';
import { CallError } from './call-error.ts';
import type { Metadata } from './messages.ts';
import { Publisher, Subscriptions } from './topics.ts';
import { RepeatedWrites } from './repeated-writes.ts';
import { StateStore } from './state-store.ts';

/** How long a call waits for the first connection. Dapr gives a component 5 seconds to initialise. */
const CONNECT_TIMEOUT_MS = 4000;

export interface PubSub {
  readonly client: Client;
  readonly subscriptions: Subscriptions;
  readonly publisher: Publisher;
}

/** All components that are used through one socket, by name. */
export class Stores {
  readonly initialisations: Initialisations = new Initialisations();
  readonly #connecting: Promise<Client>;
  readonly #repeated = new RepeatedWrites();
  readonly #pubSubs = new Map<string, PubSub>();
  #client: Client | null = null;

  constructor(client: Promise<Client>) {
    this.#connecting = client;
  }

  /** Rejects if the cluster has not been reached for a few seconds. */
  async client(): Promise<Client> {
    if (this.#client !== null) return this.#client;
    const client = await Promise.race([this.#connecting, sleep(CONNECT_TIMEOUT_MS, null, { ref: false })]);
    if (client === null)
      throw new CallError(
        'UNAVAILABLE',
        'no node of the cluster can be reached yet: check that the cluster is running, and retry',
      );
    return (this.#client = client);
  }

  async state(name: string): Promise<StateStore> {
    return new StateStore(await this.client(), name, this.#repeated);
  }

  /** There is only one for each name, because its publisher keeps the order of the messages. */
  async pubSub(name: string): Promise<PubSub> {
    const client = await this.client();
    let pubSub = this.#pubSubs.get(name);
    if (pubSub === undefined) {
      const subscriptions = new Subscriptions(client, name);
      pubSub = { client, subscriptions, publisher: new Publisher(client, subscriptions) };
      this.#pubSubs.set(name, pubSub);
    }
    return pubSub;
  }
}

interface Initialisation {
  readonly properties: Metadata;
  /** The open connections of the sidecars that run with these properties. */
  readonly connections: Set<object>;
}

/**
 * The properties with which sidecars have initialised their pub/sub components.
 *
 * Dapr names the app (`consumerID`) only once, in `Init`. Its gRPC library closes a connection after 30 minutes without
 * a call and opens another for the next one, without a second `Init`. Several sidecars can use one socket, and nothing
 * in a call tells them apart, so a new connection continues the one initialisation whose connection has ended.
 */
export class Initialisations {
  /** By the name of the component, then by `consumerID`. */
  readonly #components = new Map<string, Map<string, Initialisation>>();

  add(connection: object, name: string, properties: Metadata): void {
    const apps = this.#components.get(name) ?? new Map<string, Initialisation>();
    this.#components.set(name, apps);
    for (const { connections } of apps.values()) connections.delete(connection);
    const consumer = properties['consumerID'] ?? '';
    const connections = apps.get(consumer)?.connections ?? new Set();
    apps.set(consumer, { properties, connections: connections.add(connection) });
  }

  /**
   * Returns the properties of component `name` for the sidecar of `connection`.
   *
   * @throws CallError if it may be the sidecar of several apps: a guess would give it the messages of another one
   */
  of(connection: object, name: string): Metadata {
    const all = [...(this.#components.get(name)?.values() ?? [])];
    const own = all.find(({ connections }) => connections.has(connection));
    if (own !== undefined) return own.properties;
    const left = all.filter(({ connections }) => connections.size === 0);
    const [found, other] = left.length > 0 ? left : all;
    if (other !== undefined)
      throw new CallError(
        'FAILED_PRECONDITION',
        'several apps use this socket, and this connection did not specify a consumerID: ' +
          'restart the sidecar, and give each app a socket of its own',
      );
    found?.connections.add(connection);
    return found?.properties ?? {};
  }

  closed(connection: object): void {
    for (const apps of this.#components.values())
      for (const { connections } of apps.values()) connections.delete(connection);
  }
}
