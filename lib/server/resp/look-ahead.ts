import { CordwoodError } from '../../../protocol/errors.ts';
import type { Word } from '../../operations/line-words.ts';
import { RespParser } from './resp-parser.ts';

/** Reports the commands that a connection has received before its own parser reaches them. Both number them alike. */
export class LookAhead {
  /** Null after `close`, and after a mistake in the input, which the connection's parser will report. */
  #parser: RespParser | null;
  readonly #onCommand: (words: readonly Word[], number: number) => void;

  /** Reports the commands that are pending in `served`, the connection's parser, before it returns. */
  constructor(served: RespParser, onCommand: (words: readonly Word[], number: number) => void) {
    this.#onCommand = onCommand;
    this.#parser = new RespParser(served.maxBytes);
    this.#parser.found = served.found;
    this.add(served.pending);
  }

  /** Takes the bytes that the connection's parser has just got. */
  add(chunk: Uint8Array): void {
    const parser = this.#parser;
    if (parser === null) return;
    parser.add(chunk);
    try {
      while (parser.next()) this.#onCommand(parser.words(), parser.found);
      parser.trim();
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      this.close();
    }
  }

  close(): void {
    this.#parser = null;
  }
}
