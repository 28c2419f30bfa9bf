import type { ApplyMeta, ChangeMeta } from '../state-machine.ts';

/**
 * The `meta` that a command gets. Its `version` is inherited and not enumerable, so a command that stores or returns
 * `meta` writes the bytes that it wrote before there was a version. An own property of that kind would cost 300 ns for
 * each command.
 */
export class CommandFacts implements ApplyMeta {
  declare readonly index: number;
  declare readonly timeMs: number;
  declare readonly revision?: number;
  declare readonly version: number;

  /** Programs that call a machine themselves may give no facts. */
  constructor(meta: ApplyMeta | undefined) {
    if (meta === undefined) return;
    this.index = meta.index;
    this.timeMs = meta.timeMs;
    if (meta.revision !== undefined) this.revision = meta.revision;
  }
}

/**
 * One class per version, shared by all machines. With a class per machine, as in a hundred namespaces, V8
 * would fall back to slow property lookups.
 */
const classes = new Map<number, typeof CommandFacts>();

/** Returns the class of the facts that have this `version`. */
export function factsWith(version: number): typeof CommandFacts {
  const known = classes.get(version);
  if (known !== undefined) return known;
  class Facts extends CommandFacts {}
  Object.defineProperty(Facts.prototype, 'version', { value: version });
  classes.set(version, Facts);
  return Facts;
}

/** The `meta` that a query gets. Most queries do not ask for the time, so the clock is read only on demand. */
export class QueryFacts implements ChangeMeta {
  readonly index: number;
  readonly revision: number;
  readonly #asked: ChangeMeta;
  readonly #version: number;

  constructor(asked: ChangeMeta, version: number) {
    this.index = asked.index;
    this.revision = asked.revision;
    this.#asked = asked;
    this.#version = version;
  }

  get timeMs(): number {
    return this.#asked.timeMs;
  }

  get version(): number {
    return this.#version;
  }
}
