import { performance } from 'node:perf_hooks';
import { nextTick } from 'node:process';
import { atExit } from './at-exit.ts';
import { RepeatLimiter } from './repeat-limiter.ts';

const warned = new Set<string>();
const repeats = new RepeatLimiter(60_000, 100);

let emit = (code: string, message: string): void =>
  process.emitWarning(message, { type: 'CordwoodWarning', code });

/** Emits a process warning. docs/findings.md lists the codes. */
export function warnProcess(code: string, message: string): void {
  emit(code, message);
}

/** Emits a process warning, unless this function has emitted one with the same `topic` before. A program must have few topics. */
export function warnOnce(code: string, message: string, topic: string = code): void {
  if (warned.has(topic)) return;
  warned.add(topic);
  emit(code, message);
}

/** For a fault that can end and return, unlike a mistake in the program: repeats of its `topic` are only rate-limited. */
export function warnOfFault(code: string, message: string, topic: string = code): void {
  if (repeats.admits(topic, performance.now())) emit(code, message);
}

/** Passes this thread's warnings to `send`. A program's listeners do not hear those that a worker thread emits. */
export function divertWarnings(send: typeof emit): void {
  emit = send;
}

/** Like `warnProcess`, also if the program calls `process.exit` before the next tick, in which Node emits warnings. */
export function warnBeforeExit(code: string, message: string): void {
  warnProcess(code, message);
  nextTick(
    atExit(
      () =>
        void process.emit('warning', Object.assign(new Error(message), { name: 'CordwoodWarning', code })),
    ),
  );
}
