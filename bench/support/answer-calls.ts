// The child's side of `ChildProgram`. A process that imports this module ends with its parent.

/** A program's functions, by name. Their arguments and results must survive a structured clone. */
export type CallTable<Calls> = { readonly [Name in keyof Calls]: (...args: never[]) => unknown };

export interface CallRequest {
  readonly id: number;
  readonly name: string;
  readonly args: readonly unknown[];
}

/** The edges of a measured window, at which the parent reads its counters. */
export type WindowEdge = 'begin' | 'end';

export type ChildMessage =
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly error: string }
  | { readonly edge: WindowEdge };

process.on('disconnect', () => process.exit());

const send = (message: ChildMessage): void => void process.send!(message);

/** Tells the parent's `onEdge` when a measured window begins and ends. */
export const windowEvents: Readonly<Record<WindowEdge, () => void>> = {
  begin: () => send({ edge: 'begin' }),
  end: () => send({ edge: 'end' }),
};

/** Executes the parent's calls, including those that it has made before now. */
export function answerCalls<Calls extends CallTable<Calls>>(calls: Calls): void {
  const answer = async ({ id, name, args }: CallRequest): Promise<void> => {
    try {
      send({ id, result: await calls[name as keyof Calls](...(args as never[])) });
    } catch (error) {
      send({ id, error: (error as Error).stack ?? String(error) });
    }
  };
  process.on('message', (request: CallRequest) => void answer(request));
}
