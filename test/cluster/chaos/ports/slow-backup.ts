import { type ClientRequest, type IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { createWriteStream, readFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from '../../../../lib/built-in/client.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { cordwood } from '../../../support/run-program.ts';
import { TestNode } from '../../../support/cluster/test-node.ts';
import { until } from '../../../support/until.ts';
import { LongSteps } from './long-steps.ts';
import { SecuredNodes } from './secured-nodes.ts';

/** How a backup went that was read slowly. */
export interface SlowBackup {
  readonly bytes: number;
  /** Whether `cordwood inspect` finds the backup complete. */
  readonly isWhole: boolean;
  /** By how much the node's memory grew at most while the backup was read. */
  readonly grownBytes: number;
  /** The same, but only while it was read slowly. */
  readonly grownWhileSlowBytes: number;
  /** Number of elections from the first value to the end of the backup. */
  readonly elections: number;
  /** Number of values that a cluster made from the backup lacks. */
  readonly lost: number;
}

export interface SlowBackupOptions {
  readonly nodes: number;
  readonly megabytes: number;
  /** How fast the client reads at first. */
  readonly bytesPerSecond: number;
  /** So much is read slowly, and the rest at full speed: 4 GiB at 400 KB a second would take three hours. */
  readonly slowBytes: number;
  /** Is told every few seconds how far the backup is. */
  readonly say?: (line: string) => void;
}

/** Large values, so that the state is made quickly. */
const VALUE_BYTES = 1 << 20;
const PUSHES_AT_A_TIME = 16;

/** A client reads a backup over TLS, much more slowly than the node could send it. */
export async function slowBackup(options: SlowBackupOptions): Promise<SlowBackup> {
  const nodes = await SecuredNodes.open({
    nodes: options.nodes,
    clients: { app: { rights: ['read', 'write'] }, ops: { rights: ['backup'] } },
  });
  const { cluster } = nodes;
  const steps = new LongSteps(options.say ?? (() => undefined));
  try {
    const node = await cluster.settled();
    const term = await termOf(node);
    const client = await cluster.client({ ...nodes.credentials('app'), timeoutMs: 120_000 });
    const value = new Uint8Array(VALUE_BYTES);
    // Stacks hold 4 GiB at most, and so do queues.
    const queue = client.queue('large');
    let pushed = 0;
    const pushSome = async (): Promise<void> => {
      while (pushed < options.megabytes) {
        steps.at('values are pushed', pushed * VALUE_BYTES, options.megabytes * VALUE_BYTES);
        await (pushed++ % 2 === 0 ? client.stack('large').push(value) : queue.push(value));
      }
    };
    await Promise.all(Array.from({ length: PUSHES_AT_A_TIME }, pushSome));
    steps.begin('the backup is asked for');
    const { tls, tokenFile } = nodes.credentials('ops');
    // A node that collected the whole backup would do so before it sent the headers.
    const before = await node.rssBytes();
    const answer = await answerTo(
      request(`https://${node.address}/v1/admin/backup`, {
        agent: false,
        ca: readFileSync(tls.ca),
        headers: { authorization: `Bearer ${readFileSync(tokenFile, 'utf8')}`, 'x-timeout-ms': '60000' },
      }),
    );
    const file = path.join(cluster.dir, 'slow.backup');
    let [bytes, grownBytes, grownWhileSlowBytes, weighedAt] = [0, 0, 0, 0];
    // With the default, each TLS record would wait for a write of its own: 10,000 times, on a busy computer for milliseconds.
    const out = createWriteStream(file, { highWaterMark: 4 << 20 });
    for await (const chunk of answer as AsyncIterable<Buffer>) {
      bytes += chunk.length;
      if (!out.write(chunk)) await new Promise<void>((resolve) => out.once('drain', () => resolve()));
      if (bytes < options.slowBytes) await delay((chunk.length / options.bytesPerSecond) * 1000);
      if (bytes - weighedAt < VALUE_BYTES) continue;
      weighedAt = bytes;
      steps.at(bytes < options.slowBytes ? 'it is read slowly' : 'it is read', bytes);
      grownBytes = Math.max(grownBytes, (await node.rssBytes()) - before);
      if (bytes < options.slowBytes) grownWhileSlowBytes = grownBytes;
    }
    await new Promise<void>((resolve) => out.end(() => resolve()));
    const elections = (await cluster.settled()).id === node.id ? (await termOf(node)) - term : 1;
    steps.begin('the file is checked');
    const { code } = await cordwood(['inspect', file]);
    await Promise.all(cluster.nodes.map((one) => one.kill()));
    steps.begin('a cluster is made of it');
    const lost = options.megabytes - (await restoredValues(cluster.dir, file));
    return {
      bytes,
      isWhole: answer.complete && code === 0,
      grownBytes,
      grownWhileSlowBytes,
      elections,
      lost,
    };
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
  } finally {
    await cluster.close();
  }
}

async function termOf(node: TestNode): Promise<number> {
  return (await until('the status of a node', () => node.status())).term;
}

/** Makes a cluster of one node from the backup. Returns how many values that has. */
async function restoredValues(dir: string, file: string): Promise<number> {
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const place = { dir: path.join(dir, 'restored'), cluster: `127.0.0.1:${peerPort}` };
  const { code, stderr } = await cordwood(['restore', file, '--data', place.dir, '--cluster', place.cluster]);
  if (code !== 0) throw new Error(`the backup was not restored: ${stderr}`);
  const node = new TestNode({ id: 1, clientPort, peerPort, ...place, args: [] });
  node.start();
  try {
    await until('the restored node to lead', async () => (await node.status())?.role === 'leader', 300_000);
    const client = await Client.connect({ addresses: [node.address], timeoutMs: 60_000 });
    const size =
      (await client.stack('large').size()) + ((await client.queue('large').status())?.waiting ?? 0);
    await client.close();
    return size;
  } finally {
    await node.kill();
  }
}

function answerTo(asked: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    asked.on('error', reject);
    asked.on('response', (answer) => {
      if (answer.statusCode === 200) resolve(answer);
      else reject(new Error(`the backup was refused with ${answer.statusCode}`));
    });
    asked.end();
  });
}
