import assert from 'node:assert/strict';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { collection, defineMachine, type StateMachine } from '../../../lib/machine/index.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const WAIT_MS = 1000;

/** An alarm without a delay makes `dueMs` return NaN, and one without a text makes `tick` throw. */
const alarms = (): StateMachine => {
  const machine = defineMachine({
    name: 'alarms',
    collections: { due: collection<[id: string, text: string | null]>(), rings: collection<number>() },
    commands: {
      set({ due }, { id, ms, text }: { id: string; ms: number; text: string | null }, { timeMs }) {
        due.set(`${timeMs + ms}/${id}`, [id, text]);
      },
      repair({ due }, _input, { timeMs }) {
        for (const [key, [id, text]] of [...due.entries()])
          if ((text === null || key.startsWith('NaN')) && due.delete(key))
            due.set(`${timeMs}/${id}`, [id, 'repaired']);
      },
      clear({ rings }) {
        for (const id of [...rings.keys()]) rings.delete(id);
      },
    },
    queries: {
      ringsOf: ({ rings }, id: string) => rings.get(id) ?? 0,
      all: ({ due, rings }) => (due.size > 0 ? null : [...rings]),
    },
    waits: { ringsOf: ({ rings }, id) => (rings.has(id) ? 0 : WAIT_MS) },
    waitKeys: { ringsOf: (id) => ({ collection: 'rings', key: id }) },
    dueMs: ({ due }) => (due.size === 0 ? null : parseInt(due.first()![0])),
    tick({ due, rings }, { timeMs }) {
      for (const [key, [id, text]] of due.entries({ before: `${timeMs + 1}` })) {
        rings.set(id, (rings.get(id) ?? 0) + 1);
        if (text!.length > 0) due.delete(key);
      }
    },
  });
  return builtInMachine({ parts: [machine] });
};

/** No node stops, and each alarm rings exactly once, although failed ticks have counted it before. */
const mistakes: Workload = {
  name: 'a machine with failing timers',
  machine: alarms,
  excludes: {
    'quota full': "namespaces do not have a program's own machine",
  },
  create() {
    const outcomes = new Map<string, string>();
    return {
      async main(program) {
        const client = await program.connect();
        await program.repeat(async () => {
          const id = program.unique();
          const dice = program.rng.next();
          const alarm = { id, ms: dice < 0.2 ? undefined : 1, text: dice > 0.8 ? null : 'wake up' };
          const { outcome } = await program.attempt(() => client.send(['set', alarm]));
          outcomes.set(id, outcome);
          await program.attempt(() => client.send(['repair']));
          await program.attempt(async () => {
            if ((await client.ask(['ringsOf', id], { level: 'local' })) === 1) program.progress();
          });
        });
      },
      async verify(program) {
        const client = await program.connect();
        let all: [string, number][] | null = null;
        while (all === null) {
          await client.send(['repair']);
          all = await client.ask<[string, number][] | null>(['all']);
        }
        const rings = new Map(all);
        for (const [id, outcome] of outcomes) {
          const allowed = outcome === 'unknown' ? [0, 1] : [outcome === 'applied' ? 1 : 0];
          assert(
            allowed.includes(rings.get(id) ?? 0),
            `alarm ${id} was ${outcome}, and rang ${rings.get(id)} times`,
          );
        }
        await client.send(['clear']);
      },
    };
  },
};

export const workloads: readonly Workload[] = [mistakes];
