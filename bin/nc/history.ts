import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import { printError } from '../../lib/command-line/print.ts';
import { messageOf } from '../../protocol/errors.ts';
import { FIRST_WORDS } from './line-help.ts';
import { variable } from '../../lib/command-line/variables.ts';

export const MAX_HISTORY_LINES = 1000;
const MAX_LINE_LENGTH = 2000;
/** Words that suggest a secret, a URL with a password, and strings that are as long as a token or a key. */
const MAY_HAVE_SECRET = /passw|secret|token|credential|api.?key|bearer|:\/\/[^/ ]*@|[\w+/=-]{32}/i;

/** The lines of earlier interactive sessions, in a file that only its owner can read. */
export class History {
  /** Empty if history is turned off, or once the file has proved unusable. */
  #file = '.cordwood_history';

  constructor() {
    // A user without a home directory, as in some containers, makes `homedir` throw.
    const given = variable('CORDWOOD_HISTORY');
    this.#use(() => (this.#file = given ?? path.join(homedir(), this.#file)));
  }

  /** Returns the saved lines, the newest first. */
  load(): string[] {
    let kept: string[] = [];
    this.#use(() => {
      appendFileSync(this.#file, '', { mode: 0o600 });
      const all = readFileSync(this.#file, 'utf8').split('\n').filter(Boolean);
      kept = all.slice(-MAX_HISTORY_LINES);
      if (all.length > 2 * MAX_HISTORY_LINES) writeFileSync(this.#file, `${kept.join('\n')}\n`);
    });
    return kept.reverse();
  }

  /** A line that does not begin with a command is not saved: it may be a pasted password, or begin with a space on purpose. */
  add(line: string): void {
    const isCommand = FIRST_WORDS.includes(line.split(' ', 1)[0]!.toLowerCase());
    if (isCommand && line.length <= MAX_LINE_LENGTH && !MAY_HAVE_SECRET.test(line))
      this.#use(() => appendFileSync(this.#file, `${line}\n`, { mode: 0o600 }));
  }

  #use(access: () => void): void {
    try {
      if (this.#file !== '') access();
    } catch (error) {
      this.#file = '';
      printError(
        `warning: the history is not saved: ${messageOf(error)}. Set CORDWOOD_HISTORY to use another file`,
      );
    }
  }
}
