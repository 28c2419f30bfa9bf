import type { LogDamage, LogEvents, UnsyncedNames } from '../../log/log-store.ts';
import type { DiskSpace } from '../../log/disk/disk.ts';

/** The log's reports while a node runs. */
export type LogNews = Required<
  Pick<LogEvents, 'onDurable' | 'onFailure' | 'onDamage' | 'onSpace' | 'onUnsynced'>
>;

/**
 * Keeps the log's reports until there is a node to receive them. The log works before that: while a large snapshot is
 * restored, it makes room ahead, checks the disk and reads what is at rest. It reports each thing only once. Without
 * this, a node that missed a failure would run although its writes never become durable, and a node that missed how
 * little space there is would accept writes as if there were enough.
 */
export class EarlyLogEvents implements LogNews {
  #listener: LogNews | null = null;
  #failure: Error | null = null;
  readonly #damages: LogDamage[] = [];
  #space: DiskSpace | null = null;
  #unsynced: UnsyncedNames | null = null;

  /** Passes the earlier reports to `listener`, and then all further ones. */
  open(listener: LogNews): void {
    this.#listener = listener;
    if (this.#space !== null) listener.onSpace(this.#space);
    for (const damage of this.#damages) listener.onDamage(damage);
    if (this.#unsynced !== null) listener.onUnsynced(this.#unsynced);
    if (this.#failure !== null) listener.onFailure(this.#failure);
  }

  // There is nothing to keep here, because nothing is appended before there is a node.
  readonly onDurable = (ticket: number, forMs: number, acked: number): void => {
    this.#listener?.onDurable(ticket, forMs, acked);
  };

  readonly onFailure = (error: Error): void => {
    if (this.#listener === null) this.#failure ??= error;
    else this.#listener.onFailure(error);
  };

  readonly onDamage = (damage: LogDamage): void => {
    if (this.#listener === null) this.#damages.push(damage);
    else this.#listener.onDamage(damage);
  };

  readonly onSpace = (space: DiskSpace): void => {
    if (this.#listener === null) this.#space = space;
    else this.#listener.onSpace(space);
  };

  readonly onUnsynced = (where: UnsyncedNames): void => {
    if (this.#listener === null) this.#unsynced = where;
    else this.#listener.onUnsynced(where);
  };
}
