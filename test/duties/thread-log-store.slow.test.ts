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
  // Opening the store makes two claims. The case of the failed sync uses only the disk, and has its own assertions.
  for (const [name, claims] of checked)
    t.ok(name.includes('a failed sync') ? claims === 2 : claims > 2, `${name} (${claims} claims)`);
});
