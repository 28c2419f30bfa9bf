import type { MemberAddress } from '../../../protocol/client/client-control.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import { checkedAddress } from '../options.ts';

/** How many addresses of leaders a client keeps beyond the ones it was given, and how many spare addresses. */
const MAX_LEARNED = 64;
const FIRST_BACKOFF_MS = 10;
const MAX_BACKOFF_MS = 500;
/**
 * A node that refuses the client, or that the client does not trust, will usually do the same next time. The first
 * retry is immediate, because the token may just have been replaced; later ones are seconds apart.
 */
const FIRST_REFUSED_MS = 1000;
const MAX_REFUSED_MS = 5000;
const REFUSALS: ReadonlySet<ErrorCode | null> = new Set<ErrorCode | null>([
  'UNAUTHENTICATED',
  'UNAUTHORIZED',
  'BAD_CERTIFICATE',
]);
/** When a leader fails, its clients are spread over this time: the next leader has a TLS handshake to do for each. */
const SPREAD_MS = 50;
/**
 * Pause before the client tries again to switch to a leader that was of no use. A client that another node serves loses
 * little by staying there, while its calls wait during a failed switch.
 */
const FIRST_DETOUR_MS = 500;
const MAX_DETOUR_MS = 30_000;

interface Entry {
  readonly address: string;
  /** See `AddressBook`. */
  isSpare: boolean;
  /** A dial to this address has ended, with or without a welcome, and no connection has proved to work since. */
  wasTried: boolean;
  /** The node that last answered there; 0 if none has yet. */
  nodeId: number;
  /** Number of failed attempts in a row. */
  failures: number;
  /** The address is not tried again before this time. */
  retryAt: number;
  reason: string;
  /** How often in a row the client switched to the leader there and had to leave again. */
  detours: number;
  /** The client does not switch to it again before this time. */
  switchAt: number;
  /** The error of the last attempt, if a retry would fail in the same way. */
  lasting: ErrorCode | null;
}

/**
 * The addresses of a cluster. It decides which one to try next, and when to retry those that failed.
 *
 * The *primary* addresses are those that the program gave, and those of leaders. The other members' addresses are *spare*.
 * A client behind a proxy may be unable to reach them, so they are dialled last, and their errors decide nothing.
 */
export class AddressBook {
  readonly #entries = new Map<string, Entry>();
  /** The last known address of each member, by node ID. */
  readonly #members = new Map<number, string>();
  readonly #given: number;
  readonly #random: () => number;

  /** `random` returns numbers in [0, 1). */
  constructor(addresses: readonly string[], random: () => number) {
    for (const address of addresses) this.#add(address);
    this.#given = this.#entries.size;
    this.#random = random;
  }

