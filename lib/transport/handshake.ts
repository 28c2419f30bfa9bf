import { CLIENT_MAGIC, PEER_MAGIC } from '../../protocol/constants.ts';
import { encodeError } from '../../protocol/client/client-codec.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { nextFrameEnd } from '../../protocol/frame-splitter.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import {
  type Hello,
  MAX_HANDSHAKE_BYTES,
  PeerFeature,
  type PeerIntroduction,
  type PeerRefusal,
} from '../../protocol/peer/peer-handshake.ts';
import { VERSION } from '../util/version.ts';
import type { PeerIdentity } from './transport.ts';
import type { TransportContext, TransportLimits } from './transport-options.ts';

/**
 * Collects the first bytes of a connection: `offsetBytes` of preamble, then one frame. Keeps at most
 * `MAX_HANDSHAKE_BYTES`, however much is sent.
 */
export class HandshakeBuffer {
  bytes: Buffer = Buffer.alloc(0);
  readonly #offsetBytes: number;
  #overflown = false;

  constructor(offsetBytes: number) {
    this.#offsetBytes = offsetBytes;
  }

  append(chunk: Uint8Array): void {
    const room = this.#offsetBytes + MAX_HANDSHAKE_BYTES - this.bytes.length;
    if (chunk.length > room) this.#overflown = true;
    this.bytes = Buffer.concat([this.bytes, chunk.subarray(0, room)]);
  }

  /**
   * Whether the frame is whole; it is then in `bytes[offsetBytes, bytes.length)`.
   *
   * @throws CordwoodError `PROTOCOL_ERROR` or `TOO_LARGE`. Nothing may follow the frame before it is answered.
   */
  isWhole(): boolean {
    if (this.bytes.length <= this.#offsetBytes) return false;
    const end = nextFrameEnd(this.bytes, this.#offsetBytes, this.bytes.length, MAX_HANDSHAKE_BYTES);
    if (end === -1) return false;
    if (end !== this.bytes.length || this.#overflown) {
      throw new CordwoodError('PROTOCOL_ERROR', 'the peer sent data before the handshake was complete');
    }
    return true;
  }
}

/** How this node introduces itself to the node `to`. */
export function introductionTo(
  context: Pick<TransportContext, 'identity' | 'policy' | 'tls'> & {
    readonly limits: Pick<TransportLimits, 'maxFrameBytes'>;
  },
  to: number,
): PeerIntroduction {
  const { identity, limits, policy } = context;
  return {
    clusterId: identity.clusterId,
    from: identity.nodeId,
    to,
    incarnation: identity.incarnation,
    clientAddress: identity.clientAddress,
    maxFrameBytes: limits.maxFrameBytes,
    features: [...(identity.features ?? []), ...(context.tls === undefined ? [] : [PeerFeature.tls])],
    release: VERSION,
    ...(identity.peerAddress === undefined ? {} : { peerAddress: identity.peerAddress }),
    ...(policy === undefined ? {} : { configIndex: policy.configIndex, timeMs: policy.timeMs }),
    ...(policy?.clusterIdentity === undefined ? {} : { clusterIdentity: policy.clusterIdentity }),
    ...(identity.leaseMs === undefined ? {} : { leaseMs: identity.leaseMs }),
    ...(identity.priority === undefined ? {} : { priority: identity.priority }),
  };
}

/** Whether `bytes`, as far as they have arrived, begin like a connection from a peer. */
export function looksLikePeer(bytes: Uint8Array): boolean {
  for (let i = 0; i < PEER_MAGIC.length && i < bytes.length; i++)
    if (bytes[i] !== PEER_MAGIC[i]) return false;
  return true;
}

/** The first byte of a connection that begins with a TLS handshake. */
export const TLS_HANDSHAKE = 0x16;

/** Describes a connection that does not come from a peer, or comes from a peer that encrypts while this node cannot. */
export function describeForeignBytes(bytes: Uint8Array): string {
  return bytes[0] === TLS_HANDSHAKE
    ? 'is encrypted, but this node has no certificate: start this node with --certs'
    : 'is not from a cluster peer';
}

/** Returns an explanation for a client that is not a peer: in HTTP, in the client protocol, or as a line of text. */
export function answerToForeignBytes(bytes: Uint8Array, clientAddress: string): Uint8Array {
  const message = `this is the port of cluster peers; clients connect to ${clientAddress || 'the client port'}`;
  if (bytes[0] === CLIENT_MAGIC[0]) {
    const out = new ByteWriter(256);
    encodeError(out, 'PROTOCOL_ERROR', message);
    return out.take();
  }
  const hint = bytes[0] === TLS_HANDSHAKE ? ', and this node was started without --certs' : '';
  const line = `cordwood: ${message}${hint}\r\n`;
  const text = Buffer.from(bytes.subarray(0, 8)).toString('latin1');
  if (!/^(GET|HEAD|POST|PUT|DELETE|OPTIONS|PATCH|TRACE|CONNECT) ?/.test(text)) return Buffer.from(line);
  return Buffer.from(
    'HTTP/1.1 421 Misdirected Request\r\nContent-Type: text/plain; charset=utf-8\r\n' +
      `Content-Length: ${Buffer.byteLength(line)}\r\nConnection: close\r\n\r\n${line}`,
  );
}

/**
 * Refuses the second of two processes that run on copies of one directory: they would end each other's connections
 * again and again. Peers continue with the process that answers at the address where they look for the node;
 * `answering` is the address which that process reports.
 */
export function judgeTwin(hello: Hello, answering: string | undefined): PeerRefusal | null {
  const { from, peerAddress } = hello;
  if (answering === undefined || peerAddress === undefined || peerAddress === answering) return null;
  return {
    code: 'WRONG_NODE',
    message:
      `node ${from} answers at ${answering}, but another process that claims to be node ${from} connected ` +
      `from ${peerAddress}: check whether that process runs on a copy of the data directory`,
  };
}

/** The refusal for a node that is not a member. */
export function unknownPeer(hello: Hello, identity: PeerIdentity): PeerRefusal {
  return {
    code: 'UNKNOWN_PEER',
    message: `node ${hello.from} is not a member of this cluster according to the configuration on node ${identity.nodeId}`,
  };
}

/** Why the side that dialled `peer` refuses the sender of `welcome`; null if it accepts it. */
export function judgeWelcome(
  welcome: PeerIntroduction,
  identity: PeerIdentity,
  peer: number,
): PeerRefusal | null {
  if (welcome.from === peer) return judgeIdentity(welcome, identity);
  return { code: 'WRONG_NODE', message: `node ${welcome.from} answers at the address of node ${peer}` };
}

/** Why the node of `identity` refuses `other`; null if it accepts it. Membership is not checked here. */
export function judgeIdentity(other: PeerIntroduction, identity: PeerIdentity): PeerRefusal | null {
  if (identity.nodeId === 0)
    return { code: 'UNKNOWN_PEER', message: 'the node at this address has no data and no id yet' };
  if (other.clusterId !== identity.clusterId) {
    return {
      code: 'WRONG_CLUSTER',
      message: `node ${other.from} belongs to cluster ${other.clusterId}, but node ${identity.nodeId} belongs to cluster ${identity.clusterId}`,
    };
  }
  if (other.to !== identity.nodeId) {
    return {
      code: 'WRONG_NODE',
      message: `node ${other.from} meant to reach node ${other.to}, but node ${identity.nodeId} answered`,
    };
  }
  if (other.from === identity.nodeId) {
    return {
      code: 'WRONG_NODE',
      message: `another node also claims to be node ${identity.nodeId}: give each node a unique ID`,
    };
  }
  return null;
}
