import { ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import {
  encodeAdminRequest,
  encodeErrorResponse,
  encodeResponse,
  frameRequestId,
} from '../../../protocol/client/client-codec.ts';
import {
  FRAME_HEADER_BYTES,
  Limits,
  MAX_ADDRESS_LENGTH,
  MAX_MEMBERS,
  Status,
} from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { MAX_MERGED_NAME_BYTES, MergedKind } from '../../../protocol/machines/merged.ts';
import { decodeFields, encodeValue, type Fields } from '../../../protocol/msgpack/msgpack.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Config, Member, NodeId } from '../../core/types.ts';
import { encodeDrop } from '../../merge/index.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Newcomers } from '../auto-id/newcomers.ts';
import type { Hibernation } from '../peers/liveness.ts';
import type { Replies } from '../loop/replies.ts';
import { recipientOf, type Sink } from '../loop/sink.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';
import type { Activation } from '../members/activation.ts';
import type { Leadership } from '../members/leadership.ts';
import type { ChangeOptions } from '../members/membership-change.ts';
import type { MembershipTarget } from '../members/membership-plan.ts';
import type { Membership } from '../members/membership.ts';
import type { Replacement } from '../members/replacement.ts';
import type { Merged } from '../merged/merged.ts';
import type { Takers } from '../requests/takers.ts';
import type { NodeView } from '../status/node-view.ts';
import { adminOpOf, adminOps } from './admin-ops.ts';
import { AdminRelay } from './admin-relay.ts';

/** The longest command for which a client can wait at the leader. */
const MAX_COMMAND_BYTES = 4096;
const MAX_TICKET_LENGTH = 64;
const MAX_WAIT_MS = 86_400_000;

/** The parts that carry out admin requests. */
export interface AdminParts {
  readonly core: RaftCore;
  readonly loop: TurnLoop;
  readonly transport: Transport;
  readonly replies: Replies;
  readonly hibernation: Hibernation;
  readonly membership: Membership;
  readonly newcomers: Newcomers;
  readonly leadership: Leadership;
  readonly merged: Pick<Merged, 'drop'>;
  readonly activation: Activation;
  readonly takers: Takers;
  readonly view: NodeView;
}

/**
 * Handles requests about the cluster itself: members, changes of membership, leadership transfers and explanations. The
 * leader handles changes; other nodes pass them on.
 */
export class Admin {
  readonly relay: AdminRelay;
  readonly #parts: AdminParts;

  constructor(parts: AdminParts) {
    this.#parts = parts;
    this.relay = new AdminRelay(parts.transport, parts.replies, parts.loop.runtime);
  }

  /**
   * Takes one admin frame of a client. The frame is copied before the call returns, and answered through `sink`, now or
   * later.
   */
  take(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { core, loop, replies, hibernation } = this.#parts;
    const frame = copyOf(bytes, start, end);
    const respond = (response: Uint8Array): void => {
      sink.out.bytes(response);
      replies.touch(sink);
      // Answers may come when no turn is due, or after the last one.
      if (loop.stopped) replies.flush();
      else loop.wake();
    };
    const op = adminOpOf(frame, 0, frame.length);
    const known = adminOps.get(op);
    // An admin request needs the current state, not that from before the leader paused its heartbeats. Clients that
    // wait for something to take do not end that pause.
    if (core.role !== 'leader' || known?.isRoutine !== true) hibernation.end();
    if (core.role === 'leader' || core.leader === 0 || known?.isLocal === true) {
      const recipient = recipientOf(sink);
      void this.#answer(frame, () => recipient.sink === null).then(respond);
    } else this.relay.pass(core.leader, frame, sink, op === 'waitToTake' ? stopWaiting(frame) : null);
  }

  /** Takes a request that the node `peer` has passed on. It is not passed on again. */
  takePassed(peer: NodeId, token: number, bytes: Uint8Array, start: number, end: number): void {
    void this.#answer(copyOf(bytes, start, end)).then((response) => {
      this.relay.answer(peer, token, response);
    });
  }

  /** Resolves to the whole response frame; never rejects. `isGone` says whether the client has left. */
  async #answer(frame: Uint8Array, isGone = (): boolean => false): Promise<Uint8Array> {
    const out = new ByteWriter(512);
    const requestId = frame.length < FRAME_HEADER_BYTES ? 0 : frameRequestId(frame, 0);
    try {
      const carryOut = reading(() =>
        this.#read(decodeFields(frame, FRAME_HEADER_BYTES, frame.length, 'admin'), isGone),
      );
      encodeResponse(out, requestId, Status.ok, encodeValue(await carryOut()));
    } catch (error) {
      const known = CordwoodError.is(error) ? error : internal(error);
      encodeErrorResponse(out, requestId, statusOfError(known), known.code, known.message);
    }
    return out.take();
  }

  /** Returns the function that carries the request out. */
  #read(request: Fields, isGone: () => boolean): () => object | Promise<object> {
    const op = request.string('op', 32);
    const known = adminOps.get(op)?.fields;
    // If a misspelt `dryrun` were ignored, the change itself would be made.
    if (known !== undefined) request.only(known);
    if (op === 'members') return () => this.#parts.view.members();
    if (op === 'explain') return () => this.#parts.view.explain();
    if (op === 'mergedDrop') {
      const what = droppedName(request);
      return async () => {
        await this.#parts.merged.drop(what);
        return {};
      };
    }
    if (op === 'waitToTake' || op === 'stopWaiting') return this.#readWait(op, request, isGone);
    const timeoutMs = request.has('timeoutMs') ? request.integer('timeoutMs', 86_400_000) : undefined;
    if (op === 'transfer') {
      const target = request.has('target') ? request.integer('target') : 0;
      return async () => ({ leader: await this.#parts.leadership.transfer(target, timeoutMs) });
    }
    if (op === 'activate') {
      const dryRun = request.flag('dryRun');
      return () => this.#parts.activation.activateAll({ dryRun, timeoutMs });
    }
    const replacement = op === 'replace' ? replacementOf(request) : null;
    const target = replacement === null ? targetOf(op, request, this.#parts.core.config) : null;
    const options: ChangeOptions = {
      dryRun: request.flag('dryRun'),
      force: request.flag('force'),
      expectedConfigIndex: request.has('expectedConfigIndex')
        ? request.integer('expectedConfigIndex')
        : undefined,
      timeoutMs,
    };
    return () =>
      replacement === null
        ? this.#parts.membership.reconfigure(target!, options)
        : this.#parts.membership.replace(replacement, this.#parts.newcomers, options);
  }

  #readWait(op: string, request: Fields, isGone: () => boolean): () => object | Promise<object> {
    const { core, loop, replies, takers } = this.#parts;
    const ticket = request.string('ticket', MAX_TICKET_LENGTH);
    if (op === 'stopWaiting')
      return () => {
        takers.leave(ticket);
        return {};
      };
    const command = request.get('command');
    if (!(command instanceof Uint8Array) || command.length > MAX_COMMAND_BYTES)
      throw bad(`command must be bytes, at most ${MAX_COMMAND_BYTES}`);
    const wait = {
      command: copyOf(command, 0, command.length),
      waitMs: request.integer('waitMs', MAX_WAIT_MS),
      waitedMs: request.has('waitedMs') ? request.integer('waitedMs', MAX_WAIT_MS) : 0,
      ticket,
      key: request.has('key') ? request.string('key', Limits.maxIdempotencyKeyBytes) : '',
      isGone,
    };
    return async () => {
      const why = core.leader === 0 ? replies.reason() : null;
      if (why !== null) throw new CordwoodError('NOT_LEADER', why);
      return { ready: await takers.wait(wait, loop.now) };
    };
  }
}

