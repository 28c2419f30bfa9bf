// @shares-process
// A volume from before an activation is put back while a client stays connected.
import fs from 'node:fs';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { startServer } from '../../../lib/built-in/server.ts';
import { IDENTITY_LEVEL, ORDER_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { engineFeature, MERGED, QUORUMS, supportedFeatures } from '../../../lib/machine/features.ts';
import { openSystemEnvironment } from '../../../lib/node/start/system-environment.ts';
import { silent } from '../../../lib/util/logger.ts';
import { RELEASE_0_2 } from '../../sim/pairs/releases.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

expectWarnings(t, 'CORDWOOD_WENT_BACK');

const WITHOUT_IDENTITY = {
  features: [...supportedFeatures(builtInMachine()), QUORUMS, MERGED, engineFeature(IDENTITY_LEVEL - 1)],
};

for (const hasOldSession of [true, false])
  t.test(
    `the client forgets the levels, and writes again; the volume has its session: ${hasOldSession}`,
    async (t) => {
      const dataDir = `${testDir(t)}/data`;
      const [peerPort, port] = (await freePorts(2)) as [number, number];
      const options = { id: 1, cluster: [`127.0.0.1:${peerPort}`], dataDir, logger: silent };
      const old = { features: RELEASE_0_2.features };
      let client!: Client;
      const serve = async (release: object, use: (node: RaftNode) => Promise<unknown>): Promise<void> => {
        const node = await RaftNode.start(
          { ...options, machine: builtInMachine() },
          (given, resolved, ...rest) =>
            openSystemEnvironment(given, Object.assign(resolved, release), ...rest),
        );
        await node.ready({ timeoutMs: 60_000 });
        const server = await startServer({ node, listen: { port } });
        await use(node).finally(() => server.close().finally(() => node.close()));
      };
      const activate = async (): Promise<void> => {
        await client.admin.activateFeatures();
        await until('the activation', () => client.partCalls.level('engine') >= ORDER_LEVEL);
      };
      await serve(old, async (node) => {
        client = await Client.connect({ addresses: [`127.0.0.1:${port}`], timeoutMs: 20_000 });
        t.teardown(() => client.close());
        await (hasOldSession ? client : Client.local(node)).stack('s').push('old');
      });
      for (const copy of ['older', 'oldest']) fs.cpSync(dataDir, `${dataDir}-${copy}`, { recursive: true });
      await serve(WITHOUT_IDENTITY, async () => {
        await activate();
        for (let i = 0; i < 5; i++) await client.stack('s').push('lost');
      });
      fs.rmSync(dataDir, { recursive: true });
      fs.renameSync(`${dataDir}-older`, dataDir);
      await serve(old, async () => {
        t.equal(await client.stack('s').push('new'), 2);
        t.ok(client.partCalls.level('engine') < ORDER_LEVEL);
      });
      await serve({}, async () => {
        await activate();
        t.strictSame(await Promise.all([client.stack('s').push('a'), client.stack('s').push('b')]), [3, 4]);
        await until('the identity', () => client.clusterLabel?.clusterIdentity);
      });
      fs.rmSync(dataDir, { recursive: true });
      fs.renameSync(`${dataDir}-oldest`, dataDir);
      await serve(old, () =>
        t.rejects(client.stack('s').push('c'), { code: 'WRONG_CLUSTER' }, 'the volume has no identity'),
      );
    },
  );
