import { ByteWriter, readU16 } from '../../protocol/byte-writer.ts';
import {
  encodeAdminRequest,
  encodeErrorResponse,
  endFrame,
  type ErrorBody,
  frameKind,
  frameRequestId,
  frameSession,
} from '../../protocol/client/client-codec.ts';
import { durableEquivalent, readTopic } from '../../protocol/client/topic-frames.ts';
import { MAX_TICKET_LENGTH, sessionIdIn, ticketOf } from '../../protocol/client/wait-ticket.ts';
import { commandStart, frameEnd, KEY_LENGTH_BYTES, keyOf } from '../../protocol/client/write-frame.ts';
import { FRAME_HEADER_BYTES, Kind, Limits, Status, WRITE_HEADER_BYTES } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { decodeFields, decodeValue } from '../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE } from '../../protocol/namespaces.ts';
import { dropsNamespace, isAboutNamespaces } from '../bytes/namespace-reader.ts';
import type { LocalNode } from '../node/8-api/requests/requests.ts';
import type { Sink } from '../node/0-base/loop/replies.ts';
import type { Permissions } from './permissions.ts';
import type { QuotaState } from './quota.ts';
import { READ_ONLY } from './roles.ts';
import type { Scope } from './scope.ts';
import { SessionOwners } from './session-owners.ts';
import { nestedIn } from '../machine/nested.ts';
import { INTERNALS } from '../node/8-api/requests/internals.ts';

/** Why a request does not reach the node. It is certainly not executed. */
export interface Refusal extends ErrorBody {
  readonly status: Status;
}

/** Called for each refused frame, and for each accepted write. The bytes are as the caller has sent them. */
export type ViewObserver = (bytes: Uint8Array, start: number, end: number, refusal: Refusal | null) => void;

const OTHER_SESSION: Refusal = {
  status: Status.sessionExpired,
  code: 'SESSION_EXPIRED',
  message: 'there is no such session',
};
const EARLY_SESSION: Refusal = {
  status: Status.busy,
  code: 'BUSY',
  message: 'this node does not know the session yet',
};
const NO_NAMESPACES: Refusal = {
  status: Status.unsupported,
  code: 'UNSUPPORTED',
  message: 'the state machine of this cluster has no namespaces: they require builtInMachine()',
};
const NO_DROP: Refusal = {
  status: Status.unauthorized,
  code: 'UNAUTHORIZED',
  message: 'this user may not drop namespaces: its entry in the --auth file has "mayDropNamespaces": false',
};
const NO_TOPIC: Refusal = {
  status: Status.malformed,
  code: 'MALFORMED',
  message: 'the body must be an array that begins with the name of a topic',
};
const NOT_IN_MACHINE: Refusal = {
  status: Status.unsupported,
  code: 'UNSUPPORTED',
  message:
    'CRDTs (merged data) are stored outside the state machine, and exist only in the namespace default',
};

/** The shared buffer is kept up to this size. A run of requests is at most 1 MiB plus one frame. */
const KEPT_BYTES = 2 << 20;
/** A node copies frames before it returns, so all views share one buffer. Null while it is in use. */
let spare: ByteWriter | null = null;

/**
 * The one place that confines requests to a scope. It takes the frames that a node takes, whichever API they come from:
 * it refuses what the scope does not allow, and moves the rest into its namespace. Kinds of frames and admin requests that it
 * does not know are refused.
 */
export class NamespaceView {
  scope: Scope;
  readonly #node: LocalNode;
  readonly #observer: ViewObserver | undefined;
  /** One for each user that the connection has had. Null if all sessions are the server's own. */
  readonly #owners: SessionOwners[] | null;

  /** @param hasOneConnection whether it serves one connection of a client, whose sessions must be its user's */
  constructor(node: LocalNode, scope: Scope, hasOneConnection: boolean, observer?: ViewObserver) {
    this.#node = node;
    this.scope = scope;
    this.#owners = hasOneConnection ? [] : null;
    this.#observer = observer;
  }

