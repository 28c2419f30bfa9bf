import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import t from '../../support/tap.ts';
import { combine, ReplicatedState, type StateMachine, wrapMachine } from '../../../lib/machine/index.ts';
import { MapPart } from '../../../lib/primitives.ts';
import { BlobMachine, patternOf } from '../support/blob-machine.ts';

const FORMS: Record<string, (blob: BlobMachine) => StateMachine> = {
  alone: (blob) => blob,
  wrapped: (blob) => wrapMachine(blob, {}),
  combined: (base) => {
    const part = new MapPart();
    const machine = combine({ name: 'blob', base, parts: [part] });
    machine.activate!(part.name);
    return machine;
  },
};

for (const [name, form] of Object.entries(FORMS))
  void t.test(`a machine owns the chunks that restore receives: ${name}`, async (t) => {
    const content = patternOf(1_600_000);
    const view = new ReplicatedState(form(new BlobMachine(content))).snapshot();
    const saved = await buffer(Readable.from(Array.from(view.chunks(), (chunk) => Buffer.from(chunk))));
    const restored = new BlobMachine();
    await new ReplicatedState(form(restored)).restore(Readable.from([saved]));
    t.ok(content.equals(restored.content));
  });
