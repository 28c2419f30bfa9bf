// The deployments whose runs `test/fixtures/workflow-modes-0.13.0.json.gz` stores. As a program, this file records that fixture:
// `node older-modes.ts CHECKOUT`, with a built checkout of 0.13.0, the last release that has the older modes.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import type { WorkflowRun } from '../../../../lib/client.ts';
import type { startTestNode } from '../../../../lib/testing/test-node.ts';
import { root } from '../../../support/root.ts';
import { until } from '../../../support/until.ts';
import { all, DAY_MS } from './rig.ts';

export const FIXTURE: string = path.join(root, 'test/fixtures/workflow-modes-0.13.0.json.gz');
export const START_MS: number = Date.UTC(2030, 0, 1);

/**
 * Returns the code that a text describes. A word is a step, `?x` a wait, `?x!` a wait with a timeout, `a+b` two in parallel,
 * and `a/b` a race that the wait `b` wins after the step `a`. `bug` throws, and `again` continues as new.
 * `?x:n` is a wait for `x` with the name `n`, and `?x:n:f` one that was formerly called `f`.
 */
export function codeOf(text: string, onStep: (name: string) => unknown): (run: WorkflowRun) => Promise<void> {
  const follow = (run: WorkflowRun, word: string): Promise<unknown> => {
    if (word === 'bug') throw new TypeError('a bug');
    if (word === 'again') return run.continueAsNew(null);
    if (word.includes('+')) return Promise.all(word.split('+').map((one) => follow(run, one)));
    if (word.includes('/')) {
      const [loser = '', winner = ''] = word.split('/');
      const lose = (): Promise<unknown> => follow(run, loser).then(() => run.waitFor('never'));
      return run.race('race', { loser: lose, winner: () => follow(run, winner) });
    }
    if (word.includes(':')) {
      const [event = '', name = '', formerly] = word.slice(1).split(':');
      return run.waitForAny(name, [event, 'other'], { formerly });
    }
    if (word.endsWith('!')) return run.waitFor(word.slice(1, -1), { timeoutMs: DAY_MS });
    return word.startsWith('?')
      ? run.waitFor(word.slice(1))
      : run.step(word, () => onStep(word), { maxTries: 1 });
  };
  const code = async (run: WorkflowRun): Promise<void> => {
    for (const word of text.split(' ')) await follow(run, word);
  };
  code.toString = () => text;
  return code;
}

export interface History {
  readonly strict?: true | 'declared';
  /** The codes that were deployed, and the events that were sent, as `>event`. The step `fails` fails, and `stop` stops the worker. */
  readonly past: readonly string[];
}

export const HISTORIES: Readonly<Record<string, History>> = {
  unchanged: { past: ['a ?one ?two z', '>one'] },
  parallel: { past: ['a+?one ?two z'] },
  removed: { past: ['a b ?one z', 'a ?one z'] },
  'removed, and continued': { past: ['a b c ?one ?two z', 'a ?one ?two z', '>one'] },
  'removed, and interrupted': { past: ['a b ?one stop z', 'a ?one stop z', '>one'] },
  'removed, and failed': { past: ['a b ?one fails z', 'a ?one fails z', '>one'] },
  'removed from a loser': { past: ['a/?one ?two z', '>one', '?other/?one ?two z'] },
  renamed: { past: ['a ?one z', 'b ?one z'] },
  swapped: { past: ['a b ?one z', 'b a ?one z'] },
  added: { past: ['a ?one z', 'a b ?one z'] },
  'at an added wait': { past: ['a ?one z', '?two b a ?one z'] },
  'at an inferred wait': { strict: true, past: ['a ?one z', '?two b a ?one z'] },
  'wait removed': { past: ['a ?never z', 'a ?one z'] },
  'step and wait replaced': { past: ['a b ?never z', 'a ?one z'] },
  'removed, and at an added wait': { past: ['a c ?one z', 'a ?one z', '?two b a ?one z'] },
  'timeout added': { past: ['a ?one z', 'a ?one! z'] },
  'wait renamed': { past: ['?one a ?two z', '>one', '?one:first a ?two z'] },
  'wait renamed, and back': { past: ['?one a ?two z', '>one', '?one:first a ?two z', '?one a ?two z'] },
  'waits renamed': { past: ['?one ?one a ?two z', '>one', '>one', '?one:first ?one:second a ?two z'] },
  'wait renamed with formerly': { past: ['?one:first a ?two z', '>one', '?one:second:first a ?two z'] },
  'first wait renamed with formerly': {
    past: ['?one ?one a ?two z', '>one', '>one', '?one:first:one ?one a ?two z'],
  },
  refunded: { past: ['a ?one z', 'a refund bug'] },
  inferred: { strict: true, past: ['a b ?one z'] },
  declared: { strict: 'declared', past: ['a b ?one z'] },
  'declared, and held': { strict: 'declared', past: ['a b stop z', 'a stop z'] },
};

/** By the name of a history: the entries of its workflow's map. */
export type Recording = Record<string, Record<string, unknown>>;

async function record(checkout: string): Promise<Recording> {
  const testing = (await import(pathToFileURL(`${checkout}/lib/testing/test-node.ts`).href)) as {
    startTestNode: typeof startTestNode;
  };
  const { client, close } = await testing.startTestNode({ now: START_MS });
  const recording: Recording = {};
  for (const [name, { strict, past }] of Object.entries(HISTORIES)) {
    const flow = client.workflow(name);
    await flow.start(null, { id: 'r' });
    let text = '';
    for (const [i, one] of past.entries()) {
      if (one.startsWith('>')) await flow.send('r', one.slice(1));
      else text = one;
      const stop = new AbortController();
      const code = codeOf(text, (step) => {
        if (step === 'stop') stop.abort();
        if (step === 'fails') throw new Error('down');
      });
      const working = client
        .workflow(name, { strict } as never, code)
        .work({ signal: stop.signal, onError: () => undefined });
      await until(
        'the deployment',
        async () => (await client.map(`workflow:${name}`).get('code')) !== undefined,
      );
      if (!one.startsWith('>') && i > 0) await flow.retry('r');
      await until('the run is at rest', async () => {
        const { waiting, taken } = (await flow.queue.status())!;
        return stop.signal.aborted || waiting + taken === 0;
      });
      stop.abort();
      await working;
    }
    const entries = await all(client.map(`workflow:${name}`).list());
    recording[name] = Object.fromEntries(entries.map(({ key, value }) => [key, value]));
  }
  await close();
  return recording;
}

if (process.argv[1]?.endsWith('older-modes.ts') === true)
  writeFileSync(FIXTURE, gzipSync(JSON.stringify(await record(process.argv[2]!))));
