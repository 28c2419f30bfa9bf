import { badArgument, CordwoodError } from '../../../protocol/errors.ts';

/** Returns why a call cannot be made if writing its body failed with `error`. */
export function unwritable(error: unknown): Error {
  if (error instanceof TypeError || error instanceof RangeError) return fromCaller(badArgument(error));
  return fromCaller(Error.isError(error) ? error : new Error(String(error), { cause: error }));
}

/** No call passes through more frames of this package. */
const OWN_FRAMES = 30;
/** Finds the package's directory in a frame of this file, whether it is a source, compiled, or in the package's bundle. */
const OWN_DIRECTORY =
  /^\s+at (?:.*? \()?(.*[\\/])(?:lib[\\/]client[\\/]calls|(?:lib|bin)[\\/]parts)[\\/][^\\/]+$/;

/**
 * Makes the stack trace of an error start at the program's call, which must still be on the stack. V8 records ten frames, and
 * the client's own would use up all of them. An error of the program, such as one from `toJSON`, keeps its trace. In an
 * app's bundle the frames cannot be told apart, so the trace only gets longer.
 *
 * `BUSY` keeps its plain trace. It is no mistake of the caller, and it arrives in bursts when the process is overloaded, while
 * formatting a trace costs several times as much as the rest of the refusal.
 */
export function fromCaller<Refusal extends Error>(error: Refusal): Refusal {
  if (CordwoodError.is(error) && error.code === 'BUSY') return error;
  const limit = Error.stackTraceLimit;
  const { stack } = error;
  if (typeof stack !== 'string' || !(limit > 0)) return error;
  const here = { stack: '' };
  // The property is read-only under --frozen-intrinsics.
  Reflect.set(Error, 'stackTraceLimit', limit + OWN_FRAMES);
  Error.captureStackTrace(here);
  Reflect.set(Error, 'stackTraceLimit', limit);
  // A program's `Error.prepareStackTrace` may return anything.
  if (typeof (here.stack as unknown) !== 'string') return error;
  const present = framesOf(here.stack);
  const directory = OWN_DIRECTORY.exec(present[0] ?? '')?.[1];
  const recorded = framesOf(stack);
  if (recorded.length === 0) return error;
  let frames: string[];
  if (directory === undefined) {
    const shared = present.findIndex((frame) => frame === recorded.at(-1));
    frames = shared === -1 ? recorded : [...recorded, ...present.slice(shared + 1)];
  } else {
    const own = ['lib', 'protocol'].flatMap((folder) => [
      `${directory}${folder}/`,
      `${directory}${folder}\\`,
    ]);
    // Functions of V8 and Node have no file.
    const isOfProgram = (frame: string): boolean =>
      /:\d+:\d+\)?$/.test(frame) &&
      !/[ (]node:|@msgpack/.test(frame) &&
      !own.some((one) => frame.includes(one));
    const first = recorded.findIndex(isOfProgram);
    // The program's own code has thrown, directly or in a function of V8 or Node.
    if (first !== -1 && !recorded.slice(0, first).some((frame) => own.some((one) => frame.includes(one))))
      return error;
    const callers = present.slice(Math.max(0, present.findIndex(isOfProgram)));
    frames = first !== -1 && recorded[first] !== callers[0] ? recorded.slice(first) : callers.slice(0, limit);
  }
  const head = stack.slice(0, stack.length - recorded.join('\n').length);
  Reflect.set(error, 'stack', head + frames.join('\n'));
  return error;
}

/** Returns the frames at the end of a stack trace. */
function framesOf(stack: string): string[] {
  const lines = stack.split('\n');
  return lines.slice(lines.findLastIndex((line) => !/^\s+at /.test(line)) + 1);
}

/** Returns the error for a command that was executed but whose answer cannot be read: `not_applied` would be false. */
export function truthful(error: unknown): unknown {
  if (CordwoodError.is(error) && error.code !== 'PROTOCOL_ERROR') return error;
  const known = CordwoodError.is(error);
  const what = known ? error.message : 'its response cannot be decoded';
  return new CordwoodError('PROTOCOL_ERROR', `the command ran, but ${what}`, {
    outcome: 'unknown',
    encoded: known ? error.encoded : undefined,
    cause: error,
  });
}

/**
 * Returns a promise that rejects with `error`. The promise of a call is resolved with it.
 *
 * An answer or a timer ends a call, and a stack taken there shows nothing of the program. V8 knows which functions
 * await a promise while it is pending. So the stack is taken after the call's promise has begun to follow this one, and
 * it leads to the async functions that made the call. Calls that succeed pay nothing for this.
 */
export async function rejectWithCallerStack(error: unknown): Promise<never> {
  // The call's promise begins to follow in the first microtask.
  await Promise.resolve();
  await Promise.resolve();
  if (error instanceof Error) Error.captureStackTrace(error);
  throw error;
}
