import type { Word } from '../../operations/line-words.ts';
import { Line } from './reply.ts';
import { type Command, commandNameOf, type DataCommands } from './data-commands.ts';
import { LookAhead } from './look-ahead.ts';
import type { RespParser } from './resp-parser.ts';

/** Whether a lease may expire while this command waits: it is a renewal, or removes what its client has handled. */
export function endsOrRenewsLease({ renews, source, request }: Command): boolean {
  return renews === true || (source === undefined && request?.operation.makesRoom === true);
}

/**
 * Looks for renewals and acknowledgements among the commands that a connection has received, but not parsed yet. RESP answers in
 * order, so they would wait for the memory of every command before them.
 */
export class LeaseScout {
  readonly #commands: DataCommands;
  /** The connection's own parser, which is behind. */
  readonly #served: RespParser;
  readonly #ahead: LookAhead;
  /** The number of the latest command found that renews or ends a lease. */
  #latest = 0;

  constructor(commands: DataCommands, served: RespParser) {
    this.#commands = commands;
    this.#served = served;
    this.#ahead = new LookAhead(served, (words, number) => {
      if (this.#concernsLease(words)) this.#latest = number;
    });
  }

  get hasFound(): boolean {
    return this.#latest > this.#served.found;
  }

  /** Takes the bytes that the connection's parser has just got. */
  add(chunk: Uint8Array): void {
    this.#ahead.add(chunk);
  }

  #concernsLease(words: readonly Word[]): boolean {
    try {
      const command = this.#commands.parse(commandNameOf(words[0]!), words);
      return !(command instanceof Line) && endsOrRenewsLease(command);
    } catch {
      // The client gets this error in the command's turn.
      return false;
    }
  }
}
