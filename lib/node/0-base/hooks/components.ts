import { invariant } from '../../../core/invariant.ts';
import { having, HookGroup, type NodeHooks, type TurnHooks, turnTakersOf } from './hooks.ts';

/** For the hooks whose order matters: the names of the components to call. Other hooks are called wherever they exist. */
export type HookOrder = Readonly<Partial<Record<keyof NodeHooks, readonly string[]>>>;

/** Calls the hooks of a node's components. */
export class Components extends HookGroup {
  readonly #byName: ReadonlyMap<string, NodeHooks>;

  /** Fields that do not contain an object are ignored. */
  constructor(fields: readonly (readonly [name: string, value: unknown])[], order: HookOrder) {
    const byName = new Map(
      fields.filter(
        (field): field is [string, NodeHooks] => typeof field[1] === 'object' && field[1] !== null,
      ),
    );
    super((hook) => order[hook]?.map((name) => ownerOf(byName, name, hook)) ?? [...byName.values()]);
    this.#byName = byName;
  }

  /** Returns what takes turns in the named component. */
  turnTakersOf(name: string): readonly TurnHooks[] {
    const takers = turnTakersOf(this.#byName.get(name) ?? {});
    const isGroup = this.#byName.get(name) instanceof HookGroup;
    invariant(isGroup || takers.length > 0, 'INTERNAL', `there is no component "${name}" that takes turns`);
    return takers;
  }

  /** Closes all components concurrently, so that none keeps working while another is slow. Waits for all, even if one fails. */
  async close(): Promise<void> {
    const closing = having([...this.#byName.values()], 'close');
    const outcomes = await Promise.allSettled(closing.map(async (component) => component.close()));
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }
}

function ownerOf(byName: ReadonlyMap<string, NodeHooks>, name: string, hook: keyof NodeHooks): NodeHooks {
  const component = byName.get(name) ?? {};
  invariant(hook in component, 'INTERNAL', `there is no component "${name}" with the hook ${hook}`);
  return component;
}
