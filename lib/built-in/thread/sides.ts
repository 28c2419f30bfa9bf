/** What the thread of a program and the thread of its node offer each other. */
import type { MessagePort } from 'node:worker_threads';
import type { Levels } from '../../../protocol/client/client-codec.ts';
import type { WorkPhase } from '../../../protocol/peer/peer-report.ts';
import type { Backup, BackupOptions } from '../../node/7-repair/files/backup.ts';
import type { MemoryShare } from '../../node/0-base/process-memory/memory-shares.ts';
import type { LeaderInfo } from '../../node/5-leadership/leader-watch.ts';
import type { NodeFailure } from '../../node/0-base/node-failure.ts';
import type { RaftNode as EngineNode } from '../../node/node.ts';
import type { ServiceStatus } from '../../node/4-serve-requests/services/node-service.ts';
import type { Server } from '../../server/server.ts';
import type { Finding } from '../../util/finding.ts';
import type { BlockingWay } from './thread-link.ts';
import type { ChannelScope } from '../../client/link/local-channel.ts';
import type { Holdings } from '../../machine/holdings.ts';

/** The node of `cordwood`. */
export type Node = EngineNode & { merged(): ServiceStatus | null };

/** What a node's thread is started with. */
export interface NodeThreadData {
  readonly port: MessagePort;
  readonly blocking: BlockingWay;
  readonly memory: MemoryShare;
}

/** What never changes. */
export const FACTS = ['id', 'clusterId', 'keeps', 'maxFrameBytes'] as const;
/** Methods that describe the node. After its end, they return what they returned last. */
export const VIEWS = ['status', 'metrics', 'members', 'explain', 'merged'] as const;
export type Views = Record<(typeof VIEWS)[number], unknown>;

/** The program numbers its channels, servers and backups. */
export interface NodeSide {
  /** Calls `prepareThread`. */
  prepare(): void;
  start(options: object): Promise<Pick<Node, (typeof FACTS)[number]> & { readonly holdings: Holdings }>;
  exit(): void;
  /** The process is exiting: see `CloseHooks.onExit`. */
  flushAtExit(): void;
  /** Calls a method of the node, or reads a property. */
  use(member: keyof Node, args: readonly unknown[]): unknown;
  noteWork(phase: WorkPhase | undefined): void;
  setFindings(findings: readonly Finding[]): void;

  openChannel(id: number, scope: ChannelScope): void;
  /** Resolves when the node has taken all bytes that were sent before. */
  drainChannel(id: number): Promise<void>;
  closeChannel(id: number): void;

  startServer(id: number, options: object): Promise<Pick<Server, 'host' | 'port' | 'address'>>;
  useServer(id: number, member: keyof Server): unknown;

  openBackup(id: number, options: BackupOptions | undefined): Promise<Pick<Backup, 'index' | 'origin'>>;
  readBackup(id: number): Promise<{ readonly piece: Uint8Array | null; readonly lost: readonly string[] }>;
  closeBackup(id: number): void;
}

export interface ProgramSide {
  onLeader(leader: LeaderInfo | null): void;
  onLeadingTerm(term: number): void;
  onLevels(levels: Levels | null): void;
  onFailure(failure: NodeFailure): void;
  /** An event of `node:diagnostics_channel`. */
  onEvent(name: string, message: unknown): void;
  onWarning(code: string, message: string): void;
  onChannelEnd(id: number, error: Error | undefined): void;
  /** The node has released everything. `error` is what its `close` rejects with. */
  onClosed(last: Views, error: Error | undefined): void;
}