  /** See `LocalNode.submit`. */
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const owners = this.#ownersFor(sink);
    const quota = this.#quota();
    const out = spare ?? new ByteWriter(4096);
    spare = null;
    let hasRefused = false;
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      const refusal = this.#write(bytes, at, next, out, owners, quota);
      this.#observer?.(bytes, at, next, refusal);
      if (refusal === null) continue;
      encodeErrorResponse(sink.out, frameRequestId(bytes, at), refusal.status, refusal.code, refusal.message);
      hasRefused = true;
    }
    if (out.position > 0) this.#node.submit(out.buffer, 0, out.position, sink);
    release(out);
    if (hasRefused) sink.flush();
  }

  /** See `LocalNode.query`. */
  query(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const out = spare ?? new ByteWriter(4096);
    spare = null;
    const refusal = this.#read(bytes, start, end, out);
    if (refusal === null) this.#node.query(out.buffer, 0, out.position, sink);
    release(out);
    this.#observer?.(bytes, start, end, refusal);
    if (refusal === null) return;
    encodeErrorResponse(
      sink.out,
      frameRequestId(bytes, start),
      refusal.status,
      refusal.code,
      refusal.message,
    );
    sink.flush();
  }

  /** See `ChannelInternals.queryNow`. A query that the scope refuses is left to `query`. */
  queryNow(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const out = spare ?? new ByteWriter(4096);
    spare = null;
    const isAnswered =
      this.#read(bytes, start, end, out) === null &&
      this.#node[INTERNALS].queryNow(out.buffer, 0, out.position, sink);
    release(out);
    return isAnswered;
  }

  /** Whether the scope allows a query frame that has reached the node earlier, under whatever scope. */
  allowsWaiting(frame: Uint8Array): boolean {
    const { prefix } = this.scope;
    const inner = FRAME_HEADER_BYTES + prefix.length;
    const isWithin = Buffer.compare(frame.subarray(FRAME_HEADER_BYTES, inner), prefix) === 0;
    return isWithin && this.#refusalOf(frame, inner, frame.length) === null;
  }

  /** Drops the answers that are still due to the view itself. */
  close(): void {
    for (const owners of this.#owners ?? []) this.#node.detach(owners);
  }

  #ownersFor(sink: Sink): SessionOwners | null {
    const { user, sessionTag } = this.scope;
    const all = this.#owners;
    if (all === null || user === undefined) return null;
    let owners = all.find(({ tag }) => tag === sessionTag || tag.equals(sessionTag));
    if (owners === undefined) all.push((owners = new SessionOwners(this.#node, sink, sessionTag)));
    return owners;
  }

  #quota(): QuotaState | null {
    const { quota, namespace } = this.scope;
    return quota === undefined ? null : quota.stateOf(this.#node[INTERNALS].replica.machine, namespace);
  }

  /** Adds the write frame `bytes[at, end)` to `out`, unless it is refused. */
  #write(
    bytes: Uint8Array,
    at: number,
    end: number,
    out: ByteWriter,
    owners: SessionOwners | null,
    quota: QuotaState | null,
  ): Refusal | null {
    const kind = frameKind(bytes, at);
    const verdict = owners?.check(frameSession(bytes, at)) ?? Status.ok;
    if (verdict !== Status.ok) return verdict === Status.busy ? EARLY_SESSION : OTHER_SESSION;
    if (kind === Kind.openSession && owners !== null)
      return refusalFrom(() => {
        owners.open(bytes, at, end);
        return null;
      });
    if (kind === Kind.openSession || kind === Kind.keepAlive || kind === Kind.closeSession) {
      out.bytes(bytes, at, end);
      return null;
    }
    const command = commandStart(bytes, at, end);
    if (command < 0) return this.#denied('this kind of request');
    const refusal = this.#refusalOf(bytes, command, end);
    if (refusal !== null) return refusal;
    const frame = out.position;
    out.bytes(bytes, at, at + WRITE_HEADER_BYTES);
    const givenKey = keyOf(bytes, at);
    const key = givenKey && this.scope.keyOf(givenKey);
    if (key !== null) out.u16(key.length).bytes(key);
    const wrapped = out.position;
    this.#wrap(bytes, command, end, out);
    endFrame(out, frame);
    if (quota === null || out.position <= quota.roomBytes) return null;
    const replica = this.#node[INTERNALS].replica;
    // A repeat only fetches its first answer.
    if (key !== null && replica.knowsKey(Buffer.from(key).toString())) return null;
    // Servers put back undelivered values through a scope without a quota, so this write is no such command.
    const write = {
      bytes: out.buffer,
      start: wrapped,
      end: out.position,
      isGiveBack: false,
      inFlightBytes: frame,
    };
    const ofQuota = quota.refusalOf(write);
    if (ofQuota !== null) out.position = frame;
    return ofQuota;
  }

  /** Writes the frame that the node gets for any request but a write, unless it is refused. */
  #read(bytes: Uint8Array, start: number, end: number, out: ByteWriter): Refusal | null {
    const { namespace, permissions } = this.scope;
    const kind = frameKind(bytes, start);
    const body = start + FRAME_HEADER_BYTES;
    switch (kind) {
      case Kind.query: {
        const refusal = this.#refusalOf(bytes, body, end);
        if (refusal !== null) return refusal;
        this.#wrap(bytes, body, end, out.bytes(bytes, start, body));
        endFrame(out, 0);
        return null;
      }
      case Kind.publish:
      case Kind.subscribe:
      case Kind.unsubscribe: {
        const topic = readTopic(bytes, body, end);
        if (topic === null) return NO_TOPIC;
        const request = kind === Kind.unsubscribe ? null : durableEquivalent(kind, topic);
        const refusal = request && this.#refusalOf(request, 0, request.length);
        if (refusal !== null) return refusal;
        this.#wrap(bytes, body, end, out.bytes(bytes, start, body));
        endFrame(out, 0);
        return null;
      }
      case Kind.admin:
        return refusalFrom(() => this.#admin(bytes, start, end, out));
      case Kind.mergedRead:
      case Kind.mergedWrite:
      case Kind.keyedMergedWrite: {
        if (namespace !== DEFAULT_NAMESPACE) return NOT_IN_MACHINE;
        const request =
          kind === Kind.keyedMergedWrite ? body + KEY_LENGTH_BYTES + readU16(bytes, body) : body;
        if (permissions !== undefined && !permissions.allowsOfService(bytes, Math.min(request, end), end))
          return this.#lacking(permissions);
        if (request === body || request > end) break;
        const key = this.scope.keyOf(bytes.subarray(body + KEY_LENGTH_BYTES, request));
        out.bytes(bytes, start, body).u16(key.length).bytes(key).bytes(bytes, request, end);
        endFrame(out, 0);
        return null;
      }
      case Kind.status:
        if (permissions !== undefined) return this.#denied('queries about the cluster');
        break;
      case Kind.receive:
      case Kind.ping:
      case Kind.login:
        break;
      default:
        return this.#denied('this kind of request');
    }
    out.bytes(bytes, start, end);
    return null;
  }

  #admin(bytes: Uint8Array, start: number, end: number, out: ByteWriter): Refusal | null {
    const { scope } = this;
    const fields = decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'admin');
    const request = decodeValue(bytes, start + FRAME_HEADER_BYTES, end) as Record<string, unknown>;
    const op = fields.string('op', 32);
    const isWait = op === 'waitToTake' || op === 'stopWaiting';
    const isOfService = !isWait && this.#node[INTERNALS].adminOps.get(op)?.right === 'write';
    if (isOfService && scope.namespace !== DEFAULT_NAMESPACE) return NOT_IN_MACHINE;
    if (op === 'work' && scope.permissions?.readsAll === false)
      return this.#denied(
        `the overview of all queues: add {"role":"${READ_ONLY}"} to that list in the --auth file`,
      );
    const isOpen =
      isWait || op === 'work' || (scope.permissions === undefined && (isOfService || op === 'members'));
    if (!isOpen && scope.user !== undefined) return this.#denied(`the request ${op}`);
    // An operator who has chosen no namespace sees all of them, also if `default` has a quota.
    if (op === 'work' && scope.namespace !== DEFAULT_NAMESPACE) request['namespace'] = scope.namespace;
    else if (op === 'work' && scope.user !== undefined) request['namespace'] = '';
    const translate = (name: string, maxLength: number): void => {
      if (fields.has(name) && request[name] !== '')
        request[name] = Buffer.from(scope.keyOf(Buffer.from(fields.string(name, maxLength)))).toString();
    };
    if (scope.user !== undefined) translate('idempotencyKey', Limits.maxIdempotencyKeyBytes);
    if (isWait) {
      const { ticket } = request;
      translate('ticket', MAX_TICKET_LENGTH);
      if (request['ticket'] !== ticket)
        request['ticket'] = ticketOf(request['ticket'] as string, sessionIdIn(ticket as string));
      translate('key', Limits.maxIdempotencyKeyBytes);
    }
    const { command } = request;
    if (op === 'waitToTake' && command instanceof Uint8Array) {
      const refusal = this.#refusalOf(command, 0, command.length);
      if (refusal !== null) return refusal;
      const wrapped = new ByteWriter(command.length + scope.prefix.length);
      this.#wrap(command, 0, command.length, wrapped);
      request['command'] = wrapped.take();
    }
    encodeAdminRequest(out, frameRequestId(bytes, start), request);
    return null;
  }

  /** Returns why the scope does not allow a command or query. */
  #refusalOf(bytes: Uint8Array, start: number, end: number): Refusal | null {
    const { prefix, user, permissions, mayDrop } = this.scope;
    if (prefix.length > 0 && nestedIn(this.#node[INTERNALS].replica.machine) === undefined)
      return NO_NAMESPACES;
    if (user === undefined) return mayDrop || !dropsNamespace(bytes, start, end) ? null : NO_DROP;
    if (isAboutNamespaces(bytes, start, end)) return this.#denied('other namespaces');
    return permissions === undefined || permissions.allows(bytes, start, end)
      ? null
      : this.#lacking(permissions);
  }

  #wrap(bytes: Uint8Array, start: number, end: number, out: ByteWriter): void {
    const { prefix, user } = this.scope;
    // A caller that has chosen a namespace can still list and drop namespaces.
    if (user !== undefined || !isAboutNamespaces(bytes, start, end)) out.bytes(prefix);
    out.bytes(bytes, start, end);
  }

  /** Names what the request that `permissions` have just refused would need. */
  #lacking({ lacking, lackingRole: role }: Permissions): Refusal {
    if (lacking === null) return this.#denied('this request, which cannot be decoded');
    const { kind, name, prefix, operations: [operation = 'the use'] = [] } = lacking;
    const names = prefix === undefined ? '' : `the names that begin with ${JSON.stringify(prefix)} in `;
    const target = name === undefined ? names : `${JSON.stringify(name)} in `;
    const refusal = this.#denied(`${operation} of ${target}${kind}`);
    const [entry, ofRole] = [JSON.stringify(lacking), JSON.stringify(role?.grant)];
    const advice =
      role?.isOfHelper === true
        ? `${ofRole} to that list in the --auth file`
        : `${entry} to that list in the --auth file${role === null ? '' : `, or, to allow all related operations, ${ofRole}`}`;
    return { ...refusal, message: `${refusal.message}: add ${advice}` };
  }

  #denied(what: string): Refusal {
    return { status: Status.unauthorized, code: 'UNAUTHORIZED', message: confinedText(this.scope, what) };
  }
}

