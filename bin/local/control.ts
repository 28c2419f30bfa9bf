import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, realpathSync, rmSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { isServed } from '../../lib/transport/sockets.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { NodeReport } from '../cluster/node-table.ts';
import type { Partition } from './partition.ts';

/** `sun_path` holds 108 bytes on Linux and 104 on macOS, including the final zero. */
const MAX_SOCKET_PATH = 103;
const MAX_LINE_BYTES = 1 << 20;
/** While a long command is executed, an empty line at this interval shows that the supervisor is running. */
const ALIVE_MS = 1_000;
/** A supervisor that sends nothing for this long is suspended: the kernel still accepts connections for it. */
const SILENCE_MS = 10_000;

/** The commands that act on one node. */
export type NodeCommand = 'stop' | 'start' | 'restart' | 'kill' | 'pause' | 'resume';

/** A request on the control socket: one JSON line, answered with one JSON line. */
export interface ControlRequest {
  readonly command: NodeCommand | 'partition' | 'heal' | 'status' | 'down';
  readonly id?: number | undefined;
  readonly groups?: Partition;
}

export interface ControlReply {
  readonly ok: boolean;
  readonly message: string;
  readonly nodes?: readonly NodeReport[];
  /** Present in the reply to `status` while the network is partitioned. */
  readonly partition?: Partition;
}

type Handler = (request: ControlRequest) => Promise<ControlReply>;

/** Address at which the supervisor of the cluster in `dataDir` (an absolute path) listens. */
export function controlSocketPath(dataDir: string, platform: NodeJS.Platform = process.platform): string {
  const real = existsSync(dataDir) ? realpathSync(dataDir) : dataDir;
  const near = path.join(real, 'control.sock');
  if (platform !== 'win32' && Buffer.byteLength(near) <= MAX_SOCKET_PATH) return near;
  const name = createHash('sha256').update(real).digest('hex').slice(0, 16);
  // Windows has no sockets in directories, but it has pipes, whose names share one global namespace.
  if (platform === 'win32') return `\\\\?\\pipe\\cordwood-${name}`;
  return path.join(tmpdir(), `cordwood-${process.getuid?.() ?? 0}-${name}.sock`);
}

/**
 * Listens for commands. Resolves to null if another supervisor is already listening; a socket left behind by a killed
 * supervisor is replaced.
 */
export async function serveControl(socketPath: string, handle: Handler): Promise<Server | null> {
  for (let attempt = 0; attempt < 2; attempt++) {
    const server = createServer({ allowHalfOpen: true }, (socket) => serveOne(socket, handle));
    try {
      await once(server.listen({ path: socketPath, exclusive: true }), 'listening');
      // Later errors are about single connections that could not be accepted.
      return server.on('error', () => {});
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
    }
    if (await isServed(socketPath)) return null;
    removeControlSocket(socketPath);
  }
  return null;
}

export function removeControlSocket(socketPath: string): void {
  // A named pipe is not a file, and disappears with its process.
  if (process.platform !== 'win32') rmSync(socketPath, { force: true });
}

/** Sends one command. Resolves to null if no supervisor is running. */
export function sendControl(
  socketPath: string,
  request: ControlRequest,
  silenceMs: number = SILENCE_MS,
): Promise<ControlReply | null> {
  return new Promise((resolve, reject) => {
    const socket = connect(socketPath);
    socket.setTimeout(silenceMs, () => {
      socket.destroy();
      const text =
        'the `cordwood local up` process is not responding. If it was suspended with Ctrl-Z, resume it with fg';
      const outcome = request.command === 'status' ? 'not_applied' : 'unknown';
      reject(new CordwoodError('TIMEOUT', text, { outcome }));
    });
    let text = '';
    socket.setEncoding('utf8');
    // The socket is not half-closed, because Windows cannot close a named pipe in one direction only.
    socket.on('connect', () => socket.write(`${JSON.stringify(request)}\n`));
    socket.on('data', (chunk: string) => (text += chunk));
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT' || error.code === 'ECONNREFUSED') resolve(null);
      else reject(error);
    });
    socket.on('close', () => {
      if (text.trim() !== '' && text.endsWith('\n')) resolve(JSON.parse(text) as ControlReply);
      else reject(new Error('the local cluster stopped before it replied to the command'));
    });
  });
}

function serveOne(socket: Socket, handle: Handler): void {
  let text = '';
  let taken = false;
  socket.setEncoding('utf8');
  socket.on('error', () => {});
  socket.on('end', () => {
    if (!taken) socket.end();
  });
  socket.on('data', (chunk: string) => {
    text += chunk;
    if (text.length > MAX_LINE_BYTES) socket.destroy();
    const newline = text.indexOf('\n');
    if (taken || newline === -1) return;
    taken = true;
    const alive = setInterval(() => socket.write('\n'), ALIVE_MS);
    void answer(text.slice(0, newline), handle).then((reply) => {
      clearInterval(alive);
      socket.end(`${JSON.stringify(reply)}\n`);
    });
  });
}

async function answer(line: string, handle: Handler): Promise<ControlReply> {
  try {
    return await handle(JSON.parse(line) as ControlRequest);
  } catch (error) {
    return { ok: false, message: (error as Error).message };
  }
}
