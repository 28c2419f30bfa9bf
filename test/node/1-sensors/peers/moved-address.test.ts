// @shares-process
import t from '../../../support/tap.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { RaftNode } from '../../../../lib/built-in/node.ts';
import type { Logger } from '../../../../lib/util/logger.ts';
import { until } from '../../../support/until.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { testDir } from '../../../support/test-dir.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

t.test('a node that has moved but is started as before logs a warning', async (t) => {
  const [before, after] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string];
  const dataDir = testDir(t);
  const warnings: string[] = [];
  const start = async (peerListen?: string): Promise<RaftNode> => {
    const note = (_: object, message: string): number => warnings.push(message);
    const quiet = (): void => undefined;
    const logger: Logger = { debug: quiet, info: quiet, warn: note, error: note };
    const machine = new StackMachine();
    const node = await RaftNode.start({
      id: 1,
      cluster: [before],
      dataDir,
      machine,
      logger,
      ...(peerListen ? { peerListen } : {}),
    });
    await until('it leads', () => node[INTERNALS].core.termCommitted);
    return node;
  };
  const moving = await start(after);
  await moving.reconfigure({ voters: [1], members: [{ id: 1, peerAddress: after }] });
  await moving.close();
  t.strictSame(warnings, []);
  await (await start(after)).close();
  t.strictSame(warnings, [], 'it listens where it is looked for');
  await (await start()).close();
  t.match(warnings, [new RegExp(`look for this node at ${after}, but it listens at ${before}`)]);
});
