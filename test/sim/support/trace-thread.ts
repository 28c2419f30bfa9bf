import { parentPort, workerData } from 'node:worker_threads';
import '../../support/test-switches.ts';
import { stackChaos } from './stack-chaos.ts';
import { traceOf } from './trace-of.ts';
import type { Kind } from './seeds.ts';

const { kind, seed } = workerData as { kind: Kind; seed: number };
// Something else first: what an earlier run leaves behind must not matter.
await stackChaos(seed + 1);
parentPort!.postMessage(await traceOf(kind, seed));