/** Returns the frame that ends the wait that `frame` asks for; null if it has no ticket. */
function stopWaiting(frame: Uint8Array): Uint8Array | null {
  try {
    const ticket = decodeFields(frame, FRAME_HEADER_BYTES, frame.length, 'admin').string('ticket');
    const out = new ByteWriter(128);
    encodeAdminRequest(out, 0, { op: 'stopWaiting', ticket });
    return out.take();
  } catch {
    return null;
  }
}

/** Blames mistakes in a request's fields on the client that sent it, not on another node. */
function reading<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'PROTOCOL_ERROR') throw error;
    throw new CordwoodError('MALFORMED', error.message, { cause: error });
  }
}

function droppedName(request: Fields): Uint8Array {
  const kind = request.string('kind', 16);
  const name = request.string('name');
  if (!Object.hasOwn(MergedKind, kind)) throw bad('kind must be counter, set or map');
  const bytes = Buffer.byteLength(name);
  if (bytes === 0 || bytes > MAX_MERGED_NAME_BYTES)
    throw bad(`name must have 1 to ${MAX_MERGED_NAME_BYTES} bytes`);
  return encodeDrop(MergedKind[kind as keyof typeof MergedKind], name);
}

function replacementOf(request: Fields): Replacement {
  return {
    id: request.integer('id'),
    by: request.has('by') ? request.integer('by') : undefined,
    address: request.has('address') ? request.string('address', MAX_ADDRESS_LENGTH) : undefined,
  };
}

