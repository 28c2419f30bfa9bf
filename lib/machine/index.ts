export type {
  ApplyMeta,
  Calendar,
  NamedCall,
  ChangeMeta,
  DryRun,
  MachineCore,
  MachineDescription,
  MachineStorage,
  MachineTimers,
  MachineTransactions,
  MachineUpgrades,
  MachineWaiting,
  SnapshotChunks,
  SnapshotView,
  StateMachine,
  TickMeta,
} from './state-machine.ts';
export { CommandError, type CommandErrorOptions } from './faults/command-error.ts';
export { collection, defineMachine } from './defined/define-machine.ts';
export type { CollectionMachineDefinition } from './defined/collection-machine.ts';
export type { Collection, EntryRange, ReadonlyCollection } from './defined/collection.ts';
export type {
  Collections,
  CollectionType,
  CollectionTypes,
  CommandFunctions,
  CommandMeta,
  QueryFunctions,
  QueryMetadata,
  ReadonlyCollections,
  TypedCalls,
  TypedMachine,
  WaitFunctions,
  WaitKeyFunctions,
  ValueOf,
} from './defined/machine-types.ts';
export type { WaitKey } from './defined/wait-keys.ts';
export type { MachineDefinition } from './defined/whole-state-machine.ts';
export { ReplicatedState } from './sessions/replicated-state.ts';
export type { ReplyRun } from './sessions/response-frame.ts';
export { defaultSessionLimits, type SessionLimits } from './sessions/session-table.ts';
export { hashSnapshot } from './shared/snapshot-stream.ts';
export { combine, type CombineOptions, type MachinePart, type Siblings } from './combined/combine.ts';
export { definePart, type PartDefinition } from './combined/define-part.ts';
export { wrapMachine } from './combined/wrap-machine.ts';
