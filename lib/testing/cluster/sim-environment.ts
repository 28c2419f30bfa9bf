import { isMessageKind, decodeMessage } from '../../../protocol/peer/peer-codec.ts';
import { PeerKind, PROTOCOL_VERSION, type VersionRange } from '../../../protocol/constants.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction } from '../../../protocol/peer/introduction.ts';
import type { Message, NodeId } from '../../core/types.ts';
import { DirectLogStore, type DirectStep } from '../../log/engine/direct-log-store.ts';
import type { Disk } from '../../log/disk/disk.ts';
import { hasMergedStore, MERGED_DIRECTORY } from '../../log/engine/open-log-files.ts';
import type { LogEvents } from '../../log/log-store.ts';
import { PeerFile } from '../../log/directory/peer-file.ts';
import type { Environment } from '../../node/start/bootstrap.ts';
import { nobody } from '../../node/options/options.ts';
import type { CheckedNode, CoreChecker } from '../checks/core-checker.ts';
import type { Random } from '../../core/random.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { Logger } from '../../util/logger.ts';
import type { NodeOptions } from '../../node/options/node-options.ts';
import type { EventQueue } from '../event-queue.ts';
import { clientAddressOf, memberOf, peerOf, type SimNetwork } from './sim-network.ts';
import { SimLog } from './sim-log.ts';
import type { SimRuntime } from './sim-runtime.ts';
import { DATA_PATH, type SimStorage } from './sim-storage.ts';
import { type Listener, SimTransport } from './sim-transport.ts';
import { below } from '../story.ts';

export interface SimNodeOptions extends Omit<NodeOptions, 'runtime' | 'machine' | 'dataDir' | 'id'> {
  /** Set for a node of another cluster, which is not checked and has a state machine of its own. */
  readonly stranger?: { readonly clusterId: string; readonly machine: StateMachine };
}

/** A node as its peers see it. */
interface SimPeer extends CheckedNode {
  /** Whether the node has ever been started; before that, it holds nothing. */
  readonly hasStarted: boolean;
  /** The transport on which it can be reached; undefined while it is down. */
  readonly listening: SimTransport | undefined;
}

/** What a simulation provides to its nodes; `Simulation` implements it. */
export interface SimWorld {
  readonly events: EventQueue;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly checker: CoreChecker;
  readonly clockDrift: number;
  /** Whether logs send acks by themselves. */
  readonly logsAck: boolean;
  node(id: NodeId): SimPeer | undefined;
  /** Returns the process that answers at the addresses of node `id`. */
  processAt(id: NodeId): SimPeer | undefined;
  makeMachine(id: NodeId): StateMachine;
  loggerOf(id: NodeId): Logger;
  /** Returns how long a step of the disk takes. */
  diskMs(id: NodeId, step: DirectStep, bytes: number): number;
  count(what: string): void;
  trace(line: string): void;
  traceMessage(from: NodeId, to: NodeId, message: Message): void;
  /** Reports that a property did not hold. */
  fail(error: Error): void;
  /** Called when the process has ended, for any reason. */
  onDown(node: SimPeer): void;
}

/** Small sizes, so that segments fill up and are recycled within a story. */
const SIZES = { minSegmentBytes: 8 << 10, maxSegmentBytes: 32 << 10, fillBytes: 2 << 10, spareSegments: 1 };

/** One start of a node: the process and its environment. */
export interface SimStart {
  readonly node: SimPeer & { readonly storage: SimStorage; readonly versions: VersionRange };
  readonly simulation: SimWorld;
  readonly checker: CoreChecker;
  readonly options: SimNodeOptions;
  readonly runtime: SimRuntime;
  readonly disk: Disk;
  /** Features that the node reports to its peers. */
  readonly features: readonly string[];
}

function openStore(start: SimStart, path: string, events: LogEvents): DirectLogStore {
  const { node, simulation, options, runtime, disk } = start;
  return new DirectLogStore({
    disk,
    path,
    events,
    schedule: (step, bytes, run) => {
      simulation.events.after(simulation.diskMs(node.id, step, bytes), () => {
        // The disk continues while the process is paused; its answers wait.
        if (step === 'deliver') runtime.run(run);
        else if (!runtime.dead) run();
      });
    },
    random: (bytes) => {
      for (let i = 0; i < bytes.length; i++) bytes[i] = below(simulation.random, 256);
    },
    sizes: { ...SIZES, lowSpaceBytes: options.minFreeBytes ?? 0 },
  });
}

