import type { CommandsOf, InputOf, NamesOf, OutputOf, QueriesOf } from '../machine/defined/machine-types.ts';
import type { ClientCore } from './client-core.ts';
import type { CallOptions, CommandOptions, QueryOptions } from './options.ts';

/**
 * The calls of a client to a machine with named commands and queries, with the types of their inputs and results. Made
 * by `Client.for`.
 *
 * @example
 * const bank = client.for(bankMachine);
 * await bank.send('deposit', { id: 'ann', amount: 10 });
 * await bank.ask('balance', 'ann');
 */
export class MachineClient<Machine> {
  readonly #client: Pick<ClientCore, 'send' | 'sendMany' | 'ask'>;
  /** What each call of a part begins with. */
  readonly #op: readonly number[];

  /** @internal Use `Client.for`. */
  constructor(client: Pick<ClientCore, 'send' | 'sendMany' | 'ask'>, op?: number) {
    this.#client = client;
    this.#op = op === undefined ? [] : [op];
  }

  /** Runs a command on every node, and resolves to its result. Options come after the input. */
  send<Name extends NamesOf<CommandsOf<Machine>>>(
    name: Name,
    ...[input, options]: [...input: InputOf<CommandsOf<Machine>[Name]>, options?: CommandOptions]
  ): Promise<OutputOf<CommandsOf<Machine>[Name]>> {
    return this.#client.send(this.#toCall(name, input), options as CommandOptions | undefined);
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
    inputs: readonly InputOf<CommandsOf<Machine>[Name]>[0][],
    options?: CallOptions,
  ): Promise<OutputOf<CommandsOf<Machine>[Name]>[]> {
    // The client says what is wrong with anything but a list.
    const commands = Array.isArray(inputs) ? inputs.map((input) => this.#toCall(name, input)) : inputs;
    return this.#client.sendMany(commands, options);
  }

  /** Sends a query, and resolves to its answer. Options come after the input. */
  ask<Name extends NamesOf<QueriesOf<Machine>>>(
    name: Name,
    ...[input, options]: [...input: InputOf<QueriesOf<Machine>[Name]>, options?: QueryOptions]
  ): Promise<OutputOf<QueriesOf<Machine>[Name]>> {
    return this.#client.ask(this.#toCall(name, input), options as QueryOptions | undefined);
  }

  #toCall(name: string, input: unknown): unknown[] {
    return input === undefined ? [...this.#op, name] : [...this.#op, name, input];
  }
}
