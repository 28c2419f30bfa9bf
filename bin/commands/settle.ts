import type { Command } from 'commander';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import { integer } from '../../lib/command-line/numbers.ts';
import { printLine } from '../../lib/command-line/print.ts';
import { type DirectoryLock, lockDirectory } from '../../lib/log/directory-lock/directory-lock.ts';
import { AnswerFiles } from '../../lib/log/directory/answer-files.ts';
import { ANSWERS_DIRECTORY, ownerOf } from '../../lib/log/directory-layout.ts';
import { readIdentity } from '../../lib/log/directory/identity.ts';
import { inspectDirectory, refuseOtherDirectory } from '../../lib/log/directory/inspect-directory.ts';
import { NodeDisk } from '../../lib/log/disk/node-disk.ts';
import { settle, type Settlement } from '../../lib/node/answers/settle.ts';

export function register(program: Command): void {
  program
    .command('settle')
    .summary('choose between replicas of your own machine that disagree')
    .description(
      'Names the node whose history stays after STATE_DIVERGED or ANSWERS_DIFFER. Stop all nodes, and run this with the ' +
        'same id on the data directory of each. When they start, the others replace their states with that of this node. ' +
        'Until then, you can choose again.',
    )
    .argument('<dir...>', 'data directories of stopped nodes')
    .requiredOption(
      '--keep <id>',
      'the node whose history stays',
      integer('--keep', 1, Number.MAX_SAFE_INTEGER),
    )
    .option('--accept-other-replay', 'let that node replay its log to other results than it has answered')
    .action(run);
}

async function run(directories: readonly string[], settlement: Settlement): Promise<void> {
  const disk = new NodeDisk();
  const locks: DirectoryLock[] = [];
  try {
    const nodes = [];
    let clusterId: string | undefined;
    for (const directory of directories) {
      refuseOtherDirectory(disk, directory);
      locks.push(await lockDirectory(directory));
      const identity = readIdentity(disk, directory);
      clusterId ??= identity.clusterId;
      if (identity.clusterId !== clusterId) throw new UsageError(`${directory} belongs to another cluster`);
      const { members } = inspectDirectory(disk, directory).config?.config ?? identity;
      if (!members.some(({ id }) => id === settlement.keep))
        throw new UsageError(`node ${settlement.keep} is no member of the cluster of ${directory}`);
      if (!disk.exists(`${directory}/${ANSWERS_DIRECTORY}`))
        throw new UsageError(
          `${directory} has no answers of a machine of your own: to give up its state, replace the node`,
        );
      const answers = new AnswerFiles(disk, `${directory}/${ANSWERS_DIRECTORY}`, ownerOf(identity));
      nodes.push({ id: identity.nodeId, answers });
    }
    settle(nodes, settlement);
    const { keep } = settlement;
    for (const { id } of nodes)
      printLine(
        `node ${id} ${id === keep ? 'keeps its state' : `takes the state of node ${keep} when it starts`}`,
      );
  } finally {
    for (const lock of locks) await lock.release();
  }
}
