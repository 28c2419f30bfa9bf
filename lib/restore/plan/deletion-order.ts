import type { CommandDeletion } from '../replay/destructive-commands.ts';

/** Numbers the deletions of a replay, to tell whether data that a job's handler may need was deleted after the job was added. */
export class DeletionOrder {
  count = 0;
  #lastNamespaceDrop = 0;
  /** By namespace: the target and number of its last deletion, and the number of the last one with another target. */
  readonly #last = new Map<string, Readonly<{ target: string; number: number; otherNumber: number }>>();

  add({ kind, name, namespace }: CommandDeletion): void {
    const number = ++this.count;
    if (kind === undefined) {
      this.#lastNamespaceDrop = number;
      return;
    }
    const target = `${kind} ${name}`;
    this.#last.set(namespace, { target, number, otherNumber: this.#lastOther(namespace, target) });
  }

  /** Whether any namespace, or other data in the namespace of this queue, was deleted after the first `count` deletions. */
  hasOtherSince(count: number, namespace: string, queue: Readonly<Record<'kind' | 'name', string>>): boolean {
    return (
      Math.max(this.#lastNamespaceDrop, this.#lastOther(namespace, `${queue.kind} ${queue.name}`)) > count
    );
  }

  #lastOther(namespace: string, target: string): number {
    const last = this.#last.get(namespace);
    return (last?.target === target ? last.otherNumber : last?.number) ?? 0;
  }
}
