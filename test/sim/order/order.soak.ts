import type { KindOfRun } from '../soak/kinds.ts';
import { orderChaos } from './order-chaos.ts';

export const kinds: Readonly<Record<string, KindOfRun>> = {
  order: {
    chunk: 4,
    shrinks: true,
    run: async (seed, options) => (await orderChaos(seed, options)).virtualMs,
  },
};
