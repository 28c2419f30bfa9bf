// A module for `restore --machine`. Its command never does the same twice, which must not matter to built-in data.
import { builtInMachine, collection, defineMachine, type StateMachine } from '../../../lib/index.ts';

export default function machine(): StateMachine {
  const notes = defineMachine({
    name: 'notes',
    collections: { notes: collection<number>() },
    commands: { note: ({ notes }, key: string) => void notes.set(key, Math.random()) },
    queries: { has: ({ notes }, key: string) => notes.get(key) !== undefined },
    dueMs: ({ notes }) => (notes.get('due') === undefined ? null : 1),
    tick: ({ notes }) => void notes.delete('due'),
  });
  return builtInMachine({ parts: [notes] });
}
