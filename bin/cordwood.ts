#!/usr/bin/env node
import { nodeProblem } from '../protocol/supported-node.ts';

// Everything else is imported dynamically: an old Node would otherwise load it all before it reached the check. There
// is no `await` at the top level either, because Node 12, which some distributions still have, cannot parse it.
const problem = nodeProblem(process.versions.node);
if (problem === null) {
  // Node itself does the same if it exits during a top-level `await`.
  process.on('exit', () => {
    if (process.exitCode === undefined) process.exitCode = 13;
  });
  void run();
} else {
  process.stderr.write(`cordwood: ${problem}\n`);
  process.exitCode = 3;
}

async function run(): Promise<void> {
  const args = process.argv.slice(2);
  // Node undoes what nohup has set, and the commands that run nodes install their handlers only when they have loaded.
  if (/^(start$|local$|--)/.test(args[0] ?? '')) {
    const { hasTerminal } = await import('../lib/command-line/stop-signals.ts');
    if (!hasTerminal()) process.on('SIGHUP', () => undefined);
  }
  const { watchOutput } = await import('../lib/command-line/print.ts');
  const { main, onlyReads } = await import('./main.ts');
  watchOutput(await onlyReads(args));
  process.exitCode = await main(args);
}
