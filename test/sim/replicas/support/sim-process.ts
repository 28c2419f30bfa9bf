import { RaftNode } from '../../../../lib/built-in/node.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { hasJournal, JOURNAL_DIRECTORY } from '../../../../lib/log/directory-layout.ts';
import { PeerFile } from '../../../../lib/log/directory/peer-file.ts';
import { DirectLogStore } from '../../../../lib/log/engine/direct-log-store.ts';
import type { LogEvents } from '../../../../lib/log/log-store.ts';
import { bootstrapOf, nobody, type ResolvedOptions } from '../../../../lib/node/0-base/options/options.ts';
import { checkList, clusterIdOf } from '../../../../lib/node/8-api/status/cluster-list.ts';
import type { Introduce } from '../../../../lib/node/0-base/peers/introduce.ts';
import type { ReplicaHost } from '../../../../lib/node/optional/replicas/replica-host.ts';
import type { ReplicaOptions } from '../../../../lib/node/optional/replicas/replica-options.ts';
import { startReplica } from '../../../../lib/node/optional/replicas/start-replica.ts';
import type { Environment } from '../../../../lib/node/0-base/opened/environment.ts';
import { SimRuntime } from '../../../../lib/testing/cluster/sim-runtime.ts';
import { DATA_PATH } from '../../../../lib/testing/cluster/sim-storage.ts';
import type { Simulation } from '../../../../lib/testing/cluster/simulation.ts';
import type { PeerNames } from '../../../../lib/transport/transport.ts';
import { pause } from '../../../../lib/util/runtime.ts';
import { type Address, parseAddress } from '../../../../protocol/address.ts';
import { spokenVersions } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { STANDARD_PEER_FEATURES } from '../../../../protocol/peer/peer-handshake.ts';
import { AddressedTransport, areConnected, type Listener, type SimHost, type SimHosts } from './sim-hosts.ts';
import { type SimDirectory, type SimVolume, slotOf } from './sim-volume.ts';

export const REPLACE_AFTER_MS = 3000;
const TIMES = { heartbeatMs: 200, electionTimeoutMs: 600, replaceAfterMs: REPLACE_AFTER_MS };
const SIZES = { minSegmentBytes: 8 << 10, maxSegmentBytes: 32 << 10, fillBytes: 2 << 10, spareSegments: 0 };

/** What a platform decides about one process. */
export interface ProcessSpec {
  readonly host: SimHost;
  readonly volume: SimVolume;
  readonly options: Partial<ReplicaOptions>;
  /** What PM2 puts into the environment. */
  readonly instance?: number;
}

export interface ReplicaWorld {
  readonly simulation: Simulation;
  readonly hosts: SimHosts;
}

/** A program like examples/replicas/replica.js: it runs `startReplica`, and exits if the start or the node fails. */
export class SimProcess {
  readonly spec: ProcessSpec;
  readonly runtime: SimRuntime;
  /** Null until the start has resolved. */
  node: RaftNode | null = null;
  /** That of its own node, not of a stand-in. */
  directory: SimDirectory | null = null;
  /** Whether `ready` has resolved. */
  isReady = false;
  /** Why it has exited on its own. */
  failure: Error | null = null;
  readonly #world: ReplicaWorld;
  readonly #name: string;
  readonly #undo = new Set<() => void>();
  #isClosing = false;

  constructor(world: ReplicaWorld, spec: ProcessSpec, name: string) {
    const { simulation } = world;
    this.#world = world;
    this.spec = spec;
    this.#name = name;
    this.runtime = new SimRuntime(simulation.events, simulation.random, 0);
    this.#trace(`starts on ${spec.host.name}: ${JSON.stringify(spec.options)}`);
    this.#run().catch((error: unknown) => this.#exit(error as Error));
  }

  get isAlive(): boolean {
    return !this.runtime.dead;
  }

