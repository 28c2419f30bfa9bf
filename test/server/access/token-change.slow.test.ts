// @shares-process
// A token is changed while a program uses it.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import type { Client } from '../../../lib/client.ts';
import { isRetryable } from '../../../lib/client/retry.ts';
import { shareOneNode } from '../../data/namespaces/support/tenants.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const shared = await shareOneNode(t);
const { node, file } = shared;
const operator = await shared.user('operator');

/** Starts everything that lives long. `proves` resolves when all of it has shown that it still works. */
async function liveLong(t: Test, app: Client, namespace: string): Promise<{ proves(): Promise<void> }> {
  const other = await operator.connect({ namespace });
  const stop = new AbortController();
  const { signal } = stop;
  const errors: unknown[] = [];
  const note = (error: unknown): void => {
    if (!signal.aborted) errors.push(error);
  };
  const seen = { jobs: 0, runs: 0, changes: 0, popped: 0 };
  const held = await app.lock('import').acquire();
  const cron = await app.cron('* * * * * *', { name: 'tick', onError: note }, () => seen.runs++);
  const watch = async (): Promise<void> => {
    for await (const _ of app.map('prices').watch('', { signal })) seen.changes++;
  };
  const lasting = [
    app.queue('mail').work(() => seen.jobs++, { signal }),
    app
      .stack('inbox')
      .pop({ waitMs: 600_000, signal })
      .then(() => seen.popped++),
    watch(),
  ].map((one) => one.catch(note));
  await until('all wait', () => node.metrics().takers >= 3);
  return {
    async proves() {
      seen.runs = 0;
      await Promise.all([
        other.queue('mail').push(1),
        other.stack('inbox').push(1),
        other.map('prices').put('tea', 1),
      ]);
      await until('all continue', () => errors.length > 0 || Object.values(seen).every((count) => count > 0));
      t.strictSame(errors, []);
      t.notOk(held.signal.aborted, 'the lock is still held');
      stop.abort();
      await Promise.all([...lasting, cron.stop()]);
      await until('none waits', () => node.metrics().takers === 0);
    },
  };
}

for (const [name, isInTime] of [
  ['shop', true],
  ['blog', false],
] as const)
  t.test(
    `everything continues if the client gets its new token ${isInTime ? 'in time' : 'late'}`,
    async (t) => {
      const tokenFile = path.join(testDir(t), 'token');
      const user = await shared.user(name, { namespace: name });
      writeFileSync(tokenFile, user.token);
      const app = await user.connect({ token: undefined, tokenFile });
      const program = await liveLong(t, app, name);
      const second = file.add(name, ['read', 'write']);
      Object.assign(file.users[name]!, { namespace: name, tokens: file.users[name]!.tokens.slice(1) });
      if (isInTime) writeFileSync(tokenFile, second);
      const left = new Promise((resolve) => app.on('disconnect', resolve));
      await shared.reload();
      await left;
      if (!isInTime) {
        await t.rejects(app.stack('inbox').size({ timeoutMs: 500 }), {
          code: 'UNAUTHENTICATED',
          transient: true,
        });
        const options = { timeoutMs: 500 };
        const together = [1, 2, 3].map(() => app.counter('calls').add(1, options).catch(isRetryable));
        t.strictSame(
          await Promise.all(together),
          [true, true, true],
          'helpers repeat commands of a batch, too',
        );
        writeFileSync(tokenFile, second);
      }
      await program.proves();
    },
  );

t.test('a client whose token cannot change is told at once that it is shut out', async (t) => {
  const app = await (await shared.user('gone')).connect();
  const ended = [
    t.rejects(app.stack('inbox').pop({ waitMs: 600_000 }), {
      code: 'UNAUTHENTICATED',
      outcome: 'not_applied',
    }),
    t.rejects(
      app.queue('mail').work(() => undefined),
      { code: 'UNAUTHENTICATED' },
    ),
  ];
  await until('both wait', () => node.metrics().takers === 2);
  delete file.users['gone'];
  await shared.reload();
  await Promise.all(ended);
});
