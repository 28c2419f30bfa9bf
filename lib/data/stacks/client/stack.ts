import type { CommandOptions, QueryOptions, TakeOptions } from '../../../client/options.ts';

/** The methods of `Client` that a `Stack` uses. */
export interface StackCalls {
  create(name: string, options?: CommandOptions): Promise<boolean>;
  push(name: string, value: unknown, options?: CommandOptions): Promise<number>;
  pushMany(name: string, values: readonly unknown[], options?: CommandOptions): Promise<number>;
  pop(name: string, options?: TakeOptions): Promise<unknown>;
  popMany(name: string, count: number, options?: CommandOptions): Promise<unknown[]>;
  top(name: string, options?: QueryOptions): Promise<unknown>;
  size(name: string, options?: QueryOptions): Promise<number>;
  exists(name: string, options?: QueryOptions): Promise<boolean>;
  drop(name: string, options?: CommandOptions): Promise<boolean>;
}

/**
 * A handle for one stack. Creating the handle sends no request, and the stack need not exist.
 *
 * `T` is the type of the values; it is not checked at run time.
 *
 * @example
 * const pile = client.stack<string>('woodpile');
 * await pile.push('birch');
 * const wood = await pile.pop(); // string | undefined
 */
export class Stack<T = unknown> {
  readonly name: string;
  readonly #client: StackCalls;

  constructor(client: StackCalls, name: string) {
    this.#client = client;
    this.name = name;
  }

  /** @see Client.create */
  create(options?: CommandOptions): Promise<boolean> {
    return this.#client.create(this.name, options);
  }

  /** @see Client.push */
  push(value: T, options?: CommandOptions): Promise<number> {
    return this.#client.push(this.name, value, options);
  }

  /** @see Client.pushMany */
  pushMany(values: readonly T[], options?: CommandOptions): Promise<number> {
    return this.#client.pushMany(this.name, values, options);
  }

  /** @see Client.pop */
  pop(options?: TakeOptions): Promise<T | undefined> {
    return this.#client.pop(this.name, options) as Promise<T | undefined>;
  }

  /** @see Client.popMany */
  popMany(count: number, options?: CommandOptions): Promise<T[]> {
    return this.#client.popMany(this.name, count, options) as Promise<T[]>;
  }

  /** @see Client.top */
  top(options?: QueryOptions): Promise<T | undefined> {
    return this.#client.top(this.name, options) as Promise<T | undefined>;
  }

  /** @see Client.size */
  size(options?: QueryOptions): Promise<number> {
    return this.#client.size(this.name, options);
  }

  /** @see Client.exists */
  exists(options?: QueryOptions): Promise<boolean> {
    return this.#client.exists(this.name, options);
  }

  /** @see Client.drop */
  drop(options?: CommandOptions): Promise<boolean> {
    return this.#client.drop(this.name, options);
  }
}