  /** Adds the address of a leader. Returns its normal form, or null if it cannot be used. */
  learn(address: string, nodeId: number): string | null {
    const normal = usableAddress(address);
    if (normal === null) return null;
    let entry = this.#entries.get(normal);
    if (entry === undefined || entry.isSpare) {
      if (this.#primaries().length >= this.#given + MAX_LEARNED && !this.#forgetWorst()) return null;
      entry ??= this.#add(normal);
    }
    entry.isSpare = false;
    entry.nodeId = nodeId;
    return normal;
  }

  /**
   * Updates the spare addresses. A member without an address keeps its previous one, because a restarted node knows only
   * the peers that it has reached.
   *
   * @param isCurrent false if the sender knows no leader: its list may be outdated, and removes no member
   */
  learnMembers(members: readonly MemberAddress[], isCurrent: boolean): void {
    const known = this.#members;
    if (isCurrent)
      for (const id of known.keys()) if (!members.some((member) => member.id === id)) known.delete(id);
    for (const { id, address } of members) {
      const normal = usableAddress(address);
      if (normal !== null && (known.has(id) || known.size < MAX_LEARNED)) known.set(id, normal);
    }
    const addresses = new Set(known.values());
    for (const address of this.spares()) if (!addresses.has(address)) this.#entries.delete(address);
    for (const address of addresses) if (!this.#entries.has(address)) this.#add(address).isSpare = true;
  }

  addresses(): string[] {
    return [...this.#entries.keys()];
  }

  spares(): string[] {
    return [...this.#entries.values()].filter(({ isSpare }) => isSpare).map(({ address }) => address);
  }

  /** Returns the primary addresses that have not been dialled since a connection last proved to work. */
  untried(): string[] {
    return this.#primaries()
      .filter(({ wasTried }) => !wasTried)
      .map(({ address }) => address);
  }

  /** A dial to this address has ended, with or without a welcome. */
  tried(address: string): void {
    const entry = this.#entries.get(address);
    if (entry !== undefined) entry.wasTried = true;
  }

  /**
   * Returns the known address of a node. The client may have met it at one address while it announces another: it has
   * moved, or it has two addresses and only one can be reached. The address with fewer failures is used.
   */
  addressOf(nodeId: number): string | null {
    let best: Entry | null = null;
    for (const entry of this.#entries.values()) {
      if (entry.nodeId === nodeId && (best === null || entry.failures < best.failures)) best = entry;
    }
    return best?.address ?? null;
  }

  /**
   * A node has welcomed the client at this address. The address counts as working only after the node has answered a
   * request.
   */
  met(address: string, nodeId: number): void {
    const entry = this.#entries.get(address);
    if (entry === undefined) return;
    // A node has one client address, so the others of this node are outdated.
    for (const other of this.#entries.values()) if (other.nodeId === nodeId) other.nodeId = 0;
    entry.nodeId = nodeId;
    entry.lasting = null;
  }

  worked(address: string): void {
    for (const each of this.#entries.values()) each.wasTried = false;
    const entry = this.#entries.get(address);
    if (entry === undefined) return;
    entry.failures = entry.detours = 0;
    entry.retryAt = entry.switchAt = 0;
  }

  /** `lasting`: the code of an error that another attempt would repeat. */
  failed(address: string, nowMs: number, reason: string, lasting: ErrorCode | null = null): void {
    const entry = this.#entries.get(address);
    if (entry === undefined) return;
    entry.failures++;
    entry.reason = reason;
    entry.lasting = lasting;
    const isRefused = REFUSALS.has(lasting) && entry.failures > 1;
    const backoffMs = isRefused
      ? Math.min(MAX_REFUSED_MS, FIRST_REFUSED_MS * 2 ** Math.min(entry.failures - 2, 10))
      : Math.min(MAX_BACKOFF_MS, FIRST_BACKOFF_MS * 2 ** Math.min(entry.failures - 1, 10));
    entry.retryAt = nowMs + backoffMs * (0.5 + this.#random() / 2);
  }

  /** Number of failed attempts in a row at this address. */
  failuresAt(address: string): number {
    return this.#entries.get(address)?.failures ?? 0;
  }

  /**
   * A working connection was lost. Every address may be tried again soon after `fromMs`, or at once if that time has
   * passed.
   */
  forgetBackoff(fromMs: number): void {
    const retryAt = fromMs + this.#random() * SPREAD_MS;
    for (const entry of this.#entries.values()) entry.retryAt = retryAt;
  }

  /** The node there welcomes clients, but it does not lead or does not answer. */
  wasDetour(address: string, nowMs: number): void {
    const entry = this.#entries.get(address);
    if (entry === undefined) return;
    entry.switchAt = nowMs + Math.min(MAX_DETOUR_MS, FIRST_DETOUR_MS * 2 ** Math.min(entry.detours++, 10));
  }

  /** When a client that another node serves may switch to the leader at this address. */
  switchAt(address: string): number {
    const entry = this.#entries.get(address);
    return entry === undefined ? Infinity : Math.max(entry.retryAt, entry.switchAt);
  }

  /**
   * Returns the address to try now: `preferred` if it may be tried, otherwise one of those with the fewest failures.
   * Null if all are in `busy` or must wait for their retry.
   */
  next(preferred: string | null, busy: ReadonlySet<string>, nowMs: number): string | null {
    let best: Entry | null = null;
    let alike = 0;
    for (const entry of this.#entries.values()) {
      if (busy.has(entry.address) || entry.retryAt > nowMs) continue;
      if (entry.address === preferred) return preferred;
      if (best === null || entry.failures < best.failures) {
        best = entry;
        alike = 1;
      } else if (entry.failures === best.failures && this.#random() * ++alike < 1) {
        best = entry;
      }
    }
    return best?.address ?? null;
  }

  /** When the first address not in `busy` may be tried; Infinity if all are in it. */
  nextRetryAt(busy: ReadonlySet<string>): number {
    let at = Infinity;
    for (const entry of this.#entries.values()) {
      if (!busy.has(entry.address)) at = Math.min(at, entry.retryAt);
    }
    return at;
  }

  /** Whether every primary address has failed in a way that further attempts would only repeat. */
  get hopeless(): boolean {
    return this.#primaries().every(({ lasting }) => lasting !== null);
  }

  /**
   * The error code if every node refuses the client's identity or the client refuses theirs; null if a connection may
   * still succeed.
   */
  get refusal(): ErrorCode | null {
    const [first] = this.#entries.values();
    return this.hopeless && REFUSALS.has(first!.lasting) ? first!.lasting : null;
  }

  /** The error code with which any node has refused the client's identity, or the client that of a node; otherwise null. */
  get anyRefusal(): ErrorCode | null {
    return this.#primaries().find(({ lasting }) => REFUSALS.has(lasting))?.lasting ?? null;
  }

  /** Describes what happened at each address, for error messages. */
  describe(): string {
    return [...this.#entries.values()]
      .filter(({ isSpare, reason }) => !isSpare || reason !== '')
      .map(({ address, reason }) => (reason === '' ? address : `${address} (${reason})`))
      .join(', ');
  }

  /**
   * Removes the learned address with the most failures. If nodes get a new address at each start, old addresses must
   * make room for new ones.
   */
  #forgetWorst(): boolean {
    // The given addresses come first in the map.
    const learned = this.#primaries().slice(this.#given);
    const worst = learned.reduce((a, b) => (b.failures > a.failures ? b : a));
    return worst.failures > 0 && this.#entries.delete(worst.address);
  }

  #primaries(): Entry[] {
    return [...this.#entries.values()].filter(({ isSpare }) => !isSpare);
  }

  #add(address: string): Entry {
    const entry: Entry = {
      address,
      isSpare: false,
      wasTried: false,
      nodeId: 0,
      failures: 0,
      retryAt: 0,
      reason: '',
      detours: 0,
      switchAt: 0,
      lasting: null,
    };
    this.#entries.set(address, entry);
    return entry;
  }
}

/** Returns the normal form of an address that a node has announced, or null if a client cannot connect to it. */
function usableAddress(address: string): string | null {
  try {
    return checkedAddress(address);
  } catch {
    return null;
  }
}
