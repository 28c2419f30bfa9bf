import { chmod, lstat, mkdir, rm } from 'node:fs/promises';
import type { Server, Socket } from 'node:net';
import path from 'node:path';
import type * as GrpcJs from '@grpc/grpc-js';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Client } from '../../built-in/client.ts';
import { isServed, listenOnFile } from '../../transport/sockets.ts';
import { CallError, toCallError } from './call-error.ts';
import { Delivery, deliverySettings } from './delivery.ts';
import type { Grpc } from './grpc.ts';
import type {
  BulkMessage,
  DaprMessage,
  Metadata,
  StateOperation,
  PullRequest,
  SetRequest,
  WriteRequest,
} from './messages.ts';
import { MAX_OPERATIONS, STATE_FEATURES } from './state-store.ts';
import { type PubSub, Stores } from './stores.ts';

/** Higher than the cluster's own limit, so that the cluster reports a value that is too large. */
const MAX_REQUEST_BYTES = 64 << 20;
const DRAIN_MS = 5000;

export interface DaprOptions {
  /** See `loadGrpc`. */
  readonly grpc: Grpc;
  /**
   * The client may still be connecting: Dapr looks for components only when it starts, and would not find a later one.
   */
  readonly client: Promise<Client>;
  /** The Unix socket to listen on. */
  readonly socket: string;
  /** File mode of the socket. */
  readonly mode: number;
  readonly log: (line: string) => void;
}

export interface DaprServer {
  /** Returns unanswered messages to their queues, and closes all connections. */
  close(): Promise<void>;
}

/** Serves a state store and pub/sub to Dapr sidecars. */
export async function serveDapr({ grpc, client, socket, mode, log }: DaprOptions): Promise<DaprServer> {
  const { js } = grpc;
  const stores = new Stores(client);
  const closers = new Set<() => Promise<void>>();
  const accept = (peer: Socket): void => {
    const connection = new SidecarConnection(grpc, stores, log);
    // Calls do not show on which connection they came, so each connection has a server of its own.
    const own = new js.Server({ 'grpc.max_receive_message_length': MAX_REQUEST_BYTES });
    connection.addTo(own);
    const injector = own.createConnectionInjector(js.ServerCredentials.createInsecure());
    const close = async (): Promise<void> => {
      await connection.close();
      injector.drain(DRAIN_MS);
    };
    closers.add(close);
    peer.on('error', () => undefined);
    peer.once('close', () => {
      closers.delete(close);
      connection.close().then(
        () => {
          injector.destroy();
          own.forceShutdown();
        },
        () => undefined,
      );
    });
    injector.injectConnection(peer);
  };
  const server = await listenOnSocket(socket, mode, accept);
  return {
    async close() {
      const closed = new Promise((resolve) => server.close(resolve));
      await Promise.all([...closers].map((close) => close()));
      await closed;
    },
  };
}

const MAX_SOCKET_PATH_BYTES = process.platform === 'linux' ? 107 : 103;

/**
 * Listens on a Unix socket, and creates its folder if necessary. A socket that a dead process has left is replaced.
 *
 * @param mode file mode of the socket: users who may write to it can connect
 * @throws CordwoodError `ADDRESS_IN_USE` if another process serves the socket; `BAD_OPTION` if it cannot be created
 */
async function listenOnSocket(
  file: string,
  mode: number,
  onConnection: (socket: Socket) => void,
): Promise<Server> {
  if (process.platform === 'win32')
    throw new CordwoodError(
      'BAD_OPTION',
      'Dapr needs a Unix socket, which Node lacks on Windows: run this in WSL',
    );
  try {
    // The error of `listen` would not say that the path is too long.
    if (Buffer.byteLength(file) > MAX_SOCKET_PATH_BYTES)
      throw new Error(`the path of a socket can have at most ${MAX_SOCKET_PATH_BYTES} bytes`);
    await mkdir(path.dirname(file), { recursive: true });
    await removeStale(file);
    const server = await listenOnFile(file, onConnection);
    await chmod(file, mode);
    return server;
  } catch (cause) {
    if (CordwoodError.is(cause)) throw cause;
    const { code, message } = cause as NodeJS.ErrnoException;
    const hint =
      code === 'EACCES' || code === 'EPERM'
        ? `: user ${process.getuid?.()} must be able to write to ${path.dirname(file)}, as must the user of daprd`
        : '';
    throw new CordwoodError('BAD_OPTION', `cannot listen on ${file}${hint} (${message})`, { cause });
  }
}

