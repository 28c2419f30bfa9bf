// One of three nodes is slow or frozen while a client overwrites the same data. The leader's memory must not grow with it.
import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import path from 'node:path';
import { Client } from '../../../lib/built-in/client.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand } from '../../../protocol/client/client-codec.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { peakMibOf } from '../../operations/support/crowds.ts';
import { BinaryClient } from '../../server/support/binary.ts';
import { distDirectory } from '../../support/built.ts';
import { TestNode } from '../../support/cluster/test-node.ts';
import { freePorts } from '../../support/free-ports.ts';
import { narrowLink } from '../../support/narrow-link.ts';
import type { Test } from '../../support/tap.ts';
import { testDir } from '../../support/test-dir.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';
import {
  nodeCertificate,
  writeCertificates,
} from '../../transport/certificates/support/certificate-files.ts';

export interface SlowPeer {
  readonly fault: 'slow' | 'frozen';
  readonly valueBytes: number;
  /** The leader's peak is read after this amount, and again after ten times as much. */
  readonly firstMb: number;
  readonly hasTls?: boolean;
  readonly isLearner?: boolean;
  /** Whether the client writes CRDTs, which do not pass through the log. */
  readonly isMerged?: boolean;
  /** What else waits meanwhile: the answers to requests that the slow node forwards, or a client that reads no backup. */
  readonly beside?: 'forwarded requests' | 'a backup';
}

const LIMIT_MIB = 512;
/** The queues of one peer's connections hold up to 105 MiB, and may fill only after the first amount. */
const MAX_GROWTH_MIB = 128;
const SLOW_BYTES_PER_SECOND = 200_000;
/** Gives a snapshot a size that the slow node does not receive before the end. */
const BALLAST_MB = 20;

async function startNodes(t: Test, hasTls: boolean) {
  const dir = testDir(t);
  // A node that runs from the sources needs 200 MiB more.
  const program = path.join(distDirectory(), 'bin/cordwood.js');
  const ports = await freePorts(6);
  const link = await narrowLink(t, ports[5]!, Infinity);
  const cluster = [ports[3], ports[4], link.port].map((port) => `127.0.0.1:${port}`).join();
  const nodes = [1, 2, 3].map((id) => {
    const args = [`--max-memory-mb=${LIMIT_MIB}`, '--election-timeout-ms=3000', '--snapshot-log-mb=32'];
    if (id === 3) args.push(`--peer-listen=127.0.0.1:${ports[5]}`);
    if (hasTls) {
      const certs = writeCertificates(path.join(dir, `certs${id}`), nodeCertificate(id));
      args.push(`--certs=${certs}`, '--peer-tls=require-all');
    }
    return new TestNode({
      id,
      clientPort: ports[id - 1]!,
      peerPort: ports[id + 2]!,
      cluster,
      dir,
      args,
      program,
    });
  });
  t.teardown(() => Promise.all(nodes.map((node) => node.kill())));
  for (const node of nodes) node.start();
  await until('all nodes', () => nodes.every(({ ready }) => ready));
  return { dir, link, nodes };
}

/** Returns a function that makes `far` forward a pop, whose answer of 1 MB must return over the slow link. */
async function forwarder(t: Test, client: Client, far: TestNode): Promise<() => Promise<void>> {
  const caller = new BinaryClient(far.clientPort);
  t.teardown(() => caller.destroy());
  await caller.frame(1);
  let requestId = 0;
  return async () => {
    await client.stack('forwarded').push('x'.repeat(1e6), { maxSize: 2, dropOldest: true });
    const pop = new ByteWriter();
    encodeCommand(pop, ++requestId, 0, 0, 0, encodeValue([StackOp.pop, 'forwarded']));
    caller.socket.write(pop.take());
  };
}

export async function checkSlowPeer(t: Test, row: SlowPeer): Promise<void> {
  const { dir, link, nodes } = await startNodes(t, row.hasTls === true);
  const [leader, , far] = nodes as [TestNode, TestNode, TestNode];
  await using client = await Client.connect({
    addresses: [leader.address],
    timeoutMs: 120_000,
    connectTimeoutMs: PATIENCE_MS,
  });
  await until('node 1 to lead', () => client.admin.transferLeadershipTo(1).catch(() => false));
  if (row.isLearner === true) await client.admin.set({ voters: [1, 2], learners: [3] });
  for (let n = 0; n < BALLAST_MB; n++) await client.stack('ballast').push(Buffer.alloc(1e6, n));

  if (row.fault === 'slow') link.bytesPerSecond = SLOW_BYTES_PER_SECOND;
  else far.freeze();
  if (row.beside === 'a backup') {
    const download = get(`${leader.url}/v1/admin/backup`, (response) => response.pause()).on(
      'error',
      () => {},
    );
    t.teardown(() => download.destroy());
  }
  const forward = row.beside === 'forwarded requests' ? await forwarder(t, client, far) : null;

  const entries = row.isMerged === true ? client.merged.map('m') : client.map('m');
  const put = (value: Buffer): Promise<unknown> => entries.put('one', value);
  const inFlight = Math.min(2000, Math.ceil(1e6 / row.valueBytes));
  const value = Buffer.alloc(row.valueBytes, 7);
  const write = async (mb: number): Promise<number> => {
    for (let bytes = 0; bytes < mb * 1e6; bytes += inFlight * row.valueBytes) {
      await Promise.all(Array.from({ length: inFlight }, () => put(value)));
      await forward?.();
    }
    return peakMibOf(leader);
  };
  const firstMib = await write(row.firstMb);
  const lastMib = await write(9 * row.firstMb);
  t.equal((await leader.status())?.role, 'leader');
  const peaks = `${firstMib} MiB after ${row.firstMb} MB, and ${lastMib} MiB after ten times as much`;
  t.ok(lastMib <= LIMIT_MIB && lastMib - firstMib <= MAX_GROWTH_MIB, peaks);

  const last = Buffer.alloc(row.valueBytes, 8);
  await put(last);
  link.bytesPerSecond = Infinity;
  far.thaw();
  const { lastIndex } = (await leader.status())!;
  await until('node 3 to catch up', async () => ((await far.status())?.appliedIndex ?? 0) >= lastIndex);
  const route = row.isMerged === true ? 'merged/maps/m/one' : 'maps/m/one?level=local';
  await until('the last value on node 3', async () => {
    const text = await (await fetch(`${far.url}/v1/${route}`)).text();
    return text.includes(last.toString('base64'));
  });
  t.notMatch(
    readFileSync(path.join(dir, '3.log'), 'utf8'),
    /checksum|MALFORMED/,
    'no wrong byte has arrived',
  );
}
