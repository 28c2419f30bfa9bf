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
import { settle, type Settlement } from '../../lib/node/3-apply-writes/answers/settle.ts';
import { type ClusterLabel, compareLabels } from '../../protocol/cluster-label.ts';

export function register(program: Command): void {
  program
    .command('settle')
    .summary("choose which node's state to keep after a custom state machine has diverged")
    .description(
      'Selects the node whose state is kept after STATE_DIVERGED or ANSWERS_DIFFER. Stop all nodes, then run this ' +
        "command on every node's data directory with the same --keep ID. On startup, the other nodes replace their " +
        'state with the state of the selected node. You can change the selection until the nodes start.',
    )
    .argument('<dir...>', 'data directories of stopped nodes')
    .requiredOption(
      '--keep <id>',
      'ID of the node whose state and history are kept',
      integer('--keep', 1, Number.MAX_SAFE_INTEGER),
    )
    .option(
      '--accept-other-replay',
      'allow the kept node to replay its log even if the results differ from those that it returned to clients',
    )
    .action(run);
}

async function run(directories: readonly string[], settlement: Settlement): Promise<void> {
  const disk = new NodeDisk();
  const locks: DirectoryLock[] = [];
  try {
    const nodes = [];
    const labels: ClusterLabel[] = [];
    for (const directory of directories) {
      refuseOtherDirectory(disk, directory);
      locks.push(await lockDirectory(directory));
      const identity = readIdentity(disk, directory);
      labels.push(identity);
      if (labels.some((label) => compareLabels(label, identity) === 'other'))
        throw new UsageError(
          `${directory} belongs to a different cluster from the directories before it: specify directories of one cluster only`,
        );
      const { members } = inspectDirectory(disk, directory).config?.config ?? identity;
      if (!members.some(({ id }) => id === settlement.keep))
        throw new UsageError(
          `node ${settlement.keep} is not a member of the cluster that ${directory} belongs to: check --keep`,
        );
      if (!disk.exists(`${directory}/${ANSWERS_DIRECTORY}`))
        throw new UsageError(
          `${directory} has no recorded results of a custom state machine, so settle ` +
            "does not apply. To discard this node's state, use cordwood member replace",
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
