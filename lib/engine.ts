/**
 * `cordwood/engine`: Raft, the log, the transport, sessions, a node and a client, for a state machine of your own. It
 * loads no data type and no server.
 *
 * @module cordwood/engine
 */
export { type CloseOptions, type NodeEvents, RaftNode, type TransferOptions } from './node/node.ts';
export type { NodeOptions, NodeTlsOptions } from './node/0-base/options/node-options.ts';
export type { ReplicaOptions } from './node/optional/replicas/replica-options.ts';
export type * from './node/index.ts';
export type { CertificateOptions } from './transport/certificates/certificate-store.ts';
export { systemRuntime } from './util/runtime.ts';
export { VERSION } from './util/version.ts';

export {
  collection,
  combine,
  CommandError,
  defineMachine,
  definePart,
  wrapMachine,
} from './machine/index.ts';
export type {
  ApplyMeta,
  Calendar,
  NamedCall,
  ChangeMeta,
  DryRun,
  Collection,
  CollectionMachineDefinition,
  Collections,
  CollectionType,
  CollectionTypes,
  CombineOptions,
  CommandFunctions,
  CommandErrorOptions,
  CommandMeta,
  EntryRange,
  MachineCore,
  MachineDefinition,
  MachineDescription,
  MachinePart,
  MachineStorage,
  MachineTimers,
  MachineTransactions,
  MachineUpgrades,
  MachineWaiting,
  QueryFunctions,
  QueryMetadata,
  ReadonlyCollection,
  ReadonlyCollections,
  Siblings,
  SnapshotChunks,
  SnapshotView,
  StateMachine,
  TickMeta,
  PartDefinition,
  TypedCalls,
  TypedMachine,
  WaitFunctions,
  WaitKey,
  WaitKeyFunctions,
  ValueOf,
} from './machine/index.ts';
export { Level, LeveledMachine } from './machine/level.ts';
export { ByteWriter } from '../protocol/byte-writer.ts';

export { Client } from './client/client.ts';
export type { ClientCore } from './client/client-core.ts';
export * from './client/core-exports.ts';
