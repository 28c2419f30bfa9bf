const warned = new Set<string>();

let emit = (code: string, message: string): void =>
  process.emitWarning(message, { type: 'CordwoodWarning', code });

/** Emits a process warning. docs/warnings.md lists the codes. */
export function warnProcess(code: string, message: string): void {
  emit(code, message);
}

/** Emits a process warning, unless this function has emitted one with the same code before. */
export function warnOnce(code: string, message: string): void {
  if (warned.has(code)) return;
  warned.add(code);
  emit(code, message);
}

/** Passes this thread's warnings to `send`. A program's listeners do not hear those that a worker thread emits. */
export function divertWarnings(send: typeof emit): void {
  emit = send;
}
