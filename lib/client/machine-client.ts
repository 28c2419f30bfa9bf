import type { CommandsOf, InputOf, NamesOf, OutputOf, QueriesOf } from '../machine/defined/machine-types.ts';
import type { ClientCore } from './client-core.ts';
import type { CallOptions, CommandOptions, QueryOptions } from './options.ts';
import { asSchema, type CheckedCall, sendChecked, type StandardSchema } from '../util/standard-schema.ts';
import { hasStrayArgument, rejectArguments } from './calls/check-arguments.ts';

/**
 * Standard Schemas for command inputs, by command name. Each schema's output type must match the command's input
 * type.
 */
export type CommandSchemas<Machine> = {
  readonly [Name in NamesOf<CommandsOf<Machine>>]?: StandardSchema<
    unknown,
    InputOf<CommandsOf<Machine>[Name]>[0]
  >;
};

/** The arguments of a command: what its schema accepts, if it has one. */
export type CommandInput<Machine, Schemas, Name extends NamesOf<CommandsOf<Machine>>> =
  Schemas extends Record<Name, StandardSchema<infer Input, unknown>>
    ? [input: Input]
    : InputOf<CommandsOf<Machine>[Name]>;

/**
 * A typed client for a machine with named commands and queries. Created by `Client.for`.
 *
 * @example
 * const bank = client.for(bankMachine);
 * await bank.send('deposit', { id: 'ann', amount: 10 });
 * await bank.ask('balance', 'ann');
 */
export class MachineClient<Machine, Schemas = unknown> {
  readonly #client: ClientCore;
  /** What each call of a part begins with. */
  readonly #op: readonly number[];
  readonly #schemas: ReadonlyMap<string, StandardSchema>;

  /** @internal Use `Client.for`. */
  constructor(client: ClientCore, op?: number, schemas: object = {}) {
    this.#schemas = new Map(
      Object.entries(schemas).map(([name, schema]) => [name, asSchema(schema, `schemas.${name}`)]),
    );
    this.#client = client;
    this.#op = op === undefined ? [] : [op];
  }

  /** Runs a command on every node, and resolves to its result. Options come after the input. */
  send<Name extends NamesOf<CommandsOf<Machine>>>(
    name: Name,
    ...[input, options]: [...input: CommandInput<Machine, Schemas, Name>, options?: CommandOptions]
  ): Promise<OutputOf<CommandsOf<Machine>[Name]>> {
    if (hasStrayArgument(arguments, 2)) return rejectArguments('machine.send', arguments, 2);
    const schema = this.#schemas.get(name);
    const given = options as CommandOptions | undefined;
    if (schema === undefined) return this.#client.send(this.#toCall(name, input), given);
    const send = ([output]: unknown[]): Promise<OutputOf<CommandsOf<Machine>[Name]>> =>
      this.#client.send(this.#toCall(name, output), given);
    return sendChecked(schema, [input], `the command ${name}`, send, this.#checked(1, given));
  }

  /**
   * Runs a command once for each input, at a fraction of the cost of as many calls. Resolves to the results, in the order of
   * the inputs; `ClientCore.sendMany` says what happens if some fail.
   *
   * @example
   * const balances = await bank.sendMany('deposit', payments);
   */
  sendMany<Name extends NamesOf<CommandsOf<Machine>>>(
    name: Name,
    inputs: readonly CommandInput<Machine, Schemas, Name>[0][],
    options?: CallOptions,
  ): Promise<OutputOf<CommandsOf<Machine>[Name]>[]> {
    if (hasStrayArgument(arguments, 2)) return rejectArguments('machine.sendMany', arguments, 2);
    // The client says what is wrong with anything but a list.
    if (!Array.isArray(inputs)) return this.#client.sendMany(inputs, options);
    const send = (all: readonly unknown[]): Promise<OutputOf<CommandsOf<Machine>[Name]>[]> =>
      this.#client.sendMany(
        all.map((input) => this.#toCall(name, input)),
        options,
      );
    const schema = this.#schemas.get(name);
    return schema === undefined
      ? send(inputs)
      : sendChecked(schema, inputs, `the command ${name}`, send, this.#checked(inputs.length, options));
  }

  /** Sends a query, and resolves to its answer. Options come after the input. */
  ask<Name extends NamesOf<QueriesOf<Machine>>>(
    name: Name,
    ...[input, options]: [...input: InputOf<QueriesOf<Machine>[Name]>, options?: QueryOptions]
  ): Promise<OutputOf<QueriesOf<Machine>[Name]>> {
    if (hasStrayArgument(arguments, 2)) return rejectArguments('machine.ask', arguments, 2);
    return this.#client.ask(this.#toCall(name, input), options as QueryOptions | undefined);
  }

  /**
   * Returns a client for the same machine that validates command inputs against the schemas. The client rejects
   * invalid input with `BAD_OPTION`, and otherwise sends the schema's output.
   *
   * @example
   * const bank = client.for(bankMachine).withSchemas({ deposit: Deposit });
   */
  withSchemas<Given extends CommandSchemas<Machine>>(
    schemas: Given,
  ): MachineClient<Machine, Schemas & Given> {
    return new MachineClient(this.#client, this.#op[0], { ...Object.fromEntries(this.#schemas), ...schemas });
  }

  #checked(count: number, options: CallOptions | undefined): CheckedCall {
    return { isReadBack: false, reserve: () => this.#client.requestWriter.reserve([], count, options) };
  }

  #toCall(name: string, input: unknown): unknown[] {
    return input === undefined ? [...this.#op, name] : [...this.#op, name, input];
  }
}
