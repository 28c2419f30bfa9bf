import { readdirSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { Client, combine, RaftNode, type SnapshotView, wrapMachine } from '../../lib/index.ts';
import { MapPart } from '../../lib/primitives.ts';
import { divertWarnings } from '../../lib/util/warn-once.ts';
import t, { type Test } from '../support/tap.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { BlobMachine } from './support/blob-machine.ts';

const ignore = (): void => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
const FAILURES: Record<string, () => unknown> = {
  throws: () => {
    throw new Error('cannot unlink');
  },
  rejects: () => Promise.reject(new Error('cannot unlink')),
};

async function start(t: Test, isCombined: boolean) {
  const views = { open: 0, release: (): unknown => undefined };
  const snapshot = (): SnapshotView => {
    views.open++;
    return { chunks: () => [Buffer.of(1)], release: () => (views.open--, views.release()) };
  };
  const base = wrapMachine(new BlobMachine(), { snapshot });
  const machine = isCombined ? combine({ name: 'blob', base, parts: [new MapPart()] }) : base;
  const dataDir = testDir(t);
  const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir, machine, logger });
  t.teardown(() => node.close());
  await node.ready();
  const client = Client.local(node);
  if (isCombined) await client.map('m').put('k', 1);
  await client.send(1);
  const warnings: string[] = [];
  divertWarnings((code, message) => code === 'CORDWOOD_SNAPSHOT_RELEASE' && warnings.push(message));
  return { node, client, views, dataDir, warnings };
}

for (const [name, fail] of Object.entries(FAILURES))
  for (const isCombined of [false, true])
    t.test(
      `a release() that ${name} fails only its snapshot or backup (combined: ${isCombined})`,
      async (t) => {
        const { node, client, views, dataDir, warnings } = await start(t, isCombined);
        views.release = fail;
        await client.send(2);
        await t.rejects(node.takeSnapshot(), { code: 'MACHINE_FAILED', message: /cannot unlink/ });
        await until('the incomplete snapshot to be removed', () =>
          readdirSync(dataDir, { recursive: true, encoding: 'utf8' }).every(
            (file) => !/snap.*\.tmp$/.test(file),
          ),
        );
        await t.rejects(buffer(await node.backup()), /cannot unlink/);
        const aborter = new AbortController();
        await node.backup({ signal: aborter.signal });
        aborter.abort();
        t.match(await until('a warning', () => warnings[0]), /cannot unlink/);

        views.release = () => Promise.resolve();
        await t.resolves(node.takeSnapshot());
        await t.resolves(buffer(await node.backup()));
        await node.close();
        t.equal(views.open, 0, 'every view has been released exactly once');
      },
    );

t.test(
  'a stalled release() does not prevent the snapshot, and its late rejection is a warning',
  async (t) => {
    const { node, client, views, warnings } = await start(t, false);
    let fail: (error: Error) => void = ignore;
    views.release = () => new Promise((_, reject) => (fail = reject));
    await client.send(2);
    await node.takeSnapshot();
    views.release = ignore;
    fail(new Error('cannot unlink'));
    t.match(await until('a warning', () => warnings[0]), /cannot unlink/);
  },
);
