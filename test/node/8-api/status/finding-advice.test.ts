// @shares-process
import t from '../../../support/tap.ts';
import { FindingCodes } from '../../../../lib/util/finding.ts';
import { adviceFor } from '../../../../lib/node/8-api/status/finding-advice.ts';

const finding = { message: 'it is so', node: 1, about: 2, addresses: [] };
/** Findings that only describe how things are. */
const NOTHING_TO_DO = ['LEADS', 'FOLLOWS', 'FORWARDED', 'QUORUM', 'BACKUP_CURRENT'];

t.test('every finding has steps', async (t) => {
  for (const code of FindingCodes) {
    const { steps } = adviceFor({ ...finding, code });
    t.equal(steps.length > 0, !NOTHING_TO_DO.includes(code), code);
  }
  t.strictSame(
    adviceFor({ ...finding, code: 'LOG_FAILED' }).steps,
    [],
    'a code of an error that is not known here',
  );
});

t.test('the command in a message is the one to copy', async (t) => {
  const add = 'cordwood member add 4 127.0.0.1:42379 --addr 10.0.0.1:12380';
  for (const rest of ['', ' on the host of node 1']) {
    const message = `this node is waiting to be added: ${add}${rest}`;
    t.equal(adviceFor({ ...finding, code: 'NOT_ADDED', message }).command, add);
  }
  t.equal(
    adviceFor({ ...finding, code: 'NODE_REMOVED', message: 'run: cordwood member replace 3. Or wait' })
      .command,
    'cordwood member replace 3',
  );
  const cert = 'cordwood cert node DIR 1 db1.example';
  t.equal(adviceFor({ ...finding, code: 'CERT_NAME', message: `it does not fit: ${cert}` }).command, cert);
  t.equal(adviceFor({ ...finding, code: 'PEER_DOWN' }).command, undefined);
  t.equal(
    adviceFor({ ...finding, code: 'PEER_DOWN', localData: '/my data' }).command,
    "cordwood local start 2 --data '/my data'",
  );
  t.equal(
    adviceFor({ ...finding, code: 'AUTH_FILE', addresses: ['a:1', 'b:1'] }).command,
    'cordwood reload --addr a:1,b:1',
    'a command names the cluster that it is for',
  );
});

t.test('the advice for a simulated fault is the command that ends it', async (t) => {
  const command = (code: string, paused: number[], partition: number[][] | null) =>
    adviceFor({ ...finding, code, localData: 'd', localFaults: { paused, partition } }).command;
  for (const code of ['PEER_DOWN', 'PEER_SILENT', 'QUORUM_UNREACHABLE']) {
    t.equal(command(code, [], [[1], [2, 3]]), 'cordwood local heal --data d', code);
    t.equal(command(code, [2], null), 'cordwood local resume 2 --data d', code);
  }
  t.equal(
    command('PEER_DOWN', [3], [[1, 2], [3]]),
    'cordwood local start 2 --data d',
    'the faults concern another node',
  );
  t.equal(command('DISK_LOW', [2], [[1], [2, 3]]), undefined);
});

t.test('the advice for an unreachable leader does not blame the reporting node', async (t) => {
  // This finding has no `peer`, so `about` is the reporting node.
  t.equal(
    adviceFor({ ...finding, about: 1, code: 'LEADER_UNREACHABLE' }).steps.at(-1),
    'If this persists, check the last leader, and the network between it and node 1.',
  );
});