  kill(): void {
    if (!this.isAlive) return;
    this.#trace('ends');
    this.runtime.kill();
    for (const undo of this.#undo) undo();
    this.spec.volume.unlockAll(this);
  }

  /** SIGTERM. A program that is still starting has no handler for it yet. */
  terminate(resignsFirst = false): void {
    const { node } = this;
    if (node === null || !this.isAlive) return this.kill();
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#trace('is being closed');
    const resigned = resignsFirst ? node.resign() : Promise.resolve();
    resigned
      .then(() => node.close())
      .then(
        () => this.kill(),
        (error: unknown) => this.#exit(error as Error),
      );
  }

  io(): Promise<void> {
    return pause(this.runtime, this.#world.simulation.random.between(0.1, 3));
  }

  async #run(): Promise<void> {
    const say = (fields: object, message: string): void =>
      this.#trace(`${message} ${JSON.stringify(fields)}`);
    const logger = { debug: () => undefined, info: say, warn: say, error: say };
    const common = {
      autopilot: true,
      dataDir: '/data',
      machine: new StackMachine(),
      runtime: this.runtime,
      logger,
    } as const;
    const node = await startReplica(
      { ...common, ...TIMES, ...this.spec.options },
      (options) =>
        RaftNode.start(options, (_, resolved, events) => this.#open(options.dataDir, resolved, events)),
      this.#host(),
    );
    this.node = node;
    this.#trace(`runs node ${node.id}`);
    node.onFailure((error) => this.#exit(error));
    node.ready({ timeoutMs: 600_000 }).then(
      () => (this.isReady = true),
      () => undefined,
    );
  }

  #exit(error: Error): void {
    if (!this.isAlive) return;
    this.#trace(`fails: ${error.message}`);
    this.failure = error;
    if (!CordwoodError.is(error)) this.#world.simulation.fail(error);
    this.#world.simulation.events.after(0, () => this.kill());
  }

  #trace(line: string): void {
    this.#world.simulation.trace(`${this.#name}  ${line}`);
  }

  #newIncarnation(): string {
    return this.runtime.random().toString(16);
  }

