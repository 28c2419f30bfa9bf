import { CordwoodError } from '../../protocol/errors.ts';
import type { Base } from './object-names.ts';
import type { Repository } from './repository.ts';

const FOLDER = 'claims/';
const HOLDERS = 'holders/';
const PROBE = `${FOLDER}probe`;
const NOTHING = new Uint8Array(0);

export interface Claim {
  readonly number: number;
  /** The incarnation of a data directory. */
  readonly holder: string;
}

/**
 * Says which single node may use a backup as its lasting disk. Claims are numbered, and each number can be created only
 * once. A node holds the backup until the next number exists.
 */
export class Claims {
  readonly #repository: Repository;

  constructor(repository: Repository) {
    // Claims are not encrypted: they hold no data, and must be readable whichever key a node has.
    this.#repository = repository.with({ keys: [] });
  }

  /** Resolves to null if there has been none. */
  async latest(): Promise<Claim | null> {
    let number = 0;
    for await (const name of this.#repository.names(FOLDER))
      number = Math.max(number, Number(/^claims\/(\d{16})$/.exec(name)?.[1] ?? 0));
    return number === 0 ? null : { number, holder: (await this.#holderOf(number)) ?? '' };
  }

  /**
   * Makes the claim after `latest`. Resolves to null if another node was first.
   *
   * @throws CordwoodError `UNSUPPORTED` if the store would let two nodes make the same claim
   */
  async take(latest: Claim | null, holder: string): Promise<Claim | null> {
    const repository = this.#repository;
    if ((await repository.create(PROBE, NOTHING)) && (await repository.create(PROBE, NOTHING)))
      throw unsupported(repository);
    const number = (latest?.number ?? 0) + 1;
    await repository.create(nameOf(number), Buffer.from(holder));
    if ((await this.#holderOf(number)) !== holder) return null;
    await repository.put(HOLDERS + holder, NOTHING);
    return { number, holder };
  }

  async hasHeld(holder: string): Promise<boolean> {
    return (await this.#repository.find(HOLDERS + holder)) !== null;
  }

  async isLost({ number }: Claim): Promise<boolean> {
    return (await this.#holderOf(number + 1)) !== null;
  }

  /** Says that the holder has stopped and shipped everything, so that its successor need not wait. */
  release({ number }: Claim): Promise<void> {
    return this.#repository.put(`${nameOf(number)}.released`, NOTHING);
  }

  /** Whether any holder has ever released its claim, and so has shipped a base. */
  async wasEverReleased(): Promise<boolean> {
    for await (const name of this.#repository.names(FOLDER)) if (name.endsWith('.released')) return true;
    return false;
  }

  async isReleased({ number }: Pick<Claim, 'number'>): Promise<boolean> {
    return (await this.#repository.find(`${nameOf(number)}.released`)) !== null;
  }

  /**
   * Tells the holder that a successor cannot read `base` or the log after it. The holder only lists objects, and misses an
   * altered one. A newer base settles the report, which a bucket may not let anybody delete.
   */
  reportDamage({ number }: Claim, { takenMs }: Pick<Base, 'takenMs'>): Promise<void> {
    return this.#repository.put(`${nameOf(number)}.damaged-${takenMs}`, NOTHING);
  }

  async hasDamageReport({ number }: Pick<Claim, 'number'>, { takenMs }: Base): Promise<boolean> {
    return (await this.#repository.find(`${nameOf(number)}.damaged-${takenMs}`)) !== null;
  }

  async #holderOf(number: number): Promise<string | null> {
    const content = await this.#repository.find(nameOf(number));
    return content && Buffer.from(content).toString();
  }
}

function nameOf(number: number): string {
  return FOLDER + String(number).padStart(16, '0');
}

function unsupported({ shown }: Repository): CordwoodError {
  return new CordwoodError(
    'UNSUPPORTED',
    `${shown} ignores conditional writes (If-None-Match), so two nodes could restore from ` +
      'it at the same time: use another store, or restore manually with cordwood restore',
  );
}
