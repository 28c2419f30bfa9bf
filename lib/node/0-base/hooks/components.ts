import { invariant } from '../../../core/invariant.ts';
import { having, HookGroup, type NodeHooks } from './hooks.ts';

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

  /** Returns a group that calls `turn` of the named components, in this order. */
  stage(names: readonly string[]): Pick<HookGroup, 'turn'> {
    const members = names.map((name) => ownerOf(this.#byName, name, 'turn'));
    return new HookGroup(() => members);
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
