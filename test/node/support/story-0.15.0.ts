// Run directly, this writes test/fixtures/data-0.15.0.json.gz to stdout: a renamed cluster with its identity, and its backups.
// What is in the repository must stay as it is.
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Client, type NodeOptions, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { silent } from '../../../lib/util/logger.ts';
import { cordwood } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { pack } from './packed-files.ts';

export const ADDRESS = '127.0.0.1:1';

export function startNamed(
  dataDir: string,
  clusterName: string,
  more: Pick<NodeOptions, 'backupTo' | 'formerClusterName'> = {},
): Promise<RaftNode> {
  return RaftNode.start({
    id: 1,
    cluster: [ADDRESS],
    peerListen: '127.0.0.1:0',
    dataDir,
    clusterName,
    logger: silent,
    ...more,
  });
}

async function record(): Promise<Buffer> {
  const out = fs.mkdtempSync(path.join(tmpdir(), 'cordwood-story-'));
  const backupTo = `${out}/bucket`;
  for (const [name, formerClusterName] of [['shop'], ['production', 'shop']] as const) {
    await using node = await startNamed(`${out}/renamed`, name, { backupTo, formerClusterName });
    const server = await startServer({ node, listen: { port: 0 } });
    await Client.local(node).stack('names').push(name);
    const { commitIndex } = node.status();
    await until('the backup', () => node.metrics().backup!.shippedIndex >= commitIndex);
    if (formerClusterName === undefined) await node.takeSnapshot();
    else await cordwood(['backup', `${out}/file.backup`, '--addr', server.address]);
    await server.close();
  }
  await cordwood(['restore', backupTo, '--cluster', ADDRESS, '--id', '1', '--data', `${out}/restored`]);
  const packed = pack(out);
  fs.rmSync(out, { recursive: true });
  return packed;
}

if (/story-0\.15\.0\.[jt]s$/.test(process.argv[1] ?? '')) process.stdout.write(await record());
