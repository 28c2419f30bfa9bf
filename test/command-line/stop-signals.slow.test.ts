import { once } from 'node:events';
import t from '../support/tap.ts';
import { hasTerminal, StopSignals } from '../../lib/command-line/stop-signals.ts';

function listen(hangsUp: boolean, copiesMs: number): { signals: StopSignals; heard: (string | number)[] } {
  const heard: (string | number)[] = [];
  const events = {
    onStop: (signal: string) => heard.push(signal),
    onForce: (exitStatus: number) => heard.push(exitStatus),
    onReload: () => heard.push('reload'),
  };
  return { signals: new StopSignals(events, hangsUp, copiesMs), heard };
}

/** Until what is due now, and the immediate behind it, has run. */
async function pass(): Promise<void> {
  for (let i = 0; i < 3; i++) await new Promise((resolve) => setTimeout(resolve, 2));
  await new Promise(setImmediate);
}

t.test('copies of a request to stop do not count as a second one', async (t) => {
  const { signals, heard } = listen(true, 600_000);
  for (const signal of ['SIGINT', 'SIGINT', 'SIGTERM', 'SIGHUP'] as const) signals.receive(signal);
  t.strictSame(heard, ['SIGINT']);
});

t.test('a second request ends the process at once', async (t) => {
  for (const [signal, exitStatus] of [
    ['SIGINT', 130],
    ['SIGTERM', 143],
  ] as const) {
    const { signals, heard } = listen(true, 0);
    signals.receive('SIGTERM');
    await pass();
    signals.receive('SIGHUP');
    t.strictSame(heard, ['SIGTERM'], 'a terminal that closes after all is no second signal');
    signals.receive(signal);
    t.strictSame(heard, ['SIGTERM', exitStatus]);
  }
});

t.test('copies that were delayed by a stall still count as copies', async (t) => {
  const { signals, heard } = listen(true, 1);
  const onSignal = (): void => signals.receive('SIGUSR2' as 'SIGINT');
  process.on('SIGUSR2', onSignal);
  // To wait for a signal alone keeps no process.
  const awake = setInterval(() => {}, 1_000);
  t.teardown(() => {
    process.off('SIGUSR2', onSignal);
    clearInterval(awake);
  });
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the type of process is no EventEmitter
  const first = once(process, 'SIGUSR2');
  process.kill(process.pid, 'SIGUSR2');
  await first;
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the type of process is no EventEmitter
  const copy = once(process, 'SIGUSR2');
  process.kill(process.pid, 'SIGUSR2');
  const until = performance.now() + 20;
  while (performance.now() < until);
  await copy;
  t.strictSame(heard, ['SIGUSR2']);
});

t.test('a second request also works after another process asked for the stop', async (t) => {
  const { signals, heard } = listen(true, 0);
  signals.stopping();
  signals.receive('SIGINT');
  await pass();
  signals.receive('SIGINT');
  t.strictSame(heard, [130]);
});

t.test('SIGHUP stops a process only if it has a terminal', async (t) => {
  const service = listen(false, 0);
  service.signals.receive('SIGHUP');
  service.signals.receive('SIGHUP');
  service.signals.receive('SIGTERM');
  t.strictSame(service.heard, ['reload', 'reload', 'SIGTERM']);
  const shell = listen(true, 0);
  shell.signals.receive('SIGHUP');
  t.strictSame(shell.heard, ['SIGHUP']);
  t.equal(hasTerminal({ _: '/usr/bin/nohup' }), false, 'nohup means that the terminal may close');
});
