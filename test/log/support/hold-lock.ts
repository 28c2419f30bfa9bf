import { lockDirectory } from '../../../lib/log/directory-lock/directory-lock.ts';
import { claimAlone, type ClaimKind } from '../../../lib/log/directory-lock/lock-claim.ts';

// Started by the lock's tests: `hold-lock.js DIRECTORY [KIND]` takes the lock, or only a claim of one kind, says in a
// line the result, and holds on until it is killed or its input ends.
const [directory = '', kind] = process.argv.slice(2);
try {
  if (kind === undefined) await lockDirectory(directory);
  else await claimAlone(directory, [kind as ClaimKind]);
  process.stdout.write('held\n');
  process.stdin.resume().on('end', () => process.exit(0));
} catch (error) {
  process.stdout.write(`${(error as Error).message}\n`);
}
