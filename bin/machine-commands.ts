import type { Client } from '../lib/client/index.ts';
import type { CallOptions } from '../lib/server/http/http-request.ts';
import type { CommandModule } from './data/data-commands.ts';
import type { TakenReply } from './nc/reply-writer.ts';

export type { TakenReply };

/** A state machine's part of the command line. */
export interface MachineCommands {
  /** Its subcommands by name, in the order in which the help lists them. */
  readonly commands: Readonly<Record<string, () => Promise<CommandModule>>>;
  /** Its part of `cordwood nc --help`, in complete lines. */
  readonly linesHelp: string;
  loadLines(): Promise<MachineLines>;
}

/** A parsed line of `cordwood nc`. */
export interface LineCommand {
  /** The first word of the line. */
  readonly op: string;
  /** The value. It is an array of bytes if it is not valid UTF-8, and is stored unchanged. */
  readonly value?: string | Uint8Array;
}

/** Carries out lines for one state machine. */
export interface LineCaller<Command extends LineCommand = LineCommand> {
  /** Resolves to the reply, which is a single line. */
  run(command: Command): Promise<string | TakenReply>;
}

/** The lines of `cordwood nc` that a state machine understands. */
export interface MachineLines<Command extends LineCommand = LineCommand> {
  /** The first words of its lines, and whether each line reads or writes. */
  readonly words: ReadonlyMap<string, 'read' | 'write'>;
  /** Its part of the reply to the line `help`, such as `pop NAME`. */
  readonly usage: readonly string[];
  /** Parses the rest of a line. Returns a string that describes the mistake if it is invalid. */
  parse(op: string, rest: Buffer): Command | string;
  /** `json`: replies are JSON. */
  callerOf(client: Client, call: CallOptions, json: boolean): LineCaller<Command>;
}
