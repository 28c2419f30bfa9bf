import type { StateMachine } from './state-machine.ts';

type MaybeDisposable = object & Pick<StateMachine, typeof Symbol.dispose | typeof Symbol.asyncDispose>;

export const isDisposable = (machine: MaybeDisposable | undefined): boolean =>
  typeof (machine?.[Symbol.asyncDispose] ?? machine?.[Symbol.dispose]) === 'function';

const disposed = new WeakSet<MaybeDisposable>();
const doNothing = (): void => undefined;

/**
 * Closes `machine`, if it is disposable. Its program may close it as well, and few resources allow that twice. So the
 * methods that have closed it do nothing from now on: those of disposal, and `close` if they have used it.
 */
export async function dispose(machine: MaybeDisposable): Promise<void> {
  if (!isDisposable(machine) || disposed.has(machine)) return;
  disposed.add(machine);
  const replace = (name: PropertyKey, value: unknown): boolean =>
    Reflect.defineProperty(machine, name, { value, configurable: true, writable: true });
  const method: () => unknown = (machine[Symbol.asyncDispose] ?? machine[Symbol.dispose])!;
  const close: unknown = Reflect.get(machine, 'close');
  let hasUsedClose = method === close;
  if (typeof close === 'function')
    replace('close', (...args: unknown[]): unknown => {
      hasUsedClose = true;
      return Reflect.apply(close, machine, args) as unknown;
    });
  try {
    await method.call(machine);
  } finally {
    for (const name of [Symbol.dispose, Symbol.asyncDispose]) if (name in machine) replace(name, doNothing);
    if (typeof close === 'function') replace('close', hasUsedClose ? doNothing : close);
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
