import { connect } from 'node:net';
import path from 'node:path';
import type { DiskCounters } from '../../support/probes/disk-counters.ts';
import type { Point, PointSpec } from '../../support/load/measure.ts';
import { type Absent, type Contestant, Meter } from '../contestant.ts';
import { NO_REDIS, startRedisGroup } from './redis-server.ts';
import { type PipelineProtocol, runPipelineLoad } from './pipeline-load.ts';

const MINUS = 0x2d;
const DOLLAR = 0x24;
const LINE_FEED = 0x0a;
const KEY = 'bench';

/**
 * Redis with an append-only file and fsync always. A single Redis does not survive the loss of its disk. With
 * `replicas`, each push is followed by WAIT 1, so that one of two replicas has it, too (failover still needs an
 * operator).
 */
export async function startRedis(
  directory: string,
  disk: DiskCounters,
  replicas: boolean,
): Promise<Contestant | Absent> {
  const name = replicas ? 'redis+wait' : 'redis';
  const group = await startRedisGroup(path.join(directory, name), replicas ? 2 : 0);
  if (group === null) return { name, why: NO_REDIS };
  return {
    name,
    terms: replicas
      ? 'append-only file, fsync always, 2 replicas, WAIT 1 after each push; no automatic failover'
      : 'one server, append-only file, fsync always; a copy on one disk only',
    measure: (spec) => measureRedis(name, group.port, replicas, new Meter(disk, group.pids), spec),
    stop: () => group.kill(),
  };
}

async function measureRedis(
  name: string,
  port: number,
  wait: boolean,
  meter: Meter,
  spec: PointSpec,
): Promise<Point | null> {
  if (!['push', 'pop', 'top'].includes(spec.operation)) return null;
  if (spec.operation !== 'push') await call(port, ['LPUSH', KEY, '-'.repeat(spec.valueBytes)]);
  const figures = await runPipelineLoad(protocol(spec, wait), port, spec, meter);
  await call(port, ['DEL', KEY]);
  return meter.point(name, spec, figures);
}

function protocol({ operation, valueBytes }: PointSpec, wait: boolean): PipelineProtocol {
  const padding = '-'.repeat(valueBytes);
  const suffix = wait && operation !== 'top' ? command(['WAIT', '1', '0']) : '';
  const fixed = operation === 'top' ? command(['LINDEX', KEY, '0']) : command(['LPOP', KEY]);
  const answers = suffix === '' ? 1 : 2;
  return {
    request: (number) =>
      Buffer.from(
        (operation === 'push'
          ? command(['LPUSH', KEY, `${String(number).padStart(12, '0')}${padding}`.slice(0, valueBytes)])
          : fixed) + suffix,
      ),
    answerEnd: (bytes, at, end) => {
      for (let i = 0; i < answers && at !== -1; i++) at = lineEnd(bytes, at, end);
      return at;
    },
  };
}

/** Returns the position after one reply: a line, or a line with a length and that many bytes. */
function lineEnd(bytes: Buffer, at: number, end: number): number {
  const line = bytes.indexOf(LINE_FEED, at);
  if (line === -1 || line >= end) return -1;
  if (bytes[at] === MINUS) throw new Error(`redis: ${bytes.toString('latin1', at + 1, line - 1)}`);
  if (bytes[at] !== DOLLAR) return line + 1;
  const length = Number(bytes.toString('latin1', at + 1, line - 1));
  const next = length < 0 ? line + 1 : line + 1 + length + 2;
  return next <= end ? next : -1;
}

function command(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join('')}`;
}

/** Sends one command on a new connection; resolves to the first bytes of the answer. */
function call(port: number, words: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, '127.0.0.1', () => socket.write(command(words)));
    socket.once('error', reject);
    socket.once('data', (data) => {
      socket.destroy();
      resolve(data.toString('latin1'));
    });
  });
}
