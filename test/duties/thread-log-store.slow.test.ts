import { realpathSync } from 'node:fs';
import t from '../support/tap.ts';
import { testDir } from '../support/test-dir.ts';
import { auditThreadStore } from './log/audit-thread.ts';
import { logContract } from './log/contract.ts';
import { realDiskCases } from './log/real-disk.ts';
import { lacksStrace } from './support/strace.ts';

t.test('the log thread keeps the contract of LogStore on a real disk', { skip: lacksStrace() }, async (t) => {
  const checked = await auditThreadStore(realpathSync(testDir(t)));
  t.equal(checked.length, logContract.length + realDiskCases.length);
  for (const [name, claims] of checked) t.ok(claims > 0, `${name} (${claims} claims)`);
});
