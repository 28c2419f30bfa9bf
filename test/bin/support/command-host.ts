import { createRequire } from 'node:module';
import { RUNS_SOURCES } from '../../support/module-path.ts';
import { PROGRAM } from '../../support/run-program.ts';

/*
 * Runs command lines sent by the parent process, one after the other, in this one process, and sends back what each
 * printed and its exit status. Starting a process for each would be most of a test's time.
 */

type Main = typeof import('../../../bin/main.ts');
const { main } = RUNS_SOURCES
  ? await import('../../../bin/main.ts')
  : (createRequire(PROGRAM)('./parts/main.cjs') as Main);

let stdout = '';
let stderr = '';
process.stdout.write = (text: string | Uint8Array, onWritten?: unknown) => {
  stdout += Buffer.from(text as string).toString();
  if (typeof onWritten === 'function') process.nextTick(onWritten);
  return true;
};
process.stderr.write = (text: string | Uint8Array) => {
  stderr += Buffer.from(text as string).toString();
  return true;
};

let last: Promise<void> = Promise.resolve();

interface Request {
  readonly args: string[];
  readonly env: Record<string, string>;
  readonly isTerminal: boolean;
}

process.on('message', ({ args, env, isTerminal }: Request) => {
  last = last.then(async () => {
    stdout = stderr = '';
    process.exitCode = undefined;
    process.stdin.isTTY = process.stdout.isTTY = isTerminal;
    // Those of the command before must not count here.
    for (const name of Object.keys(process.env))
      if (name.startsWith('CORDWOOD_')) Reflect.deleteProperty(process.env, name);
    Object.assign(process.env, env);
    const code = await main(args);
    process.send!({ code, stdout, stderr });
    process.exitCode = undefined;
  });
});
process.once('disconnect', () => process.exit(0));
