// A backup of a machine of one's own, made by the node that runs it, and restored with the command.
import { createWriteStream } from 'node:fs';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';
import t from '../../support/tap.ts';
import {
  Client,
  combine,
  defineMachine,
  RaftNode,
  StackMachine,
  type StateMachine,
} from '../../../lib/index.ts';
import { Notes, NoteOp } from '../../machine/combined/notes.ts';
import { freePorts } from '../../support/free-ports.ts';
import { cordwood } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { startOnFiles } from '../../support/cluster/one-node.ts';

const counter = (): StateMachine =>
  defineMachine({
    name: 'counter',
    version: 1,
    initial: () => ({ total: 0 }),
    apply: (state, by: number) => (state.total += by),
    query: (state) => state.total,
  });

t.test('the state comes back, and nobody is told to run it with the command', async (t) => {
  const dir = testDir(t);
  const backup = path.join(dir, 'counter.backup');
  const first = await startOnFiles(t, { machine: counter() });
  const client = Client.local(first);
  await client.send(7);
  await pipeline(await first.backup(), createWriteStream(backup));
  await client.close();
  await first.close();

  const cluster = (await freePorts(1)).map((port) => `127.0.0.1:${port}`);
  const restored = await cordwood(['restore', backup, '--cluster', cluster.join(), '--data', dir]);
  t.equal(restored.code, 0, restored.stderr);
  t.match(restored.stdout, `start your program with id 1, cluster ${cluster.join()} and this dataDir`);
  t.notMatch(restored.stdout, 'cordwood start');

  const options = { id: 1, cluster, dataDir: path.join(dir, '1') };
  await t.rejects(RaftNode.start({ ...options, machine: new StackMachine() }), {
    code: 'INCOMPATIBLE_VERSION',
  });
  const second = await RaftNode.start({ ...options, machine: counter() });
  const again = Client.local(second);
  t.equal(await again.ask(null), 7);
  await again.close();
  await second.close();
});

t.test('features stay active in a cluster made from a backup, and revisions continue', async (t) => {
  const dir = testDir(t);
  const backup = path.join(dir, 'notes.backup');
  const notes = (): StateMachine => combine({ name: 'diary', parts: [new Notes()] });
  const first = await startOnFiles(t, { machine: notes() });
  const client = Client.local(first);
  const before = await client.send<number>([NoteOp.put, 'a', 'text', 1e9]);
  await pipeline(await first.backup(), createWriteStream(backup));
  await client.close();
  await first.close();

  const cluster = (await freePorts(1)).map((port) => `127.0.0.1:${port}`);
  const restored = await cordwood(['restore', backup, '--cluster', cluster.join(), '--data', dir]);
  t.equal(restored.code, 0, restored.stderr);
  const second = await RaftNode.start({
    id: 1,
    cluster,
    dataDir: path.join(dir, '1'),
    machine: notes(),
  });
  const again = Client.local(second);
  t.match(await again.ask([NoteOp.get, 'a']), ['text', Number]);
  t.strictSame(second.members().features, [
    'revisions',
    'timers',
    'notes',
    'release-2',
    'quorums',
    'merged-data',
    'engine-level:9',
  ]);
  t.ok((await again.send<number>([NoteOp.put, 'b', 'text', 1e9])) > before);
  await again.close();
  await second.close();
});