/** Opens the log on the disk, as the log thread does. */
export function openSimLog(start: SimStart, events: LogEvents): { simLog: SimLog; store: DirectLogStore } {
  const { node, checker } = start;
  let store!: DirectLogStore;
  const simLog = new SimLog(
    (logEvents) => (store = openStore(start, DATA_PATH, logEvents)),
    { ...events, onEntry: (entry, prevTerm) => checker.entryAppended(node, entry, prevTerm) },
    (index, term) => checker.idOf(index, term),
  );
  return { simLog, store };
}

/**
 * Creates the node's environment, which replaces threads, files and sockets. `onTransport` is called once the node can
 * be reached.
 */
export function simEnvironment(
  start: SimStart,
  log: SimLog,
  onTransport: (transport: SimTransport) => void,
): Environment {
  const { node, simulation, options, runtime, disk, features } = start;
  const { network } = simulation;
  const incarnation = `disk-${node.id}-${node.storage.generation}`;
  const clusterId = options.stranger?.clusterId ?? 'simulation';
  const { versions } = node;
  const listener = (id: NodeId): SimTransport | undefined => simulation.processAt(id)?.listening;
  return {
    clusterId,
    incarnation,
    // Only for a node that is waiting to be added.
    ...(options.join === true ? { bootstrap: nobody } : {}),
    memory: new PeerFile(disk, DATA_PATH),
    log,
    introduce: (address, _timeoutMs, _signal, request) =>
      simIntroduce(network, node.id, peerOf(address), versions, listener, request),
    connect: (events, policy) => {
      const transport = new SimTransport({
        network,
        runtime,
        identity: {
          clusterId,
          nodeId: node.id,
          incarnation,
          clientAddress: clientAddressOf(node.id),
          peerAddress: memberOf(node.id).peerAddress,
          leaseMs: options.leaseReads === true ? options.electionTimeoutMs! : 0,
          features: [
            ...features,
            PeerFeature.summaries,
            PeerFeature.clocks,
            PeerFeature.probes,
            PeerFeature.memory,
          ],
        },
        events,
        policy,
        versions,
        listener,
        logsAck: simulation.logsAck,
        onLogAck: () => simulation.count('acks of logs'),
        onSend: (to, frame) => watchFrame(start, to, frame),
        onVersion: (version) => {
          if (version !== PROTOCOL_VERSION) simulation.count('connections of another version');
        },
      });
      onTransport(transport);
      return Promise.resolve(transport);
    },
    merged: {
      // The disk is checked from outside, so that the check does not count as one of the calls that can fail.
      exists: () => hasMergedStore(node.storage.disk, DATA_PATH),
      open: (mergedEvents) =>
        Promise.resolve(openStore(start, `${DATA_PATH}/${MERGED_DIRECTORY}`, mergedEvents)),
    },
    release: () => Promise.resolve(),
  };
}

function watchFrame({ node, simulation, checker }: SimStart, to: NodeId, frame: Uint8Array): void {
  const kind = peerFrameKind(frame, 0);
  if (!isMessageKind(kind)) {
    const name = frameNames.get(kind) ?? `frame ${kind}`;
    simulation.trace(`${node.id} → ${to}  ${name}, ${frame.length} bytes`);
    return;
  }
  const message = decodeMessage(frame, 0, frame.length);
  simulation.traceMessage(node.id, to, message);
  checker.sent(node, to, message);
}

const frameNames = new Map<number, string>(Object.entries(PeerKind).map(([name, kind]) => [kind, name]));

/** Asks the node at `peer` to introduce itself, as `Environment.introduce` does. */
function simIntroduce(
  network: SimNetwork,
  from: NodeId,
  peer: NodeId,
  versions: VersionRange,
  listener: Listener,
  request?: IntroduceRequest,
): Promise<Introduction> {
  return new Promise((resolve, reject) => {
    network.events.after(network.delayMs() * 2, () => {
      const other = network.connects(from, peer) ? listener(peer) : undefined;
      try {
        if (!other) throw new CordwoodError('UNREACHABLE', `node ${peer} does not answer`);
        resolve(other.introduction(versions, request));
      } catch (error) {
        reject(error instanceof Error ? error : new Error(String(error)));
      }
    });
  });
}
