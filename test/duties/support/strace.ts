import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { run } from '../../support/run-program.ts';

/** A system call appears twice: when it begins, and with its `result` when it has succeeded. */
export interface SystemCall {
  readonly thread: string;
  readonly name: string;
  /** As strace prints them, with each string replaced by `$`. A descriptor looks like `17</path>`. */
  readonly args: string;
  readonly strings: () => Buffer[];
  readonly result?: number;
}

/** A question mark allows for architectures that lack the call. */
const CALLS =
  '?open,openat,write,writev,sendmsg,sendto,pwrite64,pwritev,ftruncate,fsync,fdatasync,' +
  '?rename,?renameat,renameat2,?unlink,unlinkat,?mkdir,mkdirat';
/** Slows the disk down, so that a message which does not wait for a write overtakes it. */
const DELAY = 'inject=pwrite64,fsync,fdatasync:delay_enter=4000';
const OPTIONS = ['-f', '-qq', '-y', '--seccomp-bpf', '-s', '16777216', '-e', 'signal=none', '-e', DELAY];

/** The `skip` option of a test that needs strace. With `NEEDS_STRACE=1`, such a test fails instead. */
export function lacksStrace(): string | false {
  if (process.env['NEEDS_STRACE'] === '1') return false;
  return (
    spawnSync('strace', [...OPTIONS, 'true']).status !== 0 && 'strace is not installed, or may not trace'
  );
}

/**
 * Runs a Node program, and returns the calls of all its threads and child processes. One tracer sees them all, so a call
 * that causes another precedes it.
 */
export async function traceProgram(args: readonly string[], traceFile: string): Promise<SystemCall[]> {
  const options = [...OPTIONS, '-e', `trace=${CALLS}`, '-o', traceFile];
  const { code, stderr } = await run('strace', [...options, process.execPath, ...args]);
  if (code !== 0) throw new Error(`the traced program has failed: ${stderr}`);
  const calls: SystemCall[] = [];
  const begun = new Map<string, SystemCall>();
  for (const line of readFileSync(traceFile, 'latin1').split('\n')) {
    const [head, thread, name] = /^(\d+) +(?:(\w+)\(|<\.\.\. \w+ resumed>)/.exec(line) ?? [];
    if (thread === undefined) continue;
    const [text, quoted] = withoutStrings(line.slice(head!.length));
    if (name !== undefined) {
      const args = text.replace(/\) += .*| <unfinished.*/, '');
      calls.push({ thread, name, args, strings: () => quoted.map(unescaped) });
      begun.set(thread, calls.at(-1)!);
    }
    const result = /\) += (\d+)/.exec(text)?.[1];
    if (result !== undefined) calls.push({ ...begun.get(thread)!, result: Number(result) });
  }
  return calls;
}

function withoutStrings(line: string): [text: string, quoted: string[]] {
  const quoted: string[] = [];
  let [text, at] = ['', 0];
  for (let start = line.indexOf('"'); start >= 0; start = line.indexOf('"', at)) {
    let end = line.indexOf('"', start + 1);
    while (isEscaped(line, end)) end = line.indexOf('"', end + 1);
    if (end < 0) throw new Error(`the trace is truncated: ${line.slice(0, 200)}`);
    text += `${line.slice(at, start)}$`;
    quoted.push(line.slice(start + 1, end));
    at = end + 1;
  }
  return [text + line.slice(at), quoted];
}

function isEscaped(line: string, at: number): boolean {
  let backslashes = 0;
  while (line[at - backslashes - 1] === '\\') backslashes++;
  return backslashes % 2 === 1;
}

const BACKSLASH = 92;
const ZERO = 48;
const ESCAPES: Readonly<Record<string, number>> = { t: 9, n: 10, v: 11, f: 12, r: 13 };

function unescaped(text: string): Buffer {
  const bytes = Buffer.from(text, 'latin1');
  const isOctal = (at: number): boolean => bytes[at]! >= ZERO && bytes[at]! < ZERO + 8;
  let length = 0;
  for (let at = 0; at < bytes.length;) {
    let byte = bytes[at++]!;
    if (byte === BACKSLASH && isOctal(at)) {
      byte = 0;
      for (const end = at + 3; at < end && isOctal(at); at++) byte = 8 * byte + bytes[at]! - ZERO;
    } else if (byte === BACKSLASH) byte = ESCAPES[text[at++]!] ?? bytes[at - 1]!;
    bytes[length++] = byte;
  }
  return bytes.subarray(0, length);
}