async function removeStale(file: string): Promise<void> {
  const found = await lstat(file).catch(() => null);
  if (found === null) return;
  // An ordinary file refuses connections in the same way as an unused socket.
  if (!found.isSocket()) throw new Error('the path already exists and is not a socket');
  if (await isServed(file))
    throw new CordwoodError(
      'ADDRESS_IN_USE',
      `another process serves ${file}: stop that process, or choose another path with --socket`,
    );
  await rm(file, { force: true });
}

/** The header that contains the name of the component in each of Dapr's calls. */
const INSTANCE = 'x-component-instance';
const NOTHING = {};

type UnaryCall<Request> = GrpcJs.ServerUnaryCall<Request, object>;
type PullCall = GrpcJs.ServerDuplexStream<PullRequest, object>;

/** One connection of a Dapr sidecar. It passes requests to the stores, whose `Client` may still be connecting. */
class SidecarConnection {
  readonly #grpc: Grpc;
  readonly #stores: Stores;
  readonly #log: (line: string) => void;
  readonly #deliveries = new Map<Delivery, { readonly name: string; readonly over: Promise<void> }>();

  constructor(grpc: Grpc, stores: Stores, log: (line: string) => void) {
    this.#grpc = grpc;
    this.#stores = stores;
    this.#log = log;
  }