/** Says that a confined user may not ask for `what`. */
export function confinedText({ user, namespace, permissions }: Scope, what: string): string {
  return permissions === undefined
    ? `${user} is confined to the namespace ${namespace}, and has no access to ${what}`
    : `the "only" list of ${user} does not allow ${what}`;
}

function release(out: ByteWriter): void {
  out.clear();
  if (out.buffer.length <= KEPT_BYTES) spare = out;
}

/** Turns a request that cannot be read into a refusal. */
function refusalFrom(run: () => Refusal | null): Refusal | null {
  try {
    return run();
  } catch (error) {
    if (!CordwoodError.is(error) && !(error instanceof TypeError) && !(error instanceof RangeError))
      throw error;
    return { status: Status.malformed, code: 'MALFORMED', message: error.message };
  }
}

/** Returns a view of the node for an in-process client that is confined to `scope`. */
export function nodeWithin(node: LocalNode, scope: Scope): LocalNode {
  const view = new NamespaceView(node, scope, false);
  const whole = node[INTERNALS];
  const { id, clusterId, maxFrameBytes, closed } = node;
  const { adminOps, closeHooks, holdings, replica, restoredFrom } = whole;
  return {
    id,
    clusterId,
    maxFrameBytes,
    closed,
    submit: (bytes, start, end, sink) => view.submit(bytes, start, end, sink),
    query: (bytes, start, end, sink) => view.query(bytes, start, end, sink),
    detach: (sink) => node.detach(sink),
    onRoom: (callback) => node.onRoom(callback),
    onLeader: (listener) => node.onLeader(listener),
    get saturated() {
      return node.saturated;
    },
    get leader() {
      return node.leader;
    },
    get failure() {
      return node.failure;
    },
    [INTERNALS]: {
      adminOps,
      closeHooks,
      holdings,
      replica,
      restoredFrom,
      queryNow: (bytes, start, end, sink) => view.queryNow(bytes, start, end, sink),
      onLevels: (listener) => whole.onLevels(listener),
      service: (name) => whole.service(name),
      get levels() {
        return whole.levels;
      },
      get clusterIdentity() {
        return whole.clusterIdentity;
      },
    },
  };
}
