import assert from 'node:assert/strict';
import type { Test } from 'tap';
import { Client, RaftNode } from '../../../lib/index.ts';
import type { DestructiveCommand } from '../../../lib/restore/replay/destructive-commands.ts';
import { startServer } from '../../../lib/server.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { CommandHost, type CommandResult } from '../../bin/support/run-command.ts';

export interface Mistakes {
  readonly node: RaftNode;
  readonly address: string;
  readonly url: string;
  /** Closes it before the node. */
  kept<T extends { close(): unknown }>(one: T): T;
  clientOf(namespace: string): Client;
  cordwood(...args: string[]): Promise<CommandResult>;
  atTerminal(...args: string[]): Promise<CommandResult>;
  /** Waits for the backup, and resolves to what `inspect` offers to undo in a namespace. */
  deletions(namespace: string): Promise<string[]>;
  undo(entry: string, ...flags: string[]): Promise<unknown>;
  /** Waits until the backup has the entry `to`, and restores from that state. */
  restore(to: number, namespace: string, ...flags: string[]): Promise<CommandResult>;
}

/** On a busy host, any step can take long enough to report its progress. */
const PROGRESS_LINE = /^(reading the backup: \d+ %|writing to the cluster: \d+ MiB)\n/gm;

/** Starts a node with a continuous backup, on which to make mistakes and take them back. */
export async function mistakes(t: Test): Promise<Mistakes> {
  const dir = testDir(t);
  const open: { close(): unknown }[] = [];
  const kept: Mistakes['kept'] = (one) => (open.unshift(one), one);
  t.teardown(async () => {
    for (const one of open) await one.close();
  });
  const url = `${dir}/backup`;
  const host = kept(new CommandHost());
  const node = kept(
    await RaftNode.start({
      id: 1,
      cluster: ['127.0.0.1:0'],
      dataDir: `${dir}/node`,
      backupTo: { url, intervalMs: 50 },
    }),
  );
  const { address } = kept(await startServer({ node, listen: { port: 0 } }));
  await until('the first base', () => node.metrics().backup!.shippedIndex > 0);
  const cordwood: Mistakes['cordwood'] = async (...args) => {
    const result = await host.run(args, { CORDWOOD_ADDR: address });
    return { ...result, stderr: result.stderr.replace(PROGRESS_LINE, '') };
  };
  const json = async (...args: string[]): Promise<unknown> => {
    const { code, stdout, stderr } = await cordwood(...args, '--json');
    assert.equal(code, 0, stderr);
    return JSON.parse(stdout);
  };
  return {
    node,
    address,
    url,
    kept,
    cordwood,
    atTerminal: (...args) => host.run(args, { CORDWOOD_ADDR: address }, true),
    clientOf: (namespace) => kept(Client.local(node, { namespace })),
    async deletions(namespace) {
      const { commitIndex } = node.status();
      await until('the backup', () => node.metrics().backup!.shippedIndex >= commitIndex);
      const { histories } = (await json('inspect', url)) as {
        histories: [{ destructive: DestructiveCommand[] }];
      };
      return histories[0].destructive.filter((each) => each.namespace === namespace).map(({ undo }) => undo!);
    },
    undo: (entry, ...flags) => json('undo', url, entry, '--yes', ...flags),
    async restore(to, namespace, ...flags) {
      await until('the restore point', () => node.metrics().backup!.shippedIndex >= to);
      return cordwood('restore', url, '--to', String(to), '--namespace', namespace, ...flags);
    },
  };
}