  /** Adds all methods that Dapr can call. */
  addTo(server: GrpcJs.Server): void {
    const { services } = this.#grpc;
    const stores = this.#stores;
    const ping = this.#unary(async () => {
      await stores.client();
      return NOTHING;
    });
    const write = <Request>(
      handle: (name: string, call: UnaryCall<Request>) => Promise<void>,
    ): GrpcJs.UntypedHandleCall =>
      this.#unary<Request>(async (name, call) => {
        await handle(name, call);
        return NOTHING;
      });
    server.addService(services.StateStore, {
      Init: ping,
      Ping: ping,
      Features: this.#unary(async () => ({ features: STATE_FEATURES })),
      Get: this.#unary<{ key: string; consistency: number }>(async (name, { request }) =>
        (await stores.state(name)).get(request.key, request.consistency),
      ),
      BulkGet: this.#unary<{ items: { key: string; consistency: number }[] }>(async (name, { request }) => ({
        items: await (await stores.state(name)).bulkGet(request.items),
      })),
      Set: write<SetRequest>(async (name, call) => (await stores.state(name)).set(call, call.request)),
      Delete: write<WriteRequest>(async (name, call) =>
        (await stores.state(name)).delete(call, call.request),
      ),
      BulkSet: write<{ items: SetRequest[] }>(async (name, call) =>
        (await stores.state(name)).bulkSet(call, call.request.items),
      ),
      BulkDelete: write<{ items: WriteRequest[] }>(async (name, call) =>
        (await stores.state(name)).bulkDelete(call, call.request.items),
      ),
    });
    server.addService(services.TransactionalStateStore, {
      Transact: write<{ operations: StateOperation[] }>(async (name, call) =>
        (await stores.state(name)).transact(call, call.request.operations),
      ),
    });
    server.addService(services.TransactionalStoreMultiMaxSize, {
      MultiMaxSize: this.#unary(async () => ({ maxSize: MAX_OPERATIONS })),
    });
    server.addService(services.PubSub, {
      Init: this.#unary<{ metadata: { properties: Metadata } | null }>(async (name, { request }) => {
        const properties = request.metadata?.properties ?? {};
        deliverySettings(properties);
        stores.initialisations.add(this, name, properties);
        await stores.client();
        return NOTHING;
      }),
      Ping: ping,
      Features: this.#unary(async () => ({ features: [] })),
      Publish: write<DaprMessage & { topic: string }>(async (name, { request }) =>
        (await stores.pubSub(name)).publisher.publish(request.topic, request),
      ),
      BulkPublish: this.#unary<{ topic: string; entries: BulkMessage[] }>(async (name, { request }) => ({
        failedEntries: await publishAll(await stores.pubSub(name), request.topic, request.entries),
      })),
      PullMessages: (call: PullCall) => {
        this.#pull(call);
      },
      Pause: this.#unary(async (name) => this.#each(name, (delivery) => delivery.pause())),
      Resume: this.#unary(async (name) => this.#each(name, (delivery) => delivery.resume())),
    });
    this.#grpc.reflection.addToServer(server);
  }

  /** Returns messages to their queues that no app has accepted. */
  async close(): Promise<void> {
    this.#stores.initialisations.closed(this);
    const deliveries = [...this.#deliveries];
    for (const [delivery] of deliveries) delivery.close();
    await Promise.all(deliveries.map(([, { over }]) => over));
  }

  #each(name: string, work: (delivery: Delivery) => void): object {
    for (const [delivery, of] of this.#deliveries) if (of.name === name) work(delivery);
    return NOTHING;
  }

  #unary<Request = unknown>(
    handle: (name: string, call: UnaryCall<Request>) => Promise<object>,
  ): GrpcJs.handleUnaryCall<Request, object> {
    return (call, callback) => {
      handle(nameOf(call.metadata), call).then(
        (answer) => callback(null, answer),
        (error: unknown) => callback(this.#toStatus(error)),
      );
    };
  }

  /** The first request names the topic, and all others are answers to messages. */
  #pull(call: PullCall): void {
    const name = nameOf(call.metadata);
    let delivery: Delivery | null = null;
    const end = (): void => delivery?.close();
    call.on('data', ({ ackError, ackMessageId, topic }: PullRequest) => {
      if (delivery !== null)
        delivery.answer(ackMessageId, ackError === null ? null : ackError.message || 'failed');
      else if (topic === null || topic.name === '')
        call.emit(
          'error',
          this.#toStatus(
            new CallError(
              'INVALID_ARGUMENT',
              'the first request of a subscription stream must specify a topic',
            ),
          ),
        );
      else {
        call.pause();
        this.#subscribe(name, call, topic).then(
          (made) => {
            delivery = made;
            if (call.cancelled || call.readableEnded) end();
            call.resume();
          },
          (error: unknown) => call.emit('error', this.#toStatus(error)),
        );
      }
    });
    for (const event of ['end', 'cancelled', 'error', 'close']) call.on(event, end);
  }

  async #subscribe(
    name: string,
    call: PullCall,
    topic: { readonly name: string; readonly metadata: Metadata },
  ): Promise<Delivery> {
    const metadata = { ...this.#stores.initialisations.of(this, name), ...topic.metadata };
    const consumer = metadata['consumerID'] ?? '';
    if (consumer === '')
      throw new CallError(
        'FAILED_PRECONDITION',
        'the component was not initialised with a consumerID: if cordwood dapr was restarted, restart the sidecar, too',
      );
    const settings = deliverySettings(metadata);
    const { client, subscriptions } = await this.#stores.pubSub(name);
    const delivery = new Delivery({
      client,
      subscriptions,
      topic: topic.name,
      consumer,
      settings,
      send: (message) => call.write(message),
      log: this.#log,
    });
    const over = delivery.run().then(
      () => {
        call.end();
      },
      (error: unknown) => {
        call.emit('error', this.#toStatus(error));
      },
    );
    this.#deliveries.set(delivery, { name, over: over.finally(() => this.#deliveries.delete(delivery)) });
    return delivery;
  }

  #toStatus(error: unknown): Error & Partial<GrpcJs.StatusObject> {
    const { message, status, statusDetails } = toCallError(error);
    const metadata = new this.#grpc.js.Metadata();
    if (statusDetails !== null) metadata.set('grpc-status-details-bin', statusDetails);
    return Object.assign(new Error(message), {
      code: this.#grpc.js.status[status],
      details: message,
      metadata,
    });
  }
}

function nameOf(metadata: GrpcJs.Metadata): string {
  const [name] = metadata.get(INSTANCE);
  return typeof name === 'string' && name !== '' ? name : 'default';
}

async function publishAll(
  { publisher }: PubSub,
  topic: string,
  entries: readonly BulkMessage[],
): Promise<{ readonly entryId: string; readonly error: string }[]> {
  const ends = await Promise.allSettled(
    entries.map(async ({ event, contentType, metadata }) =>
      publisher.publish(topic, { data: event, contentType, metadata }),
    ),
  );
  return ends.flatMap((end, i) =>
    end.status === 'fulfilled'
      ? []
      : [{ entryId: entries[i]!.entryId, error: toCallError(end.reason).message }],
  );
}