  #host(): ReplicaHost {
    const { host, instance, volume } = this.spec;
    const listen = async (address: Address, listener: Listener, names?: PeerNames) => {
      await this.io();
      const { close, port } = this.#listen(address, listener, names);
      return { port, close: async () => close(), release: async () => close() };
    };
    return {
      runtime: this.runtime,
      own: this.#world.hosts.viewOf(host),
      instance: () => instance,
      newIncarnation: () => this.#newIncarnation(),
      openVolume: () => volume.filesFor(this),
      identityIn: (dataDir) => volume.directories.get(slotOf(dataDir))?.identity ?? null,
      fillDirectory: async (dataDir, machine, choose) => {
        const chosen = await choose();
        await this.io();
        if (chosen !== null)
          volume.create(slotOf(dataDir), { ...chosen, machine, createdMs: 0, joined: true });
      },
      reserve: (address) => listen(address, {}),
      openNetwork: async ({ names, peerAddress }) => ({
        introduce: this.#introducer(names),
        listen: ({ peerListen }, answer) =>
          listen(parseAddress(peerListen ?? peerAddress), { answer }, names),
        close: () => undefined,
      }),
    };
  }

  #listen(address: Address, listener: Listener, names?: PeerNames): { port: number; close: () => void } {
    const { host } = this.spec;
    const port = this.#world.hosts.listen(host, address, listener);
    const close = (): void => {
      if (this.#undo.delete(close)) host.ports.delete(port);
    };
    this.#undo.add(close);
    names?.onListening({ host: address.host, port });
    return { port, close };
  }

  #introducer(names: PeerNames | undefined): Introduce {
    const { hosts, simulation } = this.#world;
    return async (name, timeoutMs, signal, request) => {
      const address = parseAddress((await names?.find(name)) ?? name);
      const host = hosts.route(this.spec.host, address);
      const isLost = host !== undefined && !areConnected(this.spec.host, host);
      await pause(this.runtime, isLost ? timeoutMs : simulation.network.delayMs(), signal);
      if (signal?.aborted === true) throw new CordwoodError('ABORTED', 'the call was aborted');
      const answer = isLost ? undefined : host?.ports.get(address.port)?.answer?.(request);
      await pause(this.runtime, simulation.network.delayMs());
      if (answer !== undefined && (names === undefined || answer.peerAddress === name)) return answer;
      throw new CordwoodError('UNREACHABLE', `no node answers at ${name}`);
    };
  }

  /** Stands for `openSystemEnvironment`. */
  async #open(dataDir: string, resolved: ResolvedOptions, logEvents: LogEvents): Promise<Environment> {
    const { simulation } = this.#world;
    const { id: nodeId, members, slot } = resolved;
    const { volume } = this.spec;
    await pause(this.runtime, simulation.random.between(1, 150));
    const identity = {
      clusterId: clusterIdOf(resolved),
      nodeId,
      incarnation: this.#newIncarnation(),
      members,
      createdMs: 0,
    };
    const isNew = !volume.directories.has(slotOf(dataDir));
    const directory = volume.directories.get(slotOf(dataDir)) ?? volume.create(slotOf(dataDir), identity);
    if (directory.identity.nodeId !== nodeId)
      throw new CordwoodError('WRONG_NODE', `${dataDir} is another node's`);
    if (directory.damage !== undefined)
      throw new CordwoodError('LOG_DAMAGED', `${dataDir}/vote does not verify`);
    if (this.node === null) this.directory = directory;
    const disk = directory.storage.powerOn();
    const closeFiles = (): void => {
      if (this.#undo.delete(closeFiles)) directory.storage.kill();
    };
    this.#undo.add(closeFiles);
    const openLog = (path: string, events: LogEvents): DirectLogStore =>
      new DirectLogStore({
        disk,
        path,
        events,
        schedule: (step, bytes, run) =>
          simulation.events.after(simulation.diskMs(nodeId, step, bytes), () => this.runtime.run(run)),
        random: (bytes) => bytes.set(bytes.map(() => this.runtime.random())),
        sizes: SIZES,
      });
    const log = openLog(DATA_PATH, logEvents);
    if (!isNew) checkList(dataDir, directory.identity, log.recovery, resolved);
    const { clusterId, incarnation, joined } = directory.identity;
    return {
      clusterId,
      incarnation,
      bootstrap: joined === true ? nobody : bootstrapOf(directory.identity.members),
      memory: new PeerFile(disk, DATA_PATH),
      log,
      journal: {
        exists: () => hasJournal(disk, DATA_PATH),
        open: async (events) => openLog(`${DATA_PATH}/${JOURNAL_DIRECTORY}`, events),
      },
      introduce: this.#introducer(slot?.names),
      connect: (...args) => this.#connect(directory, resolved, ...args),
      release: async () => closeFiles(),
    };
  }

  async #connect(
    { identity: { clusterId, incarnation, nodeId } }: SimDirectory,
    { features, listenAddress, listenWait, peerAddress, slot }: ResolvedOptions,
    ...[events, policy]: Parameters<Environment['connect']>
  ): Promise<AddressedTransport> {
    const { runtime } = this;
    const { host } = this.spec;
    const address = parseAddress(listenAddress);
    const deadlineMs = runtime.now() + (listenWait.inUseMs ?? 0);
    while (host.ports.has(address.port) && runtime.now() < deadlineMs) await pause(runtime, 250);
    if (host.ports.has(address.port)) throw new CordwoodError('ADDRESS_IN_USE', `${listenAddress} is in use`);
    const identity = {
      clusterId,
      nodeId,
      incarnation,
      clientAddress: '',
      peerAddress,
      features: [...features, ...STANDARD_PEER_FEATURES],
    };
    const unwatched = { logsAck: false, onSend: () => undefined, count: () => undefined };
    const transport = new AddressedTransport(
      { ...unwatched, runtime, identity, events, policy, versions: spokenVersions },
      { ...this.#world, host, names: slot?.names },
    );
    const answer: Listener['answer'] = (request) => policy.introduction(request);
    transport.onClose = this.#listen(address, { answer, transport }, slot?.names).close;
    this.#undo.add(() => void transport.close());
    return transport;
  }
}
