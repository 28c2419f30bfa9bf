import type { StateMachine } from './state-machine.ts';

type MaybeDisposable = object & Pick<StateMachine, typeof Symbol.dispose | typeof Symbol.asyncDispose>;

export const isDisposable = (machine: MaybeDisposable | undefined): boolean =>
  typeof (machine?.[Symbol.asyncDispose] ?? machine?.[Symbol.dispose]) === 'function';

const disposed = new WeakSet<MaybeDisposable>();

/**
 * Closes `machine`, if it is disposable. Its program may close it as well, and few resources allow that twice. So the
 * methods that have closed it only repeat their results from now on: those of disposal, and `close` if they have used it.
 */
export async function dispose(machine: MaybeDisposable): Promise<void> {
  if (!isDisposable(machine) || disposed.has(machine)) return;
  disposed.add(machine);
  const replace = (name: PropertyKey, value: unknown): boolean =>
    name in machine && Reflect.defineProperty(machine, name, { value, configurable: true, writable: true });
  const method: () => unknown = (machine[Symbol.asyncDispose] ?? machine[Symbol.dispose])!;
  const close: unknown = Reflect.get(machine, 'close');
  let closeLater = close;
  const closeNow = (...args: unknown[]): unknown => {
    const result: unknown = Reflect.apply(close as () => unknown, machine, args);
    closeLater = (): unknown => result;
    return result;
  };
  if (typeof close === 'function') replace('close', closeNow);
  try {
    await (method === close ? closeNow() : method.call(machine));
  } finally {
    replace(Symbol.dispose, () => undefined);
    replace(Symbol.asyncDispose, () => Promise.resolve());
    if (typeof close === 'function') replace('close', closeLater);
  }
}

/** Makes `outer` disposable if one of the machines or parts in it is. They close in reverse order, even if one fails. */
export function disposeWith(outer: MaybeDisposable, inner: readonly MaybeDisposable[]): void {
  if (!inner.some(isDisposable)) return;
  outer[Symbol.asyncDispose] = async (): Promise<void> => {
    await using stack = new AsyncDisposableStack();
    for (const machine of inner) stack.defer(() => dispose(machine));
  };
}
