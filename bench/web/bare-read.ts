/**
 * The lower limit for a linearizable session read: sessions in memory, and one exchange of 24 bytes with another replica for
 * the reads of each iteration of the event loop. There is no Raft, no encoding and no failure handling.
 */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import session, { type SessionData } from 'express-session';

const MESSAGE_BYTES = 24;
const REQUEST = Buffer.alloc(MESSAGE_BYTES, 1);
const RESPONSE = Buffer.alloc(MESSAGE_BYTES, 2);

export interface BareLocation {
  readonly leaderPort: number;
  readonly isLeader: boolean;
}

export class BareReadStore extends session.Store {
  readonly #sessions = new Map<string, string>();
  /** The reads that have no request yet, and the reads of each request in flight. */
  #open: (() => void)[] = [];
  readonly #asked: (() => void)[][] = [];
  #peer: Socket | undefined;

  /** The followers ask the leader, and the leader asks the follower that connected first. */
  async link({ leaderPort, isLeader }: BareLocation): Promise<this> {
    if (isLeader)
      await once(createServer((socket) => this.#serve(socket)).listen(leaderPort, '127.0.0.1'), 'connection');
    while (this.#peer === undefined) {
      const socket = connect(leaderPort, '127.0.0.1');
      await once(socket, 'connect').then(
        () => this.#serve(socket),
        () => sleep(20),
      );
    }
    return this;
  }

  get(id: string, done: (error: unknown, data?: SessionData | null) => void): void {
    const answer = (): void => done(null, JSON.parse(this.#sessions.get(id) ?? 'null') as SessionData | null);
    if (this.#open.push(answer) > 1) return;
    setImmediate(() => {
      this.#asked.push(this.#open);
      this.#open = [];
      this.#peer!.write(REQUEST);
    });
  }

  set(id: string, data: SessionData, done?: () => void): void {
    this.#sessions.set(id, JSON.stringify(data));
    done?.();
  }

  destroy(id: string, done?: () => void): void {
    this.#sessions.delete(id);
    done?.();
  }

  #serve(socket: Socket): void {
    this.#peer ??= socket;
    socket.setNoDelay(true).on('error', () => undefined);
    // Loopback does not split such short messages.
    socket.on('data', (bytes: Buffer) => {
      for (let at = 0; at < bytes.length; at += MESSAGE_BYTES)
        if (bytes[at] === REQUEST[0]) socket.write(RESPONSE);
        else for (const answer of this.#asked.shift()!) answer();
    });
  }
}
