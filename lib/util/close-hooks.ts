import type { WorkPhase } from '../../protocol/peer/peer-report.ts';
import { soon } from './runtime.ts';

/** Work that must end before its owner closes, such as the jobs that use a client. It never rejects. */
export type CloseHook = () => Promise<void> | undefined;

/** The hooks of a client or a node. */
export class CloseHooks {
  /** Called with the phase of all its work together. */
  onPhase: ((phase: WorkPhase | undefined) => void) | undefined;
  /** Called when the process exits without a close, after its workers have made their last reports. */
  onExit: (() => void) | undefined;
  /** Set while a client's node closes, which can take seconds. A worker that began then would lose its jobs. */
  isNodeClosing = false;
  readonly #phases = new Map<object, WorkPhase>();
  readonly #hooks = new Set<CloseHook>();
  #running: Promise<void> | undefined;

  /** Returns a function that removes the hook. One that comes while the others run is called at once. */
  readonly add = (hook: CloseHook): (() => void) => {
    if (this.#running === undefined && !this.isNodeClosing) this.#hooks.add(hook);
    else soon(() => void hook());
    return () => void this.#hooks.delete(hook);
  };

  /** Notes how far some work has got that needs the cluster; undefined: it has ended. */
  readonly note = (work: object, phase: WorkPhase | undefined): void => {
    if (phase === undefined) this.#phases.delete(work);
    else this.#phases.set(work, phase);
    const phases = [...this.#phases.values()];
    this.onPhase?.(phases.includes('finishing') ? 'finishing' : phases[0]);
  };

  /** Calls the hooks, once. Returns undefined if there is nothing to wait for, so that the owner can close in this tick. */
  run(): Promise<void> | undefined {
    const hooks = [...this.#hooks];
    this.#hooks.clear();
    const pending = hooks.flatMap((hook) => hook() ?? []);
    if (pending.length > 0) this.#running = Promise.all(pending).then(() => (this.#running = undefined));
    return this.#running;
  }
}

/** The hooks of a node, which `Driver.close` runs. The inherited ones end the workers of its local clients. */
export class NodeCloseHooks extends CloseHooks {
  readonly clients: CloseHooks = new CloseHooks();
  readonly servers: CloseHooks = new CloseHooks();
}

/** Runs the steps in order. A step that follows one with nothing to wait for runs in the same tick. */
export function inOrder(...steps: readonly CloseHook[]): Promise<void> | undefined {
  for (const [i, step] of steps.entries()) {
    const pending = step();
    if (pending !== undefined) return pending.then(() => inOrder(...steps.slice(i + 1)));
  }
  return undefined;
}

/** Combines the results of hooks that run concurrently. */
export function allEnded(results: readonly ReturnType<CloseHook>[]): Promise<void> | undefined {
  const pending = results.filter((result) => result !== undefined);
  return pending.length === 0 ? undefined : Promise.all(pending).then(() => undefined);
}
