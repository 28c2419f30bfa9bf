import t from '../support/tap.ts';
import { clientList } from '../../lib/command-line/addresses.ts';

t.test('a command says once that it has added the default port', async (t) => {
  const written = t.capture(process.stderr, 'write');
  t.strictSame(clientList('db1:1,5', '--addr'), ['db1:1', '127.0.0.1:5']);
  for (let i = 0; i < 2; i++) t.strictSame(clientList('db1:1,db2', '--addr'), ['db1:1', 'db2:12380']);
  t.strictSame(written.args(), [['cordwood: --addr names no port: using db2:12380\n']]);
});
