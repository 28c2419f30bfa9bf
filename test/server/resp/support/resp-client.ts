import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { until } from '../../../support/until.ts';

/** Returns a command as libraries send it. */
export function encode(...words: (string | Buffer)[]): Buffer {
  const parts = words.flatMap((word) => [`$${Buffer.byteLength(word)}\r\n`, word, '\r\n']);
  return Buffer.concat([`*${words.length}\r\n`, ...parts].map((part) => Buffer.from(part)));
}

/** A connection that keeps the bytes of the replies as they are. */
export class RespClient {
  readonly socket: Socket;
  readonly closed: Promise<unknown>;
  text = '';

  constructor(to: number | Socket) {
    this.socket = typeof to === 'number' ? connect({ port: to, host: '127.0.0.1' }) : to;
    this.socket.on('error', () => {});
    this.socket.on('data', (chunk: Buffer) => (this.text += chunk.toString('latin1')));
    this.closed = once(this.socket, 'close').catch(() => undefined);
  }

  /** Sends commands at once, and resolves to their replies with a space in place of each line break. */
  async say(...commands: (string | Buffer)[]): Promise<string> {
    const bytes = commands.map((one) => (typeof one === 'string' ? encode(...one.split(' ')) : one));
    this.socket.write(Buffer.concat([...bytes, encode('echo', 'END')]));
    const end = '$3\r\nEND\r\n';
    await until('the replies', () => this.text.endsWith(end) || this.socket.destroyed);
    const replies = this.text.endsWith(end) ? this.text.slice(0, -end.length) : this.text;
    this.text = '';
    return replies.replaceAll('\r\n', ' ').trimEnd();
  }
}

/** Sends text as `nc -N` does, and resolves to all that comes back. */
export async function typed(port: number, text: string | Buffer): Promise<string> {
  const client = new RespClient(port);
  client.socket.end(text);
  await client.closed;
  return client.text;
}
