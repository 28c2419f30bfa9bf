import { readFile } from 'node:fs/promises';
import type { AddressInfo, Server } from 'node:net';
import { type Address, formatAddress } from '../../protocol/address.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { Logger } from '../util/logger.ts';
import { pause, type Runtime, systemRuntime, throwIfAborted } from '../util/runtime.ts';
import type { PortCheck } from './open-port.ts';
import { listen, type PortKind } from './sockets.ts';

/** What to wait for if a port cannot be opened yet. If an outgoing connection holds it, the node always waits a while. */
export interface ListenWait {
  /** Wait without limit until this host has the address, and its name resolves: both come late after a power cut. */
  readonly forAddress?: boolean | undefined;
  /** How long to wait for a port on which another process listens. Default 0. */
  readonly inUseMs?: number | undefined;
  /** Ends the wait with `ABORTED`. */
  readonly signal?: AbortSignal | undefined;
  /** Gets a warning about what the node is waiting for. */
  readonly logger?: Pick<Logger, 'warn'> | undefined;
  readonly runtime?: Runtime | undefined;
  /** May refuse the address, before any connection is accepted. */
  readonly check?: PortCheck | undefined;
}

const RETRY_MS = 250;
const REMIND_MS = 60_000;
/** An open connection may last for days. */
const OPEN_CONNECTION_MS = 15_000;
/** Linux keeps the port of a closed connection for 60 s. */
const CLOSED_CONNECTION_MS = 90_000;

/** The system's errors for an address that the host may get later. */
const LATE: ReadonlySet<unknown> = new Set(['EADDRNOTAVAIL', 'ENOTFOUND', 'EAI_AGAIN', 'EAI_FAIL']);

/** Why a port cannot be opened yet. */
interface Obstacle {
  readonly error: CordwoodError;
  /** How long it is worth waiting, counted from the first attempt. */
  readonly timeoutMs: number;
}

/**
 * Opens a port of this node like `listen`, and retries as long as the failure may be transient.
 *
 * @throws CordwoodError `ADDRESS_IN_USE`, `BAD_OPTION`, `ABORTED`
 */
export async function listenPatiently(
  kind: PortKind,
  address: Address,
  wait: ListenWait = {},
): Promise<Server> {
  wait.check?.(address);
  const server = await listenWhenFree(kind, address, wait);
  try {
    const { address: host, port } = server.address() as AddressInfo;
    wait.check?.({ host, port });
    return server;
  } catch (error) {
    server.close();
    throw error;
  }
}

async function listenWhenFree(kind: PortKind, address: Address, wait: ListenWait): Promise<Server> {
  const { logger, runtime = systemRuntime, signal } = wait;
  const begunMs = runtime.now();
  let toldMs = -Infinity;
  for (;;) {
    try {
      return await listen(kind, address);
    } catch (cause) {
      const { error, timeoutMs } = await obstacleOf(cause as CordwoodError, address, wait);
      const nowMs = runtime.now();
      if (nowMs - begunMs >= timeoutMs) throw error;
      if (nowMs - toldMs >= REMIND_MS) {
        toldMs = nowMs;
        const seconds = Math.round((nowMs - begunMs) / 1000);
        logger?.warn({ seconds }, `waiting for the ${kind} address: ${error.message}`);
      }
    }
    await pause(runtime, RETRY_MS);
    throwIfAborted(signal, 'startup was aborted');
  }
}

async function obstacleOf(
  error: CordwoodError,
  { host, port }: Address,
  wait: ListenWait,
): Promise<Obstacle> {
  if (error.code !== 'ADDRESS_IN_USE') {
    const isLate = LATE.has((error.cause as NodeJS.ErrnoException | undefined)?.code);
    return { error, timeoutMs: isLate && wait.forAddress === true ? Infinity : 0 };
  }
  const { inUseMs = 0 } = wait;
  const holder = await portHolder(port);
  if (holder === 'listener') return { error, timeoutMs: inUseMs };
  // The port has been released since, or the system does not report who holds it.
  if (holder === null) return { error, timeoutMs: Math.max(inUseMs, 2 * RETRY_MS) };
  const message =
    `nothing listens on ${formatAddress(host, port)}, but the system has given the port to an outgoing connection` +
    `${holder === 'closed' ? ', which has closed and will release the port within a minute' : ''}. To prevent this, choose a port ` +
    `below 32768, or reserve it: sysctl net.ipv4.ip_local_reserved_ports=${port}`;
  return {
    error: new CordwoodError('ADDRESS_IN_USE', message, { cause: error.cause }),
    timeoutMs: Math.max(inUseMs, holder === 'closed' ? CLOSED_CONNECTION_MS : OPEN_CONNECTION_MS),
  };
}

/** Values of the column `st` in Linux's tables of sockets: `LISTEN`, and the states after a `close`. */
const LISTENING = '0A';
const CLOSED: ReadonlySet<string> = new Set(['04', '05', '06', '09', '0B']);

/**
 * Finds out what holds a TCP port of this host: a listener, or a connection that is open or closed. Null if nothing
 * does, or the system does not tell.
 */
export async function portHolder(port: number): Promise<'listener' | 'open' | 'closed' | null> {
  const tables = await Promise.all(
    ['tcp', 'tcp6'].map((name) => readFile(`/proc/net/${name}`, 'latin1').catch(() => '')),
  );
  const hex = port.toString(16).toUpperCase().padStart(4, '0');
  const row = new RegExp(`^ *\\d+: \\w+:${hex} \\w+:\\w+ (\\w\\w) `, 'gm');
  const states = [...tables.join('').matchAll(row)].map(([, state]) => state!);
  if (states.length === 0) return null;
  if (states.includes(LISTENING)) return 'listener';
  return states.every((state) => CLOSED.has(state)) ? 'closed' : 'open';
}
