import type { KindOfRun } from '../../sim/soak/kinds.ts';
import { mergedChaos } from './support/merged-chaos.ts';

export const kinds: Readonly<Record<string, KindOfRun>> = {
  merged: { chunk: 4, run: async (seed, { trace }) => (await mergedChaos(seed, trace)).simulatedMs },
};