/** Returns the status that makes a client do the right thing: try again, ask again, or report. */
function statusOfError(error: CordwoodError): Status {
  if (error.outcome === 'unknown') return Status.unknown;
  switch (error.code) {
    case 'NOT_LEADER':
    case 'NO_LEADER':
      return Status.noLeader;
    case 'SHUTTING_DOWN':
      return Status.shuttingDown;
    case 'UNSUPPORTED':
      return Status.unsupported;
    case 'MALFORMED':
      return Status.malformed;
    default:
      return Status.refused;
  }
}

function internal(cause: unknown): CordwoodError {
  const message = cause instanceof Error ? cause.message : String(cause);
  return new CordwoodError('OUTCOME_UNKNOWN', `admin: ${message}`, { cause });
}

/** Returns the members after the change that a request asks for. `config` is the configuration in force. */
function targetOf(op: string, request: Fields, config: Config): MembershipTarget {
  const { voters, learners } = config;
  switch (op) {
    case 'set':
      return {
        // Without `voters`, the members stay the same, and only their settings change.
        ...(request.has('voters')
          ? {
              voters: idsOf(request.get('voters'), 'voters'),
              learners: request.has('learners') ? idsOf(request.get('learners'), 'learners') : [],
            }
          : { voters, learners }),
        members: request.has('members') ? membersOf(request.get('members'), config) : [],
        ...(request.has('copies') ? { copies: request.get('copies') as number } : {}),
        ...(request.has('zones') ? { zones: request.get('zones') as number } : {}),
      };
    case 'add': {
      const id = request.integer('id');
      const zone = request.has('zone') ? { zone: request.string('zone') } : {};
      const members = [{ id, peerAddress: request.string('address', MAX_ADDRESS_LENGTH), ...zone }];
      const asLearner = request.flag('learner');
      if (asLearner)
        return { voters, learners: voters.includes(id) ? learners : withId(learners, id), members };
      return { voters: withId(voters, id), learners: without(learners, id), members };
    }
    case 'promote': {
      const id = request.integer('id');
      if (!learners.includes(id) && !voters.includes(id)) throw bad(`node ${id} is not a learner`);
      return { voters: withId(voters, id), learners: without(learners, id) };
    }
    case 'remove': {
      const id = request.integer('id');
      return { voters: without(voters, id), learners: without(learners, id) };
    }
    default:
      throw new CordwoodError('UNSUPPORTED', `admin: this node does not know ${JSON.stringify(op)}`);
  }
}

function idsOf(value: unknown, what: string): NodeId[] {
  if (!Array.isArray(value) || value.length > MAX_MEMBERS || !value.every((id) => Number.isSafeInteger(id)))
    throw bad(`${what} must be a list of node ids`);
  return value as NodeId[];
}

function membersOf(value: unknown, config: Config): Member[] {
  if (!Array.isArray(value) || value.length > MAX_MEMBERS) throw bad('members must be a list');
  return value.map((member: unknown) => {
    const { id, peerAddress, zone } = (member ?? {}) as Record<string, unknown>;
    // For a member that stays at its address, the request may name only a zone.
    const address = peerAddress ?? config.members.find((known) => known.id === id)?.peerAddress;
    if (!Number.isSafeInteger(id) || typeof address !== 'string')
      throw bad('members must be a list of {id, peerAddress}');
    return {
      id: id as NodeId,
      peerAddress: address,
      ...(zone === undefined ? {} : { zone: zone as string }),
    };
  });
}

function withId(ids: readonly NodeId[], id: NodeId): NodeId[] {
  return ids.includes(id) ? [...ids] : [...ids, id];
}

function without(ids: readonly NodeId[], id: NodeId): NodeId[] {
  return ids.filter((other) => other !== id);
}

/** The error for a request with a wrong value. */
function bad(message: string): CordwoodError {
  return new CordwoodError('BAD_OPTION', message);
}
