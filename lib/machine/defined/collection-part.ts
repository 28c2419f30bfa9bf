import { arrayLength, headerBytes, msgpackEnd, strLength } from '../../bytes/msgpack-in-place.ts';
import { type CollectionDefinition, CollectionMachine } from './collection-machine.ts';
import { CommandError } from './command-error.ts';

/** What a part has besides the definition of a machine. */
export interface PartTraits {
  readonly op: number;
  /** For each feature, the commands that need it. */
  readonly features?: Readonly<Record<string, readonly string[]>> | undefined;
}

/** A part that is defined like a machine: its commands and queries are `[op, name, input]`. */
export class CollectionPart extends CollectionMachine {
  readonly ops: readonly [first: number, last: number];
  readonly features: readonly string[];
  /** The feature of each command that has one. */
  readonly #needs = new Map<string, string>();
  /** Features that are not active. `combine` keeps the others in its snapshots, and activates them after a restore. */
  readonly #inactive: Set<string>;

  constructor(definition: CollectionDefinition, { op, features = {} }: PartTraits) {
    const inactive = new Set(Object.keys(features));
    const commands = { ...definition.commands };
    for (const [feature, names] of Object.entries(features))
      for (const name of names) {
        const run = commands[name]!;
        // A leader of an earlier version lets the command into the log, and refuses it there. So must all others.
        commands[name] = (state, input, meta) => {
          if (inactive.has(feature))
            throw new CommandError(`"${name}" needs "${feature}": upgrade all nodes first.`);
          return run(state, input, meta);
        };
      }
    super({ ...definition, commands });
    this.ops = [op, op];
    this.features = Object.keys(features);
    this.#inactive = inactive;
    for (const feature of this.features)
      for (const name of features[feature]!) this.#needs.set(name, feature);
  }

  featureOf(bytes: Uint8Array, start: number, end: number): string | null {
    if (this.#inactive.size === 0 || arrayLength(bytes, start, end) < 2) return null;
    const at = msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0);
    const length = at < 0 ? -1 : strLength(bytes, at, end);
    if (length < 0) return null;
    const from = at + headerBytes(bytes[at]!);
    return this.#needs.get(names.decode(bytes.subarray(from, Math.min(from + length, end)))) ?? null;
  }

  activate(feature: string): void {
    this.#inactive.delete(feature);
  }

  protected override callOf(decoded: unknown): unknown {
    return (decoded as unknown[]).slice(1);
  }
}

const names = new TextDecoder();
