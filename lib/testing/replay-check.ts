import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import type { ServiceDefinition } from '../node/services/node-service.ts';
import { type ReplayCheck, replayChecks } from '../util/replay-checks.ts';
import { CLOCKS_AND_DICE, type Source, watchSources } from '../util/watch-sources.ts';

const SOURCES: readonly Source[] = [
  ...CLOCKS_AND_DICE,
  ...['randomUUID', 'randomBytes', 'randomInt', 'randomFillSync'].map((key) => ({
    owner: crypto,
    key,
    label: `${key}()`,
  })),
  ...['randomUUID', 'getRandomValues'].map((key) => ({
    owner: crypto.webcrypto,
    key,
    label: `crypto.${key}()`,
  })),
];

/** A replay a moment later mostly takes the same course, and an id that only a step reads leaves no trace. So calls are watched. */
const watchReplay: ReplayCheck = (replay) =>
  watchSources(SOURCES, async (calls) => {
    syncBuiltinESMExports();
    await replay();
    return calls.found;
  }).finally(syncBuiltinESMExports);

/** Implements `replayWorkflows` of a test node, for the workers in its process. */
export const replayCheck: ServiceDefinition = {
  name: 'replay-check',
  create: ({ clusterId }) => {
    replayChecks.set(clusterId, watchReplay);
    return { stop: () => void replayChecks.delete(clusterId) };
  },
};
