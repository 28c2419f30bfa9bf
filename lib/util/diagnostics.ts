import { channel, subscribe } from 'node:diagnostics_channel';
import type { Index, NodeId, Role, Term } from '../core/types.ts';
import { debugLine, isDebugging } from './logger.ts';

/**
 * The channels of `node:diagnostics_channel` on which this package publishes, each with its message. `node` is the id
 * of the node that publishes it, because one process may run several. Later versions may add channels and fields.
 * With `NODE_DEBUG=cordwood`, a process also writes these messages to stderr.
 *
 * @example
 * import { subscribe } from 'node:diagnostics_channel';
 * subscribe('cordwood:node:role', (message) => {
 *   const { node, role, term } = message as DiagnosticEvents['cordwood:node:role'];
 *   console.log(`node ${node} is ${role} in term ${term}`);
 * });
 */
export interface DiagnosticEvents {
  /** The role, the term or the leader has changed. `leader` is null while the node knows of none. */
  'cordwood:node:role': {
    readonly node: NodeId;
    readonly role: Role;
    readonly term: Term;
    readonly leader: NodeId | null;
  };
  /** The node asks the others for their votes. In a pre-vote, it first asks whether they would vote for it. */
  'cordwood:node:election': { readonly node: NodeId; readonly term: Term; readonly preVote: boolean };
  /** The node has connected to another member. */
  'cordwood:peer:connect': { readonly node: NodeId; readonly peer: NodeId };
  'cordwood:peer:disconnect': { readonly node: NodeId; readonly peer: NodeId };
  'cordwood:snapshot:taken': { readonly node: NodeId; readonly index: Index; readonly term: Term };
  'cordwood:snapshot:failed': { readonly node: NodeId; readonly error: Error };
  /** A snapshot of the leader has replaced the state of this node. */
  'cordwood:snapshot:installed': { readonly node: NodeId; readonly index: Index; readonly term: Term };
  /** A write to the log took longer to become durable than the interval between heartbeats. */
  'cordwood:log:slow-sync': { readonly node: NodeId; readonly durationMs: number };
  /** A node refuses requests that one connection sent together. `code` is one of `ErrorCodes`. */
  'cordwood:request:refused': {
    readonly node: NodeId;
    readonly code: string;
    readonly message: string;
    readonly count: number;
  };
  /** A client has connected to the port of `startServer`. `remote` is its address and port. */
  'cordwood:server:connect': {
    readonly node: NodeId;
    readonly remote: string;
    readonly protocol: 'binary' | 'http' | 'resp';
  };
  'cordwood:server:disconnect': {
    readonly node: NodeId;
    readonly remote: string;
    readonly protocol: 'binary' | 'http' | 'resp';
  };
  /** The client library sends its requests to this node from now on. `node` is the id of that node. */
  'cordwood:client:connect': { readonly node: NodeId; readonly address: string };
  /** The client library has lost the connection that it sent requests to, and looks for another. */
  'cordwood:client:disconnect': { readonly address: string; readonly error: Error };
}

/** One channel of `DiagnosticEvents`. */
export interface EventChannel<Name extends keyof DiagnosticEvents> {
  readonly hasSubscribers: boolean;
  publish(message: DiagnosticEvents[Name]): void;
}

const names = new Set<string>();
let diverted: ((name: string, message: unknown) => void) | null = null;

/**
 * Returns the channel of that name. Keep it, and check `hasSubscribers` before you make a message: then events cost
 * nothing while no program subscribes to them.
 */
export function eventChannel<Name extends keyof DiagnosticEvents>(name: Name): EventChannel<Name> {
  if (!names.has(name) && (isDebugging || diverted !== null)) subscribe(name, hear);
  names.add(name);
  return channel(name);
}

/**
 * Passes all events of this thread to `listener`. Subscribers in other threads do not get them automatically.
 */
export function divertEvents(listener: (name: string, message: unknown) => void): void {
  if (!isDebugging) for (const name of names) subscribe(name, hear);
  diverted = listener;
}

function hear(message: unknown, name: string | symbol): void {
  if (diverted === null) debugLine(message as object, name as string);
  else diverted(name as string, message);
}

/** Defined here because several parts refuse requests. */
export const refusedChannel: EventChannel<'cordwood:request:refused'> =
  eventChannel('cordwood:request:refused');
