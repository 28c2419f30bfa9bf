/* What `cordwood/client` and `cordwood/engine` both export. */
export type { LocalClientOptions } from './client.ts';
export { ReadLevel, Status } from '../../protocol/constants.ts';
export {
  CordwoodError,
  ErrorCodes,
  type CordwoodErrorOptions,
  type ErrorCode,
  type Outcome,
} from '../../protocol/errors.ts';
export type { Address } from '../../protocol/address.ts';
export type { LeaderHint } from '../../protocol/client/client-codec.ts';
export type * from '../node/index.ts';
export { type Channel, type ChannelEvents, type OpenChannel } from './link/channel.ts';
export type { Answer, ClientEvents, ConnectedNode } from './client-core.ts';
export {
  type ChangeCallOptions,
  ClusterAdmin,
  type NewMember,
  type MemberPlace,
  type QuorumChange,
  type ReplacementNode,
} from './cluster-admin.ts';
export type { MachineClient } from './machine-client.ts';
export type {
  CommandsOf,
  InputOf,
  NamesOf,
  OutputOf,
  QueriesOf,
  Received,
  TypedCalls,
  TypedMachine,
} from '../machine/defined/machine-types.ts';
export type {
  CallOptions,
  ClientOptions,
  CommandOptions,
  QueryOptions,
  ReadLevelName,
  TakeOptions,
} from './options.ts';
export type { ClientTls, ClientTlsOptions } from './security/client-tls.ts';
export type { TokenOption } from './security/token-source.ts';
export type {
  ApplyMeta,
  Calendar,
  NamedCall,
  ChangeMeta,
  DryRun,
  SnapshotChunks,
  SnapshotView,
  StateMachine,
  Stock,
  TickMeta,
} from '../machine/state-machine.ts';
export type { CommandInput, CommandSchemas } from './machine-client.ts';
export type {
  IfMethodsAreLost,
  InputField,
  MayAccept,
  MethodNames,
  ReadBack,
  RetriedForms,
  StoredInstance,
} from '../util/read-back.ts';
export type { SchemaIssue, SchemaResult, StandardSchema, WithSchema } from '../util/standard-schema.ts';
